package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func mustTryLock(t *testing.T, by Locks, name string, opts ...LockOption) *Lock {
	t.Helper()
	l, err := by.TryLock(t.Context(), name, opts...)
	check(t, err)
	return l
}

func holderCount(t *testing.T, c *Client, name string) int {
	t.Helper()
	return len(inspectLock(t, c, name).GetHolders())
}

// failFirst applies fate to the first n messages of a verb.
func failFirst(r *Rig, verb string, n int, fate Fate) {
	r.Script(func(m Message) Fate {
		if m.Verb != verb || n == 0 {
			return Fate{}
		}
		n--
		return fate
	})
}

func checkNoPendingRelease(t *testing.T, c *Client) {
	t.Helper()
	c.releases.mu.Lock()
	defer c.releases.mu.Unlock()
	if n := c.releases.count.Load(); n != 0 || len(c.releases.pending) != 0 {
		t.Errorf("%d releases of %d locks are still pending", n, len(c.releases.pending))
	}
}

func TestUnlockAsyncSharesLogEntryWithNextAcquire(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const pairs = 100
		r := newRig(t)
		c := r.connect(t, WithTTL(time.Hour))
		l := mustTryLock(t, c, "x")
		before := c.Index()
		for range pairs {
			l.UnlockAsync()
			l = mustTryLock(t, c, "x")
		}
		if entries := c.Index() - before; entries != pairs {
			t.Errorf("got %d log entries for %d pairs", entries, pairs)
		}
		before = c.Index()
		for range pairs {
			check(t, l.Unlock(t.Context()))
			l = mustTryLock(t, c, "x")
		}
		if entries := c.Index() - before; entries != 2*pairs {
			t.Errorf("got %d log entries for %d awaited pairs", entries, pairs)
		}
		checkNoPendingRelease(t, c)
	})
}

func TestUnlockAsyncIsSentAloneAfterDelay(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		for round := range 2 { // the second round reuses the timer
			l := mustTryLock(t, c, "x")
			l.UnlockAsync()
			l.UnlockAsync()
			if cause := context.Cause(l.Context()); cause != ErrReleased {
				t.Errorf("got cause %v, want ErrReleased", cause)
			}
			time.Sleep(releaseDelay - 1)
			synctest.Wait()
			if n := len(r.Seen("lock.release")); n != round {
				t.Fatalf("got %d releases before the delay, want %d", n, round)
			}
			time.Sleep(time.Nanosecond)
			synctest.Wait()
			if n := len(r.Seen("lock.release")); n != round+1 {
				t.Fatalf("got %d releases after the delay, want %d", n, round+1)
			}
			check(t, l.Unlock(t.Context()))
		}
	})
}

// Each acquire must find the lock free. A request that overtook the release would be rejected or
// queued.
func TestUnlockAsyncPrecedesNextAcquire(t *testing.T) {
	paths := map[string]func(context.Context, *Client, *Session) error{
		"TryLock": func(ctx context.Context, c *Client, _ *Session) error { _, err := c.TryLock(ctx, "x"); return err },
		"RLock":   func(ctx context.Context, c *Client, _ *Session) error { _, err := c.RLock(ctx, "x"); return err },
		"LockAll": func(ctx context.Context, c *Client, _ *Session) error { _, err := c.LockAll(ctx, "w", "x"); return err },
		"Locker":  func(_ context.Context, c *Client, _ *Session) error { c.Locker("x").Lock(); return nil },
		"Campaign": func(ctx context.Context, c *Client, _ *Session) error {
			_, err := c.Election("x").Campaign(ctx, nil)
			return err
		},
		"session": func(ctx context.Context, _ *Client, s *Session) error { _, err := s.TryLock(ctx, "x"); return err },
	}
	faults := []struct {
		name    string
		release Fate // for the first two releases outside a batch
		batch   Fate // for the first batch
		pause   time.Duration
	}{
		{name: "none"},
		{name: "lost release", release: Fate{DropRequest: true}, pause: 2 * releaseDelay},
		{name: "busy", release: Fate{Refuse: "BUSY"}, pause: 2 * releaseDelay},
		{name: "no leader", release: Fate{NoResponders: true}, pause: 2 * releaseDelay},
		{name: "new command", release: Fate{Refuse: "INTERNAL"}, pause: 2 * releaseDelay},
		{name: "busy batch", batch: Fate{Refuse: "BUSY"}},
		{name: "lost batch response", batch: Fate{DropReply: true}},
		{name: "split batch", batch: Fate{Refuse: "TOO_LARGE"}, release: Fate{Refuse: "INTERNAL"}},
		{name: "denied batch", batch: Fate{Refuse: "DENIED"}, release: Fate{DropRequest: true}},
		{name: "retryable commands", batch: Fate{Answer: &coorddv1.BatchReply{Results: []*coorddv1.BatchResult{
			{Error: coorddv1.NewError("WINDOW_FULL", "")}, {Error: coorddv1.NewError("WINDOW_FULL", "")}}}}},
	}
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		for _, fault := range faults {
			for path, acquire := range paths {
				c := r.connect(t)
				s, err := c.NewSession(t.Context())
				check(t, err)
				l := mustTryLock(t, c, "x")
				releases, batches, grants := 0, 0, 0
				r.Script(func(m Message) Fate {
					switch {
					case m.Verb == "lock.release" && releases < 2:
						releases++
						return fault.release
					case m.Verb == "batch" && batches < 1:
						batches++
						return fault.batch
					case m.Event.GetKind() == coorddv1.Event_GRANTED:
						grants++
					}
					return Fate{}
				})
				l.UnlockAsync()
				time.Sleep(fault.pause)
				err = acquire(t.Context(), c, s)
				r.Script(nil)
				if err != nil || grants > 0 {
					t.Errorf("%s, %s: got error %v and %d grants from the queue", fault.name, path, err, grants)
				}
				check(t, l.Unlock(t.Context()))
				checkNoPendingRelease(t, c)
				check(t, c.Close())
			}
		}
	})
}

