package idgen

import (
	"errors"
	"fmt"
	"time"

	"github.com/tidwall/btree"
)

// The bounds of worker pools. Windows are nanoseconds of cluster time.
const (
	MaxWorkers    = 1024 // of a pool: 10 bits
	MinWindow     = int64(time.Second)
	MaxWindow     = int64(time.Minute)
	DefaultWindow = int64(10 * time.Second)

	// maxConfirmAhead is how far ahead of the clock an operator may set the floors of a restored pool. One that he
	// mistook can't be taken back.
	maxConfirmAhead = int64(2 * time.Hour)
	// leasesPerSecond is more than a cluster grants in a second; see Renew.
	leasesPerSecond = 1 << 20
	maxLeases       = 1 << 62
)

// The errors of worker pools. They are wrapped with what was asked for.
var (
	ErrBadWindow = errors.New("impossible window")
	ErrBadPool   = errors.New("impossible pool")
	ErrBadFloor  = errors.New("impossible floor")
	ErrPoolSize  = errors.New("pool has another size")
	ErrPoolFull  = errors.New("pool is full")
	ErrNoPool    = errors.New("no such pool")
	ErrLeaseLost = errors.New("lease of the worker is over")
)

// FullError is an ErrPoolFull that says how long, in nanoseconds of cluster time, it takes until a worker may be free.
type FullError struct {
	Wait int64
	text string
}

func (e *FullError) Error() string { return ErrPoolFull.Error() + ": " + e.text }

func (e *FullError) Unwrap() error { return ErrPoolFull }

// Pool is a set of workers as a whole.
type Pool struct {
	Workers  uint32
	Used     uint32 // workers 0 to Used − 1 were leased at some time
	Floor    int64  // of the other ones, Unix milliseconds
	Restored bool   // leases nothing before Confirm

	number uint32 // first half of its slots' keys
}

// Slot is one worker of a pool that was leased at some time. Floor and Lo are Unix milliseconds, GrantedAt and Until
// cluster time.
type Slot struct {
	Lease     uint64 // the last one; never given again in this cluster
	Floor     int64  // no later rectangle begins below it
	Lo        int64  // the last rectangle: from here, for a window or up to Floor
	Window    int64
	GrantedAt int64 // of the last rectangle
	Until     int64 // somebody else may get the worker from here on; 0: it was released
	Holder
	// Since is the millisecond from which all rectangles went to Holder under this lease. It is 0 for a lease that
	// was acquired without Ask.First and returned no time.
	Since int64
}

// Leased reports whether somebody has the worker.
func (s *Slot) Leased(now int64) bool { return s.Until > now }

// hi is where the last rectangle ends.
func (s *Slot) hi() int64 { return s.Lo + s.span()/int64(time.Millisecond) }

// span is the length of the last rectangle in nanoseconds.
func (s *Slot) span() int64 {
	if ms := s.Floor - s.Lo; s.Since != 0 && ms < s.Window/int64(time.Millisecond) {
		return ms * int64(time.Millisecond)
	}
	return s.Window
}

// Rectangle is what one grant gives: Worker × [Lo, Hi), in Unix milliseconds, to stamp IDs with.
type Rectangle struct {
	Worker  uint32
	Workers uint32 // of its pool
	Lo, Hi  int64
	Lease   uint64
	Until   int64 // cluster time by which it can be used up
	Again   bool  // no grant: the one before, told again
}

// Pools are worker pools by key. A pool is never removed, because its floors must not be forgotten. The zero value is not
// usable; call NewPools.
type Pools struct {
	pools *btree.Map[string, *Pool]
	slots *btree.Map[uint64, *Slot] // by number of the pool and worker
	marks PoolMarks
}

// PoolMarks are what all pools of a cluster share.
type PoolMarks struct {
	Leases   uint64 // the last lease that was given
	Floor    int64  // of pools that are still to be made
	Restored bool   // none may be made: the cluster that the backup is of may have made it too
}

// NewPools returns no pools.
func NewPools() *Pools {
	return &Pools{pools: btree.NewMap[string, *Pool](0), slots: btree.NewMap[uint64, *Slot](0)}
}

// Copy returns an immutable picture of all pools in O(1).
func (p *Pools) Copy() *Pools {
	return &Pools{pools: p.pools.Copy(), slots: p.slots.Copy(), marks: p.marks}
}

// Len returns the number of pools.
func (p *Pools) Len() int { return p.pools.Len() }

