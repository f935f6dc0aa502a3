package flake

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
	"github.com/coordd/coordd/pkg/idgen"
)

var errFull, errNoLeader = errors.New("pool is full"), errors.New("no leader")

// inOurTime runs f in a synctest bubble set to 2026. Bubbles start in 2000, before the ID epoch.
func inOurTime(t *testing.T, f func(t *testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
		f(t)
	})
}

// drawn checks that a pool's IDs are unique and that each source's IDs increase.
type drawn struct {
	mu   sync.Mutex
	all  map[int64]bool
	last map[*Source]int64
}

func (d *drawn) add(t *testing.T, s *Source, id int64) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.all == nil {
		d.all, d.last = map[int64]bool{}, map[*Source]int64{}
	}
	if d.all[id] {
		t.Fatalf("duplicate %v", idgen.Snowflake(id))
	}
	if id <= d.last[s] {
		t.Fatalf("got %d after %d", id, d.last[s])
	}
	d.all[id], d.last[s] = true, id
}

func mustNext(t *testing.T, s *Source) int64 {
	t.Helper()
	id, err := s.Next(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// At a steady rate no call blocks, windows are leased on schedule, and IDs carry the current time.
func TestSnowflakesTrackCurrentTime(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		p := newPools()
		s, _ := p.flake(t, Snowflake, 0, 0)
		var d drawn
		for i := range 100_000 {
			before := time.Now()
			id := mustNext(t, s)
			d.add(t, s, id)
			if waited := time.Since(before); i > 0 && waited > 0 {
				t.Fatalf("call %d waited %v", i, waited)
			}
			f := idgen.Snowflake(id)
			if off := time.Since(f.Time()); off < -p.latency-time.Millisecond || off > 2*time.Millisecond || f.Worker() != s.Worker() {
				t.Fatalf("ID %d has time %v and worker %d at %v", i, f.Time(), f.Worker(), time.Now().UTC())
			}
			time.Sleep(3 * time.Millisecond)
		}
		if n := p.requests(); n < 30 || n > 32 {
			t.Errorf("%d requests in 300 s, with windows of 10 s", n)
		}
	})
}

// A Snowflake works for half a window without a leader. Calls then block until the leader returns.
func TestSnowflakesWithoutALeader(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		p := newPools()
		s, _ := p.flake(t, Snowflake, 0, 0)
		var d drawn
		draw := func(span time.Duration) (waited time.Duration, err error) {
			for until := time.Now().Add(span); time.Now().Before(until); time.Sleep(time.Millisecond) {
				before := time.Now()
				id, err := s.Next(t.Context())
				if err != nil {
					return waited, err
				}
				d.add(t, s, id)
				waited = max(waited, time.Since(before))
			}
			return waited, nil
		}
		// Just before the middle of the second window.
		if _, err := draw(14900 * time.Millisecond); err != nil {
			t.Fatal(err)
		}
		p.set(errNoLeader)
		if waited, err := draw(4900 * time.Millisecond); waited > 0 || err != nil {
			t.Errorf("waited %v, %v, while the window lasts", waited, err)
		}
		time.AfterFunc(3*time.Second, func() { p.set(nil) })
		_, err := draw(5 * time.Second)
		for errors.Is(err, errNoLeader) { // the call was waiting on a request that failed
			_, err = draw(5 * time.Second)
		}
		if err != nil {
			t.Fatal(err)
		}
		if waited, err := draw(time.Minute); waited > 0 || err != nil {
			t.Errorf("waited %v, %v, after it", waited, err)
		}
		// Requests get no response at all.
		p.mu.Lock()
		p.latency = time.Hour
		p.mu.Unlock()
		start := time.Now()
		if _, err := draw(time.Hour); !errors.Is(err, ErrTimeout) || time.Since(start) > 30*time.Second {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Next(ctx); !errors.Is(err, ErrCancelled) {
			t.Errorf("%v", err)
		}
	})
}

// A source issues no IDs without a window or after exhausting it.
func TestSnowflakesStayWithinWindow(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		s, _ := newPools().flake(t, Snowflake, 3, time.Second)
		if id, _, ok := s.issue(); ok {
			t.Errorf("issued ID %d without a lease", id)
		}
	})
}

// A burst borrows the rest of the window, and then gets at most one window per window length.
func TestSnowflakesBorrowDuringBurst(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		p := newPools()
		s, _ := p.flake(t, Int53, 64, time.Second)
		mustNext(t, s)
		start, n := time.Now(), 1
		var last int64
		for time.Since(start) < 20*time.Second {
			id := mustNext(t, s)
			if id <= last || id >= 1<<53 {
				t.Fatalf("%d after %d", id, last)
			}
			last = id
			n++
		}
		asked := p.requests()
		if n < 19*64000 || n > 24*64000 {
			t.Errorf("%d IDs in 20 s of 64 a millisecond", n)
		}
		if ahead := time.Until(idgen.Int53(last).Time()); ahead > 2*time.Second {
			t.Errorf("the last ID is %v ahead", ahead)
		}
		if asked > 120 {
			t.Errorf("%d requests in 20 s", asked)
		}
		// After the burst, the clock catches up with the IDs.
		time.Sleep(5 * time.Second)
		if off := time.Since(idgen.Int53(mustNext(t, s)).Time()); off < -10*time.Millisecond || off > 10*time.Millisecond {
			t.Errorf("%v off after the burst", off)
		}
	})
}

