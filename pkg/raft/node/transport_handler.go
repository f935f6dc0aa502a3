package node

import (
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
)

// handler implements transport.Handler for a Node.
type handler struct{ n *Node }

var (
	_ transport.Handler           = handler{}
	_ transport.ConnectionHandler = handler{}
)

func (h handler) Receive(m raft.Message) { h.n.in.receive(m) }

func (h handler) Identity() transport.Identity {
	n := h.n
	var slot uint64
	var mark raft.Mark
	n.protect(func() { slot, mark = n.cfg.Log.Mark() })
	hash := n.cfg.ClusterHash
	if n.clusterExists.Load() {
		hash = [16]byte{} // the static members of a joining node need not match the cluster's
	}
	return transport.Identity{Cluster: n.clusterID(), ClusterHash: hash, NameHash: n.cfg.NameHash, Member: n.cfg.ID,
		Name: n.cfg.Name, Incarnation: n.startupState.Incarnation, MarkSlot: slot, Mark: mark, ConfigIndex: n.configIndex()}
}

func (h handler) Witness(id raft.MemberID) transport.Witnessed { return h.n.witness.latest(id) }

func (h handler) Seen(peer transport.Identity, ours transport.Witnessed) {
	defer h.n.haltOnPanic()
	h.n.recordCaller(&peer)
	h.n.rejections.expire(peer.Member, h.n.clock.now())
	if !h.n.view.Load().trustsMarks(&peer) {
		// The peer reports its mark again, and it is accepted once the peer is listed or no leader
		// is known.
		return
	}
	h.n.witness.record(peer)
	notify(h.n.markSeen)
	h.n.observeAddress(&peer)
	if peer.Address != "" && transport.IsAhead(h.Identity(), peer) {
		h.n.in.call(func(now time.Duration) { h.n.loop.addUnknownPeer(peer, now) })
	}
	// Check the incarnation here instead of relying on the transport, because accepting a mark is
	// permanent.
	ours = ours.Of(h.n.startupState.Incarnation)
	slot, mark := h.n.cfg.Log.Mark()
	if ours.Slot > slot || (ours.Slot == slot && mark.Before(ours.Mark)) {
		// The peer has seen a write that this data directory no longer contains.
		if h.n.witness.shouldLog(ours.Slot) {
			h.n.cfg.Logger.Warn("local log is missing entries that it once acknowledged",
				"peer", peer.Name, "index", ours.Mark.Last, "term", ours.Mark.LastTerm)
		}
		h.n.in.put(func(in *inputs) { in.seen = append(in.seen, ours.Mark) })
		// The core has been notified. Also persist the mark, so that recovery survives a restart.
		if w, ok := h.n.cfg.Log.(storage.Witness); ok {
			if _, err := w.Witnessed(ours.Slot, ours.Mark); err != nil {
				h.n.cfg.Logger.Error("failed to persist log position reported by peer", "peer", peer.Name, "error", err)
			}
		}
	}
}

// trustsMarks reports whether to accept the marks that a peer reports. Marks from a listed member
// with the recorded incarnation are always accepted. Marks from other nodes are accepted only if no
// leader is known or the leader is not in the configuration. Otherwise a removed member could
// report marks beyond the end of every log and put all members into recovery permanently.
func (v *view) trustsMarks(peer *transport.Identity) bool {
	if v == nil {
		return true // no view has been published yet
	}
	if m, listed := v.config.Member(peer.Member); listed && (m.Incarnation.IsZero() || m.Incarnation == peer.Incarnation) {
		return true
	}
	_, led := v.config.Member(v.soft.Leader)
	return !led
}

func (h handler) Unreachable(id raft.MemberID) {
	defer h.n.haltOnPanic()
	h.n.cfg.Observer.SendFailed(id)
}

func (h handler) SetConnected(id raft.MemberID, connected bool) {
	h.n.in.call(func(now time.Duration) { h.n.loop.core.SetConnected(id, connected, now) })
}

// witness records the latest mark that each member has presented, so that a member whose data
// directory was rolled back can be notified. The marks are kept only in memory, so they are lost if
// both nodes restart.
type witness struct {
	mu         sync.Mutex
	marks      map[raft.MemberID]transport.Witnessed
	loggedSlot uint64 // slot of the last local mark that was logged as missing
}

// shouldLog reports whether a missing local mark has not been logged yet. Peers report the same
// mark repeatedly.
func (w *witness) shouldLog(slot uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slot == w.loggedSlot {
		return false
	}
	w.loggedSlot = slot
	return true
}

// record keeps the mark with the highest slot. A new incarnation restarts the slot numbering, and
// its mark replaces that of the previous data directory.
func (w *witness) record(peer transport.Identity) {
	if peer.MarkSlot == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	old, ok := w.marks[peer.Member]
	if ok && old.Incarnation == peer.Incarnation && old.Slot >= peer.MarkSlot {
		return
	}
	if w.marks == nil {
		w.marks = make(map[raft.MemberID]transport.Witnessed)
	}
	w.marks[peer.Member] = transport.Witnessed{Incarnation: peer.Incarnation, Slot: peer.MarkSlot, Mark: peer.Mark}
}

// latest returns the recorded mark of a member. Slot is 0 if no mark is recorded.
func (w *witness) latest(id raft.MemberID) transport.Witnessed {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.marks[id]
}

// peersOf returns the transport's peer list for members. A replaced member's former incarnation is
// rejected only after the replacement is committed. Until then, that incarnation may still be the
// leader, and must be able to truncate the replacement entry from the local log.
func (n *Node) peersOf(members []raft.Member, committed *raft.Configuration) []transport.Peer {
	var peers []transport.Peer
	for _, m := range members {
		if m.ID != n.cfg.ID {
			is, _ := committed.Member(m.ID)
			peers = append(peers, transport.Peer{
				ID:          m.ID,
				Name:        m.Name,
				Address:     m.Address,
				Elsewhere:   n.observedAddress(m.ID),
				Incarnation: m.Incarnation,
				Former:      is.Former,
			})
		}
	}
	return peers
}
