package client

import (
	"context"
	"errors"
	"testing"
	"time"
)

type lockedFunc = func(context.Context, *Lock) error

// callbackCalls run a function under the lock "a".
var callbackCalls = map[string]func(context.Context, *primitives, lockedFunc, ...LockOption) error{
	"Do": func(ctx context.Context, p *primitives, f lockedFunc, opts ...LockOption) error {
		return p.Do(ctx, "a", f, opts...)
	},
	"Once": func(ctx context.Context, p *primitives, f lockedFunc, opts ...LockOption) error {
		_, err := p.Once(ctx, "a", "key", f, opts...)
		return err
	},
	"Election.Run": func(ctx context.Context, p *primitives, f lockedFunc, opts ...LockOption) error {
		lead := func(ctx context.Context, l *Leadership) error { return f(ctx, l.Lock) }
		return p.Election("a").Run(ctx, nil, lead, opts...)
	},
}

// rigTest runs f as a subtest in virtual time.
func rigTest(t *testing.T, name string, f func(*testing.T, *Rig)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		bubble(t, func(t *testing.T) { f(t, newRig(t)) })
	})
}

func wantMatch(t *testing.T, operation string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s returned %v, want %v", operation, err, want)
	}
}

// revokeSilently frees a lock in the cluster without notifying its holder.
func (r *Rig) revokeSilently(t *testing.T, l *Lock, wholeSession bool) {
	t.Helper()
	r.Script(func(m Message) Fate { return Fate{DropRequest: m.Verb == "evt" || m.Verb == "session.keepalive"} })
	if wholeSession {
		check(t, l.s.sendClose(t.Context()))
		return
	}
	in := SessionRef{Session: l.s.id, Secret: l.s.secret}
	_, err := r.connect(t).Operator().ReleaseIn(t.Context(), in, l.Name(), l.Fence())
	check(t, err)
}

func TestCallbackContextsHaveCallersDeadline(t *testing.T) {
	for name, run := range callbackCalls {
		rigTest(t, name, func(t *testing.T, r *Rig) {
			want := time.Now().Add(time.Second)
			cause := errors.New("request deadline")
			ctx, cancel := context.WithDeadlineCause(t.Context(), want, cause)
			defer cancel()
			err := run(ctx, &r.connect(t).primitives, func(ctx context.Context, l *Lock) error {
				if got, _ := ctx.Deadline(); !got.Equal(want) {
					t.Errorf("Deadline returned %v, want %v", got, want)
				}
				child, cancel := context.WithCancel(ctx)
				defer cancel()
				<-child.Done()
				wantMatch(t, "Err of a derived context", child.Err(), context.DeadlineExceeded)
				wantMatch(t, "Cause", context.Cause(ctx), cause)
				time.Sleep(2 * defaultTTL)
				wantMatch(t, "Verify during a slow stop", l.Verify(t.Context()), nil)
				return ctx.Err()
			})
			wantMatch(t, name, err, context.DeadlineExceeded)
		})
	}
}

func TestCallbacksReportLoss(t *testing.T) {
	for loss, lose := range map[string]func(*testing.T, *Rig, *Lock){
		"client closed":   func(t *testing.T, _ *Rig, l *Lock) { check(t, l.s.c.Close()) },
		"lock revoked":    func(t *testing.T, r *Rig, l *Lock) { r.revokeSilently(t, l, false) },
		"session revoked": func(t *testing.T, r *Rig, l *Lock) { r.revokeSilently(t, l, true) },
	} {
		for name, run := range callbackCalls {
			rigTest(t, name+"/"+loss, func(t *testing.T, r *Rig) {
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				err := run(ctx, &r.connect(t).primitives, func(_ context.Context, l *Lock) error {
					stop()
					lose(t, r, l)
					return nil
				})
				wantMatch(t, name, err, ErrLockLost)
			})
		}
	}
}

func TestElectionRunCampaignsAfterLossFoundAtResign(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		terms := 0
		check(t, r.connect(t).Election("a").Run(t.Context(), nil, func(_ context.Context, l *Leadership) error {
			terms++
			if terms == 1 {
				r.revokeSilently(t, l.Lock, false)
			}
			return nil
		}))
		if terms != 2 {
			t.Errorf("Run served %d terms, want 2", terms)
		}
	})
}

func TestUnlockReportsLossFoundAtRelease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, ctx := newRig(t), t.Context()
		c := r.connect(t)
		set, err := c.LockAll(ctx, "a", "b")
		check(t, err)
		r.revokeSilently(t, set.locks[1], false)
		wantMatch(t, "LockSet.Unlock", set.Unlock(ctx), ErrLockLost)

		permit, err := c.Semaphore("s", 2).Acquire(ctx, 1)
		check(t, err)
		r.revokeSilently(t, permit, false)
		permit.UnlockAsync()
		wantMatch(t, "Unlock after UnlockAsync", permit.Unlock(ctx), ErrLockLost)

		job, err := c.BeginJob(ctx, "j", "key")
		check(t, err)
		r.revokeSilently(t, job.Lock, false)
		wantMatch(t, "Job.Fail", job.Fail(ctx, nil), ErrLockLost)

		l, err := c.Lock(ctx, "m", MaxHold(time.Second))
		check(t, err)
		time.AfterFunc(2*time.Second, r.outage())
		wantMatch(t, "Unlock that an outage delays beyond MaxHold", l.Unlock(ctx), nil)
	})
}

func TestWaitBoundsFirstAttempt(t *testing.T) {
	const limit = 200 * time.Millisecond
	for fault, fate := range map[string]Fate{"no leader": {NoResponders: true}, "frozen": {DropRequest: true}} {
		for name, run := range callbackCalls {
			rigTest(t, name+"/"+fault, func(t *testing.T, r *Rig) {
				s, err := r.connect(t).NewSession(t.Context())
				check(t, err)
				r.Script(func(Message) Fate { return fate })
				defer r.Script(nil)
				for _, p := range []*primitives{&s.primitives, &r.connect(t).primitives} {
					began := time.Now()
					err := run(t.Context(), p, func(context.Context, *Lock) error { return nil }, Wait(limit))
					wantMatch(t, name, err, ErrNoLeader)
					if took, want := time.Since(began), limit+waitGrace+cancelTimeout; took > want {
						t.Errorf("%s took %v, want at most %v", name, took, want)
					}
				}
			})
		}
	}
}
