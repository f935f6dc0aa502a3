//go:build integration

package server

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft/node"
)

// sole returns the settings of a single node with a fixed peer address.
func sole(t *testing.T, name string) Config {
	cfg := single(t)
	cfg.Name = name
	cfg.PeerListen = nodetest.FreeAddr(t)
	cfg.Settings["nats-cluster-listen"] = nodetest.FreeAddr(t)
	return cfg
}

func wantOtherCluster(t *testing.T, cfg Config) {
	t.Helper()
	var log nodetest.LogBuffer
	cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
	s, err := Start(bounded(t), cfg)
	if err == nil {
		testenv.Must(t, s.Stop(bounded(t)))
	}
	if !errors.Is(err, node.ErrOtherCluster) {
		t.Errorf("Start returned %v, want ErrOtherCluster; log:\n%s", err, log.String())
	}
}

func TestTriedNodeFindsClusterOverEveryTransport(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{"tcp", "udp", "http"} {
		for _, p := range []*testenv.Profile{testenv.Plain(), testenv.Production(t)} {
			t.Run(transport+"/"+p.Name, func(t *testing.T) {
				t.Parallel()
				production, tried := inProfile(t, p, sole(t, "n1")), inProfile(t, p, sole(t, "n2"))
				production.Settings["peer-transport"] = transport
				tried.Settings["peer-transport"] = transport
				// With join addresses, the first election would wait for the long timeout.
				testenv.Must(t, startReady(t, production).Stop(bounded(t)))
				// Production expects the second node, and must survive its trial.
				production.Peers = []string{"n1=" + production.PeerListen}
				production.Join = []string{tried.PeerListen}
				var log nodetest.LogBuffer
				production.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
				first := startReady(t, production)
				trial := startReady(t, tried)
				testenv.Eventually(t, "a warning about the trial node", func() bool {
					return strings.Contains(log.String(), "belongs to another cluster")
				})
				testenv.Must(t, trial.Stop(bounded(t)))

				joining, listed := tried, tried
				joining.Join = []string{production.PeerListen}
				listed.Peers = []string{"n1=" + production.PeerListen, "n2=" + tried.PeerListen}
				wantOtherCluster(t, joining)
				wantOtherCluster(t, listed)
				testenv.Must(t, first.Ready(bounded(t)))
			})
		}
	}
}

func TestCompactedNodeStopsButRecoveredNodeServes(t *testing.T) {
	t.Parallel()
	production, tried := sole(t, "n1"), sole(t, "n2")
	startReady(t, production)
	trial := startReady(t, tried)
	testenv.Must(t, trial.node.Raft().Compact(bounded(t)))
	testenv.Must(t, trial.Stop(bounded(t)))
	tried.Join = []string{production.PeerListen}
	wantOtherCluster(t, tried)

	_, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: tried.DataDir, AcceptLoss: true})
	testenv.Must(t, err)
	var log nodetest.LogBuffer
	tried.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
	recovered := startReady(t, tried)
	testenv.Eventually(t, "a warning about the other cluster", func() bool {
		return strings.Contains(log.String(), "belongs to another cluster")
	})
	lock(t, connect(t, recovered), "x")
}