// A holder paused for longer than its window causes no collision, even after a leader whose clock
// is an hour behind leases its worker to another source.
func TestSnowflakePausedHolderCausesNoCollision(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		p := newPools()
		a, ka := p.flake(t, Int53, 1, 0)
		var d drawn
		for range 100 {
			d.add(t, a, mustNext(t, a))
		}
		ka.stop()
		time.Sleep(30 * time.Second)
		ka.goOn(false)
		p.mu.Lock()
		p.ahead = -time.Hour
		p.mu.Unlock()
		b, _ := p.flake(t, Int53, 1, 0)
		for range 64 * 10_000 * 9 / 10 {
			id := mustNext(t, b)
			d.add(t, b, id)
			if got := idgen.Int53(id).Worker(); got != 0 {
				t.Fatalf("worker %d of 1", got)
			}
		}
		own := 0
		for range 64 * 10_000 { // a may use its old window regardless of its clocks
			id, ok := a.TryNext()
			if !ok {
				break
			}
			d.add(t, a, id)
			own++
		}
		if own < 300_000 {
			t.Errorf("only %d IDs were issued; too few for the test", own)
		}
		if _, err := a.Next(t.Context()); !errors.Is(err, errFull) {
			t.Errorf("the pool of one worker: %v", err)
		}
	})
}

// A source detects a suspend from the wall clock, although the monotonic clock stopped.
func TestSnowflakeLeasesAgainAfterSuspend(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		p := newPools()
		s, k := p.flake(t, Snowflake, 0, 0)
		var d drawn
		for range 1000 {
			d.add(t, s, mustNext(t, s))
			time.Sleep(time.Millisecond)
		}
		before := p.requests()
		k.stop()
		time.Sleep(time.Hour)
		k.goOn(true)
		id := mustNext(t, s)
		d.add(t, s, id)
		if off := time.Since(idgen.Snowflake(id).Time()); off > 10*time.Millisecond || p.requests() == before {
			t.Errorf("an ID of %v ago", off)
		}
		// A short suspend or a small clock step has no effect.
		asked := p.requests()
		k.set(3 * time.Second)
		for range 100 {
			d.add(t, s, mustNext(t, s))
		}
		k.set(-2 * time.Hour)
		for range 100 {
			d.add(t, s, mustNext(t, s))
		}
		if p.requests() != asked {
			t.Errorf("%d additional requests", p.requests()-asked)
		}
		k.set(24 * time.Hour) // a forward step looks like a long suspend and costs half a window
		start := time.Now()
		d.add(t, s, mustNext(t, s))
		if waited := time.Since(start); waited > 6*time.Second {
			t.Errorf("waited %v", waited)
		}
		for range 10_000 {
			d.add(t, s, mustNext(t, s))
			time.Sleep(time.Millisecond)
		}
	})
}

// An idle source keeps its worker for one window, and then stops renewing.
func TestSnowflakeIdleStopsRenewing(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		p := newPools()
		a, _ := p.flake(t, Snowflake, 1, 0)
		var d drawn
		d.add(t, a, mustNext(t, a))
		time.Sleep(9 * time.Second)
		before := time.Now()
		if d.add(t, a, mustNext(t, a)); time.Since(before) > 0 {
			t.Errorf("after 9 s a call waited %v", time.Since(before))
		}
		time.Sleep(2 * time.Minute)
		asked := p.requests()
		time.Sleep(time.Hour)
		if p.requests() != asked || asked > 4 {
			t.Errorf("%d requests, and %d more in an hour of idleness", asked, p.requests()-asked)
		}
		before = time.Now()
		if d.add(t, a, mustNext(t, a)); time.Since(before) != p.latency {
			t.Errorf("after an hour a call waited %v", time.Since(before))
		}
		time.Sleep(time.Hour)
		b, _ := p.flake(t, Snowflake, 1, 0)
		d.add(t, b, mustNext(t, b))
		if _, err := a.Next(t.Context()); !errors.Is(err, errFull) {
			t.Errorf("after losing the worker: %v", err)
		}
		if err := p.leave(b); err != nil {
			t.Error(err)
		}
		d.add(t, a, mustNext(t, a))
		if _, err := b.Next(t.Context()); !errors.Is(err, ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
		if _, ok := b.TryNext(); ok {
			t.Error("a closed generator issued an ID")
		}
	})
}

