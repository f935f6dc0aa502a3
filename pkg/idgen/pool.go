package idgen

import (
	"errors"
	"fmt"
	"time"

	"github.com/tidwall/btree"
)

// Limits of worker pools. Windows are in nanoseconds of cluster time.
const (
	// MaxWorkers is the maximum pool size (10 bits).
	MaxWorkers = 1024
	// MinWindow is the shortest lease window.
	MinWindow = int64(time.Second)
	// MaxWindow is the longest lease window.
	MaxWindow = int64(time.Minute)
	// DefaultWindow is the lease window if Ask.Window is 0.
	DefaultWindow = int64(10 * time.Second)

	// maxConfirmAhead is how far ahead of the clock an operator may set a restored pool's floors.
	// The limit exists because a floor that is set too high cannot be lowered.
	maxConfirmAhead = int64(2 * time.Hour)
	// leasesPerSecond is an upper bound on the number of leases that a cluster grants per second;
	// see Renew.
	leasesPerSecond = 1 << 20
	maxLeases       = 1 << 62
)

// Errors returned, with details, by worker pools.
var (
	// ErrBadWindow indicates a lease window or timestamp reservation that is out of range.
	ErrBadWindow = errors.New("invalid window")
	// ErrBadPool indicates an invalid pool size, or an attempt to confirm a pool that needs no
	// confirmation.
	ErrBadPool = errors.New("invalid pool request")
	// ErrBadFloor indicates a confirmed floor that is too far ahead of the clock.
	ErrBadFloor = errors.New("invalid floor")
	// ErrPoolSize indicates that the pool exists with a different size.
	ErrPoolSize = errors.New("pool has a different size")
	// ErrPoolFull indicates that no worker is available; see FullError.
	ErrPoolFull = errors.New("pool is full")
	// ErrNoPool indicates that the pool does not exist.
	ErrNoPool = errors.New("pool not found")
	// ErrLeaseLost indicates a lease that was released, revoked, superseded or never granted.
	ErrLeaseLost = errors.New("lease lost")
)

// FullError wraps ErrPoolFull. Wait is the time until a worker may become free, in nanoseconds of
// cluster time.
type FullError struct {
	Wait int64
	text string
}

// Error implements error.
func (e *FullError) Error() string { return ErrPoolFull.Error() + ": " + e.text }

// Unwrap returns ErrPoolFull.
func (e *FullError) Unwrap() error { return ErrPoolFull }

// Pool is the state shared by all workers of a pool.
type Pool struct {
	Workers  uint32
	Used     uint32 // workers 0 to Used − 1 have been leased at least once
	Floor    int64  // floor of the unused workers, in Unix milliseconds
	Restored bool   // restored from a backup; grants no leases until Confirm

	number uint32 // upper 32 bits of the pool's slot keys
}

// Slot is the state of a worker that has been leased at least once. Floor and Lo are in Unix
// milliseconds; GrantedAt and Until are in cluster time.
type Slot struct {
	Lease     uint64 // ID of the latest lease; never reused in this cluster
	Floor     int64  // lower bound for all future grants
	Lo        int64  // start of the latest grant, which lasts one window or until Floor
	Window    int64
	GrantedAt int64 // when the latest grant was made
	Until     int64 // when the worker can be leased again; 0 if released
	Holder
	// Since is the start of the first time range granted to Holder under this lease. It is 0 if the
	// lease was acquired without Ask.First and no unused time has been returned.
	Since int64
}

// Leased reports whether the worker is leased at cluster time now.
func (s *Slot) Leased(now int64) bool { return s.Until > now }

// hi returns the end of the latest granted time range.
func (s *Slot) hi() int64 { return s.Lo + s.span()/int64(time.Millisecond) }

// span returns the length of the latest granted time range in nanoseconds.
func (s *Slot) span() int64 {
	if ms := s.Floor - s.Lo; s.Since != 0 && ms < s.Window/int64(time.Millisecond) {
		return ms * int64(time.Millisecond)
	}
	return s.Window
}

