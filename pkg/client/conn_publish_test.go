package client

import (
	"context"
	"errors"
	"iter"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// hangingServer blocks every dial after the first, and with it the mutex of nats.go, until resume.
type hangingServer struct {
	server  nats.InProcessConnProvider
	dials   atomic.Int32
	resumed chan struct{}
}

func (h *hangingServer) InProcessConn() (net.Conn, error) {
	if h.dials.Add(1) > 1 {
		<-h.resumed
	}
	return h.server.InProcessConn()
}

func lastError[T any](results iter.Seq2[T, error]) (err error) {
	for _, err = range results {
	}
	return err
}

func errorOfCall[T any](_ T, err error) error { return err }

// The dial never ends, so a call that waits for nats.go fails the test on a machine of any speed.
func TestCallsReturnAtTheirDeadlineDuringADial(t *testing.T) {
	for name, opts := range map[string][]Option{"leader": nil, "follower": {WithFollowerReads()}, "borrowed": nil} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			server := &hangingServer{server: r.front, resumed: make(chan struct{})}
			opts = append(opts, WithTTL(time.Hour))
			c := connectTo(t, server, opts...)
			if name == "borrowed" {
				borrowed, err := New(c.conn.nc(), WithTTL(time.Hour), WithTimeout(time.Minute))
				check(t, err)
				t.Cleanup(func() { _ = borrowed.Close() })
				c = borrowed
			}
			resume := sync.OnceFunc(func() { close(server.resumed) })
			defer resume()
			held, err := c.Lock(t.Context(), "held")
			check(t, err)
			released, err := c.Lock(t.Context(), "released")
			check(t, err)
			session, err := c.NewSession(t.Context())
			check(t, err)
			check(t, c.conn.nc().ForceReconnect())
			testenv.Eventually(t, "the dial", func() bool { return server.dials.Load() > 1 && !c.conn.connected.Load() })

			type ctx = context.Context
			calls := map[string]func(ctx) error{
				"Verify":        held.Verify,
				"Ping":          c.Ping,
				"Unlock":        released.Unlock,
				"Session.Close": session.Close,
				"LockInfo":      func(x ctx) error { return errorOfCall(c.LockInfo(x, "a")) },
				"StaleLockInfo": func(x ctx) error { return errorOfCall(c.StaleLockInfo(x, "a")) },
				"Why":           func(x ctx) error { return errorOfCall(c.Why(x, "a")) },
				"JobInfo":       func(x ctx) error { return errorOfCall(c.JobInfo(x, "a")) },
				"ShardsInfo":    func(x ctx) error { return errorOfCall(c.ShardsInfo(x, "a")) },
				"Leader":        func(x ctx) error { return errorOfCall(c.Election("a").Leader(x)) },
				"PeriodKey":     func(x ctx) error { return errorOfCall(c.PeriodKey(x, "a", time.Hour)) },
				"BeginJob":      func(x ctx) error { return errorOfCall(c.BeginJob(x, "a", "key")) },
				"NewSession":    func(x ctx) error { return errorOfCall(c.NewSession(x)) },
				"NewUUID":       func(x ctx) error { return errorOfCall(c.NewUUID(x)) },
				"Timestamps":    func(x ctx) error { return errorOfCall(c.Timestamps().Next(x)) },
				"Members":       func(x ctx) error { return errorOfCall(c.Operator().Members(x)) },
				"Nodes":         func(x ctx) error { return errorOfCall(c.Operator().Nodes(x)) },
				"ListLocks":     func(x ctx) error { return lastError(c.ListLocks(x, "")) },
				"ListJobs":      func(x ctx) error { return lastError(c.ListJobs(x, "", "")) },
				"Watch":         func(x ctx) error { return lastError(c.Watch(x, "a")) },
				"WatchPrefix":   func(x ctx) error { return lastError(c.WatchPrefix(x, "a")) },
				"Observe":       func(x ctx) error { return lastError(c.Election("a").Observe(x)) },
				"WatchMembers":  func(x ctx) error { return lastError(c.Operator().WatchMembers(x)) },
			}
			results := make(map[string]chan error)
			for name, call := range calls {
				result := make(chan error, 1)
				results[name] = result
				go func() {
					ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
					defer cancel()
					result <- call(ctx)
				}()
			}
			limit, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			for name, result := range results {
				select {
				case err := <-result:
					if !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%s returned %v, want context.DeadlineExceeded", name, err)
					}
				case <-limit.Done():
					t.Fatalf("%s still waits for the dial, want a return at its deadline", name)
				}
			}

			resume()
			check(t, held.Verify(t.Context()))
			testenv.Eventually(t, "only the default session's subscription to remain", func() bool {
				c.conn.listenersMu.Lock()
				defer c.conn.listenersMu.Unlock()
				return len(c.conn.listeners) == 1
			})
			if sent := r.Seen("lock.why"); len(sent) > 0 {
				t.Errorf("the client sent %d abandoned requests after the reconnect, want none", len(sent))
			}
		})
	}
}

// A call can end before the goroutine that publishes its attempt runs, as on a busy machine.
func TestInterruptedPublishIsNoDisconnect(t *testing.T) {
	c := connectTo(t, startNATS(t, &server.Options{}))
	c.conn.leaderless.Store(true)
	ctx, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	for range 100 {
		_, err := c.Operator().Nodes(ctx)
		if errors.Is(err, nats.ErrDisconnected) || !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Nodes on a healthy connection returned %q, want context.DeadlineExceeded and no disconnect", err)
		}
	}
}
