package nodetest

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// ClusterConfigs returns the settings that bootstrap a cluster of n members.
func ClusterConfigs(t *testing.T, n int) (cfgs []config.Config) {
	t.Helper()
	var peers []string
	for i := range n {
		peers = append(peers, fmt.Sprintf("n%d=%s", i+1, FreeAddr(t)))
	}
	for i := range n {
		cfg := WithElections(SingleConfig(t, fmt.Sprintf("n%d", i+1)))
		cfg.PeerListen = ""
		var err error
		if cfg.Peers, err = config.ParsePeers(peers); err != nil {
			t.Fatal(err)
		}
		cfgs = append(cfgs, cfg)
	}
	return cfgs
}

// WaitLeader waits until one of the nodes serves clients.
func WaitLeader(nodes []*Node) (leader *Node) {
	testenv.Eventually(nodes[0].T, "a leader that serves", func() bool {
		i := slices.IndexFunc(nodes, func(r *Node) bool {
			svc := r.Service()
			return svc != nil && svc.Serving() && r.Gateway() != nil && !r.NATSReloadPending()
		})
		if i >= 0 {
			leader = nodes[i]
		}
		return i >= 0
	})
	return leader
}

// WaitNoLeader waits until r knows no leader and nothing receives client requests. A leader that
// has stepped down drops requests until it has unsubscribed, which leaves their outcome unknown.
func WaitNoLeader(r *Node) {
	r.T.Helper()
	testenv.Eventually(r.T, "no leader", func() bool { return r.Raft().Status().Leader == 0 })
	nc := connect(r.T, r)
	defer nc.Close()
	for _, v := range verb.In(verb.Client) {
		subject := subjects.Client("default", v.Name, "")
		if v.Named {
			subject += ".name"
		}
		testenv.Eventually(r.T, "no responders on "+subject, func() bool {
			_, err := nc.Request(subject, []byte("{"), 100*time.Millisecond) // malformed, so it has no effect
			return errors.Is(err, nats.ErrNoResponders)
		})
	}
}

// WithElections sets timeouts for a node that has peers. On a busy machine, votes take longer than
// shorter ones allow, and no election completes.
func WithElections(cfg config.Config) config.Config {
	cfg.ElectionTimeoutMin, cfg.ElectionTimeoutMax, cfg.GracefulStopTimeout = time.Second, 2*time.Second, 0
	return cfg
}

// MakeLeader transfers the leadership to r, and waits until r serves clients.
func MakeLeader(r *Node) *Node {
	r.T.Helper()
	testenv.Eventually(r.T, r.Config().Name+" to lead", func() bool {
		Admin(r, "leader.transfer", fmt.Sprintf(`{"to":%q}`, r.Config().Name))
		return r.Service().Serving()
	})
	return r
}

// Without returns rs without the node out.
func Without(rs []*Node, out *Node) (left []*Node) {
	for _, r := range rs {
		if r != out {
			left = append(left, r)
		}
	}
	return left
}
