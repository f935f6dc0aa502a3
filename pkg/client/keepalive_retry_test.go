package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/callopt"
)

// renewalsWhile gives every keepalive the fate f while the condition holds.
func renewalsWhile(condition func() bool, f Fate) func(Message) Fate {
	return func(m Message) Fate {
		if m.Verb == "session.keepalive" && condition() {
			return f
		}
		return Fate{}
	}
}

// The lease runs from when a renewal was sent, so the next renewal must not wait for a full
// interval after a slow response.
func TestSessionSurvivesSlowRenewals(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		l, err := r.connect(t).Lock(t.Context(), "x")
		check(t, err)
		r.Script(renewalsWhile(func() bool { return true }, Fate{Delay: 5 * time.Second}))
		time.Sleep(25 * time.Second)
		check(t, l.Valid())
	})
}

// A holder with lease to spare waits out an outage with few attempts and without reconnecting.
func TestRenewalAddsLittleLoadDuringOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		fate     Fate
		attempts int
	}{"no responders": {Fate{NoResponders: true}, 35}, "no responses": {Fate{DropRequest: true}, 5}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				c := connectEither(t, r.front, r.front)
				l, err := c.Lock(t.Context(), "x")
				check(t, err)
				end := time.Now().Add(5*time.Second + 2400*time.Millisecond)
				r.Script(renewalsWhile(func() bool { return time.Now().Before(end) }, tc.fate))
				time.Sleep(9500 * time.Millisecond)
				if left := l.Remaining(); left < 10*time.Second {
					t.Errorf("the session was not renewed: %v left", left)
				}
				if n, moves := len(r.Seen("session.keepalive")), c.conn.nc().Stats().Reconnects; n > tc.attempts || moves > 0 {
					t.Errorf("got %d attempts and %d reconnects, want at most %d and none", n, moves, tc.attempts)
				}
			})
		})
	}
}

func TestRenewalLeavesIsolatedServerBeforeLeaseEnds(t *testing.T) {
	for name, fate := range map[string]Fate{"no responders": {NoResponders: true}, "no responses": {DropRequest: true}} {
		for _, ttl := range []time.Duration{6 * time.Second, 15 * time.Second} {
			t.Run(fmt.Sprint(name, " ", ttl), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					r := newRig(t)
					c := connectEither(t, r.front, r.front)
					s, err := c.NewSession(t.Context(), WithTTL(ttl))
					check(t, err)
					r.Script(renewalsWhile(func() bool { return c.conn.nc().ConnectedUrl() == inProcessURL }, fate))
					time.Sleep(ttl)
					check(t, s.Err())
				})
			})
		}
	}
}

// `lock run` terminates its command when the grace period starts, so a failover must end before.
func TestRenewalPrecedesGracePeriod(t *testing.T) {
	const grace, failover, step = 3 * time.Second, 5 * time.Second, 100 * time.Millisecond
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		ctx := callopt.With(t.Context(), func(o *callopt.Options) { o.Grace = grace })
		c, err := Connect(ctx, inProcessURL, WithNATSOptions(nats.InProcessServer(r.front)))
		check(t, err)
		defer c.Close()
		l, err := c.Lock(t.Context(), "x")
		check(t, err)
		var first atomic.Pointer[time.Time] // the failover starts with the first renewal
		r.Script(renewalsWhile(func() bool {
			now := time.Now()
			first.CompareAndSwap(nil, &now)
			return now.Sub(*first.Load()) < failover
		}, Fate{DropRequest: true}))
		for range defaultTTL / step {
			time.Sleep(step)
			if left := l.Remaining(); left <= grace {
				t.Fatalf("Remaining returned %v during a failover of %v, want more than the grace period of %v", left, failover, grace)
			}
		}
	})
}

func TestConnectWaitsForOverdueRenewals(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		for range maxOverdue {
			_, err := r.connect(t).NewSession(t.Context())
			check(t, err)
		}
		var stalled atomic.Bool
		stalled.Store(true)
		r.Script(renewalsWhile(stalled.Load, Fate{DropRequest: true}))
		time.Sleep(6 * time.Second)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c, err := Connect(ctx, inProcessURL, WithNATSOptions(nats.InProcessServer(r.front)))
		if err == nil {
			_ = c.Close()
		}
		if !errors.Is(err, ErrBusy) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v while renewals are overdue, want ErrBusy", err)
		}
		stalled.Store(false)
		inspectLock(t, r.connect(t), "x")
	})
}

