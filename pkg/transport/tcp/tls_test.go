package tcp_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/raft/clusterprobe"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// prove starts a member with the given credentials, which may be nil.
func prove(t *testing.T, id raft.MemberID, c *credentials.Credentials, plaintext bool) *tcp.Member {
	t.Helper()
	return tcp.StartMember(t, id, tcp.Config{Credentials: c, Plaintext: plaintext})
}

// TestTLSRejectsInvalidCredentials connects n2 to n1 with invalid credentials, and checks both logs
// and the rejection count.
func TestTLSRejectsInvalidCredentials(t *testing.T) {
	t.Parallel()
	ours, theirs := credentialstest.New(t, "prod"), credentialstest.New(t, "prod")
	other := func(t *testing.T) *credentials.Credentials { // same CA, different cluster
		cfg := credentialstest.Write(t, t.TempDir(), ours.Pair(t, credentials.Name{Cluster: "test", Member: "n2"}, time.Hour), ours.Cert)
		cfg.Cluster, cfg.Member = "test", "n2"
		c, err := credentials.Load(cfg)
		transporttest.Must(t, err)
		return c
	}
	const both = "start both nodes with tcp.Config.Credentials"
	for name, test := range map[string]struct {
		called, caller *credentials.Credentials
		kind           transport.Rejection
		here, there    string // expected in the logs of the listener and the dialer
	}{
		"certificate of another member":    {ours.Member(t, "n1"), ours.Member(t, "n3"), transport.RejectMember, `claims to be member \"n2\" but presented the certificate of \"n3\"`, `presented the certificate of \"n3\"`},
		"certificate of another authority": {ours.Member(t, "n1"), theirs.Member(t, "n2"), transport.RejectTLS, "peer refused", "unknown authority"},
		"certificate of another cluster":   {ours.Member(t, "n1"), other(t), transport.RejectCluster, `coordd://test/n2 is not valid in cluster \"prod\"`, `coordd://prod/n1 is not valid in cluster \"test\"`},
		"plaintext to a TLS member":        {ours.Member(t, "n1"), nil, transport.RejectTLS, both, both},
		"TLS to a plaintext member":        {nil, ours.Member(t, "n2"), transport.RejectTLS, both, both},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			one, two := prove(t, 1, test.called, false), prove(t, 2, test.caller, false)
			tcp.Meet(one, two)
			testenv.Eventually(t, "both members log the reason", func() bool {
				return one.Lines(test.here) > 0 && two.Lines(test.there) > 0 && one.Rejections(test.kind) > 5
			})
			testenv.Eventually(t, "Stats reports the failed handshake", func() bool {
				return one.Stats()[2].HandshakeFailed && two.Stats()[1].HandshakeFailed
			})
			if lines := one.Lines("peer refused"); lines > 4 {
				t.Errorf("got %d log lines for %d rejections", lines, one.Rejections(test.kind))
			}
			if one.Stats()[2].Connected || two.Stats()[1].Connected {
				t.Error("the members are connected")
			}
		})
	}
}

// TestTLSNonMemberAnnouncesOnlyItself checks that a removed or joining node can announce itself
// only under the name in its certificate.
func TestTLSNonMemberAnnouncesOnlyItself(t *testing.T) {
	t.Parallel()
	ours := credentialstest.New(t, "prod")
	one, two := prove(t, 1, ours.Member(t, "n1"), false), prove(t, 2, ours.Member(t, "n2"), false)
	tcp.Meet(one, two)
	testenv.Eventually(t, "connected", func() bool { return one.Stats()[2].Secure && two.Stats()[1].Secure })
	one.SetPeers([]transport.Peer{one.Peer}) // remove n2
	testenv.Eventually(t, "n2 logs its removal", func() bool {
		return two.Lines("it was removed or never added") > 0 && !two.Stats()[1].Connected
	})
	if response, err := two.Announce(context.Background(), one.Addr(), []byte("x")); err != nil || string(response) != "x" {
		t.Errorf("%q, %v", response, err)
	}
	liar := prove(t, 3, ours.Member(t, "n2"), false)
	if _, err := liar.Announce(context.Background(), one.Addr(), []byte("x")); err == nil || !strings.Contains(err.Error(), `"n3" but presented the certificate of "n2"`) {
		t.Errorf("Announce under another name: got %v, want a rejection", err)
	}
	// The certificate of n2 must not be accepted for a member ID that is listed under a different
	// name.
	one.SetPeers([]transport.Peer{one.Peer, {ID: 2, Name: "n4", Address: two.Addr()}})
	testenv.Eventually(t, "the name mismatch is rejected", func() bool {
		return two.Lines(`(\"n4\") but presented the certificate of \"n2\"`) > 0
	})
}

// slowReads delays everything that it receives.
type slowReads struct {
	net.Conn
	delay time.Duration
}

