package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// shortTimeout makes the outages of these tests long in comparison.
var shortTimeout = WithTimeout(time.Second)

// outage makes every request find no leader until the returned function is called.
func (r *Rig) outage() (end func()) {
	r.Script(func(m Message) Fate { return Fate{NoResponders: true, DropReply: m.Verb == "evt"} })
	return func() { r.Script(nil) }
}

// inBackground runs f until it blocks, and returns the channel of its result.
func inBackground(f func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	time.Sleep(100 * time.Millisecond) // virtual time
	return result
}

func stillWaiting(t *testing.T, result <-chan error) {
	t.Helper()
	synctest.Wait()
	select {
	case err := <-result:
		t.Fatalf("the wait ended with %v", err)
	default:
	}
}

// interruptions counts the reports of interrupted waits.
type interruptions struct{ atomic.Int32 }

func (n *interruptions) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "wait interrupted") {
		n.Add(1)
	}
	return len(line), nil
}

func (n *interruptions) option() Option {
	return WithLogger(hclog.New(&hclog.LoggerOptions{Output: n}))
}

func TestElectionStandbysSurviveTwoMinuteOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := r.connect(t).Election("e").Campaign(ctx, nil)
		check(t, err)
		leaders := make(chan *Leadership, 3)
		var reports [3]interruptions
		for i := range reports {
			c := r.connect(t, WithTimeout(defaultTimeout), reports[i].option())
			inBackground(func() error {
				l, err := c.Election("e").Campaign(ctx, nil)
				if err == nil {
					leaders <- l
				} else if ctx.Err() == nil {
					t.Errorf("standby %d: %v", i, err)
				}
				return nil
			})
		}
		end := r.outage()
		time.Sleep(2 * time.Minute)
		end()
		for left := 2; left >= 0; left-- {
			time.Sleep(2 * time.Second)
			if n, queued := len(leaders), queueLength(t, r.connect(t), "e"); n != 1 || queued != left {
				t.Fatalf("got %d leaders and %d waiters, want 1 and %d", n, queued, left)
			}
			check(t, (<-leaders).Resign(ctx))
		}
		for i := range reports {
			if n := reports[i].Load(); n != 1 {
				t.Errorf("standby %d reported %d interruptions, want 1", i, n)
			}
		}
	})
}

// waitingCalls are blocking calls that succeed immediately in a healthy cluster whose latch "open"
// is open.
var waitingCalls = map[string]func(context.Context, *Client) error{
	"Lock":     func(ctx context.Context, c *Client) error { _, err := c.Lock(ctx, "a"); return err },
	"Wait":     func(ctx context.Context, c *Client) error { _, err := c.Lock(ctx, "w", Wait(time.Hour)); return err },
	"RLock":    func(ctx context.Context, c *Client) error { _, err := c.RLock(ctx, "b"); return err },
	"LockAll":  func(ctx context.Context, c *Client) error { _, err := c.LockAll(ctx, "c", "d"); return err },
	"Acquire":  func(ctx context.Context, c *Client) error { _, err := c.Semaphore("s", 2).Acquire(ctx, 1); return err },
	"Campaign": func(ctx context.Context, c *Client) error { _, err := c.Election("e").Campaign(ctx, nil); return err },
	"Once": func(ctx context.Context, c *Client) error {
		_, err := c.Once(ctx, "j", "k", func(context.Context, *Lock) error { return nil })
		return err
	},
	"Barrier": func(ctx context.Context, c *Client) error { return c.Barrier("g", 1).Wait(ctx) },
	"Latch":   func(ctx context.Context, c *Client) error { return c.Latch("open").Wait(ctx) },
	"Observe": func(ctx context.Context, c *Client) (err error) {
		for _, err = range c.Election("o").Observe(ctx) {
			break
		}
		return err
	},
}

// startWaitingCalls starts each call in its own client, which begin prepares.
func startWaitingCalls(ctx context.Context, t *testing.T, r *Rig, withSession bool, begin func()) map[string]<-chan error {
	latch := r.connect(t).Latch("open")
	check(t, latch.Set(t.Context(), 1))
	check(t, latch.CountDown(t.Context(), 1))
	clients := map[string]*Client{}
	for name := range waitingCalls {
		clients[name] = r.connect(t, shortTimeout, WithTTL(3*time.Second))
		if withSession {
			_, err := clients[name].session(t.Context())
			check(t, err)
		}
	}
	begin()
	results := map[string]<-chan error{}
	for name, call := range waitingCalls {
		results[name] = inBackground(func() error { return call(ctx, clients[name]) })
	}
	return results
}

