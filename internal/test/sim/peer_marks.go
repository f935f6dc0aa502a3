package sim

import "github.com/coordd/coordd/pkg/raft"

// peerMark is the latest durable log position that a node has seen for a peer. It is kept only in
// memory.
type peerMark struct {
	incarnation raft.Incarnation
	slot        uint64
	mark        raft.Mark
}

// handshake simulates a reconnect between two processes. Each sends its latest mark and receives
// the latest mark that the other has seen for it. Reconnects also happen while both processes keep
// running.
func (w *world) handshake(from, to *node) {
	if from.core == nil || to.met[from.id] == from.life && !to.rnd.chance(w.reconnect) {
		return
	}
	to.met[from.id], from.met[to.id] = from.life, to.life
	w.hangUp(from.id, to.id)
	from.advanceMark()
	to.advanceMark()
	from.sees(to)
	to.sees(from)
	from.handlePeerMark(to.marks[from.id])
	to.handlePeerMark(from.marks[to.id])
}

// sees stores a peer's mark if it is newer than the known mark for that incarnation.
func (n *node) sees(peer *node) {
	s := peer.disk.ledger.Slot
	if old := &n.marks[peer.id]; old.incarnation != peer.incarnation || old.slot < s.Number {
		*old = peerMark{peer.incarnation, s.Number, s.Mark}
	}
}

// handlePeerMark processes the mark that a peer has seen for this node, like the handler in package
// node.
func (n *node) handlePeerMark(s peerMark) {
	d, w := &n.disk, n.w
	if s.incarnation != n.incarnation || s.slot <= d.ledger.Slot.Number {
		return
	}
	slot, news, err := d.ledger.Witness(s.slot, s.mark)
	if err != nil {
		w.fail("node %d failed to process the mark that a peer reported: %v", n.id, err)
	}
	if news {
		n.finishMark()
		n.checkNumber(slot.Number)
		n.checkSlotWrite(&slot)
		d.put(slot)
		d.ledger.WroteSlot(slot)
	}
	n.core.Witnessed(s.mark, n.clock())
	n.turn()
	r := d.ledger.Recovering
	lost := d.mark != nil && d.record.End.Before(s.mark)
	switch {
	case r != nil && d.mark == nil:
		w.fail("node %d is recovering up to %d/%d after a peer's report, but lost no entries", n.id, r.Last, r.LastTerm)
	case r == nil && lost:
		w.fail("a peer reported that node %d had entries up to %d/%d, but the node lacks them and is not recovering", n.id, s.mark.Last, s.mark.LastTerm)
	case lost && d.unaware:
		d.unaware = r.Before(*d.mark)
		w.operated("peer reported lost entries")
	}
}