// Rectangle is a grant to generate IDs with worker ID Worker and timestamps in [Lo, Hi), in Unix
// milliseconds.
type Rectangle struct {
	Worker  uint32
	Workers uint32 // size of the pool
	Lo, Hi  int64
	Lease   uint64
	Until   int64 // earliest cluster time by which the holder could have used up the time range
	Again   bool  // set if this repeats the previous grant
}

// Pools is a set of worker pools indexed by key. Pools are never removed, because their floors must
// be preserved. The zero value is not usable; call NewPools.
type Pools struct {
	pools *btree.Map[string, *Pool]
	slots *btree.Map[uint64, *Slot] // keyed by pool number and worker ID
	order *btree.BTreeG[slotRank]   // derived from the slots; nil in copies
	marks PoolMarks
}

// PoolMarks holds the high-water marks that all pools of a cluster share.
type PoolMarks struct {
	Leases   uint64 // last lease ID issued
	Floor    int64  // initial floor of new pools
	Restored bool   // blocks new pools, which the backup's source cluster may also have created
}

// NewPools returns an empty set of pools.
func NewPools() *Pools {
	return &Pools{
		pools: btree.NewMap[string, *Pool](0),
		slots: btree.NewMap[uint64, *Slot](0),
		order: btree.NewBTreeGOptions(slotOrder, btree.Options{NoLocks: true}),
	}
}

// Copy returns a read-only copy of all pools in O(1) time.
func (p *Pools) Copy() *Pools {
	return &Pools{pools: p.pools.Copy(), slots: p.slots.Copy(), marks: p.marks}
}

// Len returns the number of pools.
func (p *Pools) Len() int { return p.pools.Len() }

// Marks returns the state that all pools share.
func (p *Pools) Marks() PoolMarks { return p.marks }

// Get returns the pool with the given key.
func (p *Pools) Get(key string) (Pool, bool) {
	if q, ok := p.pools.Get(key); ok {
		return *q, true
	}
	return Pool{}, false
}

// Ascend calls f for each pool with key ≥ from, in key order, until f returns false.
func (p *Pools) Ascend(from string, f func(key string, q Pool) bool) {
	p.pools.Ascend(from, func(key string, q *Pool) bool { return f(key, *q) })
}

// Slots calls f, in worker order, for each worker of a pool that has ever been leased, until f
// returns false.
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

// slot returns the key of a worker's slot.
func (q *Pool) slot(worker uint32) uint64 { return uint64(q.number)<<32 | uint64(worker) }

// Holder identifies the process that holds a worker lease. The lease outlives its session, but each
// Rectangle is granted to only one (session, generation) pair, because a different pair means a
// different process.
type Holder struct {
	Session    uint64
	Generation uint64
	Owner      string
}

// is reports whether h and other identify the same process.
func (h Holder) is(other Holder) bool {
	return h.Session == other.Session && h.Generation == other.Generation
}

// Ask is a request to acquire a worker. Workers is the expected pool size; 0 accepts the existing
// size, or MaxWorkers for a new pool. Window is the lease window; 0 means DefaultWindow.
type Ask struct {
	Workers uint32
	Window  int64
	Holder
	// First is the length of the first granted time range, clamped to between 1 ms and Window; 0
	// means Window. Each extension doubles the length until it reaches Window, so a holder that
	// crashes blocks its worker ID for a time proportional to how long it ran.
	First int64
}

