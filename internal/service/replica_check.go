package service

import (
	"context"
	"encoding/hex"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/raft/statehash"
	"github.com/coordd/coordd/pkg/raft"
)

// After its start and after each hash, a member compares repeatedly, because the others connect and
// finish hashing later.
const (
	compareBackoffMin = 100 * time.Millisecond
	compareBackoffMax = time.Minute
)

// replicaChecker compares this member's state hashes with those of the other members. The status,
// the metric, the reads and the handover all use its result.
type replicaChecker struct {
	s       *Service
	elected chan struct{} // signals that this member has become the leader
	latest  atomic.Pointer[statehash.Comparison]
	records atomic.Pointer[statehash.Records]
}

func newReplicaChecker(s *Service) *replicaChecker {
	c := &replicaChecker{s: s, elected: make(chan struct{}, 1)}
	c.latest.Store(new(statehash.Comparison))
	c.records.Store(new(statehash.Records))
	return c
}

// ReplicaStatus returns the result of the latest comparison, or nil if there is none.
func (s *Service) ReplicaStatus() *coorddv1.ReplicaStatus {
	c := s.replicas.latest.Load()
	if c.Result == statehash.Unknown {
		return nil
	}
	return &coorddv1.ReplicaStatus{Result: string(c.Result), Index: c.Own.Index, Hash: hex.EncodeToString(c.Own.Sum[:8])}
}

// WithholdsReads reports whether this member leaves reads to the others, because its state differs
// from the majority's. A leader serves until it has handed over, because no other member can.
func (s *Service) WithholdsReads() bool {
	return s.replicas.latest.Load().Result == statehash.Differs && s.node.Status().Role != raft.Leader
}

func (c *replicaChecker) run() {
	for backoff := compareBackoffMin; ; {
		select {
		case <-c.s.ctx.Done():
			return
		case <-c.s.sm.hasher.changed:
			backoff = compareBackoffMin
		case <-c.elected:
			backoff = compareBackoffMin
		case <-time.After(backoff):
			backoff = min(2*backoff, compareBackoffMax)
		}
		result := c.compare()
		c.log(c.latest.Swap(&result), &result)
		if r := c.s.leadership.Load(); r != nil && len(result.Successors()) > 0 {
			r.handOverDiverged(result.Successors())
		}
	}
}

// report returns the hashes that this member has computed or received.
func (c *replicaChecker) report() statehash.Records {
	st := c.s.node.Status()
	return c.records.Load().With(statehash.Record{ID: st.ID, Incarnation: st.Incarnation, History: c.s.sm.hasher.hashes()})
}

func (c *replicaChecker) compare() statehash.Comparison {
	st := c.s.node.Status()
	members := effectiveConfig(&st).Members
	reports := make([]statehash.Records, len(members))
	var requests sync.WaitGroup
	for i, m := range members {
		if m.ID == st.ID {
			reports[i] = c.report()
		} else {
			requests.Go(func() { reports[i] = c.requestHashes(&m) })
		}
	}
	requests.Wait()
	records := c.records.Load().Next(members, reports)
	c.records.Store(&records)
	return records.Compare(st.ID, members)
}

// requestHashes returns nil if the member is down, or runs a release that rejects the request.
func (c *replicaChecker) requestHashes(m *raft.Member) statehash.Records {
	cfg := &c.s.cfg
	if cfg.RequestPeer == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.s.ctx, confirmTimeout)
	defer cancel()
	body, err := cfg.RequestPeer(ctx, m.ID, hashesRequest)
	if err != nil {
		cfg.Logger.Debug("failed to request state hashes", "member", m.Name, "error", err)
		return nil
	}
	records, err := statehash.Decode(body)
	if err != nil {
		cfg.Logger.Warn("received invalid state hashes", "member", m.Name, "error", err)
	}
	return records
}

// log reports a change of the result.
func (c *replicaChecker) log(before, after *statehash.Comparison) {
	log := c.s.cfg.Logger
	switch {
	case after.Result == before.Result:
	case after.Result == statehash.Differs:
		log.Error("this node's state differs from the majority's; run `coordd check cluster`",
			"index", after.Own.Index)
	case after.Result == statehash.Disputed:
		log.Warn("this node's state differs from another member's, and no state has a majority yet",
			"index", after.Own.Index)
	case after.Result == statehash.Agrees && before.Result != statehash.Unknown:
		log.Info("this node's state agrees with the majority's", "index", after.Own.Index)
	}
}

// handOverDiverged transfers leadership to a healthy successor. Without one, this node remains the
// leader until the next comparison.
func (r *leadership) handOverDiverged(successors []raft.MemberID) {
	s := r.s
	ctx, cancel := context.WithTimeout(r.ctx, transferTimeout)
	defer cancel()
	to := s.prober.healthyMember(ctx, func(id raft.MemberID) bool { return slices.Contains(successors, id) })
	if to == 0 {
		return
	}
	r.handOverTo(ctx, to, "transferring leadership to a member with the majority's state")
}
