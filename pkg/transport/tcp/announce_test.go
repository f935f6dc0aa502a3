package tcp

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/fakedns"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// The test replaces the default resolver, so it must not run in parallel.
func TestAnnounceTriesEveryAddressOfName(t *testing.T) {
	hosts := []string{"127.0.0.1", "127.0.0.2"}
	fakedns.Install(t, map[string][]string{"members.test.": hosts})
	for _, test := range []struct {
		nodes [2]string
		want  string
	}{
		{[2]string{"refused", "member"}, "member"},
		{[2]string{"empty", "member"}, "member"},
		{[2]string{"other cluster", "member"}, "member"},
		{[2]string{"closes", "member"}, "member"},
		{[2]string{"member", "empty"}, "member"},
		{[2]string{"empty", "closes"}, "unknown"},
		{[2]string{"closes", "refused"}, "unknown"},
		{[2]string{"empty", "refused"}, "empty"},
		{[2]string{"refused", "refused"}, "refused"},
	} {
		t.Run(test.nodes[0]+","+test.nodes[1], func(t *testing.T) {
			_, port, err := net.SplitHostPort(testenv.Addresses(t, 1)[0])
			transporttest.Must(t, err)
			for i, kind := range test.nodes {
				startNodeAt(t, net.JoinHostPort(hosts[i], port), kind)
			}
			response, err := startNodeAt(t, "127.0.0.1:0", "caller").Announce(t.Context(), "members.test.:"+port, nil)
			got := string(response)
			if errors.Is(err, syscall.ECONNREFUSED) {
				got = "refused"
			} else if err != nil {
				got = "unknown"
			}
			if got != test.want {
				t.Errorf("Announce returned %q and %v, want the result %q", response, err, test.want)
			}
		})
	}
}

// startNodeAt starts a node that responds to announcements with its kind.
func startNodeAt(t *testing.T, address, kind string) *Transport {
	t.Helper()
	if kind == "refused" {
		return nil
	}
	listener, err := net.Listen("tcp", address)
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		t.Skipf("this system has no loopback address %s", address)
	}
	transporttest.Must(t, err)
	identity := transport.Identity{Member: 2, Name: "n2", NameHash: transport.NameHash("test")}
	switch kind {
	case "closes":
		t.Cleanup(func() { listener.Close() })
		go func() {
			if conn, err := listener.Accept(); err == nil {
				conn.Close()
			}
		}()
		return nil
	case "caller":
		identity.Member = 1
		identity.Name = "n1"
	case "member":
		identity.Cluster = raft.ClusterID{1}
	case "other cluster":
		identity.NameHash = transport.NameHash("other")
	}
	node, err := New(Config{Listener: listener, ConnectTimeout: testenv.Timeout, HandshakeTimeout: testenv.Timeout})
	transporttest.Must(t, err)
	transporttest.Start(t, node, identity).OnAnnounce(func(context.Context, transport.Identity, []byte) ([]byte, error) {
		return []byte(kind), nil
	})
	return node
}
