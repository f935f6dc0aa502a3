package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// underLock starts a shell command under a fake lock; env are FAKE_ settings.
func underLock(t *testing.T, script string, env ...string) *lockedRun {
	t.Helper()
	return startLocked(t, append(os.Environ(), env...), "fakelock", "sh", "-c", script)
}

// startLocked starts fakelock or coordd in a new directory.
func startLocked(t *testing.T, env []string, args ...string) *lockedRun {
	t.Helper()
	r := &lockedRun{t: t, dir: t.TempDir()}
	out, err := os.Create(filepath.Join(r.dir, "stdout"))
	check(t, err)
	defer out.Close()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout = r.dir, env, out
	t.Cleanup(func() {
		for _, pid := range r.pids() {
			if t.Failed() { // otherwise the process has exited, and its ID may have been reused
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
	})
	r.Process = testenv.Start(t, cmd)
	return r
}

// lockedRun is a command under a lock, in a directory of its own. Output returns its stderr.
type lockedRun struct {
	*testenv.Process
	t   *testing.T
	dir string
}

// code waits for the end and returns the exit code.
func (r *lockedRun) code() int {
	r.t.Helper()
	return exitCodeOf(r.t, r.Process)
}

func (r *lockedRun) stdout() string {
	b, err := os.ReadFile(filepath.Join(r.dir, "stdout"))
	check(r.t, err)
	return string(b)
}

func (r *lockedRun) lost() bool { return strings.Contains(r.Output(), "lost\n") }

// pids are the process IDs that the command wrote into the file pids.
func (r *lockedRun) pids() (pids []int) {
	b, err := os.ReadFile(filepath.Join(r.dir, "pids"))
	if err != nil {
		return nil
	}
	for f := range strings.FieldsSeq(string(b)) {
		if n, err := strconv.Atoi(f); err == nil {
			pids = append(pids, n)
		}
	}
	return pids
}

func (r *lockedRun) waitPIDs(n int) []int {
	r.t.Helper()
	testenv.Eventually(r.t, "the command writes "+strconv.Itoa(n)+" process IDs", func() bool { return len(r.pids()) >= n })
	return r.pids()
}

func (r *lockedRun) allEnded(pids []int) {
	r.t.Helper()
	for _, pid := range pids {
		if alive(pid) {
			r.t.Errorf("process %d is left", pid)
		}
	}
}

// stubborn is a command that notes TERM in a file and goes on.
const stubborn = `trap 'echo term > term' TERM; echo $$ >> pids; while :; do sleep 0.02; done`

func TestALockThatIsGoneEndsTheCommandAtOnce(t *testing.T) {
	t.Parallel()
	r := underLock(t, `trap "" TERM; echo > gone; `+stubborn, "FAKE_LOST=gone", "FAKE_GRACE=10m")
	if code := r.code(); code != 137 || !r.lost() {
		t.Errorf("code %d, lost %v:\n%s", code, r.lost(), r.Output())
	}
	if !strings.Contains(r.Output(), "another session acquired it") {
		t.Errorf("the reason is missing: %s", r.Output())
	}
}

func TestOnLostIgnoreLetsTheCommandGoOn(t *testing.T) {
	t.Parallel()
	r := underLock(t, `echo > gone; until [ -e warned ]; do sleep 0.02; done; echo through; exit 5`, "FAKE_LOST=gone", "FAKE_KEEP=1")
	testenv.Eventually(t, "the warning", func() bool { return !r.Running() || strings.Contains(r.Output(), "the command goes on") })
	check(t, os.WriteFile(filepath.Join(r.dir, "warned"), nil, 0o600))
	if code := r.code(); code != 5 || r.stdout() != "through\n" {
		t.Errorf("code %d, stdout %q:\n%s", code, r.stdout(), r.Output())
	}
	if !strings.Contains(r.Output(), "the command goes on") {
		t.Errorf("no warning: %s", r.Output())
	}
}

// What a command leaves behind: in its group, in a session of its own, and a daemon that forked twice.
const leaves = `sleep 1000 & echo $! >> pids
detach sleep 1000 & echo $! >> pids
(detach sh -c 'echo $$ >> pids; trap "" TERM HUP; while :; do sleep 0.05; done' > /dev/null 2>&1 &)
while [ $(wc -w < pids) -lt 3 ]; do sleep 0.01; done
`

func TestNothingThatTheCommandStartedOutlivesIt(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		script string
		code   int
	}{"exit": {leaves + "exit 6", 6}, "signal": {leaves + "kill -KILL $$", 137}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := underLock(t, tc.script)
			if code := r.code(); code != tc.code {
				t.Errorf("code %d, want %d:\n%s", code, tc.code, r.Output())
			}
			if pids := r.pids(); len(pids) != 3 {
				t.Errorf("the command wrote %v", pids)
			}
			r.allEnded(r.pids())
		})
	}
}

