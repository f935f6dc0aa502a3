package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

// shardGroup starts the workers of one group. Their commands share the directory $SHARED.
type shardGroup struct {
	t     *testing.T
	env   []string
	dir   string
	count int
}

func newShardGroup(t *testing.T, count int) *shardGroup {
	t.Helper()
	_, env := newNode(t)
	dir := t.TempDir()
	return &shardGroup{t, append(env, "SHARED="+dir), dir, count}
}

// start starts a worker whose command is a shell script. The default TTL is so long that only a
// release can move a shard.
func (g *shardGroup) start(name, script string, flags ...string) *clitest.Job {
	g.t.Helper()
	args := []string{"coordd", "shard", "run", "g", "--count", strconv.Itoa(g.count), "--worker", name, "--ttl", "10m", "--grace", "200ms"}
	return clitest.StartJob(g.t, g.env, slices.Concat(args, flags, []string{"--", "sh", "-c", script})...)
}

// shardProcesses is the number of processes that checksOwner starts, including the shell.
const shardProcesses = 3

// checksOwner is a command that records every process of the shard's earlier owners that is still
// running. The command then starts a process in its group and a daemon, and all three ignore SIGTERM.
const checksOwner = `trap '' TERM
list=$SHARED/$COORDD_SHARD
if [ -s $list ]; then living $list >> $SHARED/overlap; fi
record() { echo $1 >> $list; echo $1 >> pids; }
sleep 1000 & record $!
(detach sleep 1000 & record $!)
record $$
exec sleep 1000`

// awaitOwners waits until the workers own the given numbers of shards, and no other shard is owned.
func (g *shardGroup) awaitOwners(want map[string]int) {
	g.t.Helper()
	check(g.t, testenv.Poll(fmt.Sprint("the owners ", want), func() error {
		out, errOut, _ := clitest.Coordd(g.t, g.env, "shard", "ls", "g", "-o", "json")
		var doc struct{ Shards []struct{ Owner string } }
		if err := json.Unmarshal([]byte(out), &doc); err != nil {
			return fmt.Errorf("%w: %s", err, errOut)
		}
		got := make(map[string]int)
		for _, s := range doc.Shards {
			got[s.Owner]++
		}
		if delete(got, ""); fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("the owners are %v", got)
		}
		return nil
	}))
}

// awaitRunning waits until exactly n of the worker's recorded processes are running.
func (g *shardGroup) awaitRunning(w *clitest.Job, n int) {
	g.t.Helper()
	check(g.t, testenv.Poll(fmt.Sprint(n, " running processes"), func() error {
		if pids := slices.DeleteFunc(w.PIDs(), func(pid int) bool { return !clitest.Alive(pid) }); len(pids) != n {
			return fmt.Errorf("%v are running:\n%s", pids, w.Output())
		}
		return nil
	}))
}

// stop signals a worker, which must exit with 0 and leave no process.
func (g *shardGroup) stop(w *clitest.Job, s os.Signal) {
	g.t.Helper()
	check(g.t, w.Signal(s))
	if code := w.Code(); code != 0 {
		g.t.Errorf("code %d, want 0:\n%s", code, w.Output())
	}
	w.AllEnded(w.PIDs())
}

// checkNoOverlap requires that a shard changed owners, and that no earlier process was running then.
func (g *shardGroup) checkNoOverlap() {
	g.t.Helper()
	if b, err := os.ReadFile(filepath.Join(g.dir, "overlap")); err != nil || len(b) > 0 {
		g.t.Errorf("processes that outlived their shard: %q, %v", b, err)
	}
}

func TestShardRunHandsOverAfterProcessesEnd(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 4)
	a := g.start("a", checksOwner)
	a.WaitPIDs(4 * shardProcesses)
	b := g.start("b", checksOwner)
	b.WaitPIDs(2 * shardProcesses)
	g.awaitOwners(map[string]int{"a": 2, "b": 2})
	g.awaitRunning(a, 2*shardProcesses)
	if n := len(a.PIDs()); n != 4*shardProcesses {
		t.Errorf("worker a started %d processes, so a shard that stayed was restarted:\n%s", n, a.Output())
	}
	g.stop(a, syscall.SIGTERM)
	if !strings.Contains(a.Output(), "did not exit within 200ms of SIGTERM") {
		t.Errorf("no warning about --grace:\n%s", a.Output())
	}
	g.awaitRunning(b, 4*shardProcesses)
	g.stop(b, os.Interrupt)
	g.awaitOwners(nil)
	g.checkNoOverlap()
}

// The second orphan has neither the command's process group nor its environment.
func TestShardRunRestartsCommandAfterItsOrphansEnd(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 1)
	w := g.start("a", `trap '' TERM
if [ -s pids ]; then living pids >> $SHARED/overlap; fi
echo $COORDD_FENCE >> fences
if [ $(wc -l < fences) -ge 3 ]; then echo $$ >> pids; exec sleep 1000; fi
rm -f ready
detach sleep 1000 & echo $! >> pids
detach env -i /bin/sh -c ': > ready; while :; do sleep 0.05; done' & echo $! >> pids
until [ -e ready ]; do sleep 0.01; done
exit 7`)
	w.WaitPIDs(5)
	g.stop(w, syscall.SIGTERM)
	g.checkNoOverlap()
	if n := strings.Count(w.Output(), `error="the command exited with code 7"`); n != 2 {
		t.Errorf("%d restart messages, want 2:\n%s", n, w.Output())
	}
	b, err := os.ReadFile(filepath.Join(w.Dir, "fences"))
	check(t, err)
	if fences := slices.Compact(strings.Fields(string(b))); len(fences) != 3 {
		t.Errorf("got the fencing tokens %q, want 3 different ones", b)
	}
}

