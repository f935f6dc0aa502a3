package sim

import (
	"time"

	core "github.com/coordd/coordd/internal/session"
	"github.com/coordd/coordd/pkg/client/lease"
)

// client is one process that uses the service, on a clock of its own.
type client struct {
	w      *world
	number int
	rnd    stream // of its messages, and of what it does by itself
	ttl    time.Duration
	rate   float64       // of its clocks against virtual time
	origin time.Duration // of its monotonic clock
	jump   time.Duration // by which somebody set its wall clock
	lag    time.Duration // for which its monotonic clock stood still while the machine slept
	sleeps bool          // its machine may be suspended; that of another one may have its wall clock set: not both

	life         int // raised by each crash
	down         bool
	paused       bool
	slept        time.Duration // virtual, since when the machine is suspended; -1: it is not
	pausedSince  time.Duration // since when its hypervisor pauses it; -1: it does not
	misled       bool          // it did, and no renewal that was sent since was answered
	wokeAt       time.Duration // monotonic, when that ended
	deferred     []deferral
	disconnected bool // from NATS
	session      *clientSession
	opening      bool
	ranges       []numbers // of sequences
	millis       int64     // that UUIDs of version 7 show, never back
	worker       *worker   // nil: it has none
	leasing      bool
	// stampJump is by how much the clock is wrong that stamps go by.
	stampJump      time.Duration
	last           uint64        // nonces so far
	index          uint64        // the highest that an answer had
	proclaimed     int           // in elections
	lastResponseAt time.Duration // virtual, when anything was answered last

	// How many of the next messages go wrong, in which way.
	loseRequests, lateRequests, duplicateRequests, loseResponses, lateResponses, duplicateResponses, loseEvents, loseBeats int
}

// deferral is what waits for a paused process.
type deferral struct {
	life int
	f    func()
}

// whenAwake runs f now, or when the process goes on; a crash in between forgets it.
func (c *client) whenAwake(life int, f func()) {
	switch {
	case c.life != life || c.down:
	case c.paused:
		c.deferred = append(c.deferred, deferral{life, f})
	default:
		f()
	}
}

// later runs f once the client's clock has gone on by d.
func (c *client) later(d time.Duration, f func()) {
	life := c.life
	c.w.after(time.Duration(float64(d)/c.rate)+time.Microsecond, func() { c.whenAwake(life, f) })
}

// instant is one reading of both clocks of a client.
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

// pause stops the process for a while: its clocks go on, and what reaches it waits.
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

// crash ends the process. Whatever it knew is gone; its session ends by itself.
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
}

// start lets it run again, with nothing.
func (c *client) start() { c.down = c.w.silent }

// exchange is one question, which is sent again until it is answered.
type exchange struct {
	c        *client
	what     string
	build    func() (message, bool) // for each attempt, so that ack and events_seen are fresh; false: the request is abandoned
	done     func(a *response, sent lease.Instant)
	attempts core.Retry
	sent     []lease.Instant
	replied  int // the attempt that got the reply; two attempts may be sent at the same instant
	timer    int
	over     bool
}

// request begins an exchange.
func (c *client) request(what string, timeout time.Duration, build func() (message, bool), done func(*response, lease.Instant)) *exchange {
	x := &exchange{c: c, what: what, build: build, done: done, attempts: core.NewRetry(timeout)}
	x.attempt()
	return x
}

// attempt sends the question once more.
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
	x.sent = append(x.sent, c.instant()) // before it leaves: a lease counts from here
	if len(x.sent) > 1 {
		c.w.operated("repeated request")
	}
	x.transmit(&m)
	x.arm(x.attempts.Wait, func() {
		x.attempts.TimedOut()
		x.attempt()
	})
}

// transmit lets a try leave, through what may go wrong with it.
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
		w.happened("late request") // maybe after the end of its session
		w.after(c.rnd.between(500*time.Millisecond, 3*c.ttl), leave)
	case c.duplicateRequests > 0:
		c.duplicateRequests--
		w.happened("repeated request")
		leave()
		w.after(c.rnd.between(0, 2*time.Second), leave)
	default:
		leave()
	}
}

// arm plans what happens unless an answer comes before it.
func (x *exchange) arm(d time.Duration, f func()) {
	x.timer++
	timer := x.timer
	x.c.later(d, func() {
		if timer == x.timer {
			f()
		}
	})
}

// receive takes an answer to one of the tries; a late answer to an earlier one counts as well.
func (x *exchange) receive(try int, a *response) {
	c := x.c
	if x.over {
		c.w.operated("answer that comes too late")
		return
	}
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
	}
	if try == len(x.sent)-1 {
		pause := x.attempts.Rejected()
		x.arm(pause/2+c.rnd.between(0, pause), x.attempt)
	}
}

// served counts an operation of a client that was answered.
func (w *world) served(what string) {
	w.report.Ops[what]++
	w.report.ClientOps++
}
