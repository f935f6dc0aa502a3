package client

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

// candidate is a call of Election.Run whose function leads until its context is canceled.
type candidate struct {
	terms  chan *Leadership
	result chan error
	stop   context.CancelFunc
}

// runCandidate starts a candidate. If linger is not nil, the function returns only after linger is
// closed.
func runCandidate(t *testing.T, e *Election, linger <-chan struct{}, opts ...LockOption) *candidate {
	ctx, stop := context.WithCancel(t.Context())
	c := &candidate{make(chan *Leadership, 100), make(chan error, 1), stop}
	go func() {
		defer close(c.result)
		c.result <- e.Run(ctx, nil, func(ctx context.Context, l *Leadership) error {
			c.terms <- l
			<-ctx.Done()
			if linger != nil {
				<-linger
			}
			return ctx.Err()
		}, opts...)
	}()
	t.Cleanup(func() { <-c.result })
	return c
}

func (c *candidate) elected(t *testing.T) *Leadership {
	t.Helper()
	select {
	case l := <-c.terms:
		return l
	case err := <-c.result:
		t.Fatalf("Run returned %v, want an election", err)
	case <-time.After(testenv.Timeout):
		t.Fatal("the candidate was not elected")
	}
	return nil
}

func leaderFence(t *testing.T, c *Client) uint64 {
	t.Helper()
	l, err := c.Election("e").Leader(t.Context())
	testenv.Must(t, err)
	return l.Fence
}

func TestElectionRunResignsWhenFunctionEnds(t *testing.T) {
	failure := errors.New("failure")
	for name, tc := range map[string]struct {
		end            func() error
		err, recovered error
	}{
		"nil":   {end: func() error { return nil }},
		"error": {end: func() error { return failure }, err: failure},
		"panic": {end: func() error { panic(failure) }, recovered: failure},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := newRig(t).connect(t)
				var terms []context.Context
				defer func() {
					if got, _ := recover().(error); got != tc.recovered {
						t.Errorf("got panic %v, want %v", got, tc.recovered)
					}
					if len(terms) != 1 || terms[0].Err() == nil || leaderFence(t, c) != 0 {
						t.Errorf("got contexts %v and leader %d, want one canceled context and no leader", terms, leaderFence(t, c))
					}
				}()
				err := c.Election("e").Run(t.Context(), []byte("address"), func(ctx context.Context, l *Leadership) error {
					terms = append(terms, ctx)
					if got, err := c.Election("e").Leader(ctx); err != nil || got.Fence != l.Fence() || string(got.Value) != "address" {
						t.Errorf("got leader %+v, %v, want fence %d and the value", got, err, l.Fence())
					}
					return tc.end()
				})
				if err != tc.err {
					t.Errorf("got %v, want %v", err, tc.err)
				}
			})
		})
	}
}

func TestElectionRunCampaignsAgainAfterLoss(t *testing.T) {
	for name, tc := range map[string]struct {
		opts  []LockOption
		lose  func(*testing.T, *Rig, *jumping, *Leadership)
		cause error
	}{
		"session": {cause: ErrSessionExpired, lose: func(_ *testing.T, _ *Rig, k *jumping, _ *Leadership) { k.jump(time.Hour) }},
		"MaxHold": {cause: ErrLockLost, opts: []LockOption{MaxHold(3 * time.Second)}, lose: func(*testing.T, *Rig, *jumping, *Leadership) {}},
		"Resign": {cause: ErrReleased, lose: func(t *testing.T, _ *Rig, _ *jumping, l *Leadership) {
			testenv.Must(t, l.Resign(t.Context()))
		}},
		"force": {cause: ErrForced, lose: func(t *testing.T, r *Rig, _ *jumping, l *Leadership) {
			r.force(t, "e", l.Fence(), "test", false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				c, clock := r.connectJumping(t)
				a := runCandidate(t, c.Election("e"), nil, tc.opts...)
				l := a.elected(t)
				for range 2 {
					tc.lose(t, r, clock, l)
					next := a.elected(t)
					if cause := l.Valid(); !errors.Is(cause, tc.cause) || next.Fence() <= l.Fence() {
						t.Fatalf("got fence %d after %d, which ended with %v; want a higher fence and %v", next.Fence(), l.Fence(), cause, tc.cause)
					}
					l = next
				}
				a.stop()
				if err := <-a.result; !errors.Is(err, context.Canceled) || leaderFence(t, c) != 0 {
					t.Errorf("got %v and leader %d, want context.Canceled and no leader", err, leaderFence(t, c))
				}
			})
		})
	}
}

