package sim

import (
	"strconv"
	"time"

	core "github.com/coordd/coordd/internal/protocol/session"
)

// Clients use individual servers in one of every serverCycle seeds, from firstServerSeed of each
// million on. In other seeds, every client is always connected to a working server.
const firstServerSeed, serverCycle = 62, 7

// dialTimeout is the Go client's timeout of a connection attempt.
const dialTimeout = time.Second

// connection is a client's connection to the NATS server of one node. The product's rules select
// the server. A nil connection always works.
type connection struct {
	c         *client
	rnd       stream
	failover  core.Failover
	reconnect core.Reconnect
	current   link
	opened    int  // connections so far
	dialing   bool // a reconnect is in progress
	checking  bool // a health check is in flight

	// For the check that a client leaves in time. Times are on the client's clock.
	servedAt     time.Duration // of the last response or connection
	failing      bool          // an attempt has failed since then
	failingSince time.Duration
}

// link identifies one TCP connection. The zero value stands for no connection.
type link struct {
	server *node
	life   int // of the server's process
	number int
}

// newConnection returns nil unless the seed models individual servers. A single node uses external
// NATS.
func newConnection(c *client) *connection {
	opt := &c.w.opt
	if opt.Seed%FirstHTTPSeed < firstServerSeed || opt.Seed%serverCycle != firstServerSeed%serverCycle || opt.Nodes == 1 {
		return nil
	}
	return connectionOf(c)
}

func connectionOf(c *client) *connection {
	return &connection{c: c, rnd: newStream(c.w.opt.Seed, "connection", uint64(c.number))}
}

// reset discards the state of a crashed client.
func (n *connection) reset() {
	if n != nil {
		*n = connection{c: n.c, rnd: n.rnd, opened: n.opened}
	}
}

func (n *connection) now() time.Duration { return n.c.instant().Mono }

func (n *connection) jitter(d time.Duration) time.Duration { return d/2 + n.rnd.between(0, d) }

// link returns the current TCP connection, and starts a reconnect if the server has closed it.
func (n *connection) link() link {
	if n == nil {
		return link{}
	}
	if !n.dialing && !n.open(n.current) {
		if n.current.server != nil {
			n.c.w.operated("client's server closed the connection")
		}
		n.dial()
	}
	return n.current
}

func (n *connection) open(l link) bool {
	return l == n.current && l.server != nil && l.server.core != nil && l.server.life == l.life
}

// routes reports whether messages pass between the client and other servers.
func (n *connection) routes(l link) bool {
	return n == nil || n.open(l) && l.server.awake() && n.c.w.bus.reaches(l.server)
}

// rejects reports whether a request that is not routed fails immediately. That is the case without
// a connection, and on an isolated server that has detected the loss of its routes. Every second
// server detects the loss.
func (n *connection) rejects(l link) bool {
	return l.server == nil || n.open(l) && l.server.awake() && l.server.id%2 == 0
}

// situation returns the input of a decision. s is nil unless a lease depends on the decision.
func (n *connection) situation(s *clientSession, began time.Duration) core.FailoverInput {
	situation := core.FailoverInput{Servers: len(n.c.w.nodes)}
	if s != nil {
		situation.Renewal = core.Renewal{TTL: s.ttl, Elapsed: n.now() - began, Left: s.remainingAt(n.c.w.now), Waiting: s.core.Waiting()}
	}
	return situation
}

// timeout returns the timeout of the attempt that x has just sent.
func (n *connection) timeout(x *exchange) time.Duration {
	if n == nil {
		return x.attempts.Wait
	}
	return n.failover.Limit(x.attempts.Wait, n.situation(x.renews, x.sent[0].Mono))
}

// received records the response to an attempt.
func (n *connection) received(x *exchange, try int, a *response) {
	switch {
	case n == nil:
	case a.status == noResponders:
		n.failed(x, x.sent[try].Mono)
	default:
		n.failover.Responded(x.sent[try].Mono, n.now())
		n.served()
	}
}

func (n *connection) served() {
	n.servedAt = n.now()
	n.failing = false
}

