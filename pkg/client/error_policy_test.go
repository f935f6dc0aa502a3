package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
)

// The tests of this file run in virtual time.

// throttle makes the rate limit reject the given verbs.
func (r *Rig) throttle(verbs ...string) {
	r.Script(func(m Message) Fate {
		for _, v := range verbs {
			if m.Verb == v {
				return Fate{Refuse: coorddv1.CodeBusy, Throttle: 200 * time.Millisecond}
			}
		}
		return Fate{}
	})
}

func TestThrottledWaitsContinueSlowly(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		var reports interruptions
		c := r.connect(t, shortTimeout, reports.option())
		r.throttle("lock.acquire")
		locked := inBackground(func() error { return waitingCalls["Lock"](t.Context(), c) })
		time.Sleep(time.Minute)
		stillWaiting(t, locked)
		if n := len(r.Seen("lock.acquire")); n > 60 || reports.Load() != 1 {
			t.Errorf("Lock sent %d requests and logged %d times in a minute, want at most 60 and once", n, reports.Load())
		}
		r.Script(nil)
		check(t, <-locked)
	})
}

func TestWaitReportsBusyAtItsLimit(t *testing.T) {
	limit := Wait(time.Second)
	lock := func(ctx context.Context, c *Client) error { _, err := c.Lock(ctx, "a", limit); return err }
	job := func(ctx context.Context, c *Client) error { _, err := c.BeginJob(ctx, "j", "k", limit); return err }
	for v, wait := range map[string]func(context.Context, *Client) error{
		"session.open": lock, "lock.acquire": lock, "lock.once": job,
	} {
		t.Run(v, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				c := r.connect(t)
				r.throttle(v)
				began := time.Now()
				err := wait(t.Context(), c)
				if took := time.Since(began); !errors.Is(err, ErrBusy) || errors.Is(err, ErrNoLeader) || took > 3*time.Second {
					t.Errorf("the wait returned %v after %v, want ErrBusy within 3 s", err, took)
				}
			})
		})
	}
}

func TestWaitEndsWithinTwoSecondsOfItsLimit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		_, err := r.connect(t).Lock(t.Context(), "a")
		check(t, err)
		c := r.connect(t)
		began := time.Now()
		result := inBackground(func() error { _, err := c.Lock(t.Context(), "a", Wait(time.Second)); return err })
		r.Script(func(Message) Fate { return Fate{DropRequest: true} })
		defer r.Script(nil)
		if err, took := <-result, time.Since(began); err == nil || took > 2800*time.Millisecond {
			t.Errorf("Lock returned %v after %v, want an error within 2.8 s", err, took)
		}
	})
}

func TestReleasePassesRejectedRequests(t *testing.T) {
	for name, pause := range map[string]time.Duration{"throttled": time.Second, "busy": 0} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				c := r.connect(t, WithTimeout(time.Minute))
				l, err := c.Lock(t.Context(), "held")
				check(t, err)
				r.Script(func(m Message) Fate {
					if m.Verb == "lock.acquire" || m.Verb == "batch" && !strings.Contains(string(m.Body), "lock.release") {
						return Fate{Refuse: coorddv1.CodeBusy, Throttle: pause}
					}
					return Fate{}
				})
				var waits []<-chan error
				for i := range 4 * maxFlights {
					waits = append(waits, inBackground(func() error {
						_, err := c.Lock(t.Context(), fmt.Sprint("lock", i))
						return err
					}))
				}
				began := time.Now()
				check(t, l.Unlock(t.Context()))
				if took := time.Since(began); took > 100*time.Millisecond {
					t.Errorf("Unlock took %v, want no delay", took)
				}
				r.Script(nil)
				for _, wait := range waits {
					check(t, <-wait)
				}
			})
		})
	}
}

func TestElectionRunWaitsForRoomOnceAdmitted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		var reports interruptions
		terms := make(chan *Leadership)
		lead := func(ctx context.Context, l *Leadership) error {
			terms <- l
			<-ctx.Done()
			return nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := r.connect(t, reports.option())
		ran := inBackground(func() error { return c.Election("e").Run(ctx, nil, lead) })
		first := <-terms
		r.setQuota(t, &coorddv1.QuotaSetRequest{Holds: new(uint64)})
		wantMatch(t, "a starting Run", r.connect(t).Election("other").Run(ctx, nil, lead), ErrQuota)
		check(t, first.Resign(ctx))
		time.Sleep(time.Minute)
		stillWaiting(t, ran)
		if n := reports.Load(); n != 1 {
			t.Errorf("Run logged %d times, want once", n)
		}
		r.setQuota(t, &coorddv1.QuotaSetRequest{Holds: new(uint64(10))})
		<-terms
		cancel()
		wantMatch(t, "Run", <-ran, context.Canceled)
	})
}

