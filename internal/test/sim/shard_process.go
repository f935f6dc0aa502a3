package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard/worker"
)

// shardHost is a machine whose supervisor runs one worker. New settings apply to the next process.
type shardHost struct {
	shardSettings
	name        string
	current     *shardProcess
	supervised  bool // the supervisor restarts a process that has ended
	brokenUntil time.Duration
	cutUntil    time.Duration // the end of a partition
	hangs       bool          // a call does not return after its context has ended
}

type shardSettings struct {
	released      bool // release 0.3.0, which ignores limit and linger
	named         bool // the worker has an explicit name, without a PID
	count, limit  int
	drain, linger time.Duration
}

// shardProgram is the worker logic of one release.
type shardProgram interface {
	start()
	signal()
	shutDown()
}

// shardProcess is one run of a worker.
type shardProcess struct {
	shardSettings
	w        *shardWorld
	host     *shardHost
	name     string
	pid      int
	program  shardProgram
	rnd      stream
	sessions []*shardSession

	stopping, dead, paused bool
	backlog                []func() // what became due during the pause
	lastDelivery           time.Duration

	// Observations for the oracles.
	hasRun      bool // a call has started
	hadNamesake bool // another live process had the same name
	sawReleased bool // a list contained the slot of a 0.3.0 worker
	requests    int  // for slots and lists
	signals     int
}

func (p *shardProcess) String() string { return fmt.Sprintf("%s/%d", p.host.name, p.pid) }

// launch starts a supervised process.
func (w *shardWorld) launch(h *shardHost) *shardProcess {
	h.supervised = true
	h.current = w.spawn(h)
	return h.current
}

func (w *shardWorld) spawn(h *shardHost) *shardProcess {
	w.lastPID++
	p := &shardProcess{shardSettings: h.shardSettings, w: w, host: h, name: h.name, pid: w.lastPID}
	p.rnd = newStream(w.opt.Seed, "shard process", uint64(p.pid))
	if !p.named {
		p.name = fmt.Sprintf("app[%d]@%s", p.pid, h.name)
	}
	for _, other := range w.processes {
		if other.name == p.name {
			other.hadNamesake = true
			p.hadNamesake = true
		}
	}
	if p.released {
		p.program = &releasedWorker{p: p}
	} else {
		p.program = newShardDriver(p)
	}
	w.processes = append(w.processes, p)
	w.note("%v starts with %+v", p, p.shardSettings)
	p.program.start()
	return p
}

// after calls f after d, or at the end of a pause, unless the process has ended.
func (p *shardProcess) after(d time.Duration, f func()) { p.w.after(d, func() { p.run(f) }) }

func (p *shardProcess) run(f func()) {
	switch {
	case p.dead:
	case p.paused:
		p.backlog = append(p.backlog, f)
	default:
		f()
	}
}

func (p *shardProcess) pause(d time.Duration) {
	if p.paused {
		return
	}
	p.paused = true
	p.w.after(d, func() {
		p.paused = false
		for _, s := range p.sessions {
			p.run(s.checkLease)
		}
		for _, f := range p.backlog {
			p.run(f)
		}
		p.backlog = nil
	})
}

func (p *shardProcess) shutDown() {
	p.w.note("%v receives SIGTERM", p)
	p.stopping = true
	p.run(p.program.shutDown)
}

func (p *shardProcess) crash() { p.end("crashed") }

func (p *shardProcess) end(reason string) {
	if p.dead {
		return
	}
	w := p.w
	w.note("%v ends: %s", p, reason)
	p.dead = true
	w.processes = slices.DeleteFunc(w.processes, func(other *shardProcess) bool { return other == p })
	w.calls = slices.DeleteFunc(w.calls, func(c *shardCall) bool { return c.p == p })
	w.after(p.rnd.between(shardRestartDelay/4, shardRestartDelay), func() {
		if p.host.supervised && p.host.current == p {
			w.launch(p.host)
		}
	})
}

// transit returns the delay of a message between the process and the cluster, unless it is lost.
func (p *shardProcess) transit() (delay time.Duration, ok bool) {
	switch w := p.w; {
	case w.now < p.host.cutUntil:
		return 0, false
	case w.now < w.lossyUntil:
		return p.rnd.between(time.Millisecond, 400*time.Millisecond), !p.rnd.chance(4)
	}
	return p.rnd.between(200*time.Microsecond, 5*time.Millisecond), true
}

// deliver sends a response or an event to the process, in order.
func (p *shardProcess) deliver(receive func()) {
	if delay, ok := p.transit(); ok {
		p.lastDelivery = max(p.lastDelivery, p.w.now+delay)
		p.after(p.lastDelivery-p.w.now, receive)
	}
}

