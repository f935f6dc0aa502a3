package client

import (
	"sync"
	"testing"
	"time"
)

// After a shutdown notice the client reconnects between requests, so no request is sent twice.
func TestMoveWaitsForResponsesInFlight(t *testing.T) {
	for name, test := range map[string]struct {
		delay time.Duration
		sent  int
	}{
		"prompt response": {moveTimeout / 2, 2},
		"late response":   {2 * moveTimeout, 3},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				c := connectEither(t, r.front, r.front)
				r.Script(func(Message) Fate { return Fate{Delay: test.delay} })
				c.conn.handleLameDuck()
				time.Sleep(time.Duration(c.conn.move.due.Load()) - c.clock.Now().Mono - 1)
				var calls sync.WaitGroup
				calls.Go(func() { inspectLock(t, c, "first") })
				time.Sleep(time.Nanosecond) // the move is now due
				inspectLock(t, c, "second")
				calls.Wait()
				if got := c.conn.nc().ConnectedUrl(); got != otherURL {
					t.Errorf("connected to %s, want %s", got, otherURL)
				}
				if got := len(r.Seen("lock.get")); got != test.sent {
					t.Errorf("sent %d requests, want %d", got, test.sent)
				}
			})
		})
	}
}

func TestMoveRequiresAnotherServer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t)
		c.conn.handleLameDuck()
		time.Sleep(moveSpread)
		inspectLock(t, c, "x")
		if n := c.conn.nc().Stats().Reconnects; n != 0 {
			t.Errorf("the client reconnected %d times", n)
		}
	})
}
