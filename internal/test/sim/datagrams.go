package sim

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/udp/flow"
	"github.com/coordd/coordd/pkg/transport/udp/seal"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// In one seed of four messages travel as the UDP transport carries them. Two nodes that are in touch have a session, with
// the product's protocol (package flow), cipher (package seal) and encoding (package wire) at both ends, and what the
// network loses, repeats, delays, alters and brings again are datagrams. What package udp gives to TCP goes as in the other
// seeds: snapshots, and everything while datagrams do not get through.

// datagrams is what a seed has of that.
type datagrams struct {
	on      bool
	ends    [maxID + 1][maxID + 1]*end // at the first member, towards the second
	begun   uint64                     // sessions so far
	largest int                        // datagram that gets through while nothing is wrong, in bytes
	old     []replayedDatagram         // datagrams that were sent, for a late repeat
	free    [][]byte
}

const (
	// abandonAfter is how long a peer acknowledges nothing until messages go by connections, as in package udp.
	abandonAfter = 75 * time.Millisecond
	// oldDatagrams is how many are kept for a late repeat.
	oldDatagrams = 64
)

// packetSizes are those that package udp tries.
var packetSizes = []int{1200 - seal.Overhead, 1372 - seal.Overhead, 1452 - seal.Overhead, 4052 - seal.Overhead, 8952 - seal.Overhead}

// end is one side of a session.
type end struct {
	node        *node
	life        int // of the node's process
	other       *end
	number      uint64 // of the session
	begins      time.Duration
	over        bool
	up          bool // datagrams get through, so that messages go by them
	id          seal.ID
	sealer      *seal.Sealer
	opener      *seal.Opener
	flow        *flow.Conn
	armed       time.Duration // when the timer fires; 0: it doesn't
	fire        func()
	inbox       []raft.Message
	undelivered pendingMessages // of what this end sends
	received    receivedSet     // of what it receives
}

// chooseNetwork draws whether this seed has datagrams, from a stream of its own: the other seeds stay what they are.
func (w *world) chooseNetwork() {
	rnd := newStream(w.opt.Seed, "sealed", 0)
	w.messageBytes, w.reconnect = 1<<10, 200
	if w.udp.on = rnd.chance(4); w.udp.on {
		w.udp.largest = []int{1200, 1472, 8972}[rnd.intn(3)]
		w.messageBytes <<= rnd.intn(5)
		w.reconnect <<= rnd.intn(7)
	}
}

// lives reports whether an end sends and receives.
func (e *end) lives() bool {
	return e != nil && !e.over && e.life == e.node.life && e.node.core != nil
}

// agree begins a session between two nodes that have a connection, unless they have one.
func (w *world) agree(a, b *node) {
	if !w.udp.on || !a.awake() || !b.awake() || w.byID[a.id] != a {
		return
	}
	if e := w.udp.ends[a.id][b.id]; e.lives() && e.other.lives() {
		return
	}
	w.hangUp(a.id, b.id)
	w.udp.begun++
	rnd := newStream(w.opt.Seed, "session", w.udp.begun)
	var secrets [2][seal.SecretBytes]byte
	for i := range secrets {
		for k := 0; k < seal.SecretBytes; k += 8 {
			binary.LittleEndian.PutUint64(secrets[i][k:], rnd.next())
		}
	}
	ends := [2]*end{{node: a, life: a.life}, {node: b, life: b.life}}
	for i, e := range ends {
		e.other, e.number, e.begins = ends[1-i], w.udp.begun, w.now+rnd.between(0, 3*time.Millisecond)
		binary.LittleEndian.PutUint64(e.id[:], rnd.next())
		e.opener = seal.NewOpener(secrets[i][:])
		e.flow = flow.New(flow.Config{Sizes: packetSizes})
		e.fire = e.expire
	}
	for i, e := range ends {
		e.sealer = seal.NewSealer(e.other.id, secrets[1-i][:])
		w.udp.ends[e.node.id][e.other.node.id] = e
		e.flow.Ping()
		e.armed = e.begins
		w.after(e.begins-w.now, e.fire)
	}
	w.operated("session of datagrams")
}

// hangUp ends a session with its connection: what is under way in it is lost.
func (w *world) hangUp(a, b raft.MemberID) {
	if e := w.udp.ends[a][b]; e != nil {
		e.over, e.other.over = true, true
		w.udp.ends[a][b], w.udp.ends[b][a] = nil, nil
	}
}

// post gives a message to the session with its receiver; false: it goes by a connection.
func (w *world) post(from *node, m *raft.Message) bool {
	e := w.udp.ends[from.id][m.To]
	if !e.lives() || !e.up {
		return false
	}
	peer := e.other
	if !w.linked(from, peer.node) || (!peer.lives() && e.number%2 == 0 && !w.net.blocked(m.To, m.From)) {
		w.hangUp(from.id, m.To) // the connection ends: by one of the two, or by the kernel of a process that died
		return false
	}
	lane, most := flow.Control, flow.Unit
	if transport.ClassOf(m.Type) == transport.Bulk {
		lane, most = flow.Bulk, flow.MaxMessage
	}
	if !e.flow.Room(lane) {
		w.operated("no room for a message")
		return true
	}
	body := wire.AppendMessage(e.flow.Buffer(), m)
	if len(body) > most {
		w.operated("too large for datagrams")
		return false
	}
	e.undelivered.add(w.now, lane, body)
	e.flow.Push(lane, body)
	return true
}