// Marks returns what all pools share.
func (p *Pools) Marks() PoolMarks { return p.marks }

// Get returns the pool of this key.
func (p *Pools) Get(key string) (Pool, bool) {
	if q, ok := p.pools.Get(key); ok {
		return *q, true
	}
	return Pool{}, false
}

// Ascend calls f for each pool with key ≥ from, in the order of keys, until f returns false.
func (p *Pools) Ascend(from string, f func(key string, q Pool) bool) {
	p.pools.Ascend(from, func(key string, q *Pool) bool { return f(key, *q) })
}

// Slots calls f for each worker of a pool that was leased at some time, in order, until f returns false.
func (p *Pools) Slots(key string, f func(worker uint32, s Slot) bool) {
	if q, ok := p.pools.Get(key); ok {
		p.scan(q, func(worker uint32, s *Slot) bool { return f(worker, *s) })
	}
}

func (p *Pools) scan(q *Pool, f func(worker uint32, s *Slot) bool) {
	p.slots.Ascend(q.slot(0), func(at uint64, s *Slot) bool {
		return at < q.slot(q.Used) && f(uint32(at), s)
	})
}

// slot is the key of a worker.
func (q *Pool) slot(worker uint32) uint64 { return uint64(q.number)<<32 | uint64(worker) }

// Holder is who has a worker. A lease does not depend on its session; but one rectangle is told to one session and
// generation alone, since another one is another process.
type Holder struct {
	Session    uint64
	Generation uint64
	Owner      string
}

// is reports whether both are the same process.
func (h Holder) is(other Holder) bool {
	return h.Session == other.Session && h.Generation == other.Generation
}

// Ask is what an acquire asks for: a pool with Workers of them (0: as it is, or MaxWorkers), for a Window (0: the default).
type Ask struct {
	Workers uint32
	Window  int64
	Holder
	// First is the length of the first rectangle, limited to between 1 ms and Window; 0: Window. Each extension doubles
	// the length until it reaches Window, so a holder that crashes blocks its worker in proportion to its lifetime.
	First int64
}

// Acquire leases the worker that has the lowest floor, and the lowest number of those, among the ones that nobody has.
// Its rectangle begins at the clock of t or at the worker's floor, whichever is later, and ends at the new floor: so
// the rectangles of one worker are disjoint, whatever any clock says. The first acquire makes the pool. What is refused
// changes nothing.
func (p *Pools) Acquire(key string, a Ask, c *Clock, t Moment) (Rectangle, error) {
	if a.Window == 0 {
		a.Window = DefaultWindow
	}
	q, there := p.pools.Get(key)
	switch {
	case a.Workers > MaxWorkers:
		return Rectangle{}, fmt.Errorf("%w: a pool has 1 to %d workers, not %d", ErrBadPool, MaxWorkers, a.Workers)
	case a.Window < MinWindow || a.Window > MaxWindow:
		return Rectangle{}, fmt.Errorf("%w: it is %s to %s, not %s", ErrBadWindow, time.Duration(MinWindow), time.Duration(MaxWindow), time.Duration(a.Window))
	case there && a.Workers != 0 && a.Workers != q.Workers:
		return Rectangle{}, fmt.Errorf("%w: %d workers, not %d", ErrPoolSize, q.Workers, a.Workers)
	case there && q.Restored || !there && p.marks.Restored:
		return Rectangle{}, fmt.Errorf("the pool is %w: when the cluster that the backup is of is stopped, run `coordd worker confirm`", ErrUnconfirmed)
	}
	if err := c.check(t); err != nil {
		return Rectangle{}, err
	}
	if !there {
		q = &Pool{Workers: a.Workers, Floor: p.marks.Floor, number: uint32(p.pools.Len())}
		if q.Workers == 0 {
			q.Workers = MaxWorkers
		}
	}
	worker, s, err := p.free(q, t.Now)
	if err != nil {
		return Rectangle{}, err
	}
	next := *s
	next.Window, next.Holder, next.Since = a.Window, a.Holder, 0
	span := a.Window
	if a.First != 0 {
		span = min(max(a.First, int64(time.Millisecond)), a.Window)
	}
	// An operator who confirmed a floor knows that it is ahead.
	limit := max(c.estimate(t), q.Floor*int64(time.Millisecond))
	if err := next.grant(t, span, plus(limit, MaxClockAhead)); err != nil {
		return Rectangle{}, err
	}
	if a.First != 0 {
		next.Since = next.Lo
	}
	next.Until = plus(t.Now, next.span())
	p.marks.Leases++
	next.Lease = p.marks.Leases
	if !there || worker == q.Used {
		changed := *q
		changed.Used = max(changed.Used, worker+1)
		q = &changed
		p.pools.Set(key, q)
	}
	p.slots.Set(q.slot(worker), &next)
	c.see(t)
	return next.rectangle(q, worker), nil
}

