package client

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/testenv"
)

// pipes is a dialer that maps URLs to in-process servers.
type pipes map[string]*server.Server

func (p pipes) Dial(_, address string) (net.Conn, error) { return p["nats://"+address].InProcessConn() }

// connectEither returns a client that is configured with two servers, inProcessURL and otherURL,
// and connects to the first.
func connectEither(t *testing.T, first, second *server.Server) *Client {
	t.Helper()
	c, err := Connect(t.Context(), inProcessURL+","+otherURL, WithTimeout(time.Minute),
		WithNATSOptions(nats.SetCustomDialer(pipes{inProcessURL: first, otherURL: second}), nats.DontRandomize(), nats.IgnoreDiscoveredServers()))
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// The client leaves a live NATS server that cannot reach a leader, whether requests get "no
// responders" or time out.
func TestFailoverLeavesServerWithoutLeader(t *testing.T) {
	for name, swallow := range map[string]bool{"no responders": false, "no responses": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r, beside := newRig(t), startNATS(t, &server.Options{})
				if swallow {
					nc := dialNATS(t, beside)
					if _, err := nc.Subscribe("coord.>", func(*nats.Msg) {}); err != nil {
						t.Fatal(err)
					}
					check(t, nc.Flush())
				}
				c := connectEither(t, beside, r.front)
				if got := c.conn.nc().ConnectedUrl(); got != inProcessURL {
					t.Fatalf("connected to %s first", got)
				}
				l, err := c.Lock(t.Context(), "x")
				check(t, err)
				if got := c.conn.nc().ConnectedUrl(); got != otherURL {
					t.Errorf("connected to %s", got)
				}
				if err := l.Verify(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// The client stays on a server that reaches a leader, even if individual requests are rejected or
// time out.
func TestFailoverKeepsResponsiveServer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, beside := newRig(t), startNATS(t, &server.Options{})
		c := connectEither(t, r.front, beside)
		if _, err := c.Lock(t.Context(), "first"); err != nil {
			t.Fatal(err)
		}
		// This acquire times out while other requests succeed.
		r.Script(only("lock.acquire", repeat(Fate{DropRequest: true}, 4)...))
		got := make(chan error, 1)
		go func() {
			_, err := c.Lock(t.Context(), "x")
			got <- err
		}()
		testenv.Eventually(t, "the acquire to return", func() bool {
			inspectLock(t, c, "y")
			return len(got) > 0
		})
		if err := <-got; err != nil {
			t.Error(err)
		}
		if c.conn.nc().Stats().Reconnects > 0 {
			t.Error("the client left a responsive server")
		}
	})
}

func repeat(f Fate, n int) (fates []Fate) {
	for range n {
		fates = append(fates, f)
	}
	return fates
}

// A busy client tries every server during an election, and its backoff grows beyond its lease.
func TestFailoverBackoffEndsBeforeLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := connectEither(t, r.front, r.front)
		l, err := c.Lock(t.Context(), "x")
		check(t, err)
		// The election ends when the client returns to the first server, which stays isolated.
		r.Script(func(Message) Fate {
			return Fate{NoResponders: c.conn.nc().Stats().Reconnects < 2 || c.conn.nc().ConnectedUrl() == inProcessURL}
		})
		time.Sleep(4 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		if _, err := c.LockInfo(ctx, "x"); !errors.Is(err, ErrNoLeader) {
			t.Fatalf("LockInfo during the election returned %v, want ErrNoLeader", err)
		}
		time.Sleep(defaultTTL)
		if err := l.Valid(); err != nil {
			t.Errorf("Valid returned %v although the second server reaches the leader, want nil", err)
		}
	})
}

// An isolated node still reports its status. That response says nothing about the leader.
func TestFailoverIgnoresStatusWhileRenewalIsOverdue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, isolated := newRig(t), startNATS(t, &server.Options{})
		node := dialNATS(t, isolated)
		_, err := node.Subscribe(subjects.Node("n1", "status"), func(m *nats.Msg) { _ = m.Respond([]byte("{}")) })
		check(t, err)
		check(t, node.Flush())
		c := connectEither(t, r.front, isolated)
		l, err := c.Lock(t.Context(), "x")
		check(t, err)
		reconnected := c.conn.reconnected()
		check(t, c.conn.nc().ForceReconnect())
		<-reconnected
		for l.Valid() == nil && c.conn.nc().ConnectedUrl() == otherURL {
			_, err := c.Operator().Node(t.Context(), "n1")
			check(t, err)
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(defaultTTL)
		if err := l.Valid(); err != nil {
			t.Errorf("Valid returned %v after status requests on an isolated server, want nil", err)
		}
	})
}

// After one session of a batch has expired, the deadline of the batch is that of the next session.
func TestRenewalDeadlineSkipsExpiredSessions(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		short, err := c.NewSession(t.Context(), WithTTL(time.Second))
		check(t, err)
		long, err := c.NewSession(t.Context(), WithTTL(time.Minute))
		check(t, err)
		batch := c.conn.renewalRequest("batch", short, long).renewal
		r.Script(renewalsWhile(func() bool { return true }, Fate{DropRequest: true}))
		<-short.Done()
		if got, want := batch.state().Left, long.Remaining(); got != want {
			t.Errorf("the batch has %v left, want the %v of its live session", got, want)
		}
	})
}

// Behind a load balancer, a new connection to the same address reaches another server.
func TestFailoverReconnectsToSingleAddressOfCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, isolated := newRig(t), startNATS(t, &server.Options{Cluster: server.ClusterOpts{Name: "c"}})
		var dials atomic.Int32
		c := connectTo(t, dialFunc(func() (net.Conn, error) {
			if dials.Add(1) == 1 {
				return isolated.InProcessConn()
			}
			return r.front.InProcessConn()
		}))
		_, err := c.TryLock(t.Context(), "x")
		check(t, err)
	})
}