func (c slowReads) Read(p []byte) (int, error) {
	time.Sleep(c.delay)
	return c.Conn.Read(p)
}

func TestProbeWaitsForSlowTLSHandshake(t *testing.T) {
	t.Parallel()
	const idle = 50 * time.Millisecond
	ours := credentialstest.New(t, "prod")
	slow := prove(t, 1, ours.Member(t, "n1"), false)
	caller := tcp.StartMember(t, 2, tcp.Config{Credentials: ours.Member(t, "n2"), IdleTimeout: idle,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return slowReads{conn, 2 * idle}, err
		}})
	if _, err := caller.Announce(t.Context(), slow.Addr(), nil); err == nil {
		t.Errorf("Announce succeeded, want a timeout after IdleTimeout")
	}
	ctx, probe := clusterprobe.New(t.Context(), raft.ClusterID{2})
	if _, err := caller.Announce(ctx, slow.Addr(), nil); err != nil || probe.Other.Member != 1 {
		t.Errorf("the probe returned %v and found member %v, want member 1", err, probe.Other.Member)
	}
}

// TestTLSIsNotDowngradedByReset resets every second connection of a member that allows plaintext.
func TestTLSIsNotDowngradedByReset(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	two := prove(t, 2, a.Member(t, "n2"), true)
	var cut atomic.Bool
	var calls atomic.Int64
	one := tcp.StartMember(t, 1, tcp.Config{BackoffMin: time.Millisecond, BackoffMax: time.Millisecond,
		Credentials: a.Member(t, "n1"), Plaintext: true, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if cut.Load() && calls.Add(1)%2 == 1 {
				here, there := net.Pipe()
				there.Close()
				return here, nil
			}
			return (&net.Dialer{}).DialContext(ctx, network, addr)
		}})
	tcp.Meet(one, two)
	testenv.Eventually(t, "TLS", func() bool { s := one.Stats()[2]; return s.Secure && s.BulkConnected })
	cut.Store(true)
	moved := two.Peer
	moved.Address = strings.Replace(moved.Address, "127.0.0.1", "localhost", 1)
	one.SetPeers([]transport.Peer{one.Peer, moved}) // forces a redial
	testenv.Eventually(t, "connected again", func() bool { return calls.Load() >= 4 && one.Stats()[2].Connected })
	if !one.Stats()[2].Secure {
		t.Error("a TLS peer was redialed in plaintext")
	}
}

// A peer that stops or is busy also closes a handshake, so the error must not advise plaintext.
func TestClosedTLSHandshakeHasNoAdviceOnPlaintext(t *testing.T) {
	t.Parallel()
	one := tcp.StartMember(t, 1, tcp.Config{Credentials: credentialstest.New(t, "prod").Member(t, "n1"),
		Dial: func(context.Context, string, string) (net.Conn, error) {
			here, there := net.Pipe()
			return here, there.Close()
		}})
	_, err := one.Transport.Announce(t.Context(), "192.0.2.1:7000", nil)
	if err == nil || !strings.Contains(err.Error(), "stopping or busy") || strings.Contains(err.Error(), "plaintext") {
		t.Errorf("Announce returned %v, want an error that names a stopping peer and does not advise plaintext", err)
	}
}

// TestTLSMigration covers the stages of a rolling migration of two members to TLS and back.
func TestTLSMigration(t *testing.T) {
	t.Parallel()
	ours := credentialstest.New(t, "prod")
	for name, test := range map[string]struct {
		one, two credentials.Config // zero means no credentials
		strict   bool               // the second member requires TLS
		secure   bool
	}{
		"one has credentials":         {one: ours.Files(t, t.TempDir(), "n1")},
		"both have":                   {ours.Files(t, t.TempDir(), "n1"), ours.Files(t, t.TempDir(), "n2"), false, true},
		"the other one demands proof": {ours.Files(t, t.TempDir(), "n1"), ours.Files(t, t.TempDir(), "n2"), true, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			load := func(cfg credentials.Config) *credentials.Credentials {
				if cfg.Cert == "" {
					return nil
				}
				c, err := credentials.Load(cfg)
				transporttest.Must(t, err)
				return c
			}
			one, two := prove(t, 1, load(test.one), true), prove(t, 2, load(test.two), !test.strict)
			tcp.Meet(one, two)
			testenv.Eventually(t, "connected", func() bool {
				a, b := one.Stats()[2], two.Stats()[1]
				return a.Connected && a.BulkConnected && b.Connected && b.BulkConnected
			})
			if one.Stats()[2].Secure != test.secure || two.Stats()[1].Secure != test.secure {
				t.Errorf("secure: %v and %v, want %v", one.Stats()[2].Secure, two.Stats()[1].Secure, test.secure)
			}
		})
	}
}
