package sim

import (
	"time"

	core "github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/lease"
)

// client is a process that uses the service. It has its own clocks.
type client struct {
	w      *world
	number int
	rnd    stream // for its messages and spontaneous actions
	ttl    time.Duration
	rate   float64       // clock rate relative to virtual time
	origin time.Duration // offset of the monotonic clock
	jump   time.Duration // total wall clock steps
	lag    time.Duration // time that the monotonic clock missed during suspends
	sleeps bool          // the host may be suspended; if false, its wall clock may be stepped instead

	life         int // incremented by each crash
	down         bool
	paused       bool
	slept        time.Duration // virtual time when the host was suspended, or -1
	pausedSince  time.Duration // virtual time when the hypervisor paused it, or -1
	misled       bool          // no renewal sent since a hypervisor pause has completed yet
	wokeAt       time.Duration // monotonic time when that pause ended
	deferred     []deferral
	disconnected bool        // from NATS
	conn         *connection // nil if the seed does not model individual servers
	holder       *holder     // nil for a client of the random workload
	session      *clientSession
	opening      bool
	ranges       []numbers // allocated from sequences
	millis       int64     // timestamp for UUIDv7; never decreases
	worker       *idWorker // nil if no worker is leased
	leasing      bool
	// stampJump is the error of the clock used for snowflake timestamps.
	stampJump      time.Duration
	last           uint64        // nonce counter
	index          uint64        // highest log index seen in a response
	proclaimed     int           // election value counter
	lastResponseAt time.Duration // virtual time of the latest response

	// Number of upcoming messages that each fault affects.
	loseRequests, lateRequests, duplicateRequests, loseResponses, lateResponses, duplicateResponses, loseEvents, loseBeats int
}

// deferral is a callback that waits for a paused process to resume.
type deferral struct {
	life int
	f    func()
}

// whenAwake runs f now, or when the process resumes. A crash discards f.
func (c *client) whenAwake(life int, f func()) {
	switch {
	case c.life != life || c.down:
	case c.paused:
		c.deferred = append(c.deferred, deferral{life, f})
	default:
		f()
	}
}

// later runs f after d has elapsed on the client's clock.
func (c *client) later(d time.Duration, f func()) {
	life := c.life
	c.w.after(time.Duration(float64(d)/c.rate)+time.Microsecond, func() { c.whenAwake(life, f) })
}

// instant reads the client's monotonic and wall clocks.
func (c *client) instant() lease.Instant { return c.instantAt(c.w.now) }

func (c *client) instantAt(t time.Duration) lease.Instant {
	if c.pausedSince >= 0 {
		t = c.pausedSince
	}
	wall := c.origin + time.Duration(float64(t)*c.rate)
	mono := wall - c.lag
	if c.slept >= 0 {
		mono -= time.Duration(float64(t-c.slept) * c.rate)
	}
	return lease.Instant{Mono: mono, Wall: wall + c.jump}
}

// pause stops the process for d. Its clocks keep running and incoming messages are queued.
func (c *client) pause(d time.Duration) {
	if c.down || c.paused {
		return
	}
	c.paused = true
	life := c.life
	c.w.after(d, func() {
		if c.life == life {
			c.wake()
		}
	})
}

func (c *client) wake() {
	if !c.paused {
		return
	}
	c.paused = false
	if c.slept >= 0 {
		c.lag += time.Duration(float64(c.w.now-c.slept) * c.rate)
		c.slept = -1
	}
	if c.pausedSince >= 0 {
		c.origin -= time.Duration(float64(c.w.now-c.pausedSince) * c.rate)
		c.pausedSince = -1
		c.misled, c.wokeAt = true, c.instant().Mono
	}
	late := c.deferred
	c.deferred = nil
	for _, d := range late {
		c.whenAwake(d.life, d.f)
	}
}

// crash kills the process and discards its state. Its session is left to expire.
func (c *client) crash() {
	if c.down {
		return
	}
	c.life++
	c.down, c.paused, c.deferred, c.slept, c.pausedSince, c.misled = true, false, nil, -1, -1, false
	if c.worker != nil {
		c.worker.drop()
	}
	if s := c.session; s != nil {
		s.forget()
	}
	c.session, c.opening, c.ranges, c.leasing = nil, false, nil, false
	c.conn.reset()
}

// start restarts the process with empty state.
func (c *client) start() {
	if c.down {
		c.conn.reset() // a reconnect that began during the crash never completes
	}
	c.down = c.w.silent
}