func TestWaitsOutlastAnOutageAtTheirStart(t *testing.T) {
	for _, withSession := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			r := newRig(t)
			results := startWaitingCalls(t.Context(), t, r, withSession, func() { r.outage() })
			time.Sleep(6 * time.Second)
			r.Script(nil)
			for name, result := range results {
				if err := <-result; err != nil {
					t.Errorf("%s, with a session %v: %v", name, withSession, err)
				}
			}
		})
	}
}

func TestWaitCancelledDuringOutageReturnsErrNoLeader(t *testing.T) {
	for _, withSession := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			r := newRig(t)
			ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
			defer cancel()
			for name, result := range startWaitingCalls(ctx, t, r, withSession, func() { r.outage() }) {
				if err := <-result; !errors.Is(err, ErrNoLeader) || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%s, with a session %v: %v", name, withSession, err)
				}
			}
			r.Script(nil)
		})
	}
}

func TestWaitsEndOnRejection(t *testing.T) {
	for _, code := range []string{coorddv1.CodeWrongCluster, coorddv1.CodeDenied} {
		bubble(t, func(t *testing.T) {
			r := newRig(t)
			_, err := r.connect(t).Lock(t.Context(), "held")
			check(t, err)
			c := r.connect(t, WithTTL(time.Hour))
			queued := inBackground(func() error { _, err := c.Lock(t.Context(), "held"); return err })
			results := startWaitingCalls(t.Context(), t, r, false, func() { r.outage() })
			results["queued"] = queued
			time.Sleep(2 * time.Second)
			r.Script(func(Message) Fate { return Fate{Refuse: code} })
			began := time.Now()
			for name, result := range results {
				err := <-result
				if codeOf(err) != code || time.Since(began) > time.Minute {
					t.Errorf("%s after %v: %v, want %s", name, time.Since(began), err, code)
				} else if code == coorddv1.CodeWrongCluster && !strings.Contains(err.Error(), "new client") {
					t.Errorf("%s: no remedy in %q", name, err)
				}
			}
			r.Script(nil)
		})
	}
}

func TestWaitLimitIncludesOutages(t *testing.T) {
	const limit = 10 * time.Second
	for name, tc := range map[string]struct {
		ttl, outage time.Duration
		want, not   error
	}{
		"session lives":   {time.Hour, 2 * limit, ErrNoLeader, ErrWaitTimeout},
		"session expires": {3 * time.Second, 2 * limit, ErrNoLeader, ErrSessionExpired},
		"outage ends":     {3 * time.Second, limit / 2, ErrWaitTimeout, ErrNoLeader},
	} {
		bubble(t, func(t *testing.T) {
			r := newRig(t)
			_, err := r.connect(t, WithTTL(time.Hour)).Lock(t.Context(), "x")
			check(t, err)
			c := r.connect(t, shortTimeout, WithTTL(tc.ttl))
			began := time.Now()
			result := inBackground(func() error { _, err := c.Lock(t.Context(), "x", Wait(limit)); return err })
			defer time.AfterFunc(tc.outage, r.outage()).Stop()
			err = <-result
			if took := time.Since(began); !errors.Is(err, tc.want) || errors.Is(err, tc.not) || took < limit || took > limit+3*time.Second {
				t.Errorf("%s: %v after %v", name, err, took)
			}
			r.Script(nil)
		})
	}
}

func TestWaitReportsRelevantExpiry(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, ctx := newRig(t), t.Context()
		_, err := r.connect(t, WithTTL(time.Hour)).Lock(ctx, "x")
		check(t, err)
		explicit, err := r.connect(t).NewSession(ctx, WithTTL(3*time.Second))
		check(t, err)
		holder := r.connect(t, WithTTL(3*time.Second))
		_, err = holder.Lock(ctx, "other")
		check(t, err)
		results := map[string]<-chan error{
			"explicit session": inBackground(func() error { _, err := explicit.Lock(ctx, "x"); return err }),
			"queued holder":    inBackground(func() error { _, err := holder.Lock(ctx, "x"); return err }),
		}
		defer r.outage()()
		results["unanswered holder"] = inBackground(func() error { _, err := holder.Lock(ctx, "y"); return err })
		results["job of a holder"] = inBackground(func() error { _, err := holder.BeginJob(ctx, "j", "k"); return err })
		results["job in an explicit session"] = inBackground(func() error { _, err := explicit.BeginJob(ctx, "j", "k"); return err })
		for name, result := range results {
			if err := <-result; !errors.Is(err, ErrSessionExpired) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// The client's lease expires before the cluster's, so the session is still alive in the cluster
// after a short outage, as it is after a new leader extends it.
func TestSessionExpiredIsClosedBeforeRequeue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, ctx := newRig(t), t.Context()
		holder := r.connect(t, WithTTL(time.Hour))
		l, err := holder.Lock(ctx, "x")
		check(t, err)
		c := r.connect(t, shortTimeout, WithClockDrift(0.4))
		s, err := c.session(ctx)
		check(t, err)
		result := inBackground(func() error { _, err := c.Lock(ctx, "x"); return err })
		r.outage()
		<-s.Done()
		r.Script(func(m Message) Fate { return Fate{NoResponders: m.Verb == "session.close"} })
		time.Sleep(time.Second)
		if n := queueLength(t, holder, "x"); n != 1 {
			t.Errorf("%d tickets in the queue, want only the old one", n)
		}
		r.Script(nil)
		check(t, l.Unlock(ctx))
		check(t, <-result)
	})
}

