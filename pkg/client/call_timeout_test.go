package client

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"
)

func errorOnly[T any](_ T, err error) error { return err }

// timedCalls prepares each kind of call that needs the cluster and must end within one timeout.
var timedCalls = map[string]func(*testing.T, *Client) func() error{
	"TryLock": func(t *testing.T, c *Client) func() error {
		return func() error { return errorOnly(c.TryLock(t.Context(), rand.Text())) }
	},
	"TryRLock": func(t *testing.T, c *Client) func() error {
		return func() error { return errorOnly(c.TryRLock(t.Context(), rand.Text())) }
	},
	"BeginJob": func(t *testing.T, c *Client) func() error {
		return func() error { return errorOnly(c.BeginJob(t.Context(), "j", "k", Wait(0))) }
	},
	"Latch.Set": func(t *testing.T, c *Client) func() error {
		return func() error { return c.Latch("l").Set(t.Context(), 1) }
	},
	"Sequence": func(t *testing.T, c *Client) func() error {
		return func() error { return errorOnly(c.Sequence(t.Context(), "s", Start(1))) }
	},
	"Sequence.Next": func(t *testing.T, c *Client) func() error {
		q, err := c.Sequence(t.Context(), "s")
		check(t, err)
		return func() error { return errorOnly(q.Next(t.Context())) }
	},
	"strict Sequence.Next": func(t *testing.T, c *Client) func() error {
		q, err := c.Sequence(t.Context(), "s", Strict())
		check(t, err)
		return func() error { return errorOnly(q.Next(t.Context())) }
	},
	"Sequence.Reserve": func(t *testing.T, c *Client) func() error {
		q, err := c.Sequence(t.Context(), "s")
		check(t, err)
		return func() error { return errorOnly(q.Reserve(t.Context(), 1)) }
	},
	"DenseSequence.Reserve": func(t *testing.T, c *Client) func() error {
		q, err := c.DenseSequence(t.Context(), "s")
		check(t, err)
		return func() error { return errorOnly(q.Reserve(t.Context())) }
	},
	"NewUUID": func(t *testing.T, c *Client) func() error {
		return func() error { return errorOnly(c.NewUUID(t.Context())) }
	},
	"NewUUIDv7": func(t *testing.T, c *Client) func() error {
		return func() error { return errorOnly(c.NewUUIDv7(t.Context())) }
	},
	"Snowflake": func(t *testing.T, c *Client) func() error {
		return func() error { return errorOnly(c.Snowflake(t.Context(), "p")) }
	},
	"Timestamps.Next": func(t *testing.T, c *Client) func() error {
		return func() error { return errorOnly(c.Timestamps().Next(t.Context())) }
	},
}

const timedCallTimeout = 8 * time.Second

// forEachDelayedCall runs test during an outage, half a timeout before an event that restarts the call's
// request.
func forEachDelayedCall(t *testing.T, test func(t *testing.T, call func() error, endOutage func())) {
	events := map[string]func(s *Session, call func() error){
		"the session expires": func(s *Session, _ func() error) { time.Sleep(s.Remaining() - timedCallTimeout/2) },
		"an earlier call fails": func(_ *Session, call func() error) {
			inBackground(call)
			time.Sleep(timedCallTimeout / 2)
		},
	}
	for event, approach := range events {
		for name, prepare := range timedCalls {
			t.Run(event+"/"+name, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					r := newRig(t)
					c := r.connect(t, WithTimeout(timedCallTimeout), WithTTL(3*timedCallTimeout))
					call := prepare(t, c)
					s, err := c.session(t.Context())
					check(t, err)
					endOutage := r.outage()
					defer endOutage()
					approach(s, call)
					test(t, call, endOutage)
				})
			})
		}
	}
}

func TestCallsFailWithinOneTimeout(t *testing.T) {
	forEachDelayedCall(t, func(t *testing.T, call func() error, _ func()) {
		began := time.Now()
		err := call()
		const limit = timedCallTimeout * 5 / 4 // allows for the withdrawal of a request, and for a Snowflake's grace
		if took := time.Since(began); took > limit {
			t.Errorf("the call ended after %v, want at most %v", took, limit)
		}
		if !errors.Is(err, ErrNoLeader) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			t.Errorf("the call returned %v, want ErrNoLeader without an error of a context", err)
		}
	})
}

func TestCallsOutlastShorterOutage(t *testing.T) {
	forEachDelayedCall(t, func(t *testing.T, call func() error, endOutage func()) {
		defer time.AfterFunc(timedCallTimeout*3/4, endOutage).Stop()
		if err := call(); err != nil {
			t.Errorf("the call returned %v, want success after the outage", err)
		}
	})
}

func TestLockFromSecondSessionOutlastsTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTimeout(timedCallTimeout), WithTTL(timedCallTimeout/2))
		first, err := c.session(t.Context())
		check(t, err)
		context.AfterFunc(first.ctx, r.outage())
		l, err := c.TryLock(t.Context(), "l")
		check(t, err)
		time.Sleep(2 * timedCallTimeout)
		if err := context.Cause(l.Context()); err != nil {
			t.Errorf("the lock's context ended with %v, want a held lock", err)
		}
	})
}

func TestStrictCallWithProgressOutlastsTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		q, err := r.connect(t, shortTimeout).Sequence(t.Context(), "s", Strict(), MaxRange(1))
		check(t, err)
		r.outage()
		earlier := inBackground(func() error { return errorOnly(q.Next(t.Context())) })
		time.Sleep(700 * time.Millisecond)
		large := inBackground(func() error { return errorOnly(q.NextN(t.Context(), 50)) })
		if err := <-earlier; !errors.Is(err, ErrNoLeader) {
			t.Errorf("Next returned %v, want ErrNoLeader", err)
		}
		r.Script(func(Message) Fate { return Fate{Delay: 50 * time.Millisecond} })
		if err := <-large; err != nil {
			t.Errorf("NextN returned %v, want success while its requests succeed", err)
		}
	})
}
