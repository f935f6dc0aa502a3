//go:build integration

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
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

// awaitListing waits until the output of `shard ls` matches a pattern.
func (g *shardGroup) awaitListing(pattern string, flags ...string) {
	g.t.Helper()
	want := regexp.MustCompile(pattern)
	check(g.t, testenv.Poll("the group's state", func() error {
		out, errOut, _ := clitest.Coordd(g.t, g.env, append([]string{"shard", "ls", "g"}, flags...)...)
		if !want.MatchString(out) {
			return fmt.Errorf("shard ls printed %q, want a match for %q", out+errOut, pattern)
		}
		return nil
	}))
}

// drainers are commands that drain in their own process, or in one that outlives a wrapper.
var drainers = map[string]string{
	"command": drains,
	"orphan":  "cat > child <<'END'\n" + drains + "\nEND\nsh child & wait",
}

func TestShardRunDrainOutlastsTTL(t *testing.T) {
	t.Parallel()
	for name, script := range drainers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newShardGroup(t, 1)
			a := g.start("a", script, "--ttl", "5s", "--drain", "1h")
			beginDrain(t, a)
			b := g.start("b", `echo $$ >> pids; exec sleep 1000`)
			g.awaitListing(`"state":"moving","owner":"a"[^}]*"waiting":"([7-9]|\d\d)`, "-o", "json")
			check(t, os.WriteFile(filepath.Join(a.Dir, "finish"), nil, 0o600))
			if code := a.Code(); code != 0 || !strings.Contains(a.Stdout(), "saved") {
				t.Errorf("shard run exited with %d and printed %q, want 0 and a checkpoint:\n%s", code, a.Stdout(), a.Output())
			}
			b.WaitPIDs(1)
			g.stop(b, syscall.SIGTERM)
		})
	}
}

func TestShardRunDrainEndsBeforeNextOwnerStarts(t *testing.T) {
	t.Parallel()
	for name, script := range drainers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newShardGroup(t, 1)
			a := g.start("a", script, "--ttl", "5s", "--drain", "1h")
			beginDrain(t, a)
			check(t, os.WriteFile(filepath.Join(g.dir, "0"), fmt.Appendln(nil, a.PIDs()[0]), 0o600))
			b := g.start("b", checksOwner)
			g.awaitListing("1 moving")
			check(t, a.Signal(syscall.SIGSTOP)) // only the watchdog can end the drain
			b.WaitPIDs(shardProcesses)
			check(t, a.Signal(syscall.SIGCONT))
			g.stop(b, syscall.SIGTERM)
			g.checkNoOverlap()
		})
	}
}

func TestShardRunOutageOverridesDrain(t *testing.T) {
	t.Parallel()
	for name, script := range drainers {
		for _, draining := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/draining=%t", name, draining), func(t *testing.T) {
				t.Parallel()
				n, env := newNode(t)
				g := &shardGroup{t: t, env: env, count: 1}
				w := g.start("a", script, "--ttl", "5s", "--grace", "1s", "--drain", "1h")
				w.WaitPIDs(1)
				if draining {
					beginDrain(t, w)
				}
				check(t, n.Signal(syscall.SIGSTOP))
				g.awaitRunning(w, 0)
				testenv.Eventually(t, "the shard's error", func() bool { return strings.Contains(w.Output(), "shard=0") })
				w.Kill()
				check(t, n.Signal(syscall.SIGCONT))
				if got := w.Stdout(); name == "command" && got != "term\n" {
					t.Errorf("the command printed %q, want one SIGTERM before SIGKILL", got)
				}
			})
		}
	}
}

func TestShardRunReportsFailingCommand(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 3)
	w := g.start("a", `[ $COORDD_SHARD != 1 ] || exit 7; echo $$ >> pids; exec sleep 1000`, "--ttl", "5s")
	g.awaitListing(`(?s)state: DEGRADED.*failing +a +1\n.*\n1 +a +"the command exited with code 7"`)
	g.awaitListing(`"failures":\[\{"shard":1,"error":"the command exited with code 7"\}\]`, "-o", "json")
	g.awaitRunning(w, 2)
	check(t, w.Signal(syscall.SIGKILL))
	g.awaitListing(`state: DOWN - .*\nrecorded count: 3\n\nCRASHED +WORKER\n2\S+ +a\n`)
}

func TestShardRunReportsCommandThatCannotStartYet(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 1)
	// Linux rejects the execution of a file that is open for writing.
	f, err := os.OpenFile(filepath.Join(g.dir, "consume"), os.O_CREATE|os.O_WRONLY, 0o700)
	check(t, err)
	_, err = f.WriteString("#!/bin/sh\necho $$ >> pids\nexec sleep 1000\n")
	check(t, err)
	w := clitest.StartJob(t, g.env, "coordd", "shard", "run", "g", "--count", "1", "--worker", "a", "--", f.Name())
	g.awaitListing(`\n0 +a +"failed to start the command: text file busy"`)
	check(t, f.Close())
	w.WaitPIDs(1)
	g.stop(w, syscall.SIGTERM)
}

func TestShardRunLingeringRestartMovesNoShard(t *testing.T) {
	t.Parallel()
	const script = `echo $$ >> pids; exec sleep 1000`
	g := newShardGroup(t, 4)
	a := g.start("a", script, "--linger", "10m")
	a.WaitPIDs(4)
	b := g.start("b", script)
	b.WaitPIDs(2)
	g.stop(a, syscall.SIGTERM)
	g.awaitListing(`unowned +- +- +a `, "--all")
	a = g.start("a", script, "--linger", "10m")
	a.WaitPIDs(2)
	g.awaitOwners(map[string]int{"a": 2, "b": 2})
	if n := len(b.PIDs()); n != 2 {
		t.Errorf("worker b started %d commands, want 2:\n%s", n, b.Output())
	}
	g.stop(a, syscall.SIGTERM)
	g.stop(b, syscall.SIGTERM)
}

func TestShardRunDoesNotLingerAfterStartFailure(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 2)
	path := filepath.Join(g.dir, "consume")
	check(t, os.WriteFile(path, []byte("#!/missing/interpreter\n"), 0o700))
	a := clitest.StartJob(t, g.env, "coordd", "shard", "run", "g", "--count", "2", "--worker", "a",
		"--linger", "1h", "--", path)
	code := a.Code()
	if code != 127 {
		t.Fatalf("shard run exited with %d, want 127:\n%s", code, a.Output())
	}
	g.awaitListing("state: DOWN")
	b := g.start("b", `echo $$ >> pids; exec sleep 1000`)
	b.WaitPIDs(2)
	g.stop(b, syscall.SIGTERM)
}
