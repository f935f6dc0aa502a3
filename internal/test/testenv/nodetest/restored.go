package nodetest

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/internal/daemon/datadir"
)

// StartRestored calls [StartIn] and checks that the node serves the cluster that r describes.
func StartRestored(t *testing.T, r *datadir.NewCluster) *Node {
	t.Helper()
	d := StartIn(t, r)
	st := Status(t, "nats://"+d.Config().NATSListen, r.Name)
	if c := st.GetCluster(); c.GetId() != r.ClusterID || c.GetDomain() != uint32(r.Domain) || c.GetFence() != r.Fence || st.GetTerm() <= r.Term ||
		fmt.Sprint(st.GetActive()) != "["+r.Name+"]" {
		t.Errorf("made %+v, it serves %v in term %d, active %v", r, c, st.GetTerm(), st.GetActive())
	}
	return d
}

// StartIn runs a node on a directory that was restored or recovered, and waits until it is ready.
func StartIn(t *testing.T, r *datadir.NewCluster) *Node {
	t.Helper()
	cfg := SingleConfig(t, r.Name)
	cfg.DataDir, cfg.Cluster = r.DataDir, r.Cluster
	d := Start(t, cfg)
	d.WaitReady()
	return d
}
