package http

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// member is a test member that echoes requests.
type member struct {
	transporttest.Tested
	*transporttest.Watch
	cfg     Config
	peer    transport.Peer
	handled atomic.Int64
}

// newMember returns a member that has not been started. The idle timeout is effectively disabled
// unless the test sets IdleTimeout.
func newMember(id raft.MemberID, cfg Config) *member {
	m := &member{Watch: transporttest.NewWatch(), cfg: cfg, peer: transport.Peer{ID: id, Name: fmt.Sprintf("n%d", id)}}
	c := &m.cfg.TCP
	c.Listen, c.Observer, c.Logger = "127.0.0.1:0", m, m.Logger()
	c.ConnectTimeout, c.HandshakeTimeout, c.JournalExpiry, c.IdleTimeout = testenv.Timeout, testenv.Timeout, time.Hour, cmp.Or(c.IdleTimeout, time.Hour)
	return m
}

func (m *member) startOn(t *testing.T, tr transporttest.Tested) *member {
	r := transporttest.Start(t, tr, transport.Identity{Cluster: raft.ClusterID{1}, Member: m.peer.ID, Name: m.peer.Name, Incarnation: raft.Incarnation{byte(m.peer.ID)}})
	r.OnRequest(func(_ context.Context, _ raft.MemberID, body []byte) ([]byte, error) {
		m.handled.Add(1)
		return body, nil
	})
	m.Tested, m.peer.Address = tr, tr.Addr()
	return m
}

func start(t *testing.T, id raft.MemberID, cfg Config) *member {
	m := newMember(id, cfg)
	tr, err := New(m.cfg)
	transporttest.Must(t, err)
	return m.startOn(t, tr)
}

func startMounted(t *testing.T, id raft.MemberID, cfg Config, secure *tls.Config, middleware func(http.Handler) http.Handler) *member {
	m := newMember(id, cfg)
	return m.startOn(t, newApplication(t, m.cfg, secure, middleware))
}

// calls makes m dial another member, which lists m without an address.
func (m *member) calls(other *member) {
	other.SetPeers([]transport.Peer{{ID: m.peer.ID, Name: m.peer.Name}, other.peer})
	m.SetPeers([]transport.Peer{m.peer, other.peer})
}

func (m *member) request(t *testing.T, other *member, size int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	body := bytes.Repeat([]byte{'x'}, size)
	if response, err := m.Request(ctx, other.peer.ID, body); err != nil || !bytes.Equal(response, body) {
		t.Fatalf("sent %d bytes, got %d bytes, %v; stats %+v", size, len(response), err, m.Stats())
	}
}

// fails waits until the connection to another member has failed for the given reason.
func (m *member) fails(t *testing.T, other *member, reason string) {
	t.Helper()
	defer func() { t.Log(m.Stats()[other.peer.ID].LastError) }()
	testenv.Eventually(t, reason, func() bool {
		s := m.Stats()[other.peer.ID]
		if s.Connected {
			t.Fatal("connected")
		}
		return strings.Contains(s.LastError, reason)
	})
}

func with(c *credentials.Credentials) Config { return Config{TCP: tcp.Config{Credentials: c}} }

// before returns middleware that inspects each request.
func before(inspect func(*http.Request)) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			inspect(r)
			next.ServeHTTP(w, r)
		})
	}
}

func TestHTTPVersionsAndRoundTrippers(t *testing.T) {
	authority := credentialstest.New(t, "test")
	c1, c2 := authority.Member(t, "n1"), authority.Member(t, "n2")
	for name, test := range map[string]struct {
		cfg  Config
		want int64
	}{
		"auto":    {Config{}, 2},
		"1":       {Config{Version: Version1}, 1},
		"given 1": {Config{RoundTripper: &http.Transport{TLSClientConfig: c1.Peers()}}, 1},
		"given 2": {Config{RoundTripper: &http.Transport{TLSClientConfig: c1.Peers(), ForceAttemptHTTP2: true}}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			var spoken atomic.Int64
			test.cfg.TCP.Credentials = c1
			one := start(t, 1, test.cfg)
			for _, two := range []*member{start(t, 2, with(c2)),
				startMounted(t, 3, with(authority.Member(t, "n3")), authority.Member(t, "n3").Clients(false), before(func(r *http.Request) { spoken.Store(int64(r.ProtoMajor)) }))} {
				one.calls(two)
				one.request(t, two, transport.MaxBodyBytes)
				testenv.Eventually(t, "all streams are established", func() bool { s := one.Stats()[two.peer.ID]; return s.Connected && s.BulkConnected && s.Secure })
			}
			if spoken.Load() != test.want {
				t.Errorf("got HTTP/%d", spoken.Load())
			}
		})
	}
}

func TestConnectionPerRequest(t *testing.T) {
	for perRequest, want := range map[bool]int64{false: 1, true: 10} {
		var dials atomic.Int64
		one, two := start(t, 1, Config{ConnectionPerRequest: perRequest, TCP: tcp.Config{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			dials.Add(1)
			return new(net.Dialer).DialContext(ctx, network, address)
		}}}), start(t, 2, Config{})
		one.calls(two)
		testenv.Eventually(t, "connected", func() bool { s := one.Stats()[2]; return s.Connected && s.BulkConnected })
		dials.Store(0)
		for range 10 {
			one.request(t, two, 10)
		}
		if dials.Load() != want || two.handled.Load() != 10 {
			t.Errorf("connection per request %v: %d connections for %d requests", perRequest, dials.Load(), two.handled.Load())
		}
	}
}