// A replayed response must not be treated as a new window.
func TestSnowflakeIgnoresStaleWindow(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		p := newPools()
		before, _ := p.flake(t, Snowflake, 0, 0)
		mustNext(t, before)
		before.End()
		var first, second, answer Window
		p.script = func(_ *member, l Window, err error) (Window, error) {
			switch {
			case first.Lease == 0:
				first = l
			case second.Lease == 0:
				second = l
			case answer.Lease != 0:
				return answer, nil
			}
			return l, err
		}
		s, _ := p.flake(t, Snowflake, 0, 0)
		var d drawn
		d.add(t, s, mustNext(t, s))
		time.Sleep(12 * time.Second)
		d.add(t, s, mustNext(t, s))
		newest := s.windows.newest
		if newest.Window != second || second.Lo != first.Hi {
			t.Fatalf("windows %+v, %+v", first, second)
		}
		another := second
		another.Worker, another.Lo, another.Hi = 9, second.Hi, second.Hi+10_000
		earlier := first
		earlier.Lease, earlier.Lo, earlier.Hi = first.Lease-1, second.Hi, second.Hi+10_000
		overlapping := second
		overlapping.Lo, overlapping.Hi = second.Lo+1, second.Hi+1
		for _, odd := range []Window{first, another, earlier, overlapping} {
			p.mu.Lock()
			answer = odd
			p.mu.Unlock()
			time.Sleep(20 * time.Second)
			if id, ok := s.TryNext(); ok {
				t.Errorf("got an ID with time %v after response %+v", idgen.Snowflake(id).Time(), odd)
			}
			if _, err := s.Next(t.Context()); !errors.Is(err, errStaleWindow) || s.windows.newest != newest {
				t.Errorf("got %v after response %+v, want errOld", err, odd)
			}
		}
		p.mu.Lock()
		answer = second // the same window again means "too early"
		p.mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Next(ctx); !errors.Is(err, ErrCancelled) || s.windows.newest != newest {
			t.Errorf("got %v after the last window was replayed", err)
		}
		p.mu.Lock()
		answer = Window{}
		p.mu.Unlock()
		d.add(t, s, mustNext(t, s))
	})
}

// The window of a lower-numbered worker may start in the millisecond in which the previous window
// ended.
func TestSnowflakeNewWorkerStartsAfterLastMillisecond(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		p := newPools()
		var first Window
		p.script = func(_ *member, l Window, err error) (Window, error) {
			switch {
			case err != nil:
			case first.Lease == 0:
				l.Worker = 5 // unknown to the pool, so the lease cannot be extended
				first = l
			default:
				l.Lo = first.Hi - 1
			}
			return l, err
		}
		s, _ := p.flake(t, Int53, 64, time.Second)
		var d drawn
		for range 1000*64 + 100 {
			d.add(t, s, mustNext(t, s))
		}
		if w := s.windows.newest.Worker; w >= 5 {
			t.Errorf("worker %d", w)
		}
	})
}

// Many goroutines share one source, using the system clock.
func TestSnowflakesConcurrentUse(t *testing.T) {
	t.Parallel()
	p := newPools()
	ctx, cancel := context.WithCancel(context.Background())
	var pulses sync.WaitGroup
	t.Cleanup(func() { cancel(); pulses.Wait() })
	k := clock.System()
	s := New(Config{Layout: Snowflake, Clock: k, Wait: 2 * time.Minute, Lessor: &member{pools: p, clock: k, window: time.Second},
		Spawn: func(f func(context.Context)) bool { pulses.Go(func() { f(ctx) }); return true }})
	t.Cleanup(func() { s.End() })
	began := time.Now()
	got := make([][]int64, 6)
	var wg sync.WaitGroup
	var pulsed atomic.Bool
	for g := range got {
		wg.Go(func() {
			for n := 0; n < 30_000 || !pulsed.Load() && time.Since(began) < 2*time.Minute; n++ {
				id, err := s.Next(t.Context())
				if err != nil {
					t.Error(err)
					return
				}
				got[g] = append(got[g], id)
				if s.ticker.On() {
					pulsed.Store(true)
				}
			}
		})
	}
	wg.Wait()
	if !pulsed.Load() {
		t.Error("the ticker never started")
	}
	all := map[int64]bool{}
	for _, ids := range got {
		last := int64(0)
		for _, id := range ids {
			if id <= last || all[id] {
				t.Fatalf("%d after %d, there before: %v", id, last, all[id])
			}
			last, all[id] = id, true
			if at := idgen.Snowflake(id).Time(); at.Before(began.Add(-time.Minute)) || at.After(time.Now().Add(time.Minute)) {
				t.Fatalf("an ID of %v", at)
			}
		}
	}
}
