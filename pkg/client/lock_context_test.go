package client

import (
	"context"
	"errors"
	"testing"
	"time"
)

// skip advances the clock by d without firing timers. A process is in this state when it wakes from
// a pause and the runtime has not yet run its timers.
func (k *jumping) skip(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ahead += d
}

func TestCallbackContextsReportLossAtFirstCheck(t *testing.T) {
	type callback = func(context.Context) error
	locked := func(f callback) func(context.Context, *Lock) error {
		return func(ctx context.Context, _ *Lock) error { return f(ctx) }
	}
	for name, run := range map[string]func(context.Context, *Client, callback) error{
		"Do": func(ctx context.Context, c *Client, f callback) error { return c.Do(ctx, "a", locked(f)) },
		"Once": func(ctx context.Context, c *Client, f callback) error {
			_, err := c.Once(ctx, "a", "key", locked(f))
			return err
		},
		"Campaign": func(ctx context.Context, c *Client, f callback) error {
			l, err := c.Election("a").Campaign(ctx, nil)
			if err != nil {
				return err
			}
			return f(l.Context())
		},
		"Election.Run": func(ctx context.Context, c *Client, f callback) error {
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			return c.Election("a").Run(ctx, nil, func(ctx context.Context, _ *Leadership) error {
				defer stop()
				return f(ctx)
			})
		},
		"LockAll": func(ctx context.Context, c *Client, f callback) error {
			set, err := c.LockAll(ctx, "a", "b")
			if err != nil {
				return err
			}
			return f(set.Context())
		},
		"DenseSequence.Do": func(ctx context.Context, c *Client, f callback) error {
			q, err := c.DenseSequence(ctx, "a")
			if err != nil {
				return err
			}
			return q.Do(ctx, func(ctx context.Context, _ int64, _ uint64) error { return f(ctx) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c, clock := newRig(t).connectJumping(t)
				err := run(t.Context(), c, func(ctx context.Context) error {
					if err := ctx.Err(); err != nil {
						t.Errorf("before the pause: %v", err)
					}
					clock.skip(time.Hour)
					if err := ctx.Err(); !errors.Is(err, context.Canceled) {
						t.Errorf("first Err after the pause: got %v, want context.Canceled", err)
					}
					select {
					case <-ctx.Done():
					default:
						t.Error("Done is open after Err")
					}
					return context.Cause(ctx)
				})
				if !errors.Is(err, ErrSessionExpired) {
					t.Errorf("got %v, want ErrSessionExpired", err)
				}
			})
		})
	}
}

func TestBoundContextFollowsLockAndCaller(t *testing.T) {
	bubble(t, func(t *testing.T) {
		type key struct{}
		l, err := newRig(t).connect(t).Lock(context.WithValue(t.Context(), key{}, "acquire"), "a")
		if err != nil {
			t.Fatal(err)
		}
		caller, stop := context.WithCancelCause(context.WithValue(t.Context(), key{}, "caller"))
		checked, cancel := l.bind(caller)
		defer cancel(nil)
		awaited, cancel := l.bind(caller)
		defer cancel(nil)
		if got := checked.Value(key{}); got != "caller" {
			t.Errorf("got value %v, want the caller's", got)
		}
		if got := outerHolds(checked); len(got) != 1 {
			t.Errorf("got %d locks in the context, want 1", len(got))
		}
		shutdown := errors.New("shutdown")
		stop(shutdown)
		if checked.Err() == nil || context.Cause(checked) != shutdown {
			t.Errorf("got cause %v, want the caller's", context.Cause(checked))
		}
		<-awaited.Done()
		if err := l.Valid(); err != nil {
			t.Fatalf("the caller's cancellation ended the lock: %v", err)
		}

		bound, cancel := l.bind(t.Context())
		defer cancel(nil)
		l.end(ErrForced)
		select {
		case <-bound.Done():
		default:
			t.Fatal("the context outlives the lock")
		}
		if cause := context.Cause(bound); cause != ErrForced {
			t.Errorf("got cause %v, want ErrForced", cause)
		}
	})
}
