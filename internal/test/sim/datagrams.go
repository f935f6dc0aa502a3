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

// One seed in four simulates the UDP transport. Each pair of connected nodes has a session that
// runs the product's protocol (package flow), cipher (package seal) and encoding (package wire) at
// both ends, and the network drops, duplicates, delays, corrupts and replays datagrams. Traffic
// that package udp sends over TCP travels as in other seeds: snapshots, and all messages while
// datagrams are not getting through.

// datagrams is the state of the simulated UDP transport.
type datagrams struct {
	on      bool
	ends    [maxID + 1][maxID + 1]*end // indexed by local member, then peer
	begun   uint64                     // session counter
	largest int                        // largest datagram that a healthy network delivers, in bytes
	old     []replayedDatagram         // sent datagrams, saved for replay
	free    [][]byte
}

const (
	// abandonAfter is how long a peer may fail to acknowledge before messages fall back to TCP, as
	// in package udp.
	abandonAfter = 75 * time.Millisecond
	// oldDatagrams is the number of datagrams saved for replay.
	oldDatagrams = 64
)

// packetSizes are the sizes that package udp probes.
var packetSizes = []int{1200 - seal.Overhead, 1372 - seal.Overhead, 1452 - seal.Overhead, 4052 - seal.Overhead, 8952 - seal.Overhead}

// end is one endpoint of a UDP session.
type end struct {
	node        *node
	life        int // node.life when the session started
	other       *end
	number      uint64 // session number
	begins      time.Duration
	over        bool
	up          bool // datagrams are getting through, so messages use them
	id          seal.ID
	sealer      *seal.Sealer
	opener      *seal.Opener
	flow        *flow.Conn
	armed       time.Duration // timer deadline, or 0 if not armed
	fire        func()
	inbox       []raft.Message
	undelivered pendingMessages // messages sent by this endpoint
	received    receivedSet     // datagrams received by this endpoint
}

// chooseNetwork decides whether this seed uses datagrams. It uses a separate random stream so that
// other seeds are unaffected.
func (w *world) chooseNetwork() {
	rnd := newStream(w.opt.Seed, "sealed", 0)
	w.messageBytes, w.reconnect = 1<<10, 200
	if w.udp.on = rnd.chance(4); w.udp.on {
		w.udp.largest = []int{1200, 1472, 8972}[rnd.intn(3)]
		w.messageBytes <<= rnd.intn(5)
		w.reconnect <<= rnd.intn(7)
	}
}

// lives reports whether the endpoint can send and receive.
func (e *end) lives() bool {
	return e != nil && !e.over && e.life == e.node.life && e.node.core != nil
}

// agree starts a UDP session between two connected nodes, unless one exists.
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
	w.operated("UDP session opened")
}

// hangUp closes a session and its connection. Messages in flight are lost.
func (w *world) hangUp(a, b raft.MemberID) {
	if e := w.udp.ends[a][b]; e != nil {
		e.over, e.other.over = true, true
		w.udp.ends[a][b], w.udp.ends[b][a] = nil, nil
	}
}

// post queues a message on the UDP session to its receiver. It returns false if the message must
// use TCP instead.
func (w *world) post(from *node, m *raft.Message) bool {
	e := w.udp.ends[from.id][m.To]
	if !e.lives() || !e.up {
		return false
	}
	peer := e.other
	if !w.linked(from, peer.node) || (!peer.lives() && e.number%2 == 0 && !w.net.blocked(m.To, m.From)) {
		w.hangUp(from.id, m.To) // closed by either side, or by the kernel of a dead process
		return false
	}
	lane, most := flow.Control, flow.Unit
	if transport.ClassOf(m.Type) == transport.Bulk {
		lane, most = flow.Bulk, flow.MaxMessage
	}
	if !e.flow.Room(lane) {
		w.operated("no buffer space for a message")
		return true
	}
	body := wire.AppendMessage(e.flow.Buffer(), m)
	if len(body) > most {
		w.operated("message too large for UDP")
		return false
	}
	e.undelivered.add(w.now, lane, body)
	e.flow.Push(lane, body)
	return true
}

// flushAll flushes all UDP sessions of a node.
func (n *node) flushAll() {
	if n.w.udp.on {
		for _, e := range n.w.udp.ends[n.id] {
			if e.lives() && e.begins <= n.w.now {
				e.flush()
			}
		}
	}
}

// flush sends all datagrams that are ready and arms the timer for the next deadline.
func (e *end) flush() {
	w := e.node.w
	at := w.now
	// Handling one deadline can make another due (RFC 9002, appendix A.9).
	for polls := 0; at >= 0 && at <= w.now; polls++ {
		if polls > 3 {
			w.fail("node %d has nothing more to send to node %d, but its deadline is still due", e.node.id, e.other.node.id)
		}
		for e.flow.Ready(w.now) {
			number, b := e.flow.Next(w.now, w.udp.buffer()[:seal.HeadBytes])
			w.sendDatagram(e.node.id, e.other.node.id, e.sealer.Seal(number, b))
		}
		at = e.flow.Deadline()
	}
	if left, known := e.undelivered.count(), e.flow.Waiting(); left > known {
		w.fail("node %d treats undelivered messages to node %d as delivered: %d are in flight, but it tracks %d", e.node.id, e.other.node.id, left, known)
	}
	if up := e.flow.Heard() && e.flow.Unanswered(w.now) < abandonAfter; up != e.up {
		if e.up = up; !up {
			w.operated("UDP path failed")
		}
	}
	if late := at + e.node.lag; at >= 0 && (e.armed == 0 || late < e.armed) {
		e.armed = late
		w.after(late-w.now, e.fire)
	}
}

// expire handles the endpoint's timer.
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

// receive processes a datagram as package udp does.
func (w *world) receive(from raft.MemberID, to *node, b []byte, altered bool) {
	defer w.udp.release(b)
	e := w.udp.ends[to.id][from]
	if id, _ := seal.IDOf(b); !e.lives() || w.now < e.begins || id != e.id {
		w.operated("datagram without a session")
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
			w.fail("node %d received a message from node %d: %s", to.id, from, wrong)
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

// open decrypts a datagram and verifies that the cipher accepted or rejected it correctly. It
// returns false if the datagram is dropped.
func (e *end) open(b []byte, altered bool) (number uint64, packet []byte, ok bool) {
	w, to, from := e.node.w, e.node.id, e.other.node.id
	claimed := claimedNumber(b)
	fresh := e.received.fresh(claimed)
	number, packet, err := e.opener.Open(b)
	w.hash = w.hash.word(uint64(w.now)).word(number)
	switch {
	case errors.Is(err, seal.ErrReplay):
		w.operated("duplicate datagram")
		if !altered && fresh {
			w.fail("node %d rejects datagram %d from node %d as a replay, but never accepted that datagram", to, claimed, from)
		}
		return 0, nil, false
	case err != nil:
		w.operated("datagram failed authentication")
		if !altered {
			w.fail("node %d rejects the unaltered datagram %d from node %d as forged", to, claimed, from)
		}
		return 0, nil, false
	case altered:
		w.fail("node %d accepts altered datagram %d from node %d", to, number, from)
	case !fresh:
		w.fail("node %d accepts datagram %d from node %d twice", to, number, from)
	}
	e.received.add(number)
	return number, packet, true
}
