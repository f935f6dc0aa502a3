package client

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// suspending is the system clock with an adjustable wall time.
type suspending struct {
	clock.Clock
	slept *atomic.Int64
}

func (c suspending) Now() instant {
	now := c.Clock.Now()
	now.Wall += time.Duration(c.slept.Load())
	return now
}

func TestSharedDetectorEndsSessionsAfterSuspend(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, slept := newRig(t), new(atomic.Int64)
		var d sharedDetector
		var clients []*Client
		var sessions []*Session
		for range 3 {
			c := r.connect(t, clock.Option(suspending{clock.System(), slept}).(Option))
			c.detectingSuspend = true // only the shared detector runs
			d.add(c)
			s, err := c.NewSession(t.Context())
			check(t, err)
			clients, sessions = append(clients, c), append(sessions, s)
		}
		check(t, clients[0].Close()) // the detector outlives its first client
		slept.Store(int64(time.Hour))
		time.Sleep(suspendCheckInterval + time.Millisecond)
		for i, s := range sessions {
			select {
			case <-s.Done():
			default:
				t.Errorf("session %d outlives the suspend", i)
			}
		}
	})
}

func TestManyClientsShareSuspendDetector(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		var c *Client
		for range fewClients + 2 {
			c = r.connect(t)
			_, err := c.NewSession(t.Context())
			check(t, err)
		}
		if n := len(c.conn.limiter.detector.clients); n != 2 {
			t.Errorf("%d clients share the detector, want 2", n)
		}
	})
}
