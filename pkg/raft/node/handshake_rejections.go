package node

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// rejectionTTL is how long a rejection is reported after it last occurred. Transports retry more
// often than this.
const rejectionTTL = 10 * time.Second

// rejectionLog records rejected handshakes in both directions, and members that rejected this
// node's history.
type rejectionLog struct {
	mu       sync.Mutex
	outbound map[raft.MemberID]outboundRejection // keyed by the member that was dialed
	inbound  []inboundRejection
}

type outboundRejection struct {
	*transport.Refusal
	at time.Duration
	// stopped is the member's data directory if that member has stopped, and cannot repeat the
	// rejection.
	stopped *raft.Incarnation
}

type inboundRejection struct {
	transport.Identity
	outboundRejection
}

// recordOutbound records the rejection of an outbound handshake and reports whether it is new. The
// same rejection recurs on every attempt.
func (h *rejectionLog) recordOutbound(by raft.MemberID, r outboundRejection) (changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.outbound == nil {
		h.outbound = make(map[raft.MemberID]outboundRejection)
	}
	last, known := h.outbound[by]
	h.outbound[by] = r
	return !known || last.Text != r.Text
}

// Accepted forgets a member's rejection once that member has accepted a handshake. A member that is
// stopping can still accept one, so its rejection stays.
func (h handler) Accepted(by raft.MemberID) {
	log := &h.n.rejections
	log.mu.Lock()
	defer log.mu.Unlock()
	if log.outbound[by].stopped == nil {
		delete(log.outbound, by)
	}
}

// expire forgets an old rejection by a member that has connected since.
func (h *rejectionLog) expire(by raft.MemberID, now time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := h.outbound[by]; r.stopped != nil && now-r.at >= rejectionTTL {
		delete(h.outbound, by)
	}
}

// recordInbound records that this node rejected an inbound handshake.
func (h *rejectionLog) recordInbound(caller transport.Identity, r *transport.Refusal, now time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inbound = slices.DeleteFunc(h.inbound, func(c inboundRejection) bool {
		return c.Address == caller.Address || now-c.at >= rejectionTTL
	})
	if len(h.inbound) < maxInboundRejections {
		h.inbound = append(h.inbound, inboundRejection{caller, outboundRejection{Refusal: r, at: now}})
	}
}

// TurnedAway implements transport.MessageHandler.
func (h handler) TurnedAway(caller transport.Identity, r *transport.Refusal) {
	n := h.n
	defer n.haltOnPanic()
	n.rejections.recordInbound(caller, r, n.clock.now())
	n.recordCaller(&caller)
	if r.Kind == transport.RejectCluster && !caller.Cluster.IsZero() && caller.NameHash == n.cfg.NameHash {
		n.clusterCheck.reportCaller(&caller)
	}
}

func label(id transport.Identity) string {
	if id.Name == "" {
		return id.Member.String()
	}
	return id.Name
}

// rejectedBy returns the current rejections of this node as sorted "member: reason" strings. It uses
// the member's name if one of the configurations has it, and the ID otherwise.
func (h *rejectionLog) rejectedBy(now time.Duration, configurations ...*raft.Configuration) (out []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, call := range h.outbound {
		name := id.String()
		current := call.stopped == nil && now-call.at < rejectionTTL
		for _, c := range configurations {
			if c == nil {
				continue
			}
			if m, ok := c.Member(id); ok {
				name = cmp.Or(m.Name, name)
				current = current || call.stopped != nil && *call.stopped == m.Incarnation
			}
		}
		if current {
			out = append(out, name+": "+remedy.ForLibrary(call.Text))
		}
	}
	slices.Sort(out)
	return out
}
