package client

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/testenv"
)

// cuttable creates in-process connections and can break the latest one.
type cuttable struct {
	*server.Server
	latest atomic.Pointer[net.Conn]
}

func (c *cuttable) InProcessConn() (net.Conn, error) {
	conn, err := c.Server.InProcessConn()
	c.latest.Store(&conn)
	return conn, err
}

func (c *cuttable) cut() { (*c.latest.Load()).Close() }

// A request sent over a broken connection is retried on reconnect, without waiting for its timeout.
func TestRequestIsRetriedOnReconnect(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		link := &cuttable{Server: r.front}
		c := connectTo(t, link)
		r.Script(only("lock.get", Fate{DropReply: true}))
		body, err := proto.Marshal(&coorddv1.LockGetRequest{Cluster: c.clusterID()})
		check(t, err)
		errs := make(chan error, 1)
		go func() {
			_, err := c.conn.do(t.Context(), &request{subject: subjects.Client("default", "lock.get", "x"), firstTimeout: time.Hour,
				body: func() ([]byte, error) { return body, nil }})
			errs <- err
		}()
		testenv.Eventually(t, "the request to arrive", func() bool { return len(r.Seen("lock.get")) == 1 })
		link.cut()
		select {
		case err := <-errs:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(testenv.Timeout):
			t.Fatal("the request was not retried")
		}
	})
}

func TestConnectReportsForeignServer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := connectTo(t, startNATS(t, &server.Options{}), WithTimeout(2*time.Second))
		_, err := c.TryLock(t.Context(), "x")
		if !errors.Is(err, ErrNoLeader) || !strings.Contains(err.Error(), "no coordd node") || !strings.Contains(err.Error(), inProcessURL) {
			t.Errorf("got %v", err)
		}
	})
}

func TestConnectReportsPendingBootstrap(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := startNATS(t, &server.Options{})
		node := dialNATS(t, s)
		const why = "bootstrap requires every member in --peers: n3 is missing"
		body, err := proto.Marshal(&coorddv1.NodeStatus{Name: "n1", FirstStart: why})
		check(t, err)
		if _, err = node.Subscribe(subjects.ClusterStatus, func(m *nats.Msg) { _ = m.Respond(body) }); err == nil {
			err = node.Flush()
		}
		check(t, err)
		c := connectTo(t, s, WithTimeout(2*time.Second))
		if _, err = c.Lock(t.Context(), "x", Wait(time.Second)); !errors.Is(err, ErrNoLeader) || !strings.Contains(err.Error(), why) {
			t.Errorf("got %v", err)
		}
	})
}

func TestConnectRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	for _, bad := range []string{"nats://[::1", "http://127.0.0.1:1", "nats://", "", "nats://u:secret@[::1"} {
		if _, err := Connect(t.Context(), bad); !errors.Is(err, ErrBadRequest) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if _, err := New(nil, WithNATSOptions(nats.Name("x"))); err == nil {
		t.Error("New accepted connection options")
	}
}

// The client leaves a caller's connection unchanged.
func TestConnectionOfCallerStaysOpen(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		nc := dialNATS(t, r.front, nats.ReconnectBufSize(-1))
		before := nc.NumSubscriptions()
		c, err := New(nc, WithNamespace("mine"))
		check(t, err)
		if _, err := c.Lock(t.Context(), "x"); err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if !nc.IsConnected() || nc.NumSubscriptions() != before {
			t.Errorf("connected %v, %d subscriptions after %d", nc.IsConnected(), nc.NumSubscriptions(), before)
		}
	})
}

// check fails the test if err is not nil.
func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Released in 0.5.0 and frozen: a TLSConfig requires TLS, even without nats.Secure. The rule comes
// from nats.go, so an upgrade of that library could change it.
func TestConnectWithTLSConfigRejectsPlainServer(t *testing.T) {
	t.Parallel()
	s := runNATS(t, &server.Options{Host: "127.0.0.1", Port: freePort(t)})
	setConfig := func(o *nats.Options) error {
		o.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS12}
		return nil
	}
	c, err := Connect(t.Context(), s.ClientURL(), WithTimeout(testenv.Timeout), WithNATSOptions(setConfig))
	if err == nil {
		defer c.Close()
	}
	if !errors.Is(err, nats.ErrSecureConnWanted) {
		t.Errorf("Connect returned %v, want %v", err, nats.ErrSecureConnWanted)
	}
}