// flushAll sends what a node has for its peers.
func (n *node) flushAll() {
	if n.w.udp.on {
		for _, e := range n.w.udp.ends[n.id] {
			if e.lives() && e.begins <= n.w.now {
				e.flush()
			}
		}
	}
}

// flush sends what may be sent now, and has the timer fire when there will be more.
func (e *end) flush() {
	w := e.node.w
	at := w.now
	for polls := 0; at >= 0 && at <= w.now; polls++ { // what was due may leave something else that is (RFC 9002, appendix A.9)
		if polls > 3 {
			w.fail("node %d has sent all that it may to node %d, and is to go on at once", e.node.id, e.other.node.id)
		}
		for e.flow.Ready(w.now) {
			number, b := e.flow.Next(w.now, w.udp.buffer()[:seal.HeadBytes])
			w.sendDatagram(e.node.id, e.other.node.id, e.sealer.Seal(number, b))
		}
		at = e.flow.Deadline()
	}
	if left, known := e.undelivered.count(), e.flow.Waiting(); left > known {
		w.fail("node %d takes messages to node %d for arrived: %d are on their way, and it waits for %d", e.node.id, e.other.node.id, left, known)
	}
	if up := e.flow.Heard() && e.flow.Unanswered(w.now) < abandonAfter; up != e.up {
		if e.up = up; !up {
			w.operated("datagrams do not get through")
		}
	}
	if late := at + e.node.lag; at >= 0 && (e.armed == 0 || late < e.armed) {
		e.armed = late
		w.after(late-w.now, e.fire)
	}
}

// expire is the end's timer.
func (e *end) expire() {
	if w := e.node.w; e.armed == w.now && e.lives() {
		e.armed = 0
		e.node.whenAwake(func() {
			if e.lives() {
				e.flush()
			}
		})
	}
}

// receive takes a datagram as package udp does.
func (w *world) receive(from raft.MemberID, to *node, b []byte, altered bool) {
	defer w.udp.release(b)
	e := w.udp.ends[to.id][from]
	if id, _ := seal.IDOf(b); !e.lives() || w.now < e.begins || id != e.id {
		w.operated("datagram of no session")
		return
	}
	if !w.linked(e.other.node, to) {
		w.hangUp(from, to.id)
		return
	}
	number, packet, ok := e.open(b, altered)
	if !ok {
		return
	}
	e.flow.Shut(w.net.routes[from][to.id].appendsBlocked)
	messages, err := e.flow.Receive(w.now, number, packet)
	if err != nil {
		w.fail("node %d cannot read datagram %d of node %d: %v", to.id, number, from, err)
	}
	e.inbox = e.inbox[:0]
	for i := range messages {
		if wrong := e.other.undelivered.settle(messages[i].Lane, messages[i].Body); wrong != "" {
			w.fail("node %d is handed a message of node %d: %s", to.id, from, wrong)
		}
		m, err := wire.Frame{Kind: wire.KindMessage, Body: messages[i].Body, Owned: messages[i].Owned}.Message()
		if err != nil {
			w.fail("node %d cannot read a message of node %d: %v", to.id, from, err)
		}
		m.Incarnation = e.other.node.incarnation
		e.inbox = append(e.inbox, m)
	}
	for i := 0; i < len(e.inbox) && e.lives(); i++ {
		w.report.Sealed++
		w.receiveMessage(e.other.node, to, e.inbox[i])
	}
	if e.lives() {
		e.flush()
	}
}

// open has the cipher judge a datagram, and judges the cipher; false: it is dropped.
func (e *end) open(b []byte, altered bool) (number uint64, packet []byte, ok bool) {
	w, to, from := e.node.w, e.node.id, e.other.node.id
	claimed := claimedNumber(b)
	fresh := e.received.fresh(claimed)
	number, packet, err := e.opener.Open(b)
	w.hash = w.hash.word(uint64(w.now)).word(number)
	switch {
	case errors.Is(err, seal.ErrReplay):
		w.operated("datagram that came before")
		if !altered && fresh {
			w.fail("node %d refuses datagram %d of node %d as a repeated one; it never took it", to, claimed, from)
		}
		return 0, nil, false
	case err != nil:
		w.operated("datagram that is not authentic")
		if !altered {
			w.fail("node %d refuses datagram %d of node %d as a forged one; nobody altered it", to, claimed, from)
		}
		return 0, nil, false
	case altered:
		w.fail("node %d takes datagram %d of node %d, which was altered", to, number, from)
	case !fresh:
		w.fail("node %d takes datagram %d of node %d a second time", to, number, from)
	}
	e.received.add(number)
	return number, packet, true
}
