package server

import (
	"errors"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft/node"
)

func TestTriedNodeDoesNotStartBesideAnotherCluster(t *testing.T) {
	t.Parallel()
	production := single(t)
	production.PeerListen = nodetest.FreeAddr(t)
	startReady(t, production)
	tried := single(t)
	tried.Name = "n2"
	testenv.Must(t, startReady(t, tried).Stop(bounded(t)))

	joining := tried
	joining.Join = []string{production.PeerListen}
	s, err := Start(bounded(t), joining)
	if err == nil {
		testenv.Must(t, s.Stop(bounded(t)))
	}
	if !errors.Is(err, node.ErrOtherCluster) || !strings.Contains(err.Error(), "data directory and Config.Join") {
		t.Fatalf("Start returned %v, want ErrOtherCluster with a remedy that names Config.Join", err)
	}
	startReady(t, tried) // the directory is intact, and no longer in use
}
