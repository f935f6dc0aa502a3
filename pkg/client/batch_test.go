package client

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// together runs n goroutines that each lock and unlock a distinct name.
func together(t *testing.T, c *Client, n int) {
	t.Helper()
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			l, err := c.Lock(t.Context(), fmt.Sprintf("lock/%d", i))
			if err != nil {
				t.Error(err)
				return
			}
			if err := l.Unlock(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestBatchMergesConcurrentCalls(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		if _, err := c.session(t.Context()); err != nil {
			t.Fatal(err)
		}
		r.Script(func(Message) Fate { return Fate{Delay: 5 * time.Millisecond} })
		const n = 400
		together(t, c, n)
		single, batches := len(r.Seen("lock.acquire"))+len(r.Seen("lock.release")), r.Seen("batch")
		seqs := map[uint64]bool{} // count retries once
		for _, m := range batches {
			var b coorddv1.BatchRequest
			if err := unmarshal(m.Body, &b); err != nil {
				t.Fatal(err)
			}
			for _, c := range b.GetCommands() {
				seqs[c.GetSeq()] = true
			}
			if len(b.GetCommands()) > verb.MaxBatchCommands || len(m.Body) > batchBytes+4096 {
				t.Errorf("a batch of %d commands, %d bytes", len(b.GetCommands()), len(m.Body))
			}
		}
		if len(seqs) < 2*n-single || len(seqs) > 2*n || len(batches) > n/4 || single > n/4 {
			t.Errorf("%d commands in %d batches and %d alone", len(seqs), len(batches), single)
		}
	})
}

// Each command executes once even if batches and their responses are lost, delayed, duplicated or
// rejected.
func TestBatchesSurviveFaults(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		first, err := c.Lock(t.Context(), "first")
		if err != nil {
			t.Fatal(err)
		}
		var n atomic.Int64
		fates := []Fate{{DropReply: true}, {}, {Twice: true}, {DropRequest: true}, {}, {NoResponders: true}, {Refuse: "BUSY"}, {}, {Delay: 300 * time.Millisecond}, {}, {Refuse: "TOO_LARGE"}}
		r.Script(func(m Message) Fate {
			if m.Verb != "batch" {
				return Fate{Delay: time.Millisecond}
			}
			return fates[int(n.Add(1)-1)%len(fates)]
		})
		for range 4 {
			together(t, c, 100)
		}
		r.Script(nil)
		last, err := c.Lock(t.Context(), "last")
		if err != nil {
			t.Fatal(err)
		}
		if got := last.Fence() - first.Fence(); got != 401 {
			t.Errorf("got %d grants, want 401", got)
		}
		if len(r.Seen("batch")) < len(fates) {
			t.Errorf("only %d batches; some faults were not injected", len(r.Seen("batch")))
		}
	})
}

// Calls that exceed the request window wait, and the oldest outstanding call does not block them
// forever.
func TestRequestWindowOverflowWaits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTimeout(testenv.Timeout), WithTTL(time.Hour))
		if _, err := c.session(t.Context()); err != nil {
			t.Fatal(err)
		}
		r.Script(only("lock.acquire", Fate{DropRequest: true}, Fate{DropRequest: true}))
		together(t, c, session.WindowSize+500)
	})
}

// A rejected command does not fail the other commands in its batch.
func TestBatchIsolatesRejectedCommand(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		if _, err := c.session(t.Context()); err != nil {
			t.Fatal(err)
		}
		var sent sync.Once
		busy := make(chan struct{})
		r.Script(func(m Message) Fate { // delay the first calls so that the rest form one batch
			if m.Verb == "lock.acquire" {
				sent.Do(func() { time.AfterFunc(50*time.Millisecond, func() { close(busy) }) })
				return Fate{Hold: busy}
			}
			return Fate{}
		})
		var wg sync.WaitGroup
		for i := range 30 {
			wg.Go(func() {
				md := map[string]string{}
				if i == 17 {
					md[""] = "an empty key"
				}
				l, err := c.Lock(t.Context(), fmt.Sprint("l", i), Meta(md))
				if i == 17 {
					if !errors.Is(err, ErrBadRequest) {
						t.Errorf("invalid request: %v", err)
					}
					return
				}
				if err != nil {
					t.Errorf("valid request: %v", err)
					return
				}
				_ = l.Unlock(t.Context())
			})
		}
		wg.Wait()
	})
}

// After a whole batch is rejected, its commands are resent individually and batching stays enabled.
func TestBatchRejectionFallsBackToSingleRequests(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		s, err := c.session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		r.Script(func(m Message) Fate {
			if m.Verb == "batch" {
				return Fate{Refuse: "TOO_LARGE"}
			}
			return Fate{Delay: 2 * time.Millisecond}
		})
		together(t, c, 50)
		if len(r.Seen("batch")) == 0 {
			t.Error("no batch was sent")
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.noBatch {
			t.Error("batching was disabled")
		}
	})
}

// restricted configures a NATS server that denies the subjects to "user" and nothing to "admin".
func restricted(deny ...string) *server.Options {
	return &server.Options{Users: []*server.User{
		{Username: "admin", Password: "pw"},
		{Username: "user", Password: "pw", Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: deny}}},
	}}
}

func TestBatchingStopsWithoutPermission(t *testing.T) {
	for _, own := range []bool{true, false} {
		t.Run(fmt.Sprintf("own=%v", own), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				front := startNATS(t, restricted("coord.v1.default.batch", "coord.v1.default.lock.acquire.secret"))
				admin := dialNATS(t, front, nats.UserInfo("admin", "pw"), nats.NoEcho())
				r.mu.Lock()
				r.out.Close()
				r.out = admin
				r.mu.Unlock()
				if err := r.Listen(); err != nil {
					t.Fatal(err)
				}
				var c *Client
				if user := nats.UserInfo("user", "pw"); own {
					c = connectTo(t, front, WithNATSOptions(user), WithTimeout(defaultTimeout))
				} else {
					var err error
					c, err = New(dialNATS(t, front, user, nats.ReconnectBufSize(-1)))
					check(t, err)
					defer c.Close()
				}
				if _, err := c.session(t.Context()); err != nil {
					t.Fatal(err)
				}
				// Slow responses make the calls queue up and form a batch.
				r.Script(func(Message) Fate { return Fate{Delay: time.Millisecond} })
				together(t, c, 100)
				s, err := c.session(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				s.mu.Lock()
				if !s.noBatch {
					t.Error("batching is still enabled")
				}
				s.mu.Unlock()
				if _, err := c.Lock(t.Context(), "secret"); !errors.Is(err, ErrDenied) || errors.Is(err, ErrOutcomeUnknown) {
					t.Errorf("a forbidden lock: %v", err)
				}
			})
		})
	}
	// Over TCP: an unbuffered pipe blocks when the server rejects a client that is still writing.
	// A client that retried until its timeout would report ErrNoLeader.
	s := listenNATS(t, restricted())
	_, err := Connect(t.Context(), s.ClientURL(), WithTimeout(testenv.Timeout),
		WithNATSOptions(nats.UserInfo("user", "wrong"), nats.Timeout(testenv.Timeout)))
	if !errors.Is(err, ErrDenied) || errors.Is(err, ErrNoLeader) {
		t.Errorf("wrong password: %v", err)
	}
}