// Campaign fails if the default session expires while it holds another lock.
func TestElectionRunSurvivesSessionLossInQueue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		other := r.connect(t)
		first := runCandidate(t, other.Election("e"), nil)
		first.elected(t)
		c, clock := r.connectJumping(t)
		held, err := c.Lock(t.Context(), "unrelated")
		testenv.Must(t, err)
		second := runCandidate(t, c.Election("e"), nil)
		testenv.Eventually(t, "a queued candidate", func() bool { return queueLength(t, other, "e") == 1 })
		clock.jump(time.Hour)
		<-held.Context().Done()
		first.stop()
		testenv.Must(t, second.elected(t).Verify(t.Context()))
	})
}

func TestElectionRunReturnsPermanentErrors(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c, clock := r.connectJumping(t)
		s, err := c.NewSession(t.Context())
		testenv.Must(t, err)
		a := runCandidate(t, s.Election("e"), nil)
		a.elected(t)
		if err := <-runCandidate(t, r.connect(t).Election("e"), nil, Wait(time.Second)).result; !errors.Is(err, ErrWaitTimeout) {
			t.Errorf("Wait option: got %v, want ErrWaitTimeout", err)
		}
		if err := <-runCandidate(t, c.Election(""), nil).result; codeOf(err) != coorddv1.CodeBadName {
			t.Errorf("empty name: got %v, want BAD_NAME", err)
		}
		if err := c.Election("e").Run(t.Context(), nil, nil); !errors.Is(err, ErrBadRequest) {
			t.Errorf("nil function: got %v, want ErrBadRequest", err)
		}
		clock.jump(time.Hour)
		if err := <-a.result; !errors.Is(err, ErrSessionExpired) {
			t.Errorf("expired explicit session: got %v, want ErrSessionExpired", err)
		}
		a = runCandidate(t, c.Election("e"), nil)
		a.elected(t)
		testenv.Must(t, c.Close())
		if err := <-a.result; !errors.Is(err, ErrClosed) {
			t.Errorf("closed client: got %v, want ErrClosed", err)
		}
	})
}

// stuckWarnings is a log that counts the warnings about a function that does not return.
type stuckWarnings struct{ atomic.Int32 }

func (w *stuckWarnings) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "leader function has not returned") {
		w.Add(1)
	}
	return len(line), nil
}

func TestElectionRunWaitsForStuckFunction(t *testing.T) {
	for _, lost := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			r := newRig(t)
			var warnings stuckWarnings
			c, clock := r.connectJumping(t, WithLogger(hclog.New(&hclog.LoggerOptions{Output: &warnings})))
			linger := make(chan struct{})
			stuck := runCandidate(t, c.Election("e"), linger)
			stuck.elected(t)
			successor := runCandidate(t, r.connect(t).Election("e"), nil)
			if lost {
				clock.jump(time.Hour)
			} else {
				stuck.stop()
			}
			time.Sleep(time.Minute) // virtual time
			synctest.Wait()
			if len(stuck.result) != 0 || len(stuck.terms) != 0 || warnings.Load() != 1 {
				t.Errorf("lost=%v: got %d results, %d new terms and %d warnings, want only one warning", lost, len(stuck.result), len(stuck.terms), warnings.Load())
			}
			if elected := len(successor.terms) == 1; elected != lost {
				t.Errorf("lost=%v: successor elected=%v", lost, elected)
			}
			close(linger)
			successor.elected(t)
			if successor.stop(); lost {
				stuck.elected(t)
			}
		})
	}
}
