//go:build integration

package daemon_test

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// fakeResolver has at most one SRV record. Its target is an IP address, so no test queries DNS.
type fakeResolver struct{ record atomic.Pointer[net.SRV] }

func (f *fakeResolver) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	if r := f.record.Load(); r != nil {
		return name, []*net.SRV{r}, nil
	}
	return "", nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// TestJoinBySRVName publishes the record only after the joining node has started.
func TestJoinBySRVName(t *testing.T) {
	t.Parallel()
	first := nodetest.StartAll(t, nodetest.ClusterConfigs(t, 1))[0]
	resolver := &fakeResolver{}
	cfg := nodetest.WithElections(nodetest.SingleConfig(t, "n2"))
	cfg.PeerListen, cfg.Join, cfg.Resolver = nodetest.FreeAddr(t), []string{"_coordd._tcp.example.test"}, resolver
	second := nodetest.Start(t, cfg)
	const reason = "SRV name _coordd._tcp.example.test has no records"
	second.ExpectPage("/readyz?verbose", http.StatusServiceUnavailable, "not a member yet: "+reason)
	if !strings.Contains(second.Log.String(), reason) {
		t.Errorf("the log lacks %q", reason)
	}

	peer := netip.MustParseAddrPort(first.Config().PeerListen)
	resolver.record.Store(&net.SRV{Target: peer.Addr().String() + ".", Port: peer.Port()})
	second.WaitReady()
	// The request also proves that the NATS servers are connected without a configured route.
	if members, _ := nodetest.Admin(second, "member.list", "{}")["members"].([]any); len(members) != 2 {
		t.Errorf("got members %v, want n1 and n2", members)
	}
}