// shardCall is a call of the user's function.
type shardCall struct {
	p        *shardProcess
	shard    int
	lock     *shardLock
	done     func(error)
	canceled bool
	returned bool
	hung     bool // the call ignores its context
}

var (
	errShardFailed   = errors.New("database is unreachable")
	errShardPanicked = errors.New("function panicked")
	errCheckpoint    = errors.New("final checkpoint failed")
)

// call starts the user's function under a lock.
func (p *shardProcess) call(number int, l *shardLock, done func(error)) *shardCall {
	c := &shardCall{p: p, shard: number, lock: l, done: done}
	l.call = c
	p.w.show("%v starts shard %d", p, number)
	if c.owns() {
		p.w.checkStart(c)
	} else {
		c.cancel()
	}
	p.w.calls = append(p.w.calls, c)
	c.failIfFaulty()
	if p.w.work != nil {
		p.w.work.start(c)
	}
	return c
}

// owns reports whether the function may still assume that it is the shard's only owner.
func (c *shardCall) owns() bool { return !c.lock.lost && c.lock.s.leaseLeft() > 0 }

// working reports whether the call makes progress and has no reason to stop.
func (c *shardCall) working() bool {
	stalled := c.hung || c.p.paused
	return c.owns() && !c.canceled && !stalled && c.fault() == nil
}

func (c *shardCall) fault() error {
	switch w := c.p.w; {
	case w.now < w.poison.until && c.shard == w.poison.shard:
		return w.poison.err
	case w.now < max(w.sharedUntil, c.p.host.brokenUntil):
		return errShardFailed
	}
	return nil
}

func (c *shardCall) failIfFaulty() {
	if err := c.fault(); err != nil {
		c.returnAfter(c.p.rnd.between(c.p.w.failAfter/2, c.p.w.failAfter), err)
	}
}

// cancel ends the call's context. The function drains only while its lock is valid.
func (c *shardCall) cancel() {
	if c.p.w.work != nil {
		c.p.w.work.interrupt(c)
	}
	c.canceled = true
	c.hung = c.hung || c.p.host.hangs
	delay := c.p.rnd.between(0, 20*time.Millisecond)
	if c.owns() {
		delay += c.p.rnd.between(c.p.drain*3/4, c.p.drain)
	}
	var err error
	if c.p.rnd.chance(8) {
		err = errCheckpoint
	}
	c.returnAfter(delay, err)
}

func (c *shardCall) returnAfter(d time.Duration, err error) {
	c.p.after(d, func() { c.finish(err) })
}

func (c *shardCall) finish(err error) {
	if c.returned || c.hung {
		return
	}
	c.returned = true
	c.p.w.calls = slices.DeleteFunc(c.p.w.calls, func(other *shardCall) bool { return other == c })
	c.done(err)
}

// list reads the held locks under a prefix.
func (p *shardProcess) list(prefix string, done func([]worker.Holder, worker.Code)) {
	p.request(&shardRequest{
		serve: func() func() {
			p.w.report.Reads++
			holders := p.w.cluster.holders(prefix)
			p.sawReleased = p.sawReleased || p.w.hasReleasedSlot()
			return func() { done(holders, worker.OK) }
		},
		timeout: func() { done(nil, worker.Transient) },
	})
}

// readTTL reads the TTL of a session, or 0 if the session has ended.
func (p *shardProcess) readTTL(session uint64, done func(time.Duration, worker.Code)) {
	p.request(&shardRequest{
		serve: func() func() {
			info, _ := p.w.cluster.machine.Live().Session(shardNamespace, session)
			return func() { done(time.Duration(info.TTL), worker.OK) }
		},
		timeout: func() { done(0, worker.Transient) },
	})
}

// shardRequest is a request that the client retries until a response arrives.
type shardRequest struct {
	// serve runs in the cluster for each attempt, and returns the handler of the response.
	serve func() func()
	// timeout ends the request after shardTimeout. If timeout is nil, the retries continue.
	timeout  func()
	attempts int
	finished bool
}

const (
	shardAttempt = 500 * time.Millisecond
	shardTimeout = 10 * shardAttempt
)

func (p *shardProcess) request(r *shardRequest) {
	if r.finished {
		return
	}
	if r.timeout != nil && r.attempts == int(shardTimeout/shardAttempt) {
		r.finished = true
		r.timeout()
		return
	}
	r.attempts++
	p.after(shardAttempt, func() { p.request(r) })
	delay, ok := p.transit()
	if !ok {
		return
	}
	p.w.after(delay, func() {
		if p.w.cluster.down {
			return
		}
		respond := r.serve()
		p.deliver(func() {
			if !r.finished {
				r.finished = true
				respond()
			}
		})
	})
}