func TestKeepAliveEnds(t *testing.T) {
	one, two := start(t, 1, Config{KeepAlive: time.Millisecond, TCP: tcp.Config{PingInterval: 10 * time.Millisecond, MessagesIdle: time.Hour}}), start(t, 2, Config{})
	one.calls(two)
	for range 2 {
		one.request(t, two, 10)
		testenv.Eventually(t, "the idle connection is closed", func() bool { return !one.Stats()[2].MessagesConnected })
	}
}

func TestTLSMismatchIsRejected(t *testing.T) {
	authority := credentialstest.New(t, "test")
	for _, version := range []Version{Version1, Version2} {
		for _, c := range [][2]*credentials.Credentials{{}, {authority.Member(t, "n1"), authority.Member(t, "n2")}} {
			one, two := start(t, 1, Config{Version: version, TCP: with(c[0]).TCP}), newMember(2, with(c[1]))
			bare, err := tcp.New(two.cfg.TCP)
			transporttest.Must(t, err)
			one.calls(two.startOn(t, bare))
			one.fails(t, two, "start all members with the same kind of node.Config.Transport")
			two.calls(one)
			two.fails(t, one, "start all members with the same kind of node.Config.Transport")
			if _, err := tcp.Ask(t.Context(), one.Addr()); err != nil {
				t.Errorf("Ask failed: %v", err)
			}
		}
	}
}

func TestTLSMigration(t *testing.T) {
	cfg := with(credentialstest.New(t, "test").Member(t, "n1"))
	strict, plain := start(t, 1, cfg), start(t, 2, Config{})
	plain.calls(strict)
	plain.fails(t, strict, "does not use TLS")
	cfg.TCP.Plaintext = true
	both := start(t, 1, cfg)
	plain.calls(both)
	plain.request(t, both, 10)
	both.calls(plain)
	both.request(t, plain, 10)
}

// TestTLSIdentityComesOnlyFromCertificate uses an application server and client that trust any
// certificate.
func TestTLSIdentityComesOnlyFromCertificate(t *testing.T) {
	authority := credentialstest.New(t, "test")
	issue := func(a credentialstest.Authority, name string, clock time.Duration) []tls.Certificate {
		pair, err := a.Issue(credentials.Name{Cluster: "test", Member: name}, []string{"127.0.0.1"}, time.Now().Add(clock), time.Hour)
		transporttest.Must(t, err)
		cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
		transporttest.Must(t, err)
		return []tls.Certificate{cert}
	}
	client := func(id string, shown []tls.Certificate) Config {
		return Config{TCP: with(authority.Member(t, id)).TCP, RoundTripper: &http.Transport{TLSClientConfig: &tls.Config{Certificates: shown, InsecureSkipVerify: true}}}
	}
	claims := before(func(r *http.Request) {
		r.Header.Set("X-Forwarded-Client-Cert", `Subject="CN=n1"`)
		r.Header.Set("X-Forwarded-User", "n1")
	})
	good := issue(authority, "n2", 0)
	for reason, shown := range map[string][]tls.Certificate{
		"no certificate":                    nil,
		"unknown authority":                 issue(credentialstest.New(t, "test"), "n1", 0),
		`presented the certificate of "n3"`: issue(authority, "n3", 0),
		// Issued with a clock that is ahead.
		"is before": issue(authority, "n1", 5*time.Hour),
		"is after":  issue(authority, "n1", -5*time.Hour),
	} {
		t.Run(reason, func(t *testing.T) {
			one := startMounted(t, 1, client("n1", shown), &tls.Config{Certificates: append(shown, good...)[:1], ClientAuth: tls.RequestClientCert}, nil)
			two := startMounted(t, 2, client("n2", good), &tls.Config{Certificates: good, ClientAuth: tls.RequestClientCert}, claims)
			one.calls(two)
			one.fails(t, two, reason)
			if shown == nil { // a server must present a certificate
				return
			}
			two.calls(one)
			two.fails(t, one, reason)
			own := start(t, 2, with(authority.Member(t, "n2")))
			one.calls(own)
			word, _, _ := strings.Cut(reason, `"`) // the log escapes quotes
			testenv.Eventually(t, "a transport on a dedicated port logs the reason", func() bool { return own.Lines(word) > 0 })
		})
	}
}

func TestMiddlewareHidingServer(t *testing.T) {
	one, two := start(t, 1, Config{}), startMounted(t, 2, Config{}, nil, func(next http.Handler) http.Handler { return http.TimeoutHandler(next, time.Hour, "") })
	one.calls(two)
	one.fails(t, two, noStreams)
}

func TestHandlerOnForeignRequests(t *testing.T) {
	one := start(t, 1, Config{})
	for line, want := range map[string]int{"GET /": 404, "GET " + DefaultPath: 405, "POST " + DefaultPath: 415} {
		method, path, _ := strings.Cut(line, " ")
		request, err := http.NewRequest(method, "http://"+one.Addr()+path, nil)
		transporttest.Must(t, err)
		response, err := new(http.Transport).RoundTrip(request)
		transporttest.Must(t, err)
		if response.Body.Close(); response.StatusCode != want {
			t.Errorf("%s: %s", line, response.Status)
		}
	}
}

func TestConfigValidation(t *testing.T) {
	for reason, cfg := range map[string]Config{
		"QUIC":          {Version: "3"},
		"slash":         {Path: "peer"},
		"TCP.Advertise": {},
		"negative":      {KeepAlive: -1, TCP: tcp.Config{Listen: "127.0.0.1:0"}},
	} {
		if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: %v", reason, err)
		}
	}
}
