package client

import (
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/testenv"
)

// reloadOptions denies subscriptions to the user app. A maxPayload of 0 selects the default.
func reloadOptions(maxPayload int32, denied ...string) *server.Options {
	app := &server.Permissions{Subscribe: &server.SubjectPermission{Allow: []string{">"}, Deny: denied}}
	return &server.Options{
		ServerName: "front", DontListen: true, NoLog: true, NoSigs: true, AuthTimeout: testenv.Timeout.Seconds(),
		MaxPayload: maxPayload, NoAuthUser: "relay",
		Users: []*server.User{{Username: "relay"}, {Username: "app", Password: "pw", Permissions: app}},
	}
}

// holdThrough returns a client that holds a lock through a server with the given options.
func holdThrough(t *testing.T, opts *server.Options) (*server.Server, *Client, *Lock) {
	s := startNATS(t, reloadOptions(0))
	startRig(t, s, true, 5*time.Millisecond)
	check(t, s.ReloadOptions(opts))
	c := connectTo(t, s, WithNATSOptions(nats.UserInfo("app", "pw")))
	lock, err := c.Lock(t.Context(), "held")
	check(t, err)
	synctest.Wait()
	return s, c, lock
}

func TestSubscriptionsReturnWithTheirPermission(t *testing.T) {
	for _, denied := range []string{"_INBOX.>", "coord.v1.*.evt.*"} {
		t.Run(denied, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s, c, lock := holdThrough(t, reloadOptions(0))
				session, err := c.session(t.Context())
				check(t, err)
				check(t, s.ReloadOptions(reloadOptions(0, denied)))
				time.Sleep(2 * time.Second)
				check(t, s.ReloadOptions(reloadOptions(0)))
				time.Sleep(2 * time.Second)
				check(t, lock.Verify(t.Context()))
				if events := subjects.Events("default", session.id); !s.GlobalAccount().SubscriptionInterest(events) {
					t.Errorf("the server has no subscription to %s after the correction, want one", events)
				}
			})
		})
	}
}

func TestSubjectThatWasNeverPermittedCausesNoReconnect(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, c, _ := holdThrough(t, reloadOptions(0, "coord.v1.*.evt.*"))
		time.Sleep(5 * time.Second)
		if n := c.conn.nc().Stats().Reconnects; n != 0 {
			t.Errorf("the client reconnected %d times, want 0", n)
		}
	})
}

var largeMeta = Meta(map[string]string{"padding": strings.Repeat("x", 2000)})

func TestClientLearnsOfRestoredMaxPayload(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, c, _ := holdThrough(t, reloadOptions(1024))
		if _, err := c.Lock(t.Context(), "large", largeMeta); codeOf(err) != "TOO_LARGE" {
			t.Fatalf("Lock returned %v, want TOO_LARGE", err)
		}
		check(t, s.ReloadOptions(reloadOptions(0)))
		time.Sleep(2 * time.Second)
		_, err := c.Lock(t.Context(), "large", largeMeta)
		check(t, err)
	})
}

func TestHolderSurvivesLoweredMaxPayload(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, c, lock := holdThrough(t, reloadOptions(0))
		session, err := c.session(t.Context())
		check(t, err)
		check(t, s.ReloadOptions(reloadOptions(1024)))
		if _, err := c.Lock(t.Context(), "large", largeMeta); codeOf(err) != "TOO_LARGE" {
			t.Fatalf("Lock returned %v, want TOO_LARGE", err)
		}
		time.Sleep(20 * time.Second) // longer than the TTL
		check(t, lock.Verify(t.Context()))
		if events := subjects.Events("default", session.id); !s.GlobalAccount().SubscriptionInterest(events) {
			t.Errorf("the server has no subscription to %s after the reconnect, want one", events)
		}
	})
}

func TestOneRejectedReconnectIsNoDenial(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var dials atomic.Int32
		c, restore := newRig(t).connectFailing(t, func() (net.Conn, error) {
			if dials.Add(1) == 1 {
				return rejectLogin()
			}
			return new(switchable).InProcessConn()
		})
		defer restore()
		if _, err := c.LockInfo(t.Context(), "a"); !errors.Is(err, ErrNoLeader) || errors.Is(err, ErrDenied) {
			t.Errorf("LockInfo returned %v, want ErrNoLeader without ErrDenied", err)
		}
	})
}
