package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
)

// seenPool is a worker pool as reconstructed from the log.
type seenPool struct {
	workers  uint32
	floor    int64 // operator-confirmed floor for workers that were never leased
	restored bool  // grants no leases until an operator confirms it
	slots    map[uint32]*seenSlot
}

// seenSlot is a worker that has been leased at least once.
type seenSlot struct {
	lease  uint64 // 0 if not leased
	until  int64  // cluster time
	window int64
	span   int64 // length of the last rectangle
	short  bool  // the lease was acquired with a first window
	// returned is the floor before the last release lowered it. The next rectangle resets it.
	returned int64
	floor    int64     // end of the last rectangle, in Unix milliseconds
	at       int64     // cluster time of the last grant
	issued   []stretch // all rectangles, excluding returned time
	granted  []stretch // all rectangles, as originally granted
}

// stretch is the time range of a rectangle, in Unix milliseconds.
type stretch struct {
	lease          uint64
	lo, hi         int64
	index, session uint64 // granting entry and receiving session
	generation     uint64
}

// of reports whether the rectangle was granted to the process that sent c.
func (x *stretch) of(c *replicated.Command) bool {
	return x.session == c.Session && x.generation == c.Generation
}

// seenClock is the highest wall time at which a lease was granted, with the corresponding cluster
// time.
type seenClock struct {
	known    bool
	wall, at int64
}

// clockSlack is the tolerance for clock checks, which compare in either nanoseconds or
// milliseconds.
const clockSlack = int64(2 * time.Millisecond)

// goingOn extrapolates the highest wall time by the elapsed cluster time, in Unix nanoseconds.
func (b *idObserver) goingOn() int64 {
	if !b.clock.known {
		return b.wall
	}
	return b.clock.wall + b.now - b.clock.at
}

// estimate approximates the true wall time.
func (b *idObserver) estimate() int64 { return max(b.wall, b.goingOn()) }

// limit returns the reference time for a pool. No rectangle may start more than an hour after it.
// An operator can raise it by confirming a floor.
func (b *idObserver) limit(p *seenPool) int64 { return max(b.estimate(), p.floor*1e6) }

// tooFarAhead returns how far the entry's wall time exceeds the accepted range.
func (b *idObserver) tooFarAhead() int64 { return b.wall - b.goingOn() - int64(time.Hour) }

// noClock reports whether the entry's wall time is missing or outside the snowflake range.
func (b *idObserver) noClock() bool {
	ms := idgen.Millis(b.wall)
	return b.wall == 0 || ms < idgen.Epoch || ms > idgen.LastMilli
}

// accepted checks that an entry that granted time had a plausible wall time, and records it.
func (b *idObserver) accepted(c *replicated.Command, r *replicated.Reply) {
	if b.noClock() || b.tooFarAhead() > clockSlack {
		b.wrong(c, r, "its clock is missing or too far ahead")
	}
	if !b.clock.known || b.wall > b.clock.wall {
		b.clock = seenClock{true, b.wall, b.now}
	}
}

// overflows reports whether a rectangle starting at lo may be rejected because of the clock.
func (b *idObserver) overflows(lo, window int64) bool {
	return b.noClock() || b.tooFarAhead() > -clockSlack || lo+window/1e6 > idgen.LastMilli
}

// isWorker reports whether a command kind concerns workers.
func isWorker(k replicated.Kind) bool {
	return k >= replicated.KindWorkerAcquire && k <= replicated.KindWorkerConfirm
}

// rejectsClock records that the leader's clock was rejected, which prompts an operator to accept
// it.
func (b *idObserver) rejectsClock() {
	b.w.operated("clock rejected")
	b.clockRejected = true
}

// workers checks the reply to the first execution of a worker command.
func (b *idObserver) workers(c *replicated.Command, r *replicated.Reply) {
	p := b.pools[c.Name]
	switch c.Kind {
	case replicated.KindWorkerAcquire:
		b.leased(c, r, p)
	case replicated.KindWorkerExtend:
		b.extended(c, r, p)
	case replicated.KindWorkerRelease:
		s := p.leasedSlot(c)
		if (r.Code == replicated.OK) != (s != nil) || r.Code != replicated.OK && r.Code != replicated.CodeLeaseLost && p != nil {
			b.wrong(c, r, "the reply contradicts the current lease")
		}
		if s != nil {
			b.returnUnused(c, s)
			s.lease = 0
		}
	case replicated.KindWorkerAcceptClock:
		b.acceptedClock(c, r)
	case replicated.KindWorkerConfirm:
		b.confirmed(c, r, p)
	}
}

