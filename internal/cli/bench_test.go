package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestBenchExcludesExitedNode(t *testing.T) {
	t.Parallel()
	const never = 1 << 30 // above the highest PID on Linux
	n := &coorddv1.NodeStatus{Name: "n1", Peer: "127.0.0.1:8410", Pid: never, Reachable: true}
	before := map[string]time.Duration{"n1": time.Second}
	if after := cpuTimes([]*coorddv1.NodeStatus{n}); !exitedBetween(n, before, after) {
		t.Errorf("%v after %v counts", after, before)
	}
	if exitedBetween(n, before, map[string]time.Duration{"n1": time.Second}) {
		t.Error("a running node was excluded")
	}
	n.Peer = "192.0.2.1:8410" // a remote node has no CPU samples
	if exitedBetween(n, nil, nil) {
		t.Error("a remote node was excluded")
	}
}

func TestBenchPrintsNoUsageOfRemoteNodes(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	cmd := new(cobra.Command)
	cmd.SetOut(&out)
	r := &benchResult{Workload: "lock", Nodes: []benchNode{{Name: "n1"}}}
	check(t, r.print(cmd))
	if got := strings.Count(out.String(), " -\n"); got != 2 {
		t.Errorf("print wrote %q, want - for the CPU time and the memory", out.String())
	}
}
