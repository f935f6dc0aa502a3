package explorer

import (
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// networkCapacity keeps old messages from crowding out the new ones.
const networkCapacity = 60

// send transmits messages that the core created at the given instant.
func (w *world) send(h *host, messages []raft.Message, created instant) {
	for _, m := range messages {
		m.Incarnation = h.disk.incarnation
		checkDurableBeforeSent(h, &m)
		w.recordPromise(h, &m, created)
		w.recordVote(h, &m)
		w.network = append(w.network, m)
	}
}

// dequeue removes a message from the network, and reports the end of a snapshot transfer.
func (w *world) dequeue(i int, delivered bool) raft.Message {
	m := w.network[i]
	w.network = slices.Delete(w.network, i, i+1)
	if sender := w.host(m.From); m.Type == raft.MsgSnapshot {
		sender.core.SnapshotDone(m.To, m.Snapshot.Index, delivered, sender.now)
		w.output(sender)
	}
	return m
}

func (w *world) connected(m *raft.Message) bool { return w.host(m.From).side == w.host(m.To).side }

// receive passes messages to a core, which processes all of them before its next output.
func (w *world) receive(h *host, messages ...raft.Message) {
	termBefore := h.state.Term
	for _, m := range messages {
		w.traceMessage(&m)
		h.core.Step(m, h.now)
	}
	w.output(h)
	if len(messages) == 1 {
		w.checkUndisturbed(h, &messages[0], termBefore)
	}
}

// deliverFrom delivers the first message from the given position on that no partition delays.
func (w *world) deliverFrom(first int) {
	for i := first; i < len(w.network); i++ {
		if w.connected(&w.network[i]) {
			m := w.dequeue(i, true)
			w.receive(w.host(m.To), m)
			return
		}
	}
}

func (w *world) deliverOldest(*host) { w.deliverFrom(0) }

func (w *world) deliverAny(*host) { w.deliverFrom(w.rand.IntN(len(w.network) + 1)) }

func (w *world) deliverBatch(h *host) {
	var batch []raft.Message
	for i := 0; i < len(w.network); {
		if m := &w.network[i]; m.To == h.id && w.connected(m) {
			batch = append(batch, w.dequeue(i, true))
		} else {
			i++
		}
	}
	w.receive(h, batch...)
}

// duplicate delivers a copy of a message, even across a partition.
func (w *world) duplicate(*host) {
	if len(w.network) > 0 {
		m := pick(w, w.network...)
		w.receive(w.host(m.To), m)
	}
}

func (w *world) drop(*host) {
	if len(w.network) > 0 {
		w.dequeue(w.rand.IntN(len(w.network)), false)
	}
}

func (w *world) dropOverflow() {
	for len(w.network) > networkCapacity {
		w.dequeue(w.rand.IntN(networkCapacity/2), false)
	}
}

// partition separates about a third of the hosts from the others.
func (w *world) partition(*host) {
	for _, h := range w.hosts {
		h.side = w.rand.IntN(3) / 2
	}
}