// asEncoded replaces the bodies of worker and close commands with their encoded versions, because
// the encoder drops their hints during an upgrade.
func (w *world) asEncoded(cmds []replicated.Command, data []byte) {
	if !w.shortLeases && !w.http.forgets() {
		return
	}
	encoded, err := replicated.DecodeCommands(data)
	if err != nil {
		w.fail("an encoded entry cannot be decoded: %v", err)
	}
	for i := range encoded {
		switch body := encoded[i].Body.(type) {
		case *replicated.WorkerAcquire, *replicated.WorkerLease, nil:
			cmds[i].Body = body
		}
	}
}

// returnUnused removes the time that a release returns from the latest rectangles, provided that
// they were granted to the releasing process under this lease.
func (b *idObserver) returnUnused(c *replicated.Command, s *seenSlot) {
	from, before := c.Body.(*replicated.WorkerLease).UnusedFrom, s.floor
	for i := len(s.issued) - 1; from != 0 && i >= 0; i-- {
		x := &s.issued[i]
		if x.lease != s.lease || !x.of(c) {
			break
		}
		s.floor = min(s.floor, max(from, x.lo))
		if x.hi = min(x.hi, s.floor); x.hi == x.lo {
			s.issued = s.issued[:i]
		}
		if !s.short {
			break
		}
	}
	if s.floor < before {
		s.returned = before
		b.w.operated("unused time returned")
	}
}

// leasedSlot returns the slot of the lease that a command names, or nil if that lease is not
// current.
func (p *seenPool) leasedSlot(c *replicated.Command) *seenSlot {
	if p == nil {
		return nil
	}
	if s := p.slots[c.Body.(*replicated.WorkerLease).Worker]; s != nil && s.lease != 0 && s.lease == c.Body.(*replicated.WorkerLease).Lease {
		return s
	}
	return nil
}

// free returns the lowest floor among the available workers, and whether any is available.
func (p *seenPool) free(now int64) (floor int64, ok bool) {
	for i := range p.workers {
		s := p.slots[i]
		switch {
		case s == nil:
			if !ok || p.floor < floor {
				floor, ok = p.floor, true
			}
			return floor, ok // the remaining workers were never leased either
		case (s.lease == 0 || s.until <= now) && (!ok || s.floor < floor):
			floor, ok = s.floor, true
		}
	}
	return floor, ok
}

// defaultWorkers is the default pool size.
const defaultWorkers = 1024

