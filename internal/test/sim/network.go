package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// network models the connectivity and link quality between nodes.
type network struct {
	loss   int           // drop one message in this many; 0 disables
	twice  int           // duplicate one message in this many; 0 disables
	slow   time.Duration // maximum latency
	routes [maxID + 1][maxID + 1]route
	cut    int        // number of active cuts
	old    []envelope // sent messages, saved for replay
	// epoch is incremented when the network heals, so that the scheduled end of an old fault does
	// not affect newer ones.
	epoch int
}

// route is the one-way link between two members.
type route struct {
	rnd     stream
	cuts    int           // number of active cuts
	loss    int           // drop one message in this many; 0 disables
	slow    time.Duration // maximum extra latency
	corrupt int           // corrupt one message in this many, which resets the connection; 0 disables
	resets  int           // connection resets; each drops the messages in flight
	clogged bool          // messages are held back, not dropped
	held    []func()      // deliveries to run when the clog clears
	// dropsEntries drops the messages that carry entries, as a wrong MTU does.
	dropsEntries bool
	// Datagram faults.
	swallows       bool // drop all datagrams while TCP still works
	narrow         int  // drop datagrams larger than this many bytes; 0 disables
	appendsBlocked bool // the receiver does not accept appends
}

// envelope is a message with its sender.
type envelope struct {
	from *node
	m    raft.Message
}

// oldEnvelopes is the number of messages saved for replay.
const oldEnvelopes = 256

// goodNetwork is the maximum latency of a healthy network.
const goodNetwork = 2 * time.Millisecond

// begin seeds the random stream of each route.
func (n *network) begin(seed uint64) {
	for i := range n.routes {
		for j := range n.routes[i] {
			n.routes[i][j].rnd = newStream(seed, "way", uint64(i)<<8|uint64(j))
		}
	}
}

// calm clears all network faults.
func (n *network) calm() {
	n.loss, n.twice, n.slow, n.cut, n.old = 0, 0, goodNetwork, 0, nil
	n.epoch++
	for i := range n.routes {
		for j := range n.routes[i] {
			n.routes[i][j] = route{rnd: n.routes[i][j].rnd}
		}
	}
}

// blocked reports whether the route from one member to another is cut or clogged.
func (n *network) blocked(from, to raft.MemberID) bool {
	l := &n.routes[from][to]
	return l.cuts > 0 || l.clogged
}

// noteContacts records the peers that the core wants connections to.
func (n *node) noteContacts() {
	n.contacts = 0
	for _, m := range n.core.Contacts() {
		if m.ID <= maxID {
			n.contacts |= 1 << m.ID
		}
	}
}

// linked reports whether either node maintains a connection to the other.
func (w *world) linked(a, b *node) bool {
	return a.contacts&(1<<b.id) != 0 || b.contacts&(1<<a.id) != 0
}

// send sends a message. Each message has an independent delay, so messages can be reordered.
func (w *world) send(from *node, m raft.Message) {
	if m.From != from.id {
		w.fail("node %d sends a message from %d", from.id, m.From)
	}
	if m.To == from.id || m.To == 0 || m.To > maxID {
		w.fail("node %d sends %s to %d", from.id, m.Type, m.To)
	}
	if w.net.routes[m.From][m.To].dropsEntries && len(m.Entries) > 0 {
		return
	}
	if w.udp.on && w.post(from, &m) {
		return
	}
	l := &w.net.routes[m.From][m.To]
	copies, rnd := 1, &l.rnd
	switch {
	case w.net.loss > 0 && rnd.chance(w.net.loss), l.loss > 0 && rnd.chance(l.loss):
		return
	case l.corrupt > 0 && rnd.chance(l.corrupt):
		l.resets++ // checksum mismatch in the codec
		return
	case w.net.twice > 0 && rnd.chance(w.net.twice):
		copies = 2
	}
	if len(m.Entries) > 0 {
		m.Entries = slices.Clone(m.Entries)
	}
	m.Incarnation = from.incarnation
	if w.faulty && rnd.chance(8) {
		w.net.keep(rnd, envelope{from, m})
	}
	for range copies {
		w.travel(envelope{from, m}, w.delay(l))
	}
}

