package client

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestReconnectQueueAdmitsShortestLeaseFirst(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var q reconnectQueue
		var slots []func()
		for range maxDials {
			slots = append(slots, q.enter(time.Hour, nil))
		}
		admitted := make(chan time.Duration, 3)
		for _, timeout := range []time.Duration{2 * time.Second, time.Second, 3 * time.Second} {
			go func() {
				q.enter(timeout, nil)
				admitted <- timeout
			}()
		}
		synctest.Wait()
		if len(admitted) > 0 || !q.backlogged() {
			t.Fatal("a client dials although all slots are taken")
		}
		var order []time.Duration
		for _, leave := range slots[:3] {
			leave()
			order = append(order, <-admitted)
		}
		if !slices.IsSorted(order) {
			t.Errorf("admitted in the order %v", order)
		}
	})
}

func TestReconnectQueueBoundsTheWait(t *testing.T) {
	closed := make(chan struct{})
	close(closed)
	for name, tc := range map[string]struct {
		timeout, want time.Duration
		done          chan struct{}
	}{
		"hung server": {time.Hour, reconnectSlot, nil},
		"short lease": {time.Millisecond, time.Millisecond, nil},
		"closing":     {time.Hour, 0, closed},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var q reconnectQueue
				for range maxDials {
					q.enter(time.Hour, nil)
				}
				began := time.Now()
				q.enter(tc.timeout, tc.done)
				if waited := time.Since(began); waited != tc.want {
					t.Errorf("waited for %v, want %v", waited, tc.want)
				}
				time.Sleep(reconnectSlot)
				synctest.Wait()
				if q.active != 0 || q.backlogged() {
					t.Errorf("%d slots are still taken", q.active)
				}
			})
		})
	}
}

func TestCrowdStaysOnServerThatRespondsToOthers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := connectEither(t, r.front, r.front)
		_, err := c.NewSession(t.Context())
		check(t, err)
		c.conn.limiter.failing.Add(fewClients + 1)
		r.Script(renewalsWhile(func() bool { return c.conn.nc().ConnectedUrl() == inProcessURL }, Fate{NoResponders: true}))
		for range 11 {
			c.conn.serverResponded.Load().Store(time.Now().UnixNano())
			time.Sleep(time.Second)
		}
		if n := c.conn.nc().Stats().Reconnects; n > 0 {
			t.Errorf("the client left a server that serves others %d times", n)
		}
		time.Sleep(overloadCooldown)
	})
}

func TestRenewalsSlowDownInAFailingCrowd(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		l, err := c.Lock(t.Context(), "x")
		check(t, err)
		const others = 10_000
		c.conn.limiter.failing.Add(others)
		var outage atomic.Bool
		outage.Store(true)
		r.Script(renewalsWhile(outage.Load, Fate{NoResponders: true}))
		time.Sleep(8 * time.Second)
		if n := len(r.Seen("session.keepalive")); n > 5 {
			t.Errorf("got %d attempts in 3 s, want at most 5", n)
		}
		outage.Store(false)
		time.Sleep(10 * time.Second)
		check(t, l.Valid())
		if n := c.conn.limiter.failing.Add(-others); n != 0 {
			t.Errorf("%d clients count as failing after the outage", n)
		}
	})
}
