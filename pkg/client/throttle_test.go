package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// The tests of this file run in virtual time.

const throttledTimeout = 21 * time.Second

// throttledCalls has a call of each kind, and the verb that the rate limit rejects.
var throttledCalls = map[string]struct {
	verb string
	call func(context.Context, *Client) error
}{
	"command":         {"lock.acquire", tryShared},
	"default session": {"session.open", tryShared},
	"session":         {"session.open", func(ctx context.Context, c *Client) error { return errorOnly(c.NewSession(ctx)) }},
	"read":            {"lock.get", func(ctx context.Context, c *Client) error { return errorOnly(c.LockInfo(ctx, "a")) }},
	"operator": {"lock.list", func(ctx context.Context, c *Client) error {
		return c.Operator().Ask(ctx, "lock.list", "", &coorddv1.LockListRequest{}, &coorddv1.LockListReply{})
	}},
	"sequence": {"id.alloc", func(ctx context.Context, c *Client) error {
		s, err := c.Sequence(ctx, "s")
		if err != nil {
			return err
		}
		return errorOnly(s.Next(ctx))
	}},
	"snowflake": {"worker.acquire", func(ctx context.Context, c *Client) error {
		return errorOnly(c.Snowflake(ctx, "p"))
	}},
}

func tryShared(ctx context.Context, c *Client) error { return errorOnly(c.TryRLock(ctx, "a")) }

// throttleFor rejects a verb and all batches for a period, and assigns each request the given turn.
func (r *Rig) throttleFor(period, turn time.Duration, verb string) {
	end := time.Now().Add(period)
	r.Script(func(m Message) Fate {
		if (m.Verb == verb || m.Verb == "batch") && time.Now().Before(end) {
			return Fate{Refuse: coorddv1.CodeBusy, Throttle: turn}
		}
		return Fate{}
	})
}

func wantOnlyBusy(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ErrBusy) || errors.Is(err, ErrNoLeader) || isUnknown(err) {
		t.Errorf("the call returned %v, want ErrBusy with a known outcome", err)
	}
}

func TestThrottledCallRetriesAtItsTurnsUntilTimeout(t *testing.T) {
	for name, tc := range throttledCalls {
		for _, turn := range []time.Duration{2 * time.Second, 30 * time.Second} {
			t.Run(fmt.Sprint(name, "/", turn), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					r := newRig(t)
					c := r.connect(t, WithTimeout(throttledTimeout))
					r.throttleFor(time.Hour, turn, tc.verb)
					began := time.Now()
					wantOnlyBusy(t, tc.call(t.Context(), c))
					took := time.Since(began)
					if took < throttledTimeout || took > throttledTimeout*5/4 { // a generator waits a little longer
						t.Errorf("the call ended after %v, want %v", took, throttledTimeout)
					}
					least := 1 + int(took/(turn*11/10))
					most := 1 + int(took/turn)
					if name == "sequence" {
						most++ // another refill starts in the background
					} else {
						time.Sleep(2 * turn) // an abandoned call must send nothing
					}
					if n := len(r.Seen(tc.verb)); n < least || n > most {
						t.Errorf("the call sent %d requests, want %d to %d", n, least, most)
					}
				})
			})
		}
	}
}

// Calls share the requests for a session and for a range, but each call has its own timeout.
func TestThrottledCallOutlastsEarlierCall(t *testing.T) {
	for name, tc := range throttledCalls {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				c := r.connect(t, WithTimeout(throttledTimeout))
				r.throttleFor(throttledTimeout*3/2, time.Second, tc.verb)
				call := func() error { return tc.call(t.Context(), c) }
				first := inBackground(call)
				time.Sleep(time.Second)
				second := inBackground(call)
				time.Sleep(throttledTimeout - 2*time.Second)
				if err := call(); err != nil {
					t.Errorf("the last call returned %v, want success", err)
				}
				wantOnlyBusy(t, <-first)
				wantOnlyBusy(t, <-second)
			})
		})
	}
}

func TestThrottledBatchesSucceedWithinTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTimeout(throttledTimeout))
		r.throttleFor(throttledTimeout/2, time.Second, "lock.acquire")
		results := make(chan error, 10*maxFlights)
		for range cap(results) {
			go func() { results <- tryShared(t.Context(), c) }()
		}
		for range cap(results) {
			check(t, <-results)
		}
	})
}

func TestThrottledCallKeepsUnknownOutcome(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTimeout(throttledTimeout))
		var lost atomic.Bool
		r.Script(func(m Message) Fate {
			switch {
			case m.Verb != "id.create":
				return Fate{}
			case !lost.Swap(true):
				return Fate{DropRequest: true}
			}
			return Fate{Refuse: coorddv1.CodeBusy, Throttle: time.Second}
		})
		_, err := c.Sequence(t.Context(), "s")
		wantMatch(t, "Sequence", err, ErrBusy)
		wantMatch(t, "Sequence", err, ErrOutcomeUnknown)
	})
}

func TestWaitBehindThrottledSessionReportsBusy(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTimeout(throttledTimeout))
		r.throttleFor(time.Hour, time.Minute, "session.open")
		first := inBackground(func() error { return tryShared(t.Context(), c) })
		time.Sleep(time.Second)
		wantOnlyBusy(t, errorOnly(c.Lock(t.Context(), "a", Wait(time.Second))))
		wantOnlyBusy(t, <-first)
	})
}
