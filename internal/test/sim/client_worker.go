package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
)

// In one of every shortLeaseCycle seeds, starting at firstShortLeaseSeed, leases start with a short
// rectangle and a release returns the unused time. Other seeds consume no randomness for this, so
// the seeds recorded for other mutants stay valid.
const (
	firstShortLeaseSeed = 63
	shortLeaseCycle     = 8
)

// workerPool is a pool from which clients lease snowflake worker IDs.
type workerPool struct {
	name    string
	workers uint32
	steps   int // IDs per worker per millisecond
	compose func(millis int64, worker, step int) (int64, error)
}

var workerPools = []workerPool{
	{"workers/0", 2, idgen.SnowflakeSteps, func(millis int64, worker, step int) (int64, error) {
		id, err := idgen.NewSnowflake(millis, worker, step)
		return int64(id), err
	}},
	{"workers/1", idgen.Int53Workers, idgen.Int53Steps, func(millis int64, worker, step int) (int64, error) {
		id, err := idgen.NewInt53(millis, worker, step)
		return int64(id), err
	}},
}

// idWorker is a leased worker ID and the time range in which it may generate IDs. It outlives the
// session that leased it.
type idWorker struct {
	replicated.WorkerReply
	c      *client
	pool   *workerPool
	window time.Duration
	from   time.Duration           // stampClock reading that corresponds to TsLo
	next   *replicated.WorkerReply // next rectangle
	last   int64                   // timestamp of the latest ID, in Unix milliseconds
	step   int
	gone   bool
	closed bool // the release returned the unused time
}

// lease leases a worker from a random pool.
func (c *client) lease() {
	s := c.session
	if c.worker != nil || c.leasing || s == nil || !s.alive() {
		return
	}
	c.leasing = true
	life := c.life
	pool := &workerPools[c.rnd.intn(len(workerPools))]
	window := c.rnd.between(time.Second, 3*time.Second)
	if c.w.opt.Pace == Long {
		window = c.rnd.between(time.Second, time.Minute)
	}
	in := &replicated.WorkerAcquire{Workers: pool.workers, Window: int64(window.Truncate(time.Millisecond))}
	if c.rnd.chance(20) {
		in.Workers = 7
	}
	if c.w.shortLeases && !c.rnd.chance(4) {
		in.First = int64(c.rnd.between(time.Millisecond, 500*time.Millisecond).Truncate(time.Millisecond))
	}
	sent := c.stampClock()
	s.leases(replicated.Command{Kind: replicated.KindWorkerAcquire, Namespace: namespace, Name: pool.name, Body: in}, "lease a worker", func(r *replicated.Reply) {
		if c.leasing = false; r == nil || r.Code != replicated.OK || c.life != life {
			return
		}
		k := &idWorker{WorkerReply: *r.Worker, c: c, pool: pool, window: spanOf(r.Worker), from: sent}
		c.worker = k
		c.inspect(k.origin(r), r.Worker.TsLo)
		k.plan(k.window / 2)
		k.stamp(2)
		if c.w.shortLeases && c.rnd.chance(2) {
			c.later(c.rnd.between(0, 2*k.window), k.endJob)
		}
	})
}

// endJob simulates the exit of a short-lived process and the start of the next one.
func (k *idWorker) endJob() {
	if k.gone || k.c.w.idle {
		return
	}
	k.stamp(2)
	k.release()
	k.c.lease()
}

// spanOf returns the length of a rectangle.
func spanOf(r *replicated.WorkerReply) time.Duration {
	return time.Duration(r.TsHi-r.TsLo) * time.Millisecond
}

// plan schedules a lease extension after d, which callers choose so that half a window remains.
func (k *idWorker) plan(d time.Duration) { k.c.later(d, k.extend) }

