package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

type requestKey struct{}

// hookRig has a client whose hook records its events, and a rival without a hook.
type hookRig struct {
	*Rig
	t        *testing.T
	ctx      context.Context // the hook requires its value
	c, rival *Client

	eventsMu sync.Mutex
	events   []HookEvent
}

func newHookRig(t *testing.T) *hookRig {
	r := &hookRig{Rig: newWatchRig(t), t: t, ctx: context.WithValue(t.Context(), requestKey{}, true)}
	r.rival = r.connect(t)
	r.c = r.connect(t, WithHook(func(ctx context.Context, e HookEvent) {
		if ctx.Value(requestKey{}) == nil || ctx.Err() != nil {
			t.Errorf("the hook received %+v with the context %v, want the caller's values and no cancellation", e, ctx)
		}
		time.Sleep(time.Millisecond) // a call that does not wait for the hook returns first
		r.eventsMu.Lock()
		defer r.eventsMu.Unlock()
		r.events = append(r.events, e)
	}))
	return r
}

// want compares the events since its last call, and returns them. Only the events of one name have an order.
func (r *hookRig) want(want ...string) []HookEvent {
	r.t.Helper()
	r.eventsMu.Lock()
	defer r.eventsMu.Unlock()
	events := r.events
	r.events = nil
	slices.SortStableFunc(events, func(a, b HookEvent) int { return strings.Compare(a.Name, b.Name) })
	var got []string
	for _, e := range events {
		got = append(got, fmt.Sprint(e.Kind, " ", e.Name, " ", e.Mode, " ", e.Outcome))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		r.t.Fatalf("the hook received other events (-want +got):\n%s", diff)
	}
	return events
}

func (r *hookRig) held(l *Lock, err error) *Lock {
	r.t.Helper()
	check(r.t, err)
	return l
}

func TestHookReportsWaitAndHold(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newHookRig(t)
		time.AfterFunc(3*time.Second, r.held(r.rival.Lock(r.ctx, "a")).UnlockAsync)
		start := time.Now()
		l := r.held(r.c.Lock(r.ctx, "a"))
		time.Sleep(time.Minute)
		check(t, l.Unlock(t.Context()))
		check(t, l.Unlock(t.Context()))
		events := r.want("acquire a exclusive acquired", "release a exclusive released")
		for i, want := range []time.Duration{3 * time.Second, time.Minute} {
			e := events[i]
			if e.Duration.Round(time.Second) != want || !e.Start.Equal(start) || e.Fence != l.Fence() || e.Err != nil {
				t.Errorf("the hook received %+v, want %v from %v with fence %d", e, want, start, l.Fence())
			}
			start = start.Add(e.Duration)
		}
	})
}

func TestHookReportsEachPrimitive(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newHookRig(t)
		check(t, r.held(r.c.RLock(r.ctx, "a")).Unlock(r.ctx))
		r.want("acquire a shared acquired", "release a shared released")
		check(t, r.held(r.c.Semaphore("s", 2).Acquire(r.ctx, 1)).Unlock(r.ctx))
		r.want("acquire s semaphore acquired", "release s semaphore released")
		check(t, r.c.Election("e").Run(r.ctx, nil, func(context.Context, *Leadership) error { return nil }))
		r.want("acquire e election acquired", "release e election released")
		check(t, r.c.Barrier("b", 1).Wait(r.ctx))
		r.want()

		both := []string{"acquire a exclusive acquired", "release a exclusive released",
			"acquire b exclusive acquired", "release b exclusive released"}
		set, err := r.c.LockAll(r.ctx, "a", "b")
		check(t, err)
		check(t, set.Unlock(r.ctx))
		r.want(both...)

		ctx, stop := context.WithCancel(r.ctx)
		defer stop()
		var shard string
		_ = r.c.Shards("g", 1).Run(ctx, func(ctx context.Context, _ int, l *Lock) error {
			stop()
			shard = l.Name()
			return ctx.Err()
		})
		r.want("acquire "+shard+" shard acquired", "release "+shard+" shard released")

		r.held(r.c.Lock(r.ctx, "a"))
		r.held(r.c.Lock(r.ctx, "b")).UnlockAsync()
		check(t, r.c.Close())
		r.want(both...)
	})
}

