package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/retry"
)

type dialFunc func() (net.Conn, error)

func (f dialFunc) InProcessConn() (net.Conn, error) { return f() }

// connectFailing returns a client with a session, whose reconnects use dial until restore is called.
func (r *Rig) connectFailing(t *testing.T, dial dialFunc) (c *Client, restore func()) {
	t.Helper()
	var failing atomic.Bool
	c = connectTo(t, dialFunc(func() (net.Conn, error) {
		if failing.Load() {
			return dial()
		}
		return r.front.InProcessConn()
	}), shortTimeout)
	_, err := c.session(t.Context())
	check(t, err)
	synctest.Wait()
	failing.Store(true)
	check(t, c.conn.nc().ForceReconnect())
	return c, func() { failing.Store(false) }
}

// rejectLogin returns a connection that never blocks. Virtual time stops while a request waits for
// the lock that nats.go holds during a handshake.
func rejectLogin() (net.Conn, error) {
	conn, err := fakeServer{}.InProcessConn()
	fake := conn.(*fakeConn)
	fake.out = append(fake.out, "-ERR 'Authorization Violation'\r\n"...)
	return fake, err
}

func TestLockerOutlastsRejectedReconnects(t *testing.T) {
	bubble(t, func(t *testing.T) {
		fallback := captureDefaultLog(t)
		c, restore := newRig(t).connectFailing(t, rejectLogin)
		var results []<-chan error
		for _, lock := range []func(){c.Locker("a").Lock, c.RWLocker("b").RLock} {
			results = append(results, inBackground(func() error {
				lock()
				return nil
			}))
		}
		if c.RWLocker("c").TryLock() {
			t.Error("TryLock returned true without a connection, want false")
		}
		_, err := c.LockInfo(t.Context(), "a")
		wantMatch(t, "LockInfo", err, nats.ErrAuthorization)
		time.Sleep(2 * retry.LoginPeriod) // virtual time; any other wait has ended by then
		restore()
		for _, result := range results {
			check(t, <-result)
		}
		for _, name := range []string{"a", "b"} {
			fallback.expectCount(t, `coordd: wait interrupted; retrying error="lock \"`+name, 1)
		}
		fallback.expectCount(t, `coordd: TryLock failed; returning false error="lock \"c`, 1)
	})
}

func TestErrorsNameReconnectFailure(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, restore := newRig(t).connectFailing(t, new(switchable).InProcessConn)
		for name, call := range waitingCalls {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			err := call(ctx, c)
			cancel()
			if err == nil || strings.Count(err.Error(), "connection refused") != 1 {
				t.Errorf("%s returned %v, want the dial error once", name, err)
			}
		}
		restore()
	})
}

func TestReconnectErrorPrefersFailedHandshake(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg, err := newConfig(nil)
		check(t, err)
		cn := newConn(nil, nil, cfg.log, cfg.clock, "")
		untrusted := errors.New("untrusted certificate")
		dial := &net.OpError{Op: "dial", Err: context.DeadlineExceeded}
		cn.recordReconnectError(untrusted)
		cn.recordReconnectError(dial)
		wantMatch(t, "explainDisconnect", cn.explainDisconnect(ErrNoLeader), untrusted)
		time.Sleep(causeRetention)
		cn.recordReconnectError(dial)
		err = cn.explainDisconnect(ErrNoLeader)
		if errors.Is(err, untrusted) || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("explainDisconnect returned %v, want no match of the old error or a context's error", err)
		}
	})
}

func TestConnectIgnoresOverdueRenewalsOfOtherCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := startNATS(t, &server.Options{})
		connectTo(t, s).conn.limiter.addOverdue(maxOverdue)
		began := time.Now()
		connectTo(t, s, WithSubjectPrefix("green"))
		connectTo(t, s, WithNATSOptions(nats.UserInfo("green", "secret")))
		if took := time.Since(began); took >= overloadCooldown {
			t.Errorf("Connect took %v, want no delay", took)
		}
	})
}

func TestReconnectErrorNamesEveryServer(t *testing.T) {
	cfg, err := newConfig(nil)
	check(t, err)
	cn := newConn(nil, nil, cfg.log, cfg.clock, "")
	for _, port := range []int{1, 2, 1} {
		cn.recordReconnectError(&net.OpError{Op: "dial", Addr: &net.TCPAddr{Port: port}, Err: errors.New("refused")})
	}
	const want = "failed to reconnect: dial :1: refused; dial :2: refused"
	if got := cn.explainDisconnect(ErrNoLeader).Error(); !strings.HasSuffix(got, want) {
		t.Errorf("explainDisconnect returned %q, want the suffix %q", got, want)
	}
}

// A server that reloads its options rejects every login in progress.
func TestConnectConfirmsRejectedLogin(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		var dials atomic.Int32
		connectTo(t, dialFunc(func() (net.Conn, error) {
			if dials.Add(1) == 1 {
				return rejectLogin()
			}
			return r.front.InProcessConn()
		}))
		_, err := Connect(t.Context(), inProcessURL, WithNATSOptions(nats.InProcessServer(dialFunc(rejectLogin))))
		wantMatch(t, "Connect", err, ErrDenied)
	})
}