// probe returns the action for the timer of x, and starts the health check that the action needs.
func (n *connection) probe(x *exchange) (core.ProbeAction, time.Duration) {
	if n == nil || x.over {
		return core.AttemptTimedOut, 0
	}
	action, wait := x.probe.Expired(&n.failover, n.now())
	if action == core.PingServer {
		n.c.w.operated("client probed a silent server")
		n.checkHealth(core.ProbeTimeout)
	}
	return action, wait
}

// timedOut records that the last attempt of x has timed out.
func (n *connection) timedOut(x *exchange) {
	if n == nil || x.over {
		return
	}
	n.failed(x, x.sent[len(x.sent)-1].Mono)
	n.checkHealth(n.failover.HealthTimeout(n.situation(x.renews, x.sent[0].Mono)))
}

// failed switches servers if the failures have lasted too long.
func (n *connection) failed(x *exchange, sent time.Duration) {
	if !n.open(n.current) {
		return
	}
	s := n.situation(x.renews, x.sent[0].Mono)
	n.failover.Failed(sent, s.Servers, n.jitter)
	if !n.failing {
		n.failing = true
		n.failingSince = max(sent, n.servedAt)
	}
	if _, leave := n.failover.ShouldLeave(n.now(), x.attempts.Wait, s); leave {
		n.leave("client left a server without a leader")
		return
	}
	const nearlyOver, longestStay = 2 * time.Second, time.Second
	stayed := n.now() - n.failingSince
	if left := s.Renewal.Left; s.Servers > 1 && left > 0 && left < nearlyOver && stayed > longestStay {
		n.c.w.fail("client %d stays on server %d after %v without a response, although only %v of its lease is left",
			n.c.number, n.current.server.id, stayed, left)
	}
}

// checkHealth leaves a server that does not respond to a ping.
func (n *connection) checkHealth(timeout time.Duration) {
	l := n.current
	if n.checking || !n.open(l) || n.reachable(l.server) {
		return
	}
	n.checking = true
	n.c.later(timeout, func() {
		n.checking = false
		if n.open(l) && !n.reachable(l.server) {
			n.leave("client left a hung server")
		}
	})
}

// reachable reports whether a server responds to pings and handshakes.
func (n *connection) reachable(server *node) bool {
	return server.awake() && !n.c.w.bus.down && !n.c.disconnected
}

func (n *connection) leave(why string) {
	n.c.w.operated(why)
	n.failover.Leave(n.now())
	n.dial()
}

// dial closes the connection, and tries servers until one accepts the client.
func (n *connection) dial() {
	c, w := n.c, n.c.w
	n.current = link{}
	n.dialing = true
	// Each client has its own order of the servers.
	servers := make([]*node, len(w.nodes))
	names := make([]string, len(w.nodes))
	for i := range servers {
		servers[i] = w.nodes[(i+c.number)%len(servers)]
		names[i] = strconv.Itoa(int(servers[i].id))
	}
	var backoff time.Duration
	if n.reconnect.FailedPasses(len(servers)) > 0 {
		backoff = n.jitter(20 * time.Millisecond)
	}
	next := n.reconnect.Next(names, n.now())
	server, name := servers[next], names[next]
	timeout := n.reconnect.Dial(name, n.now()+backoff, dialTimeout, &n.failover, n.situation(c.session, n.now()))
	handshake := n.rnd.between(time.Millisecond, 10*time.Millisecond)
	c.later(backoff+handshake, func() {
		switch {
		case server.core == nil: // the host refuses the connection
			n.dial()
		case !n.reachable(server):
			w.operated("reconnect timed out")
			c.later(timeout-handshake, n.dial)
		default:
			n.connected(server, name)
		}
	})
}

func (n *connection) connected(server *node, name string) {
	c := n.c
	c.w.show("client %d connects to server %d", c.number, server.id)
	n.opened++
	n.current = link{server, server.life, n.opened}
	n.dialing = false
	n.served()
	n.reconnect.Connected(name)
	n.failover.Connected(n.now())
	if c.session != nil {
		c.session.keepalive() // events may have been lost
	}
}