func (b *idObserver) leased(c *replicated.Command, r *replicated.Reply, p *seenPool) {
	in, x := c.Body.(*replicated.WorkerAcquire), r.Worker
	fresh := p == nil
	if fresh {
		if p = (&seenPool{workers: in.Workers, floor: b.poolFloor, restored: b.poolsRestored, slots: map[uint32]*seenSlot{}}); p.workers == 0 {
			p.workers = defaultWorkers
		}
	}
	floor, free := p.free(b.now)
	lo := max(idgen.Millis(b.wall), floor)
	window := in.Window
	if window == 0 {
		window = int64(10 * time.Second)
	}
	switch {
	case r.Code == replicated.CodeRestored && p.restored:
		b.w.operated("restored pool rejected")
	case r.Code == replicated.CodeLimitMismatch && in.Workers != 0 && in.Workers != p.workers:
		b.w.operated("pool size mismatch rejected")
	case r.Code == replicated.CodePoolFull && (!free || lo*1e6 > b.limit(p)+int64(time.Hour)-clockSlack):
		b.w.operated("pool full")
	case r.Code == replicated.CodeTimeOverflow && b.overflows(lo, window):
		b.rejectsClock()
	case r.Code != replicated.OK || p.restored || !free || in.Workers != 0 && in.Workers != p.workers:
		b.wrong(c, r, "the reply contradicts the available workers")
	default:
		s := p.slots[x.Worker]
		if s == nil {
			s = &seenSlot{floor: p.floor}
			p.slots[x.Worker] = s
		}
		switch {
		case x.Worker >= p.workers || x.Workers != p.workers || x.Lease <= b.lease:
			b.w.fail("entry %d leases worker %d of %d of %q, lease %d; the pool has %d, and the last lease was %d", b.index, x.Worker, x.Workers, c.Name,
				x.Lease, p.workers, b.lease)
		case b.cluster != 0 && x.Lease <= b.w.seen.ids.lease:
			b.w.fail("entry %d issues lease %d in restored cluster %d; the old cluster is at %d", b.index, x.Lease, b.cluster, b.w.seen.ids.lease)
		case s.lease != 0 && s.until > b.now:
			b.w.fail("entry %d leases worker %d of %q, which is leased until %v; the time is %v", b.index, x.Worker, c.Name, time.Duration(s.until), time.Duration(b.now))
		case s.lease != 0:
			b.w.operated("worker taken over")
		}
		s.window, s.span, s.short = window, window, in.First != 0
		if s.short {
			s.span = in.First
			b.w.operated("short worker window")
		}
		s.lease, b.lease, b.pools[c.Name] = x.Lease, x.Lease, p
		b.rectangle(c, r, p, s, 0)
	}
}

// rectangle checks a granted time range. It must not overlap any earlier range of that worker.
func (b *idObserver) rectangle(c *replicated.Command, r *replicated.Reply, p *seenPool, s *seenSlot, more time.Duration) {
	x := r.Worker
	for _, old := range s.issued {
		if x.TsLo < old.hi && old.lo < x.TsHi {
			b.w.fail("entry %d grants worker %d of %q the time from %d to %d (lease %d), which overlaps %d to %d (lease %d)", b.index,
				x.Worker, c.Name, x.TsLo, x.TsHi, x.Lease, old.lo, old.hi, old.lease)
		}
	}
	b.accepted(c, r)
	if x.TsLo != max(s.floor, idgen.Millis(b.wall)) || x.TsLo < idgen.Epoch || x.TsHi > idgen.LastMilli+1 || x.TsHi-x.TsLo != s.span/1e6 || x.Until < b.now+s.span ||
		x.TsLo*1e6 > b.limit(p)+int64(time.Hour+more)+clockSlack {
		b.w.fail("entry %d at %v grants worker %d of %q %+v; its floor is %d, its window %v", b.index, time.Duration(b.now), x.Worker, c.Name, *x, s.floor,
			time.Duration(s.window))
	}
	s.issued = append(s.issued, stretch{x.Lease, x.TsLo, x.TsHi, b.index, c.Session, c.Generation})
	s.granted = append(s.granted, s.issued[len(s.issued)-1])
	if x.TsLo < s.returned {
		b.w.operated("returned time leased again")
	}
	s.floor, s.until, s.at, s.returned = x.TsHi, x.Until, b.now, 0
}

func (b *idObserver) extended(c *replicated.Command, r *replicated.Reply, p *seenPool) {
	s, x := p.leasedSlot(c), r.Worker
	switch {
	case r.Code == replicated.CodeLeaseLost && s == nil:
		b.w.operated("lease lost")
	case r.Code == replicated.CodeRestored && p != nil && p.restored:
		b.w.operated("restored pool rejected")
	case r.Code != replicated.OK && s == nil:
		if p != nil {
			b.wrong(c, r, "the lease is lost")
		}
	case s == nil:
		b.w.fail("entry %d extends the stale lease %d of worker %d of %q: %+v", b.index, c.Body.(*replicated.WorkerLease).Lease, c.Body.(*replicated.WorkerLease).Worker, c.Name, *x)
	case r.Code == replicated.CodeTimeOverflow && b.overflows(max(idgen.Millis(b.wall), s.floor), s.window):
		b.rejectsClock()
	case r.Code == replicated.CodePoolFull && s.floor*1e6 > b.limit(p)+int64(time.Hour+time.Minute)-clockSlack:
		b.w.operated("pool full")
	case r.Code != replicated.OK || x.Worker != c.Body.(*replicated.WorkerLease).Worker || x.Lease != s.lease:
		b.wrong(c, r, "the lease is current")
	case x.TsHi == s.floor: // the last rectangle was returned again
		last := s.issued[len(s.issued)-1]
		early := b.now-s.at <= s.span/2 || s.until-b.now >= s.span
		if last.lo != x.TsLo || last.lease != x.Lease || x.Until != s.until || !early || !last.of(c) {
			b.w.fail("entry %d replies to lease %d of worker %d of %q with %+v, granted at %v, at %v", b.index, s.lease, x.Worker, c.Name, *x, time.Duration(s.at),
				time.Duration(b.now))
		}
		b.w.operated("worker extension returned the current window")
	default:
		if s.until-b.now > s.span && s.issued[len(s.issued)-1].of(c) {
			b.w.fail("entry %d extends lease %d of worker %d of %q too early: the lease lasts until %v at %v", b.index, s.lease, x.Worker, c.Name,
				time.Duration(s.until), time.Duration(b.now))
		}
		s.span = min(2*s.span, s.window)
		b.rectangle(c, r, p, s, time.Minute)
	}
}

