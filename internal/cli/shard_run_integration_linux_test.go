//go:build integration

package cli

import (
	"strings"
	"syscall"
	"testing"
)

func TestShardRunOwnersNeverOverlap(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]syscall.Signal{"SIGKILL": syscall.SIGKILL, "SIGSTOP": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newShardGroup(t, 4)
			a := g.start("a", checksOwner, "--ttl", "4s")
			a.WaitPIDs(4 * shardProcesses)
			b := g.start("b", checksOwner)
			g.awaitRunning(b, 2*shardProcesses)
			check(t, a.Signal(s))
			g.awaitRunning(b, 4*shardProcesses)
			a.AllEnded(a.PIDs())
			if s == syscall.SIGSTOP {
				check(t, a.Signal(syscall.SIGCONT))
				g.awaitRunning(a, 2*shardProcesses)
				g.awaitOwners(map[string]int{"a": 2, "b": 2})
				g.stop(a, syscall.SIGTERM)
				g.awaitRunning(b, 4*shardProcesses)
			}
			g.stop(b, syscall.SIGTERM)
			g.checkNoOverlap()
		})
	}
}

func TestShardRunStopsCommandsDuringOutage(t *testing.T) {
	t.Parallel()
	n, env := newNode(t)
	dir := t.TempDir()
	g := &shardGroup{t, append(env, "SHARED="+dir), dir, 2}
	w := g.start("a", checksOwner, "--ttl", "3s")
	w.WaitPIDs(2 * shardProcesses)
	check(t, n.Signal(syscall.SIGSTOP))
	g.awaitRunning(w, 0)
	check(t, n.Signal(syscall.SIGCONT))
	g.awaitRunning(w, 2*shardProcesses)
	g.stop(w, syscall.SIGTERM)
	g.checkNoOverlap()
	if !strings.Contains(w.Output(), "terminating the command") {
		t.Errorf("no warning about the outage:\n%s", w.Output())
	}
}

func TestShardRunRejectsDuplicateWorker(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 1)
	const script = `echo $$ >> pids; exec sleep 1000`
	first := g.start("a", script, "--ttl", "6s")
	first.WaitPIDs(1)
	second := g.start("a", script)
	if code := second.Code(); code != exitConflict || len(second.PIDs()) > 0 || !strings.Contains(second.Output(), `"a"`) {
		t.Errorf("code %d, want 3; processes %v:\n%s", code, second.PIDs(), second.Output())
	}
	g.stop(first, syscall.SIGTERM)
}