// loginWaits are the waits and loops that a rejected login ends.
func loginWaits() map[string]func(context.Context, *Client) error {
	return map[string]func(context.Context, *Client) error{
		"Lock": waitingCalls["Lock"], "Wait": waitingCalls["Wait"], "Once": waitingCalls["Once"],
		"Observe": waitingCalls["Observe"],
		"Run": func(ctx context.Context, c *Client) error {
			return c.Election("run").Run(ctx, nil, func(context.Context, *Leadership) error { return nil })
		},
	}
}

func TestWaitsRetryRejectedLoginForItsPeriod(t *testing.T) {
	for name, wait := range loginWaits() {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				captureDefaultLog(t)
				r := newRig(t)
				c, restore := r.connectFailing(t, rejectLogin)
				result := inBackground(func() error { return wait(t.Context(), c) })
				time.Sleep(retry.LoginPeriod - time.Second)
				stillWaiting(t, result)
				restore()
				check(t, <-result)
				check(t, c.Close())

				c, restore = r.connectFailing(t, rejectLogin)
				defer restore()
				began := time.Now()
				err := wait(t.Context(), c)
				took := time.Since(began)
				if !errors.Is(err, ErrDenied) || errors.Is(err, ErrNoLeader) || took < retry.LoginPeriod ||
					took > retry.LoginPeriod+3*time.Second {
					t.Errorf("the wait returned %v after %v, want only ErrDenied after %v", err, took, retry.LoginPeriod)
				}
			})
		})
	}
}

func TestQueuedWaitReportsRejectedLogin(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		_, err := r.connect(t).Lock(t.Context(), "a")
		check(t, err)
		var rejecting atomic.Bool
		var reports interruptions
		c := connectTo(t, dialFunc(func() (net.Conn, error) {
			if rejecting.Load() {
				return rejectLogin()
			}
			return r.front.InProcessConn()
		}), WithTTL(5*time.Minute), shortTimeout, reports.option())
		defer rejecting.Store(false)
		result := inBackground(func() error { return waitingCalls["Lock"](t.Context(), c) })
		rejecting.Store(true)
		check(t, c.conn.nc().ForceReconnect())
		time.Sleep(retry.LoginPeriod - time.Second)
		stillWaiting(t, result)
		began := time.Now()
		wantMatch(t, "Lock", <-result, ErrDenied)
		if took := time.Since(began); took > 4*time.Second || reports.Load() != 1 {
			t.Errorf("Lock took another %v and logged %d times, want at most 4 s and once", took, reports.Load())
		}
	})
}

func TestRejectedLoginLeavesExpiredSessionLost(t *testing.T) {
	bubble(t, func(t *testing.T) {
		captureDefaultLog(t)
		c, restore := newRig(t).connectFailing(t, rejectLogin)
		defer restore()
		s := c.liveSession()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err := s.BeginJob(ctx, "j", "k")
		if !errors.Is(err, ErrSessionExpired) || errors.Is(err, ErrDenied) || ctx.Err() != nil {
			t.Errorf("BeginJob returned %v, want only ErrSessionExpired", err)
		}
	})
}

func TestCallsReportRejectedLogin(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, restore := newRig(t).connectFailing(t, rejectLogin)
		defer restore()
		_, err := c.TryLock(t.Context(), "a")
		wantMatch(t, "TryLock", err, ErrDenied)
		wantMatch(t, "TryLock", err, ErrNoLeader) // as in released versions
		_, err = c.Sequence(t.Context(), "s")
		wantMatch(t, "Sequence", err, ErrDenied)
	})
}

func TestWaitFailsAtOnceIfLoginWasNeverAccepted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := connectTo(t, dialFunc(rejectLogin), WithTimeout(time.Minute), WithNATSOptions(nats.RetryOnFailedConnect(true)))
		began := time.Now()
		_, err := c.Lock(t.Context(), "a")
		if took := time.Since(began); !errors.Is(err, ErrDenied) || took > 2*time.Second {
			t.Errorf("Lock returned %v after %v, want ErrDenied at once", err, took)
		}
	})
}

func TestJobKeysOutlastOutageUntilDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, shortTimeout)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		end := r.outage()
		_, err := c.CronKey(context.Background(), "j", "0 0 * * *", "", 0)
		wantMatch(t, "CronKey without a deadline", err, ErrNoLeader)
		cron := inBackground(func() error { _, err := c.CronKey(ctx, "j", "0 0 * * *", "", 0); return err })
		period := inBackground(func() error { _, err := c.PeriodKey(ctx, "j", time.Hour); return err })
		time.Sleep(time.Minute)
		end()
		check(t, errors.Join(<-cron, <-period))
	})
}

func TestSnowflakeNamesOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, shortTimeout, WithTTL(3*time.Second))
		s, err := c.Snowflake(t.Context(), "p")
		check(t, err)
		defer r.outage()()
		time.Sleep(time.Minute)
		synctest.Wait()
		_, err = s.Next(t.Context())
		wantMatch(t, "Next", err, ErrNoLeader)
	})
}