// free finds the worker to be leased next.
func (p *Pools) free(q *Pool, now int64) (worker uint32, slot *Slot, err error) {
	soonest := int64(0)
	p.scan(q, func(w uint32, s *Slot) bool {
		switch {
		case s.Leased(now):
			if soonest == 0 || s.Until < soonest {
				soonest = s.Until
			}
		case slot == nil || s.Floor < slot.Floor:
			worker, slot = w, s
		}
		return slot == nil || slot.Floor > q.Floor // no floor is lower
	})
	if q.Used < q.Workers && (slot == nil || q.Floor < slot.Floor) {
		worker, slot = q.Used, &Slot{Floor: q.Floor}
	}
	if slot == nil {
		return 0, nil, &FullError{Wait: soonest - now, text: fmt.Sprintf("all %d workers are leased", q.Workers)}
	}
	return worker, slot, nil
}

// grant gives the slot its next rectangle of span nanoseconds, which may not begin beyond a limit (Unix nanoseconds).
func (s *Slot) grant(t Moment, span, limit int64) error {
	lo := max(Millis(t.Wall), s.Floor)
	if ahead := lo - limit/int64(time.Millisecond); ahead > 0 {
		return &FullError{Wait: ahead * int64(time.Millisecond),
			text: fmt.Sprintf("the free worker was leased up to %s, too far ahead of the clock", milliText(lo))}
	}
	hi := lo + span/int64(time.Millisecond)
	if hi > LastMilli+1 {
		return fmt.Errorf("%w: a window up to %s is asked for, and timestamps of 41 bits end at %s", ErrTimeOverflow, milliText(hi), milliText(LastMilli))
	}
	s.Lo, s.Floor, s.GrantedAt = lo, hi, t.Now
	return nil
}

func (s *Slot) rectangle(q *Pool, worker uint32) Rectangle {
	return Rectangle{Worker: worker, Workers: q.Workers, Lo: s.Lo, Hi: s.hi(), Lease: s.Lease, Until: s.Until}
}

// held returns the slot that a lease is for, unless it is over.
func (p *Pools) held(key string, worker uint32, lease uint64) (*Pool, *Slot, error) {
	q, ok := p.pools.Get(key)
	if !ok || worker >= q.Used {
		return nil, nil, fmt.Errorf("%w: worker %d was never leased", ErrLeaseLost, worker)
	}
	s, _ := p.slots.Get(q.slot(worker))
	switch {
	case s.Lease != lease:
		return nil, nil, fmt.Errorf("%w: worker %d has another lease", ErrLeaseLost, worker)
	case s.Until == 0:
		return nil, nil, fmt.Errorf("%w: worker %d was released", ErrLeaseLost, worker)
	}
	return q, s, nil
}

// Extend gives a lease its next rectangle, as Acquire does; also after its time, if nobody else got the worker. It gives
// the last one again if that is younger than half a window, so that an answer which was lost costs nothing, or if
// the lease already reaches a window ahead, so that none runs ahead of time; but only to the holder who was told it before.
func (p *Pools) Extend(key string, worker uint32, lease uint64, by Holder, c *Clock, t Moment) (Rectangle, error) {
	q, s, err := p.held(key, worker, lease)
	if err != nil {
		return Rectangle{}, err
	}
	if early := t.Now-s.GrantedAt < s.span()/2 || s.Until-t.Now > s.span(); early && s.Holder.is(by) {
		r := s.rectangle(q, worker)
		r.Again = true
		return r, nil
	}
	if err := c.check(t); err != nil {
		return Rectangle{}, err
	}
	next := *s
	// A lease that was given at the limit of Acquire is a window beyond it when it is extended in time.
	if err := next.grant(t, min(2*s.span(), s.Window), plus(max(c.estimate(t), q.Floor*int64(time.Millisecond)), MaxClockAhead+MaxWindow)); err != nil {
		return Rectangle{}, err
	}
	if s.Since != 0 && !s.Holder.is(by) {
		next.Since = next.Lo // the previous holder may still use the earlier rectangles
	}
	next.Until, next.Holder = plus(max(t.Now, s.Until), next.span()), by
	p.slots.Set(q.slot(worker), &next)
	c.see(t)
	return next.rectangle(q, worker), nil
}

