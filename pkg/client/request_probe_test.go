package client

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// freezer is a dialer whose connections to inProcessURL can be made to discard the client's writes.
type freezer struct {
	pipes
	frozen atomic.Bool
}

type freezableConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (f *freezer) Dial(network, address string) (net.Conn, error) {
	conn, err := f.pipes.Dial(network, address)
	if err != nil || "nats://"+address != inProcessURL {
		return conn, err
	}
	return freezableConn{conn, &f.frozen}, nil
}

func (c freezableConn) Write(p []byte) (int, error) {
	if c.frozen.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// connectSteady returns a client that has received enough fast responses to probe.
func connectSteady(t *testing.T, r *Rig) (*Client, *freezer) {
	t.Helper()
	dialer := &freezer{pipes: pipes{inProcessURL: r.front, otherURL: r.front}}
	c, err := Connect(t.Context(), inProcessURL+","+otherURL, WithTimeout(time.Minute),
		WithNATSOptions(nats.SetCustomDialer(dialer), nats.DontRandomize(), nats.IgnoreDiscoveredServers()))
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	for range 30 {
		inspectLock(t, c, "x")
	}
	return c, dialer
}

func TestProbeLeavesFrozenServerAfterFirstAttempt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, dialer := connectSteady(t, newRig(t))
		dialer.frozen.Store(true)
		began := time.Now()
		inspectLock(t, c, "x")
		if took, most := time.Since(began), session.FirstTimeout+50*time.Millisecond; took > most {
			t.Errorf("a read at a frozen server took %v of virtual time, want at most %v", took, most)
		}
	})
}

func TestProbeResendsOneRequestForAll(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const requests = 10
		r := newRig(t)
		c, _ := connectSteady(t, r)
		// The leader ignores two attempts of each request, and one additional attempt.
		r.Script(only("lock.get", repeat(Fate{DropRequest: true}, 2*requests+1)...))
		began := time.Now()
		before := c.conn.nc().Stats()
		var wg sync.WaitGroup
		for range requests {
			wg.Go(func() {
				_, err := c.request(t.Context(), c.cfg, verb.LockGet, "x", new(coorddv1.LockGetRequest), new(coorddv1.LockGetReply))
				if err != nil {
					t.Errorf("lock.get: got %v, want no error", err)
				}
			})
		}
		wg.Wait()
		after := c.conn.nc().Stats()
		if took, most := time.Since(began), 350*time.Millisecond; took > most {
			t.Errorf("the reads took %v of virtual time, want at most %v", took, most)
		}
		if sent := after.OutMsgs - before.OutMsgs; sent != 3*requests+1 {
			t.Errorf("the client sent %d attempts, want %d", sent, 3*requests+1)
		}
		if after.Reconnects != before.Reconnects {
			t.Error("the client left a server that responds to pings, want no reconnect")
		}
	})
}
