//go:build integration

package daemon_test

import (
	"context"
	"crypto/tls"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// TestMemberRemovedCannotTriggerRecovery uses a removed member's certificate to claim a newer
// configuration, and that each node acknowledged more entries than it has. A node with a leader
// must ignore the claim; otherwise it would wait forever for entries that never existed.
func TestMemberRemovedCannotTriggerRecovery(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	cfgs := nodetest.ClusterConfigs(t, 3)
	for i := range cfgs {
		withTLS(t, &cfgs[i], a)
		// A node without a leader accepts the claim, and the test cannot retry after that.
		cfgs[i].ElectionTimeoutMin, cfgs[i].ElectionTimeoutMax = 2*time.Second, 3*time.Second
	}
	nodes := nodetest.StartAll(t, cfgs)
	removed := config.MemberID("prod", "n3")
	removeMember(nodes, removed)
	nodes[2].Stop()
	rest := nodes[:2]
	stolen := a.Member(t, "n3").Peers()
	led := func(r *nodetest.Node) { // under load there may be an election first
		testenv.Eventually(t, "a leader", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), nodetest.RequestTimeout)
			defer cancel()
			_, err := r.Raft().ReadBarrier(ctx)
			return err == nil
		})
	}
	for _, r := range rest {
		led(r)
		victim := r.Raft().Status()
		self := transport.Identity{Cluster: victim.ClusterID, Member: removed, Name: "n3", Transport: "tcp", Incarnation: raft.Incarnation{9}, ConfigIndex: 1 << 60}
		answer := call(t, stolen, r.Config().PeerListen, wire.AppendHello(nil, &wire.Hello{MinVersion: 2, MaxVersion: 4, Class: transport.Control, Expected: victim.ID,
			Self: self, Address: nodetest.FreeAddr(t), Witnessed: transport.Witnessed{Incarnation: victim.Incarnation, Slot: 1 << 61, Mark: raft.Mark{LastTerm: 1 << 60, Last: 1 << 60}}}))
		if answer.Kind == wire.KindAccept {
			t.Errorf("%s accepts a removed member as a peer", r.Config().Name)
		}
	}
	for _, r := range rest {
		led(r)
		if s := r.Raft().Status(); s.Recovering {
			t.Errorf("%s accepted the claim: %+v", r.Config().Name, s)
		}
	}
}

// call sends one frame over TLS and returns the response, or the zero value if there is none.
func call(t *testing.T, cfg *tls.Config, addr string, frame []byte) wire.Frame {
	t.Helper()
	c, err := tls.Dial("tcp", addr, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(nodetest.RequestTimeout))
	if _, err := c.Write(frame); err != nil {
		t.Fatal(err)
	}
	answer, _ := wire.NewReader(c, 1<<20).Next()
	return answer
}
