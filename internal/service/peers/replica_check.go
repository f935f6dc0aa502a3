package peers

import (
	"context"
	"encoding/hex"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/raft/statehash"
	"github.com/coordd/coordd/pkg/raft"
)

// hashesTimeout is how long a member may take to report its hashes.
const hashesTimeout = 2 * time.Second

// ReplicaStatus returns the result of the latest comparison, or nil if there is none.
func (m *Monitor) ReplicaStatus() *coorddv1.ReplicaStatus {
	c := m.comparison.Load()
	if c.Result == statehash.Unknown {
		return nil
	}
	return &coorddv1.ReplicaStatus{Result: string(c.Result), Index: c.Own.Index, Hash: hex.EncodeToString(c.Own.Sum[:8])}
}

// WithholdsReads reports whether this member leaves reads to the others, because its state differs
// from the majority's. A leader serves until it has handed over, because no other member can.
func (m *Monitor) WithholdsReads() bool {
	return m.comparison.Load().Result == statehash.Differs && m.cfg.Node.Status().Role != raft.Leader
}

// knownHashes returns the hashes that this member has computed or received.
func (m *Monitor) knownHashes() statehash.Records {
	st := m.cfg.Node.Status()
	return m.records.Load().With(statehash.Record{ID: st.ID, Incarnation: st.Incarnation, History: m.cfg.Hashes()})
}

// CompareReplicas compares this member's state hashes with those of the other members. If this
// member has diverged, it returns the members that have the majority's state. Only one goroutine may
// call it.
func (m *Monitor) CompareReplicas() (successors []raft.MemberID) {
	st := m.cfg.Node.Status()
	members := EffectiveConfig(&st).Members
	reports := make([]statehash.Records, len(members))
	Parallel(members, func(i int, member raft.Member) { reports[i] = m.requestHashes(&member) })
	records := m.records.Load().Next(members, reports)
	m.records.Store(&records)
	result := records.Compare(st.ID, members)
	m.logComparison(m.comparison.Swap(&result), &result)
	return result.Successors()
}

// requestHashes returns nil if the member is down, or runs a release that rejects the request.
func (m *Monitor) requestHashes(member *raft.Member) statehash.Records {
	if member.ID == m.cfg.Node.Status().ID {
		return m.knownHashes()
	}
	ctx, cancel := context.WithTimeout(m.ctx, hashesTimeout)
	defer cancel()
	body, err := m.cfg.RequestPeer(ctx, member.ID, hashesRequest)
	if err != nil {
		m.cfg.Logger.Debug("failed to request state hashes", "member", member.Name, "error", err)
		return nil
	}
	records, err := statehash.Decode(body)
	if err != nil {
		m.cfg.Logger.Warn("received invalid state hashes", "member", member.Name, "error", err)
	}
	return records
}

// logComparison reports a change of the result.
func (m *Monitor) logComparison(before, after *statehash.Comparison) {
	log := m.cfg.Logger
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