func TestConnectLimiterLimitsConcurrentDials(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg, err := newConfig(nil)
		check(t, err)
		limiter, began := acquireLimiter(t.Name()), time.Now()
		for i := range maxDials + 1 {
			leave, err := limiter.enter(t.Context(), cfg)
			check(t, err)
			defer leave()
			if waited := time.Since(began); (waited >= dialSlot) != (i == maxDials) {
				t.Fatalf("call %d waited for %v", i, waited)
			}
		}
		if limiter.release(); limiters.byURL[t.Name()] != nil {
			t.Error("the limiter outlives its users")
		}
	})
}

func TestConnectLimiterSpacesDialsAfterOverload(t *testing.T) {
	bubble(t, func(t *testing.T) {
		limiter := acquireLimiter(t.Name())
		defer limiter.release()
		limiter.addOverdue(maxOverdue)
		limiter.addOverdue(-maxOverdue)
		for _, step := range []struct {
			after time.Duration
			want  bool
		}{{0, false}, {overloadCooldown, true}, {0, false}, {slowStartSpacing, true}, {slowStartPeriod, true}, {0, true}} {
			if time.Sleep(step.after); limiter.tryEnter() != step.want {
				t.Fatalf("after another %v: admitted is %v", step.after, !step.want)
			}
		}
	})
}

func TestConnectWaitsAtLimiterForLongTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		limiter := acquireLimiter(inProcessURL)
		defer limiter.release()
		limiter.addOverdue(maxOverdue)
		time.AfterFunc(2*acceptQueueTimeout, func() { limiter.addOverdue(-maxOverdue) })
		c, err := Connect(t.Context(), inProcessURL, WithTimeout(3*acceptQueueTimeout), WithNATSOptions(nats.InProcessServer(r.front)))
		check(t, err)
		check(t, c.Close())
	})
}

func TestConnectInBackgroundSkipsLimiter(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		limiter := acquireLimiter(inProcessURL)
		defer limiter.release()
		limiter.addOverdue(maxOverdue)
		c, err := Connect(t.Context(), inProcessURL, WithNATSOptions(nats.InProcessServer(r.front), nats.RetryOnFailedConnect(true)))
		check(t, err)
		check(t, c.Close())
	})
}

// slowGreeter is a dialer for a minimal NATS server that delays its greeting.
type slowGreeter struct{ delay atomic.Int64 }

func (s *slowGreeter) Dial(string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		time.Sleep(time.Duration(s.delay.Load()))
		// nats.go does not close a connection whose handshake it has abandoned.
		_ = far.SetWriteDeadline(time.Now().Add(time.Millisecond))
		if _, err := io.WriteString(far, `INFO {"max_payload":1024,"headers":true}`+"\r\n"); err != nil {
			return
		}
		_ = far.SetWriteDeadline(time.Time{})
		for lines := bufio.NewScanner(far); lines.Scan(); {
			if lines.Text() == "PING" {
				_, _ = io.WriteString(far, "PONG\r\n") // a failure also ends the loop
			}
		}
	}()
	return near, nil
}

func TestReconnectOutlastsSlowHandshakes(t *testing.T) {
	bubble(t, func(t *testing.T) {
		server := new(slowGreeter)
		c, err := Connect(t.Context(), inProcessURL, WithNATSOptions(nats.SetCustomDialer(server)))
		check(t, err)
		defer c.Close()
		reconnected := c.conn.reconnected()
		server.delay.Store(int64(3 * dialTimeout / 2))
		check(t, c.conn.nc().ForceReconnect())
		select {
		case <-reconnected:
		case <-time.After(5 * dialTimeout):
			t.Error("the client abandons every handshake")
		}
		// Close needs the connection's mutex, and waiting for a mutex would stop virtual time.
		server.delay.Store(0)
		time.Sleep(2 * dialTimeout)
	})
}