// exchange is a request that is retried until it gets a response.
type exchange struct {
	c    *client
	what string
	// Called per attempt to refresh ack and events_seen; returns false to abandon the request.
	build    func() (message, bool)
	done     func(a *response, sent lease.Instant)
	attempts core.Retry
	probe    core.Probe
	sent     []lease.Instant
	renews   *clientSession // nil unless the request is a renewal
	replied  int            // the attempt that got the reply; two attempts may be sent at the same instant
	timer    int
	over     bool
}

// request starts an exchange.
func (c *client) request(what string, timeout time.Duration, build func() (message, bool), done func(*response, lease.Instant)) *exchange {
	x := &exchange{c: c, what: what, build: build, done: done, attempts: core.NewRetry(timeout)}
	if c.conn != nil && timeout == 0 {
		x.probe = c.conn.failover.NewProbe()
	}
	x.attempt()
	return x
}

// attempt sends or resends the request.
func (x *exchange) attempt() {
	c := x.c
	if x.over {
		return
	}
	m, wanted := x.build()
	if !wanted {
		x.over = true
		return
	}
	m.from, m.try = x, len(x.sent)
	m.via = c.conn.link()
	x.sent = append(x.sent, c.instant()) // a lease is measured from before the send
	if len(x.sent) > 1 {
		c.w.operated("duplicate request")
	}
	x.transmit(&m)
	x.arm(x.probe.Sent(x.sent[m.try].Mono, c.conn.timeout(x)), x.expired)
}

// expired handles the timer of the latest attempt.
func (x *exchange) expired() {
	switch action, wait := x.c.conn.probe(x); action {
	case core.KeepWaiting, core.PingServer:
		x.arm(wait, x.expired)
	case core.ResendEarly:
		x.attempt()
	case core.AttemptTimedOut:
		x.attempts.TimedOut()
		x.attempts.Wait = max(x.attempts.Wait, x.renewal().Timeout())
		x.c.conn.timedOut(x)
		x.attempt()
	}
}

// transmit sends one attempt, applying any pending message fault.
func (x *exchange) transmit(m *message) {
	c, w := x.c, x.c.w
	leave := func() {
		if m.read != nil && m.read.at != nil {
			w.bus.readAt(w, m, m.read.at)
			return
		}
		if m.read != nil && (m.read.stale || w.opt.unproven) {
			w.bus.readAt(w, m, w.nodes[c.rnd.intn(len(w.nodes))])
			return
		}
		w.bus.request(w, m)
	}
	switch {
	case !w.faulty:
		leave()
	case c.loseRequests > 0:
		c.loseRequests--
		w.happened("lost request")
	case x.what == "keepalive" && c.loseBeats > 0:
		c.loseBeats--
		w.operated("keepalive lost")
	case c.lateRequests > 0:
		c.lateRequests--
		w.happened("late request") // possibly after its session has ended
		w.after(c.rnd.between(500*time.Millisecond, 3*c.ttl), leave)
	case c.duplicateRequests > 0:
		c.duplicateRequests--
		w.happened("duplicate request")
		leave()
		w.after(c.rnd.between(0, 2*time.Second), leave)
	default:
		leave()
	}
}

// arm schedules f to run after d, replacing the previous timer.
func (x *exchange) arm(d time.Duration, f func()) {
	x.timer++
	timer := x.timer
	x.c.later(d, func() {
		if timer == x.timer {
			f()
		}
	})
}

// receive handles the response to an attempt. A late response to an earlier attempt is accepted
// too.
func (x *exchange) receive(try int, a *response) {
	c := x.c
	if x.over {
		c.w.operated("response arrived too late")
		return
	}
	c.conn.received(x, try, a)
	if a.status == replied {
		x.over = true
		c.lastResponseAt, c.index = c.w.now, max(c.index, a.index)
		c.w.served(x.what)
		x.replied = try
		x.done(a, x.sent[try])
		return
	}
	switch a.status {
	case noResponders:
		c.w.operated("no responders")
	case busy:
		c.w.operated("BUSY")
		if c.session == nil { // a busy leader sheds new sessions on purpose
			c.lastResponseAt = c.w.now
		}
	}
	if try == len(x.sent)-1 {
		var pause time.Duration
		// Seeds without disconnect reports model a client of an old release.
		if a.status == noResponders && c.w.disconnects.on {
			pause = x.attempts.NoLeader(max(0, c.instantAt(c.w.now).Mono-x.sent[try].Mono))
		} else {
			pause = x.attempts.Rejected()
		}
		pause = max(pause, x.renewal().Backoff())
		x.arm(pause/2+c.rnd.between(0, pause), x.attempt)
	}
}

// served counts a completed client operation.
func (w *world) served(what string) {
	w.report.Ops[what]++
	w.report.ClientOps++
}
