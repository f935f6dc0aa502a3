package service

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/document"
)

const (
	// proxyQueueSize limits the cluster status requests waiting to be proxied. Further requests are
	// not proxied.
	proxyQueueSize = 64
	// proxyProbeTimeout is how long to wait for a member to respond to a NATS probe.
	proxyProbeTimeout = 100 * time.Millisecond
)

// statusProxy responds to cluster status requests on behalf of members that are unreachable over
// NATS, querying them over the Raft transport. The members' NATS servers are not connected before
// the first election, so running nodes would otherwise appear to be down.
type statusProxy struct {
	s        *Service
	requests chan *nats.Msg
	// allReachedAt is when every member last responded to a probe. Busy clients request the status
	// often, and share that result for proxyProbeTimeout.
	allReachedAt time.Time
}

func newStatusProxy(s *Service) *statusProxy {
	return &statusProxy{s: s, requests: make(chan *nats.Msg, proxyQueueSize)}
}

// put queues a request for proxying after this node has responded with its own status. It does not
// block.
func (r *statusProxy) put(msg *nats.Msg) {
	if r.s.cfg.RequestPeer == nil || !r.s.validReplySubject(msg.Reply) {
		return
	}
	select {
	case r.requests <- msg:
	default:
	}
}

func (r *statusProxy) run() {
	for {
		select {
		case <-r.s.ctx.Done():
			return
		case msg := <-r.requests:
			// A member that is down prolongs each round, so one round serves all waiting requests.
			batch := []*nats.Msg{msg}
			for range len(r.requests) {
				batch = append(batch, <-r.requests)
			}
			r.forward(batch)
		}
	}
}

// forward queries all members concurrently, since most members that are unreachable over NATS are
// down.
func (r *statusProxy) forward(batch []*nats.Msg) {
	began := time.Now()
	if began.Sub(r.allReachedAt) < proxyProbeTimeout {
		return
	}
	st := r.s.node.Status()
	var all sync.WaitGroup
	var missed atomic.Bool
	for _, m := range effectiveConfig(&st).Members {
		if m.ID == st.ID {
			continue
		}
		all.Go(func() {
			if r.reachable(m.Name) {
				return // the member responds directly
			}
			missed.Store(true)
			ctx, cancel := context.WithTimeout(r.s.ctx, peerRequestTimeout)
			defer cancel()
			status, err := r.s.memberStatus(ctx, &m)
			if err != nil || status.GetName() == "" { // the client reports the member as unreachable
				return
			}
			status.ToldBy = r.s.cfg.Name
			for _, msg := range batch {
				r.s.publishStatus(nats.NewMsg(msg.Reply), status, document.IsJSON(msg.Data))
			}
		})
	}
	all.Wait()
	if !missed.Load() {
		r.allReachedAt = began
	}
}

// reachable reports whether a node responds to a probe over NATS.
func (r *statusProxy) reachable(name string) bool {
	ctx, cancel := context.WithTimeout(r.s.ctx, proxyProbeTimeout)
	defer cancel()
	_, err := r.s.probeNode(ctx, name)
	return err == nil
}