func TestBarrierArrivalCountsOnceAcrossAnOutage(t *testing.T) {
	for _, outcome := range []string{"cancelled", "passed", "unknown"} {
		bubble(t, func(t *testing.T) {
			r, ctx := newRig(t), t.Context()
			other := r.connect(t, WithTTL(time.Hour))
			c := r.connect(t, shortTimeout, WithClockDrift(0.4))
			s, err := c.session(ctx)
			check(t, err)
			result := inBackground(func() error { return c.Barrier("b", 2).Wait(ctx) })
			if outcome != "cancelled" {
				r.Script(func(m Message) Fate { return Fate{DropRequest: m.Verb == "evt" || m.Verb == "session.keepalive"} })
				check(t, other.Barrier("b", 2).Wait(ctx))
			}
			end := r.outage()
			<-s.Done()
			if outcome == "unknown" {
				time.Sleep(defaultTTL) // the session also expires in the cluster
			}
			end()
			arrivals := 2
			if outcome == "cancelled" {
				time.Sleep(time.Second)
				stillWaiting(t, result)
				check(t, other.Barrier("b", 2).Wait(ctx))
				arrivals++
			}
			if err := <-result; outcome == "unknown" && !errors.Is(err, ErrOutcomeUnknown) || outcome != "unknown" && err != nil {
				t.Errorf("%s: %v", outcome, err)
			}
			if n := len(r.each(t, "barrier.wait")); n != arrivals {
				t.Errorf("%s: %d arrivals, want %d", outcome, n, arrivals)
			}
		})
	}
}

func TestCommandWithLostResponseIsNotRetriedInNewSession(t *testing.T) {
	for verb, call := range map[string]func(context.Context, *Client) error{
		"latch.count-down": func(ctx context.Context, c *Client) error { return c.Latch("l").CountDown(ctx, 1) },
		"barrier.wait":     func(ctx context.Context, c *Client) error { return c.Barrier("b", 1).Wait(ctx) },
	} {
		bubble(t, func(t *testing.T) {
			r, ctx := newRig(t), t.Context()
			c := r.connect(t)
			check(t, c.Latch("l").Set(ctx, 5))
			var once sync.Once
			r.Script(func(m Message) (f Fate) {
				if m.Verb == verb {
					once.Do(func() { f.DropReply = true })
				} else if m.Verb == "session.keepalive" {
					f.Refuse = coorddv1.CodeSessionExpired
				}
				return f
			})
			result := inBackground(func() error { return call(ctx, c) })
			c.renewAll()
			if err, n := <-result, len(r.each(t, verb)); !errors.Is(err, ErrOutcomeUnknown) || n != 1 {
				t.Errorf("%s was sent %d times: %v", verb, n, err)
			}
		})
	}
}

// switchable is an in-process NATS address whose server can be absent or replaced.
type switchable struct{ atomic.Pointer[server.Server] }

func (s *switchable) InProcessConn() (net.Conn, error) {
	if srv := s.Load(); srv != nil {
		return srv.InProcessConn()
	}
	return nil, errors.New("connection refused")
}

func TestWaitBeginsBeforeAnyServerIsReachable(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		var address switchable
		c := connectTo(t, &address, shortTimeout, WithNATSOptions(nats.RetryOnFailedConnect(true)))
		result := inBackground(func() error { _, err := c.Lock(t.Context(), "x"); return err })
		time.Sleep(5 * time.Second)
		stillWaiting(t, result)
		address.Store(r.front)
		check(t, <-result)
	})
}

func TestWatchOutlastsAnOutageAtItsStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, ctx := newWatchRig(t), t.Context()
		c := r.connect(t, shortTimeout)
		end := r.outage()
		result := inBackground(func() (err error) {
			for _, err = range c.Watch(ctx, "x") {
				break
			}
			return err
		})
		time.Sleep(3 * time.Second)
		end()
		time.Sleep(time.Second)
		stillWaiting(t, result)
		_, err := c.Lock(ctx, "x")
		check(t, err)
		check(t, <-result)
	})
}