func TestALossEndsChildrenToo(t *testing.T) {
	t.Parallel()
	r := underLock(t, leaves+stubborn, "FAKE_LOST=gone")
	pids := r.waitPIDs(4)
	check(t, os.WriteFile(filepath.Join(r.dir, "gone"), nil, 0o600))
	if code := r.code(); code != 137 || !r.lost() {
		t.Errorf("code %d:\n%s", code, r.Output())
	}
	r.allEnded(pids)
}

func TestSignalsGoToTheCommand(t *testing.T) {
	t.Parallel()
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGQUIT} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			// A number in trap works in every shell.
			r := underLock(t, `trap 'exit 42' `+strconv.Itoa(int(sig))+`; echo $$ >> pids; while :; do sleep 0.02; done`)
			r.waitPIDs(1)
			check(t, r.Signal(sig))
			if code := r.code(); code != 42 || r.lost() {
				t.Errorf("code %d, lost %v:\n%s", code, r.lost(), r.Output())
			}
		})
	}
}

func TestACommandThatDiesByAForwardedSignal(t *testing.T) {
	t.Parallel()
	r := underLock(t, leaves+`echo $$ >> pids; while :; do sleep 0.02; done`)
	pids := r.waitPIDs(4)
	check(t, r.Signal(syscall.SIGINT))
	if code := r.code(); code != 130 {
		t.Errorf("code %d, want 130:\n%s", code, r.Output())
	}
	r.allEnded(pids)
}

func TestKillingTheRunnerLeavesNothing(t *testing.T) {
	t.Parallel()
	r := underLock(t, leaves+`echo $$ >> pids; while :; do sleep 0.02; done`, "FAKE_GUARD=1")
	pids := r.waitPIDs(4)
	check(t, r.Signal(os.Kill))
	for _, pid := range pids {
		testenv.Eventually(t, "process "+strconv.Itoa(pid)+" ends", func() bool { return !alive(pid) })
	}
}

func TestTheGuardEndsItsOwnRunAlone(t *testing.T) {
	t.Parallel()
	outer, run, other := NewRunID(), NewRunID(), NewRunID()
	sleeper := exec.Command("sleep", "1000")
	sleeper.Env = []string{EnvRun + "=" + outer + ":" + run, "X=" + other}
	pid := testenv.Start(t, sleeper).PID()
	gone := exec.Command("true") // a group that has ended
	gone.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	check(t, gone.Run())
	watch := "watch " + strconv.Itoa(gone.Process.Pid) + "\n"
	for name, tc := range map[string]struct{ said, run string }{
		"a goodbye":            {watch + "done\n", run},
		"no group":             {"watch x\n", other},
		"group 1":              {"watch 1\n", other},
		"another run":          {watch, NewRunID()},
		"in another variable":  {watch, other},
		"a part of the number": {watch, run[:15]},
		"nothing":              {watch, ""},
		"a word":               {watch, "sleep"},
	} {
		err := RunWatchdog(strings.NewReader(tc.said), tc.run)
		if bad := len(tc.run) != 16; bad != (err != nil) {
			t.Errorf("%s: error %v", name, err)
		}
		if !alive(pid) {
			t.Fatalf("%s: a process of another run was ended", name)
		}
	}
	check(t, RunWatchdog(strings.NewReader(watch), run))
	testenv.Eventually(t, "the process of the run ends", func() bool { return !alive(pid) })
}