// Acquire leases the free worker with the lowest floor, breaking ties by lowest worker ID. The
// granted time range starts at the later of t's wall clock and the worker's floor, and its end
// becomes the new floor. A worker's time ranges are therefore disjoint regardless of clock errors.
// The first Acquire creates the pool. A rejected request does not change any state.
func (p *Pools) Acquire(key string, a Ask, c *Clock, t Moment) (Rectangle, error) {
	if a.Window == 0 {
		a.Window = DefaultWindow
	}
	q, exists := p.pools.Get(key)
	switch {
	case a.Workers > MaxWorkers:
		return Rectangle{}, errorf(ErrBadPool, "invalid workers %d: must be between 1 and %d", a.Workers, MaxWorkers)
	case a.Window < MinWindow || a.Window > MaxWindow:
		return Rectangle{}, fmt.Errorf("%w %s: must be between %s and %s",
			ErrBadWindow, time.Duration(a.Window), time.Duration(MinWindow), time.Duration(MaxWindow))
	case exists && a.Workers != 0 && a.Workers != q.Workers:
		return Rectangle{}, errorf(ErrPoolSize, "pool has %d workers, but the request specifies %d", q.Workers, a.Workers)
	case exists && q.Restored || !exists && p.marks.Restored:
		return Rectangle{}, errorf(ErrUnconfirmed,
			"pool was restored from a backup and is not confirmed; stop the backup's source cluster, "+
				"then run `coordd worker confirm`")
	}
	if err := c.check(t); err != nil {
		return Rectangle{}, err
	}
	if !exists {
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
	next.Window = a.Window
	next.Holder = a.Holder
	next.Since = 0
	span := a.Window
	if a.First != 0 {
		span = min(max(a.First, int64(time.Millisecond)), a.Window)
	}
	// A confirmed floor may be ahead of the clock, because the operator chose it deliberately.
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
	if !exists || worker == q.Used {
		changed := *q
		changed.Used = max(changed.Used, worker+1)
		q = &changed
		p.pools.Set(key, q)
	}
	p.setSlot(q, worker, &next)
	c.observe(t)
	return next.rectangle(q, worker), nil
}

// grant assigns the slot its next time range, which is span nanoseconds long. The range must not
// start after limit, in Unix nanoseconds.
func (s *Slot) grant(t Moment, span, limit int64) error {
	lo := max(Millis(t.Wall), s.Floor)
	if ahead := lo - limit/int64(time.Millisecond); ahead > 0 {
		return &FullError{
			Wait: ahead * int64(time.Millisecond),
			text: fmt.Sprintf("the next free worker was leased until %s, which is too far ahead of the clock",
				milliText(lo)),
		}
	}
	hi := lo + span/int64(time.Millisecond)
	if hi > LastMilli+1 {
		return fmt.Errorf("%w: the requested window ends at %s, but 41-bit timestamps end at %s",
			ErrTimeOverflow, milliText(hi), milliText(LastMilli))
	}
	s.Lo = lo
	s.Floor = hi
	s.GrantedAt = t.Now
	return nil
}

func (s *Slot) rectangle(q *Pool, worker uint32) Rectangle {
	return Rectangle{Worker: worker, Workers: q.Workers, Lo: s.Lo, Hi: s.hi(), Lease: s.Lease, Until: s.Until}
}

// held returns the slot of a lease, or ErrLeaseLost if the lease was released or superseded.
func (p *Pools) held(key string, worker uint32, lease uint64) (*Pool, *Slot, error) {
	q, ok := p.pools.Get(key)
	if !ok || worker >= q.Used {
		return nil, nil, fmt.Errorf("%w: worker %d was never leased", ErrLeaseLost, worker)
	}
	s, _ := p.slots.Get(q.slot(worker))
	switch {
	case s.Lease != lease:
		return nil, nil, fmt.Errorf("%w: worker %d has a different lease", ErrLeaseLost, worker)
	case s.Until == 0:
		return nil, nil, fmt.Errorf("%w: worker %d was released", ErrLeaseLost, worker)
	}
	return q, s, nil
}

// Extend grants a lease its next time range by the same rules as Acquire. An expired lease can be
// extended unless the worker has been leased again.
//
// Extend repeats the previous grant in two cases: if less than half of its length has elapsed, so
// that retrying after a lost response consumes no time, and if the lease already extends more than
// that length into the future, so that holders cannot run ahead of the clock. A grant is repeated
// only for the holder that originally received it.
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
	// Allow one extra window, because a lease granted at Acquire's limit can exceed that limit by
	// up to a window when it is extended on time.
	if err := next.grant(t, min(2*s.span(), s.Window),
		plus(max(c.estimate(t), q.Floor*int64(time.Millisecond)), MaxClockAhead+MaxWindow)); err != nil {
		return Rectangle{}, err
	}
	if s.Since != 0 && !s.Holder.is(by) {
		next.Since = next.Lo // the previous holder may still be using the earlier time ranges
	}
	next.Until = plus(max(t.Now, s.Until), next.span())
	next.Holder = by
	p.setSlot(q, worker, &next)
	c.observe(t)
	return next.rectangle(q, worker), nil
}