func (b *idObserver) acceptedClock(c *replicated.Command, r *replicated.Reply) {
	off := c.Body.(*replicated.AcceptClock).Clock - b.wall
	if off < 0 {
		off = -off
	}
	switch {
	case r.Code == replicated.OK && (b.wall == 0 || off > int64(time.Minute)+clockSlack):
		b.wrong(c, r, "the operator's clock differs")
	case r.Code == replicated.OK:
		b.clock = seenClock{true, b.wall, b.now}
		if b.stampsRestored {
			b.stampsRestored = false
			b.stampHi = max(b.stampHi, b.wall)
			b.stampLead = max(b.stampLead, b.stampHi+int64(2*time.Minute)-b.now)
		}
		b.w.operated("clock accepted")
	default:
		b.w.operated("mismatched clock not accepted")
	}
}

func (b *idObserver) confirmed(c *replicated.Command, r *replicated.Reply, p *seenPool) {
	if r.Code != replicated.OK {
		return
	}
	b.poolsRestored = false
	b.poolFloor = max(b.poolFloor, c.Body.(*replicated.WorkerConfirm).Floor)
	if p == nil || !p.restored {
		return
	}
	for _, s := range p.slots { // iteration order does not matter
		if s.floor > c.Body.(*replicated.WorkerConfirm).Floor {
			b.wrong(c, r, "a worker has a higher floor")
		}
	}
	for _, s := range p.slots { // iteration order does not matter
		s.floor, s.lease = c.Body.(*replicated.WorkerConfirm).Floor, 0
	}
	p.floor, p.restored = c.Body.(*replicated.WorkerConfirm).Floor, false
	b.w.operated("pool confirmed")
}

// snowflake identifies an ID generated by a worker.
type snowflake struct {
	cluster int
	pool    *workerPool
	id      int64
}

// useSnowflake checks that a client generates an ID within its leased time, and that the ID is
// unique.
func (b *idObserver) useSnowflake(k *idWorker, at int64, step int) {
	issued := false
	if p := b.pools[k.pool.name]; p != nil && p.slots[k.Worker] != nil {
		for _, s := range p.slots[k.Worker].issued {
			issued = issued || s.lease == k.Lease && s.lo <= at && at < s.hi
		}
	}
	if !issued {
		b.w.fail("client %d uses timestamp %d with worker %d of %q, lease %d, outside its leased time", k.c.number, at, k.Worker, k.pool.name, k.Lease)
	}
	id, err := k.pool.compose(at, int(k.Worker), step)
	if err != nil {
		b.w.fail("client %d failed to compose an ID from %d, worker %d, step %d: %v", k.c.number, at, k.Worker, step, err)
	}
	key := snowflake{b.cluster, k.pool, id}
	if other, twice := b.made.snowflakes[key]; twice {
		b.w.fail("clients %d and %d both use timestamp %d, step %d, with worker %d of %q", other, k.c.number, at, step, k.Worker, k.pool.name)
	}
	b.made.snowflakes[key] = k.c.number
	b.w.operated("snowflake generated")
}