func TestShardRunForwardsSignalsAndWaitsForGrace(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 2)
	w := g.start("a", `trap 'echo usr1' USR1
trap 'echo term; until [ -e finish ]; do sleep 0.02; done; exit' TERM
echo $$ >> pids
while :; do sleep 0.02; done`, "--grace", "5m")
	w.WaitPIDs(2)
	for _, s := range []syscall.Signal{syscall.SIGUSR1, syscall.SIGTERM} {
		lines := strings.Count(w.Stdout(), "\n")
		check(t, w.Signal(s))
		testenv.Eventually(t, "both commands handle the signal", func() bool { return strings.Count(w.Stdout(), "\n") == lines+2 })
	}
	g.awaitOwners(map[string]int{"a": 2})
	check(t, os.WriteFile(filepath.Join(w.Dir, "finish"), nil, 0o600))
	if code := w.Code(); code != 0 || w.Stdout() != "usr1\nusr1\nterm\nterm\n" {
		t.Errorf("code %d, output %q:\n%s", code, w.Stdout(), w.Output())
	}
	g.awaitOwners(nil)
}

func TestShardRunKilledLeavesNoProcess(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 4)
	w := g.start("a", checksOwner)
	w.WaitPIDs(4 * shardProcesses)
	check(t, w.Signal(syscall.SIGKILL))
	g.awaitRunning(w, 0)
	g.awaitOwners(map[string]int{"a": 4}) // until the TTL ends
}

func TestShardRunStopsWithoutWatchdog(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 1)
	w := g.start("a", `echo $$ >> pids; exec sleep 1000`)
	command := w.WaitPIDs(1)[0]
	killShardWatchdog(t, w, command)
	if code := w.Code(); code != exitError || !strings.Contains(w.Output(), "the watchdog process exited") {
		t.Errorf("code %d, want 1:\n%s", code, w.Output())
	}
	w.AllEnded(w.PIDs())
	g.awaitOwners(nil)
}

// killShardWatchdog kills the worker's only child other than command.
func killShardWatchdog(t *testing.T, w *clitest.Job, command int) {
	t.Helper()
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", w.PID()))
	check(t, err)
	if len(lists) == 0 {
		w.Kill()
		t.Skip("the kernel does not list children")
	}
	for _, list := range lists {
		b, _ := os.ReadFile(list) // the thread may have exited
		for field := range strings.FieldsSeq(string(b)) {
			if pid, err := strconv.Atoi(field); err == nil && pid != command {
				check(t, syscall.Kill(pid, syscall.SIGKILL))
			}
		}
	}
}

// drains is a command that handles SIGTERM by working until the file "finish" exists.
const drains = `trap 'echo term; until [ -e finish ]; do sleep 0.02; done; echo saved; exit 0' TERM
echo $$ >> pids
while :; do sleep 0.02; done`

// beginDrain stops a worker with one shard, and waits until the command drains.
func beginDrain(t *testing.T, w *clitest.Job) {
	t.Helper()
	w.WaitPIDs(1)
	check(t, w.Signal(syscall.SIGTERM))
	testenv.Eventually(t, "the command to handle SIGTERM", func() bool { return strings.Contains(w.Stdout(), "term") })
}

func checkShardLog(t *testing.T, w *clitest.Job, want string) {
	t.Helper()
	if got := w.Output(); !strings.Contains(got, want) {
		t.Errorf("shard run logged %q, want %q", got, want)
	}
}

func TestShardRunEndsDrainWithoutWatchdog(t *testing.T) {
	t.Parallel()
	g := newShardGroup(t, 1)
	w := g.start("a", drains, "--drain", "1h")
	beginDrain(t, w)
	killShardWatchdog(t, w, w.PIDs()[0])
	g.awaitOwners(nil)
	w.AllEnded(w.PIDs())
	checkShardLog(t, w, "ending the drain within 200ms (--grace)")
}

func TestShardRunReportsFailedStop(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ script, drain, want string }{
		"checkpoint": {strings.Replace(drains, "echo term", "exit 9", 1), "1h", "exited with code 9 while stopping"},
		"timeout":    {drains, "300ms", "did not exit within 300ms of SIGTERM (--drain)"},
		"orphan": {`sh -c 'trap "" TERM; echo $$ >> pids; exec sleep 1000' & wait`, "2s",
			"remaining processes were killed while stopping"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newShardGroup(t, 1)
			w := g.start("a", test.script, "--drain", test.drain)
			w.WaitPIDs(1)
			g.stop(w, syscall.SIGTERM)
			checkShardLog(t, w, test.want)
			checkShardLog(t, w, "shard=0")
		})
	}
}