func TestHookReportsFailedAcquires(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newHookRig(t)
		r.held(r.rival.Lock(r.ctx, "a"))
		try := func(ctx context.Context, wait time.Duration, outcome string) {
			t.Helper()
			_, err := r.c.Lock(ctx, "a", Wait(wait))
			if e := r.want("acquire a exclusive " + outcome)[0]; e.Err != err || e.Fence != 0 {
				t.Errorf("the hook received %+v, want the error %v and no fence", e, err)
			}
		}
		try(r.ctx, 0, "locked")
		try(r.ctx, time.Second, "timeout")
		ctx, cancel := context.WithTimeout(r.ctx, time.Second)
		defer cancel()
		try(ctx, time.Hour, "timeout")
		ctx, cancel = context.WithCancel(r.ctx)
		time.AfterFunc(time.Second, cancel)
		try(ctx, time.Hour, "canceled")
		check(t, r.Silence())
		try(r.ctx, time.Minute, "error")
		check(t, r.Listen())
		r.held(r.rival.Lock(r.ctx, "a"))
		time.AfterFunc(time.Minute, func() { _ = r.c.Close() })
		try(r.ctx, time.Hour, "canceled")
	})
}

func TestHookReportsEachLossOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newHookRig(t)
		wantLoss := func(l *Lock, cause error) {
			t.Helper()
			_ = l.Unlock(r.ctx)
			if e := r.want("acquire a exclusive acquired", "loss a exclusive lost")[1]; !errors.Is(e.Err, cause) {
				t.Errorf("the loss has the error %v, want %v", e.Err, cause)
			}
		}
		l := r.held(r.c.Lock(r.ctx, "a", MaxHold(time.Second)))
		<-l.Context().Done()
		wantLoss(l, ErrLockLost)

		l = r.held(r.c.Lock(r.ctx, "a"))
		check(t, r.Silence())
		<-l.Context().Done()
		wantLoss(l, ErrSessionExpired)
		check(t, r.Listen())

		l = r.held(r.c.Lock(r.ctx, "a"))
		r.Script(func(Message) Fate { return Fate{Refuse: coorddv1.CodeNotHeld} })
		wantLoss(l, ErrLockLost) // only the release reveals this loss
	})
}

func TestHookReportsJobResults(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newHookRig(t)
		const acquired, released, job = "acquire j exclusive acquired", "release j exclusive released", "job j exclusive "
		once := func(key string, work time.Duration, result error, opts ...LockOption) {
			_, _ = r.c.Once(r.ctx, "j", key, func(context.Context, *Lock) error {
				time.Sleep(work)
				return result
			}, opts...)
		}
		failure := errors.New("disk is full")
		once("1", 0, failure)
		if e := r.want(acquired, released, job+"failed")[2]; e.Err != failure || e.Key != "1" || e.Fence == 0 {
			t.Errorf("the hook received %+v, want the function's error, the key and a fence", e)
		}
		once("1", 0, nil)
		r.want(acquired, released, job+"done")
		once("1", 0, nil)
		r.want(job + "skipped")
		once("2", time.Minute, nil, MaxHold(time.Second))
		r.want(acquired, "loss j exclusive lost", job+"lost")
		j, err := r.c.BeginJob(r.ctx, "j", "2")
		check(t, err)
		check(t, j.Unlock(r.ctx))
		r.want(acquired, released, job+"failed")
		r.held(r.rival.Lock(r.ctx, "j"))
		once("2", 0, nil, Wait(0))
		r.want("acquire j exclusive locked", job+"locked")
	})
}

func TestFaultyHookCostsNoLock(t *testing.T) {
	for name, fault := range map[string]func(*testing.T){
		"blocks": func(t *testing.T) { <-t.Context().Done() },
		"panics": func(*testing.T) { panic("broken exporter") },
		"exits":  func(*testing.T) { runtime.Goexit() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				var log bytes.Buffer
				c := r.connect(t, WithTTL(time.Second), WithHook(func(context.Context, HookEvent) { fault(t) }),
					WithSlog(slog.New(slog.NewTextHandler(&log, nil))))
				check(t, c.Do(t.Context(), "a", func(ctx context.Context, l *Lock) error {
					lost, err := c.Lock(ctx, "b", MaxHold(2*time.Second))
					check(t, err)
					<-lost.Context().Done()
					time.Sleep(10 * time.Second)
					return l.Verify(ctx)
				}))
				_, err := r.connect(t).TryLock(t.Context(), "a")
				check(t, err)
				ctx, cancel := context.WithTimeout(t.Context(), hookGrace)
				defer cancel()
				start := time.Now()
				_, err = c.Lock(ctx, "c")
				if took := time.Since(start); err != nil || took > 2*hookGrace {
					t.Errorf("Lock with a deadline returned %v after %v, want nil within %v", err, took, 2*hookGrace)
				}
				synctest.Wait()
				const line = `level=WARN msg="coordd: the hook panicked" kind=acquire panic="broken exporter"`
				if n := strings.Count(log.String(), line); name == "panics" && n != 1 {
					t.Errorf("the log has %q %d times, want once:\n%s", line, n, &log)
				}
			})
		})
	}
}