// extend requests the next rectangle, using the client's current session.
func (k *idWorker) extend() {
	c := k.c
	s := c.session
	if k.gone || c.w.idle {
		return
	}
	if s == nil || !s.alive() {
		k.plan(100 * time.Millisecond)
		return
	}
	s.leases(k.command(replicated.KindWorkerExtend), "extend a worker's lease", func(r *replicated.Reply) {
		switch {
		case k.gone:
		case r == nil: // the session ended before the response
			k.extend()
		case r.Code == replicated.OK && k.addRectangle(r.Worker):
			c.inspect(k.origin(r), r.Worker.TsHi-1)
			k.plan(k.window)
		case r.Code == replicated.OK:
			k.plan(k.window / 2)
		case r.Code == replicated.CodeLeaseLost, r.Code == replicated.CodeRestored:
			k.drop()
		default: // clock skew
			k.plan(k.window / 4)
		}
	})
}

func (k *idWorker) command(kind replicated.Kind) replicated.Command {
	return replicated.Command{Kind: kind, Namespace: namespace, Name: k.pool.name, Body: &replicated.WorkerLease{Worker: k.Worker, Lease: k.Lease}}
}

// leases executes a worker command. It calls then with nil if the session ends before the response
// arrives.
func (s *clientSession) leases(cmd replicated.Command, what string, then func(*replicated.Reply)) {
	responded := false
	s.onEnd = append(s.onEnd, func() {
		if !responded {
			responded = true
			then(nil)
		}
	})
	s.execute(what, cmd, func(r *replicated.Reply) {
		responded = true
		then(r)
	})
}

// addRectangle stores the next rectangle. It returns false if the rectangle is already known, which
// happens when the extension was requested too early.
func (k *idWorker) addRectangle(r *replicated.WorkerReply) bool {
	if r.TsLo <= k.TsLo || k.next != nil && r.TsLo <= k.next.TsLo {
		return false
	}
	if k.next != nil {
		k.TsLo, k.TsHi = k.next.TsLo, k.next.TsHi
	}
	next := *r
	k.next, k.window = &next, spanOf(r)
	return true
}

// origin returns the expected allocation history record for a rectangle. It omits the log index,
// which the client may not know.
func (k *idWorker) origin(r *replicated.Reply) replicated.Origin {
	return replicated.Origin{Name: k.pool.name, Worker: k.Worker, TsLo: r.Worker.TsLo, TsHi: r.Worker.TsHi}
}

// drop discards the client's state for the lease.
func (k *idWorker) drop() {
	if k.gone = true; k.c.worker == k {
		k.c.worker = nil
	}
}

// release releases the worker. The client stops generating IDs before it sends the request.
func (k *idWorker) release() {
	s := k.c.session
	if k.gone || s == nil || !s.alive() {
		return
	}
	k.drop()
	cmd := k.command(replicated.KindWorkerRelease)
	if k.c.w.shortLeases && !k.c.rnd.chance(4) {
		k.closed, cmd.Body.(*replicated.WorkerLease).UnusedFrom = true, k.last+1
	}
	s.execute("release a worker", cmd, func(*replicated.Reply) {})
}

// stampClock returns the clock used for snowflake timestamps. It may be arbitrarily wrong.
func (c *client) stampClock() time.Duration { return c.instant().Mono + c.stampJump }

// stamp generates up to n IDs from the client's clock, within the leased time range.
func (k *idWorker) stamp(n int) {
	if k.closed {
		return
	}
	for range n {
		now := k.c.stampClock()
		at, step := max(k.last, k.TsLo, k.TsLo+int64((now-k.from)/time.Millisecond)), 0
		if at == k.last {
			if step = k.step + 1; step == k.pool.steps {
				at, step = at+1, 0 // borrow from the next millisecond
				k.c.w.operated("millisecond borrowed")
			}
		}
		if at >= k.TsHi {
			if k.next == nil {
				k.c.w.operated("snowflake timestamp outside the leased window")
				return
			}
			k.TsLo, k.TsHi, k.from, k.next = k.next.TsLo, k.next.TsHi, now, nil
			at, step = max(k.last+1, k.TsLo), 0
			if at >= k.TsHi {
				continue
			}
		}
		k.last, k.step = at, step
		k.c.w.seen.ids.useSnowflake(k, at, step)
	}
}
