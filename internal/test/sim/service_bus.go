package sim

import (
	"time"

	"github.com/coordd/coordd/internal/admit/backlog"
	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/fenceset"
)

// bus simulates NATS for requests, responses and events. It tracks subscriptions and usually
// delivers at most once. A node can lose NATS while it stays connected to its peers.
type bus struct {
	down  bool            // NATS is down everywhere
	cut   [maxID + 1]bool // the node's NATS server is cut off from other servers and clients
	loss  int             // drop one message in this many; 0 disables
	twice int             // duplicate one message in this many; 0 disables
	slow  time.Duration
}

// busSlow is the maximum latency of a healthy bus.
const busSlow = time.Millisecond

func (b *bus) calm() { *b = bus{slow: busSlow} }

// reaches reports whether messages pass between a node and the clients.
func (b *bus) reaches(n *node) bool { return !b.down && !b.cut[n.id] }

// message is one attempt of a client request: a command or a read.
type message struct {
	from  *exchange
	try   int
	via   link
	cmd   replicated.Command
	known fenceset.Digest // for a keepalive: the holds that the client knows
	read  *query
	// For a timestamp request: the count, and the highest timestamp returned to any client when it
	// was sent.
	count, floor int64
	stamps       *stamps // assigned timestamps
	// Set instead of from for a gateway's message.
	http    *httpRequest
	respond func(*response)
	urgent  bool
	cost    backlog.Cost // in a leader's copy
}

// NumCommands and Bytes implement policy.Call.
func (m *message) NumCommands() int { return 1 }

// Bytes estimates the command's encoded size.
func (m *message) Bytes() int { return 96 + len(m.cmd.Name) }

// status is the transport-level outcome of a request.
type status uint8

const (
	replied      status = iota
	noResponders        // reported by NATS when there is no subscriber
	busy
	tooLarge
	elsewhere // this node cannot serve reads now
)

// response is the response to one attempt.
type response struct {
	status status
	reply  replicated.Reply
	index  uint64      // entry that produced this response, or index of the state that was read
	seen   *readResult // read result; nil if the requested index is in the future
	stamps *stamps
}

// travel delivers a message over the bus once, twice or not at all.
func (b *bus) travel(w *world, rnd *stream, arrive func()) {
	copies := 1
	if b.loss > 0 && rnd.chance(b.loss) {
		copies = 0
	} else if b.twice > 0 && rnd.chance(b.twice) {
		copies = 2
	}
	for range copies {
		w.after(rnd.between(50*time.Microsecond, b.slow), arrive)
	}
}

// request delivers a client's message to every node that is subscribed on arrival, that is, every
// node that acts as leader. If there is none, NATS immediately reports no responders.
func (b *bus) request(w *world, m *message) {
	c := m.from.c
	if b.down || c.disconnected {
		return // the connection is open but carries no traffic
	}
	b.travel(w, &c.rnd, func() {
		if !c.conn.routes(m.via) {
			if c.conn.rejects(m.via) {
				b.toClient(w, m, &response{status: noResponders})
			}
			return
		}
		if !b.toLeaders(w, m) {
			b.toClient(w, m, &response{status: noResponders})
		}
	})
}

// toLeaders delivers a message to the subscribed nodes and reports whether there were any.
func (b *bus) toLeaders(w *world, m *message) bool {
	heard := false
	for _, n := range w.nodes {
		r := n.leadership
		if r == nil || !r.subscribed || n.core == nil || !b.reaches(n) {
			continue
		}
		if heard {
			w.operated("request to two leaders")
		}
		heard = true
		n.whenAwake(func() {
			if n.leadership == r && r.subscribed {
				r.handle(m)
			}
		})
	}
	return heard
}

// readAt delivers a read to one node, which serves it from its applied state.
func (b *bus) readAt(w *world, m *message, n *node) {
	c := m.from.c
	if b.down || c.disconnected || !b.reaches(n) || !c.conn.routes(m.via) {
		return
	}
	b.travel(w, &c.rnd, func() {
		n.whenAwake(func() {
			if m.read.at != nil {
				n.serveRead(m)
			} else {
				n.serveQuery(m)
			}
		})
	})
}

// respond sends a node's response to the requester.
func (b *bus) respond(w *world, n *node, m *message, a *response) {
	if b.reaches(n) {
		b.toClient(w, m, a)
	}
}

func (b *bus) toClient(w *world, m *message, a *response) {
	if m.respond != nil {
		m.respond(a)
		return
	}
	c := m.from.c
	if b.down || c.disconnected || !c.conn.routes(m.via) && a.status != noResponders {
		return
	}
	life := c.life
	arrive := func() { c.whenAwake(life, func() { m.from.receive(m.try, a) }) }
	switch {
	case w.faulty && c.loseResponses > 0 && a.status == replied:
		c.loseResponses--
		w.happened("lost reply")
	case w.faulty && c.lateResponses > 0 && a.status == replied:
		c.lateResponses--
		w.happened("late reply")
		w.after(c.rnd.between(200*time.Millisecond, 4*time.Second), arrive)
	case w.faulty && c.duplicateResponses > 0 && a.status == replied:
		c.duplicateResponses--
		w.happened("reply delivered twice")
		b.travel(w, &c.rnd, arrive)
		w.after(c.rnd.between(time.Millisecond, time.Second), arrive)
	default:
		b.travel(w, &c.rnd, arrive)
	}
}

// publish delivers an event to the subscribers of its session.
func (b *bus) publish(w *world, n *node, e *replicated.Event) {
	if !b.reaches(n) {
		return
	}
	if e.Namespace == httpNamespace {
		w.http.publish(e)
		return
	}
	ev := *e
	for _, c := range w.clients {
		s := c.session
		if s == nil || s.id != ev.Session || c.disconnected || !c.conn.routes(c.conn.link()) {
			continue
		}
		if w.faulty && c.loseEvents > 0 {
			c.loseEvents--
			w.happened("lost event")
			continue
		}
		life := c.life
		b.travel(w, &c.rnd, func() {
			c.whenAwake(life, func() {
				if c.session == s && !s.ended {
					s.event(&ev)
				}
			})
		})
	}
}