// delay returns a random latency for a route.
func (w *world) delay(l *route) time.Duration {
	d := l.rnd.between(50*time.Microsecond, w.net.slow)
	if w.faulty && l.rnd.chance(50) {
		d = l.rnd.between(w.net.slow, 20*w.net.slow)
	}
	if l.slow > 0 {
		d += l.rnd.between(l.slow/2, l.slow)
	}
	return d
}

// keep saves a message for a later replay.
func (n *network) keep(rnd *stream, l envelope) {
	if len(n.old) < oldEnvelopes {
		n.old = append(n.old, l)
		return
	}
	n.old[rnd.intn(oldEnvelopes)] = l
}

// travel delivers a message after d, unless its connection is reset first.
func (w *world) travel(t envelope, d time.Duration) {
	l := &w.net.routes[t.m.From][t.m.To]
	resets := l.resets
	w.after(d, func() {
		switch {
		case l.resets != resets:
		case l.clogged:
			l.held = append(l.held, func() { w.deliver(t.from, t.m) })
		default:
			w.deliver(t.from, t.m)
		}
	})
}

// unclog delivers all held messages immediately, in order.
func (w *world) unclog(l *route) {
	held := l.held
	l.clogged, l.held = false, nil
	for _, arrive := range held {
		arrive()
	}
}

// deliver delivers a message if its route is open.
func (w *world) deliver(from *node, m raft.Message) {
	to := w.byID[m.To]
	if to == nil || to.core == nil || w.net.routes[m.From][m.To].cuts > 0 || !w.linked(from, to) {
		return
	}
	to.whenAwake(func() {
		w.receiveMessage(from, to, m)
		w.agree(from, to)
	})
}

// receiveMessage hands a message to its receiver, which must be awake.
func (w *world) receiveMessage(from, to *node, m raft.Message) {
	w.handshake(from, to)
	w.hash = w.hash.message(w.now, &m)
	if w.opt.Trace != nil {
		w.show("%d→%d %s term %d index %d/%d commit %d entries %d reject %v", m.From, m.To, m.Type, m.Term, m.Index, m.LogTerm, m.Commit, len(m.Entries), m.Reject)
	}
	if len(m.Entries) > 0 {
		m.Entries = slices.Clone(m.Entries)
	}
	to.step(m)
}

// step hands a message to the core and checks whether a non-member disrupts a member's term.
func (n *node) step(m raft.Message) {
	if n.ignores(&m) {
		return
	}
	if m.Type == raft.MsgVote {
		n.voteRequests[m.From] = voteRequest{m.Term, raft.Mark{LastTerm: m.LogTerm, Last: m.Index}}
	}
	term, conf := n.soft.Term, n.conf()
	n.core.Step(m, n.clock())
	if n.core.Stats.CommitConflicts > 0 {
		n.w.fail("node %d: %s from node %d in term %d proved two histories, want one", n.id, m.Type, m.From, m.Term)
	}
	n.turn()
	n.recordLeaderMessage(&m)
	n.recordPromise(&m)
	if n.core == nil || n.soft.Term == term {
		return
	}
	_, me := conf.Member(n.id)
	_, listed := conf.Member(m.From)
	if !me || listed || n.w.oracle.leaders[m.Term] == m.From {
		return
	}
	n.w.operated("term raised by a non-member")
	n.w.note("node %d goes from term %d to %d for a %s of non-member %d", n.id, term, n.soft.Term, m.Type, m.From)
	if n.w.calm {
		n.w.fail("non-member %d raises the term of node %d from %d to %d", m.From, n.id, term, n.soft.Term)
	}
}