// Release releases a lease. Its time ranges remain reserved for the holder, and no later lease
// overlaps them.
func (p *Pools) Release(key string, worker uint32, lease uint64) error {
	return p.ReleaseUnused(key, worker, lease, Holder{}, 0)
}

// ReleaseUnused releases a lease and lowers the worker's floor to from, in Unix milliseconds. If
// from is 0, the floor is unchanged. The caller guarantees that it has not used any timestamp at or
// after from under this lease, and never will. Regardless of from, the floor never drops into a
// time range granted to another lease or holder.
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
	p.setSlot(q, worker, &next)
	return nil
}

// Renew prepares pools restored from a backup for use in a new cluster, while the source cluster
// may still be running. It revokes all leases and blocks new ones until Confirm. Lease IDs continue
// above fence, a fencing token that no other cluster has used, so a lease that the source cluster
// granted after the backup cannot match a lease in the new cluster.
func (p *Pools) Renew(fence uint64) {
	p.marks.Leases = max(p.marks.Leases+leasesPerSecond, fence)
	p.marks.Restored = true
	p.pools.Copy().Scan(func(key string, q *Pool) bool {
		next := *q
		next.Restored = true
		p.pools.Set(key, &next)
		for worker := range q.Used {
			s, _ := p.slots.Get(q.slot(worker))
			revoked := *s
			revoked.Until = 0
			p.setSlot(q, worker, &revoked)
		}
		return true
	})
}

// Confirm re-enables a restored pool and sets the floor of all its workers, in Unix milliseconds.
// The caller asserts that the source cluster is stopped and leased no time beyond floor. The first
// Confirm also re-enables pool creation, even if the backup does not contain the named pool.
// Confirm returns ErrNoPool if the pool does not exist and pool creation is not blocked.
func (p *Pools) Confirm(key string, floor int64, c *Clock, t Moment) error {
	q, exists := p.pools.Get(key)
	lowest := p.marks.Floor
	if exists {
		lowest = q.Floor
		p.scan(q, func(_ uint32, s *Slot) bool { lowest = max(lowest, s.Floor); return true })
	}
	switch {
	case exists && !q.Restored && q.Floor == floor, !exists && !p.marks.Restored && p.marks.Floor == floor && floor != 0:
		return nil // duplicate request
	case exists && !q.Restored:
		return errorf(ErrBadPool, "pool is not awaiting confirmation after a restore; it already grants leases")
	case !exists && !p.marks.Restored:
		return ErrNoPool
	}
	if err := c.check(t); err != nil {
		return err
	}
	switch ahead := Millis(plus(c.estimate(t), maxConfirmAhead)); {
	case floor < lowest:
		return errorf(ErrLower, "floor %d is too low: workers were already leased up to %d (%s)",
			floor, lowest, milliText(lowest))
	case floor < Epoch || floor > LastMilli:
		return errorf(ErrTimeOverflow, "invalid floor %d: must be between %d and %d (Unix milliseconds)",
			floor, Epoch, LastMilli)
	case floor > max(ahead, lowest):
		return fmt.Errorf("%w %s: more than %s ahead of the clock, and a floor can never be lowered",
			ErrBadFloor, milliText(floor), time.Duration(maxConfirmAhead))
	}
	p.marks.Restored = false
	p.marks.Floor = max(p.marks.Floor, floor)
	if !exists {
		return nil
	}
	next := *q
	next.Restored = false
	next.Floor = floor
	p.pools.Set(key, &next)
	for worker := range q.Used {
		s, _ := p.slots.Get(q.slot(worker))
		raised := *s
		raised.Floor = floor
		raised.Until = 0
		p.setSlot(q, worker, &raised)
	}
	return nil
}
