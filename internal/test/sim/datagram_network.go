package sim

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/udp/seal"
)

// replayedDatagram is a datagram saved for replay.
type replayedDatagram struct {
	from, to raft.MemberID
	bytes    []byte
}

// buffer returns an empty datagram buffer.
func (d *datagrams) buffer() []byte {
	if n := len(d.free); n > 0 {
		b := d.free[n-1]
		d.free = d.free[:n-1]
		return b[:0]
	}
	return make([]byte, 0, 1500)
}

func (d *datagrams) release(b []byte) { d.free = append(d.free, b) }

// sendDatagram sends a datagram. It is subject to the same network faults as messages in other
// seeds.
func (w *world) sendDatagram(from, to raft.MemberID, b []byte) {
	w.report.Datagrams++
	l := &w.net.routes[from][to]
	copies, rnd := 1, &l.rnd
	switch {
	case w.net.loss > 0 && rnd.chance(w.net.loss), l.loss > 0 && rnd.chance(l.loss),
		l.swallows, len(b) > w.udp.largest, l.narrow > 0 && len(b) > l.narrow:
		w.udp.release(b)
		return
	case w.net.twice > 0 && rnd.chance(w.net.twice):
		copies = 2
	}
	if w.faulty && rnd.chance(8) {
		w.udp.keep(rnd, replayedDatagram{from, to, slices.Clone(b)})
	}
	for ; copies > 1; copies-- {
		w.delayDatagram(from, to, append(w.udp.buffer(), b...), w.delay(l), false)
	}
	altered := l.corrupt > 0 && rnd.chance(l.corrupt)
	if altered {
		b[rnd.intn(len(b))] ^= 1 << rnd.intn(8)
	}
	w.delayDatagram(from, to, b, w.delay(l), altered)
}

// keep saves a datagram for a later replay.
func (d *datagrams) keep(rnd *stream, s replayedDatagram) {
	if len(d.old) < oldDatagrams {
		d.old = append(d.old, s)
		return
	}
	d.old[rnd.intn(oldDatagrams)] = s
}

// delayDatagram delivers a datagram after d.
func (w *world) delayDatagram(from, to raft.MemberID, b []byte, d time.Duration, altered bool) {
	w.after(d, func() { w.deliverDatagram(from, to, b, altered) })
}

// deliverDatagram delivers a datagram if its route is open. The socket buffers datagrams for a
// frozen process.
func (w *world) deliverDatagram(from, to raft.MemberID, b []byte, altered bool) {
	l, n := &w.net.routes[from][to], w.byID[to]
	switch {
	case l.clogged:
		l.held = append(l.held, func() { w.deliverDatagram(from, to, b, altered) })
	case n == nil || l.cuts > 0:
	case n.awake():
		w.receive(from, n, b, altered)
	default:
		n.whenAwake(func() { w.receive(from, n, b, altered) })
	}
}

// datagramFaults apply only to seeds that use datagrams.
var datagramFaults = []fault{
	{"altered datagrams", 6, func(w *world, n *node) bool {
		return w.impairRoute(n, w.aWhile(), func(l *route) { l.corrupt = 1 + w.act.intn(10) }, func(l *route) { l.corrupt = 0 })
	}},
	{"reduced path MTU", 6, func(w *world, n *node) bool {
		return w.impairRoute(n, w.aWhile(), func(l *route) { l.narrow = 1200 + w.act.intn(300) }, func(l *route) { l.narrow = 0 })
	}},
	{"datagrams dropped", 6, func(w *world, n *node) bool {
		return w.impairRoute(n, w.aWhile(), func(l *route) { l.swallows = true }, func(l *route) { l.swallows = false })
	}},
	{"appends blocked", 6, func(w *world, n *node) bool {
		w.blockAppends(n, true)
		w.healLater(w.between(10*time.Millisecond, 400*time.Millisecond), func() { w.blockAppends(n, false) })
		return true
	}},
	{"replay of datagrams", 8, func(w *world, _ *node) bool {
		for range min(len(w.udp.old), 1+w.act.intn(20)) {
			s := w.udp.old[w.act.intn(len(w.udp.old))]
			w.delayDatagram(s.from, s.to, slices.Clone(s.bytes), w.between(0, 100*time.Millisecond), false)
		}
		return len(w.udp.old) > 0
	}},
	{"forged datagrams", 8, func(w *world, _ *node) bool {
		for range min(len(w.udp.old), 1+w.act.intn(20)) {
			s := w.udp.old[w.act.intn(len(w.udp.old))]
			b := slices.Clone(s.bytes)
			// Change the sealed number, usually to one far ahead.
			number := b[len(seal.ID{}):seal.HeadBytes]
			binary.LittleEndian.PutUint64(number, binary.LittleEndian.Uint64(number)+1+w.act.next()>>w.act.intn(64))
			w.delayDatagram(s.from, s.to, b, w.between(0, 100*time.Millisecond), true)
		}
		return len(w.udp.old) > 0
	}},
}

// impairRoute injects a fault into a route from or to n and heals it after d.
func (w *world) impairRoute(n *node, d time.Duration, begin, end func(l *route)) bool {
	o := w.anyNode()
	l := &w.net.routes[n.id][o.id]
	if w.chance(2) {
		l = &w.net.routes[o.id][n.id]
	}
	begin(l)
	w.healLater(d, func() { end(l) })
	return o != n
}

// blockAppends stops or resumes a member's handling of appends received in datagrams, which
// simulates a stuck handler.
func (w *world) blockAppends(n *node, sated bool) {
	for i := range w.net.routes {
		w.net.routes[i][n.id].appendsBlocked = sated
	}
}