func TestUnlockAsyncBlocksOnlyItsOwnLock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTTL(time.Hour))
		l := mustTryLock(t, c, "x")
		failFirst(r, "lock.release", 1<<30, Fate{NoResponders: true})
		l.UnlockAsync()
		time.Sleep(2 * releaseDelay)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := c.Lock(ctx, "x"); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("blocked acquire: got %v, want a timeout with a known outcome", err)
			}
		})
		synctest.Wait()
		mustTryLock(t, c, "y")
		if ctx.Err() != nil {
			t.Error("the blocked acquire delayed another lock")
		}
		wg.Wait()
		l.s.mu.Lock()
		if n := len(l.s.queue); n != 0 {
			t.Errorf("%d abandoned calls remain queued", n)
		}
		l.s.mu.Unlock()
		r.Script(nil)
		mustTryLock(t, c, "x")
	})
}

func TestUnlockAsyncIsFlushedByClose(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		s, err := c.NewSession(t.Context())
		check(t, err)
		mustTryLock(t, c, "other") // opens the default session
		l := mustTryLock(t, s, "x")
		failFirst(r, "session.close", 1, Fate{DropRequest: true})
		l.UnlockAsync()
		closed := make(chan error)
		go func() { closed <- s.Close(t.Context()) }()
		<-s.Done()
		next, err := c.TryLock(t.Context(), "x")
		check(t, errors.Join(err, <-closed, l.Unlock(t.Context())))

		next.UnlockAsync()
		check(t, errors.Join(c.Close(), next.Unlock(t.Context())))
		checkNoPendingRelease(t, c)
		mustTryLock(t, r.connect(t), "x")
	})
}

func TestUnlockAsyncReportsErrorToUnlock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		l := mustTryLock(t, c, "x")
		failFirst(r, "lock.release", 1, Fate{Refuse: "DENIED"})
		began := time.Now()
		l.UnlockAsync()
		if err := l.Unlock(t.Context()); !errors.Is(err, ErrDenied) {
			t.Errorf("got %v, want ErrDenied", err)
		}
		if waited := time.Since(began); waited >= releaseDelay {
			t.Errorf("Unlock waited %v for the deferred release", waited)
		}
		checkNoPendingRelease(t, c)
	})
}

func TestUnlockAsyncEndsWithExpiredSession(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		l, lost := mustTryLock(t, c, "x"), mustTryLock(t, c, "y")
		check(t, r.Silence())
		l.UnlockAsync()
		<-l.s.Done()
		lost.UnlockAsync()
		for _, l := range []*Lock{l, lost} {
			if err := l.Unlock(t.Context()); !errors.Is(err, ErrSessionExpired) {
				t.Errorf("lock %s: got %v, want ErrSessionExpired", l.Name(), err)
			}
		}
		checkNoPendingRelease(t, c)
	})
}

func TestUnlockAsyncReleasesOneReentrantLevel(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t)
		outer := mustTryLock(t, c, "x", Reentrant())
		inner, err := c.Lock(outer.Context(), "x", Reentrant())
		check(t, err)
		inner.UnlockAsync()
		inner.UnlockAsync()
		check(t, inner.Unlock(t.Context()))
		check(t, outer.Verify(t.Context()))
		outer.UnlockAsync()
		if next := mustTryLock(t, c, "x"); next.Fence() <= outer.Fence() {
			t.Errorf("got fence %d after %d", next.Fence(), outer.Fence())
		}
	})
}

func TestUnlockAsyncAcknowledgesLostLock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t)
		l := mustTryLock(t, c, "x", MaxHold(time.Second))
		<-l.Context().Done() // before the cluster ends the hold
		l.UnlockAsync()
		mustTryLock(t, c, "x")
		if err := l.Unlock(t.Context()); !errors.Is(err, ErrLockLost) {
			t.Errorf("got %v, want ErrLockLost", err)
		}
	})
}

// More releases than fit in one message or in the request window stay ordered under faults.
func TestUnlockAsyncSurvivesConcurrentFaults(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTTL(time.Hour), WithTimeout(time.Hour))
		s, err := c.NewSession(t.Context())
		check(t, err)
		mustTryLock(t, c, "other")
		var n atomic.Int64
		fates := []Fate{{}, {DropReply: true}, {}, {Twice: true}, {DropRequest: true}, {}, {NoResponders: true}, {Refuse: "BUSY"}, {}, {Delay: 3 * time.Millisecond}, {}}
		r.Script(func(Message) Fate { return fates[int(n.Add(1))%len(fates)] })
		const workers = 600
		var wg sync.WaitGroup
		for i := range workers {
			wg.Go(func() {
				for _, by := range []Locks{c, c, c, s, c} {
					l, err := by.TryLock(t.Context(), fmt.Sprint("lock/", i))
					if err != nil {
						t.Error(err)
						return
					}
					l.UnlockAsync()
					time.Sleep(time.Duration(i%3) * releaseDelay)
				}
			})
		}
		wg.Wait()
		r.Script(nil)
		check(t, c.Close())
		checkNoPendingRelease(t, c)
		if n := holderCount(t, r.connect(t), "lock/0"); n != 0 {
			t.Errorf("got %d holders after Close", n)
		}
	})
}