// Release ends a lease. Its rectangles remain the holder's: no later lease overlaps them.
func (p *Pools) Release(key string, worker uint32, lease uint64) error {
	return p.ReleaseUnused(key, worker, lease, Holder{}, 0)
}

// ReleaseUnused ends a lease and lowers the worker's floor to from (Unix milliseconds; 0: the floor stays). The caller
// guarantees that it has not used that or any later millisecond of the lease, and never will. The floor never drops into
// a rectangle of another lease or another holder, whatever from is.
func (p *Pools) ReleaseUnused(key string, worker uint32, lease uint64, by Holder, from int64) error {
	q, s, err := p.held(key, worker, lease)
	if err != nil {
		return err
	}
	next := *s
	next.Until = 0
	if from != 0 && from < s.Floor && s.Holder.is(by) {
		if next.Since == 0 {
			next.Since = s.Lo
		}
		next.Floor = max(from, next.Since)
		next.Lo = min(s.Lo, next.Floor)
	}
	p.slots.Set(q.slot(worker), &next)
	return nil
}

// Renew is called when the pools of a backup become those of a new cluster, while the one that they are from may still
// run. All leases end, and no pool gives any before Confirm. Leases go on above a fence that no other cluster had: one
// that the old cluster gave after the backup must not have the number of somebody else's in the new one.
func (p *Pools) Renew(fence uint64) {
	p.marks.Leases = max(p.marks.Leases+leasesPerSecond, fence)
	p.marks.Restored = true
	p.pools.Copy().Scan(func(key string, q *Pool) bool {
		next := *q
		next.Restored = true
		p.pools.Set(key, &next)
		return true
	})
	p.slots.Copy().Scan(func(at uint64, s *Slot) bool {
		next := *s
		next.Until = 0
		p.slots.Set(at, &next)
		return true
	})
}

// Confirm lets a restored pool lease again, each of its workers from floor on (Unix milliseconds): who calls it knows that
// the old cluster is stopped, and that it leased nothing beyond floor. The first one for any pool, also for
// one that the backup does not have, lets pools be made again. ErrNoPool: there is none, and
// nothing that keeps it from being made.
func (p *Pools) Confirm(key string, floor int64, c *Clock, t Moment) error {
	q, there := p.pools.Get(key)
	lowest := p.marks.Floor
	if there {
		lowest = q.Floor
		p.scan(q, func(_ uint32, s *Slot) bool { lowest = max(lowest, s.Floor); return true })
	}
	switch {
	case there && !q.Restored && q.Floor == floor, !there && !p.marks.Restored && p.marks.Floor == floor && floor != 0:
		return nil // said again
	case there && !q.Restored:
		return fmt.Errorf("%w: it is not restored, and leases are given already", ErrBadPool)
	case !there && !p.marks.Restored:
		return ErrNoPool
	}
	if err := c.check(t); err != nil {
		return err
	}
	switch ahead := Millis(plus(c.estimate(t), maxConfirmAhead)); {
	case floor < lowest:
		return fmt.Errorf("%w: workers were leased up to %d (%s), asked for %d", ErrLower, lowest, milliText(lowest), floor)
	case floor < Epoch || floor > LastMilli:
		return fmt.Errorf("%w: a floor is %d to %d (Unix milliseconds), not %d", ErrTimeOverflow, Epoch, LastMilli, floor)
	case floor > max(ahead, lowest):
		return fmt.Errorf("%w: a floor at %s is more than %s ahead of the clock, and could never be taken back", ErrBadFloor, milliText(floor),
			time.Duration(maxConfirmAhead))
	}
	p.marks.Restored = false
	p.marks.Floor = max(p.marks.Floor, floor)
	if !there {
		return nil
	}
	next := *q
	next.Restored, next.Floor = false, floor
	p.pools.Set(key, &next)
	for worker := range q.Used {
		s, _ := p.slots.Get(q.slot(worker))
		raised := *s
		raised.Floor, raised.Until = floor, 0
		p.slots.Set(q.slot(worker), &raised)
	}
	return nil
}
