package client

import (
	"errors"
	"testing"
	"time"
)

func TestPingFollowsTheLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTimeout(time.Second))
		check(t, r.Silence())
		start := time.Now()
		if err := c.Ping(t.Context()); !errors.Is(err, ErrNoLeader) || time.Since(start) != time.Second {
			t.Errorf("Ping without a leader returned %v after %v, want ErrNoLeader after 1s", err, time.Since(start))
		}
		check(t, r.Listen())
		check(t, c.Ping(t.Context()))
		if writes := len(r.Seen("session.keepalive")) + len(r.Seen("session.open")); writes > 0 {
			t.Errorf("Ping sent %d writes, want none", writes)
		}
		_, err := c.Lock(t.Context(), "first") // the fallback must not select this session
		check(t, err)
		r.Script(func(m Message) Fate { return Fate{NoResponders: m.Verb == "namespace.totals"} }) // as 0.2.0
		check(t, c.Ping(t.Context()))
		check(t, c.Close())
		if err := c.Ping(t.Context()); !errors.Is(err, ErrClosed) {
			t.Errorf("Ping after Close returned %v, want ErrClosed", err)
		}
	})
}
