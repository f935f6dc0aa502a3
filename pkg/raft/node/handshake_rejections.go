package node

import (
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

// rejectionLog records rejected handshakes in both directions.
type rejectionLog struct {
	mu       sync.Mutex
	outbound map[raft.MemberID]outboundRejection // keyed by the member that was dialed
	inbound  []inboundRejection
}

type outboundRejection struct {
	*transport.Refusal
	at time.Duration
}

type inboundRejection struct {
	transport.Identity
	outboundRejection
}

// recordOutbound records the rejection of an outbound handshake and reports whether it is new. The
// same rejection recurs on every attempt.
func (h *rejectionLog) recordOutbound(by raft.MemberID, r *transport.Refusal, now time.Duration) (changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.outbound == nil {
		h.outbound = make(map[raft.MemberID]outboundRejection)
	}
	last, known := h.outbound[by]
	h.outbound[by] = outboundRejection{r, now}
	return !known || last.Text != r.Text
}

// recordInbound records that this node rejected an inbound handshake.
func (h *rejectionLog) recordInbound(caller transport.Identity, r *transport.Refusal, now time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inbound = slices.DeleteFunc(h.inbound, func(c inboundRejection) bool {
		return c.Address == caller.Address || now-c.at >= rejectionTTL
	})
	if len(h.inbound) < maxInboundRejections {
		h.inbound = append(h.inbound, inboundRejection{caller, outboundRejection{r, now}})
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

// rejectedBy returns the recent rejections of this node as sorted "member: reason" strings. It uses
// the member's name if one of the configurations has it, and the ID otherwise.
func (h *rejectionLog) rejectedBy(now time.Duration, configurations ...*raft.Configuration) (out []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, call := range h.outbound {
		if now-call.at >= rejectionTTL {
			continue
		}
		name := id.String()
		for _, c := range configurations {
			if c == nil {
				continue
			}
			if m, ok := c.Member(id); ok && m.Name != "" {
				name = m.Name
			}
		}
		out = append(out, name+": "+remedy.ForLibrary(call.Text))
	}
	slices.Sort(out)
	return out
}
