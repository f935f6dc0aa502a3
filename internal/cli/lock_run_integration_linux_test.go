//go:build integration

package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestASilentLockSendsTermInTimeAndKillBeforeItsEnd(t *testing.T) {
	t.Parallel()
	r := underLock(t, stubborn, "FAKE_LEFT=6s", "FAKE_GRACE=2s")
	if code := r.code(); code != 137 || !r.lost() {
		t.Errorf("code %d, lost %v, want 137 and lost:\n%s", code, r.lost(), r.Output())
	}
	if _, err := os.Stat(filepath.Join(r.dir, "term")); err != nil {
		t.Error("the command never got TERM")
	}
	if !strings.Contains(r.Output(), "no renewal of the lock for too long: ending the command") {
		t.Errorf("stderr: %s", r.Output())
	}
	r.allEnded(r.pids())
}

func TestACommandThatObeysTermEndsEarly(t *testing.T) {
	t.Parallel()
	r := underLock(t, `trap 'exit 3' TERM; while :; do sleep 0.02; done`, "FAKE_LEFT=604s", "FAKE_GRACE=10m")
	if code := r.code(); code != 3 || !r.lost() {
		t.Errorf("code %d, lost %v, want the command's own code and lost:\n%s", code, r.lost(), r.Output())
	}
}

func TestKillingLockRunEndsTheCommandAndTheLockAfterItsTTL(t *testing.T) {
	t.Parallel()
	_, env := newNode(t)
	r := startLocked(t, env, "coordd", "lock", "run", "demo", "--ttl", "3s", "--", "sh", "-c", leaves+`echo $$ >> pids; while :; do sleep 0.02; done`)
	pids := r.waitPIDs(4)
	check(t, r.Signal(os.Kill))
	for _, pid := range pids {
		testenv.Eventually(t, "the command's processes end", func() bool { return !alive(pid) })
	}
	out, errOut, code := coordd(t, env, "lock", "run", "demo", "--wait", "2m", "--", "sh", "-c", "echo mine")
	if code != 0 || out != "mine\n" {
		t.Errorf("code %d: %s%s", code, out, errOut)
	}
}

func TestLockRunOutlivesSilenceAndEndsInTime(t *testing.T) {
	t.Parallel()
	n, env := newNode(t)
	r := startLocked(t, env, "coordd", "lock", "run", "demo", "--ttl", "8s", "--grace", "1s", "--timeout", "5s", "--", "sh", "-c", stubborn)
	pids := r.waitPIDs(1)
	check(t, n.Signal(syscall.SIGSTOP))
	silent := time.Now()
	code := r.code()
	took := time.Since(silent)
	check(t, n.Signal(syscall.SIGCONT))
	if code != exitLost {
		t.Errorf("code %d, want 4:\n%s", code, r.Output())
	}
	if _, err := os.Stat(filepath.Join(r.dir, "term")); err != nil {
		t.Errorf("the command never got TERM:\n%s", r.Output())
	}
	r.allEnded(pids)
	// The release can't be confirmed while the node is stopped, which takes --timeout more.
	if took < time.Second || took > testenv.Timeout {
		t.Errorf("it ended %v after the silence began", took)
	}
}

func TestAWaiterThatIsInterruptedHoldsNothing(t *testing.T) {
	t.Parallel()
	_, env := newNode(t)
	holder := startLocked(t, env, "coordd", "lock", "run", "demo", "--", "sh", "-c", `echo $$ > pids; exec sleep 1000`)
	holder.waitPIDs(1)
	waiter := startLocked(t, env, "coordd", "lock", "run", "demo", "--wait", "forever", "--", "sh", "-c", "echo never")
	testenv.Eventually(t, "the waiter is in the queue", func() bool {
		out, _, _ := coordd(t, env, "lock", "ls")
		return strings.Contains(strings.Join(strings.Fields(out), " "), "s 1 EXCLUSIVE")
	})
	check(t, waiter.Signal(syscall.SIGTERM))
	if code := waiter.code(); code != 143 || waiter.stdout() != "" {
		t.Errorf("code %d, want 143; stdout %q", code, waiter.stdout())
	}
	check(t, holder.Signal(syscall.SIGTERM))
	holder.code()
	if s := lockState(t, env, "demo"); s != "FREE" {
		t.Errorf("the lock is %s afterwards", s)
	}
}

func TestSomebodyElsesNATSIsCalledThat(t *testing.T) {
	t.Parallel()
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoSigs: true, NoLog: true})
	check(t, err)
	s.Start()
	defer s.Shutdown()
	if !s.ReadyForConnections(testenv.Timeout) {
		t.Fatal("the NATS server is not ready")
	}
	env := append(os.Environ(), "COORDD_NATS_URL="+s.ClientURL(), "COORDD_TIMEOUT=3s")
	runs := make(map[string]*lockedRun) // concurrent, because each command waits for its timeout
	for _, args := range []string{"lock get x", "lock run x -- true", "id next", "status", "seq create s", "bench --clients 1"} {
		runs[args] = startLocked(t, env, strings.Fields("coordd "+args)...)
	}
	for args, r := range runs {
		if code := r.code(); code != exitUnreachable || r.stdout() != "" || !strings.Contains(r.Output(), "no coordd is behind it") {
			t.Errorf("%s: code %d, stdout %q: %s", args, code, r.stdout(), r.Output())
		}
	}
}

// TestASecondSignalEndsANodeThatHangs sends two signals at once, as `timeout` does, which are one wish, and then more until it ends.
func TestASecondSignalEndsANodeThatHangs(t *testing.T) {
	t.Parallel()
	p := testenv.Start(t, exec.Command("hanging"))
	testenv.Eventually(t, "the node to start", func() bool { return strings.HasPrefix(p.Output(), "running\n") })
	begin := time.Now()
	check(t, p.Signal(syscall.SIGTERM))
	check(t, p.Signal(syscall.SIGINT))
	testenv.Eventually(t, "the node to begin stopping", func() bool { return slices.Contains(strings.Split(p.Output(), "\n"), "stopping") })
	testenv.Eventually(t, "the node to exit", func() bool {
		_ = p.Signal(syscall.SIGINT) // the node may have exited
		return !p.Running()
	})
	if code := p.ExitCode(); code != 128+int(syscall.SIGINT) {
		t.Errorf("code %d", code)
	}
	if took := time.Since(begin); took < SignalWindow {
		t.Errorf("it ended after %v by signals that are one wish", took)
	}
}
