package cli

import (
	"log"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestMain(m *testing.M) {
	// A program with the race detector sleeps for a second before it ends, unless told otherwise: once for each command.
	if err := os.Setenv("GORACE", strings.TrimSpace(os.Getenv("GORACE")+" atexit_sleep_ms=0")); err != nil {
		panic(err)
	}
	// Under nohup a hangup is ignored, and every program that is started from here would ignore it too. A
	// signal that is caught begins anew in them.
	if strings.HasSuffix(os.Args[0], ".test") { // not one of the commands below
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	testscript.Main(m, map[string]func(){
		"coordd":   func() { os.Exit(runCoordd()) },
		"detach":   runDetach,
		"fakelock": runFakeLock,
		"living":   runLiving,
		"hanging":  runHanging,
		"latedev":  runLateDev,
	})
}

// runDetach runs its arguments in a new session, like setsid(1), which is not a POSIX utility.
func runDetach() {
	path, err := exec.LookPath(os.Args[1])
	if err == nil {
		_, err = syscall.Setsid()
	}
	if err == nil {
		err = syscall.Exec(path, os.Args[1:], os.Environ())
	}
	log.Fatal(err)
}

// testNode is a running `coordd serve`.
type testNode struct {
	testenv.Node
	*testenv.Process
}

// startNode runs a single-node cluster with extra flags and waits until the node is ready.
func startNode(t *testing.T, flags ...string) testNode {
	t.Helper()
	n := testenv.NewNode(t, "n1")
	return testNode{n, n.Start(t, "coordd", flags...)}
}

// newNode starts a node for a Go test and returns the environment of commands that use it.
func newNode(t *testing.T) (testNode, []string) {
	t.Helper()
	n := startNode(t)
	return n, clientEnv(n.NATSURL())
}

// clientEnv returns an environment in which commands connect to NATSURL, with a request timeout
// that does not expire on a busy machine.
func clientEnv(natsURL string) []string {
	return append(os.Environ(), "COORDD_NATS_URL="+natsURL, "COORDD_TIMEOUT="+testenv.Timeout.String())
}

// exitCodeOf waits for p to exit and returns its exit code, or -1 if a signal killed it.
func exitCodeOf(t *testing.T, p *testenv.Process) int {
	t.Helper()
	if err := p.Wait(); p.Running() {
		t.Fatal(err)
	}
	return p.ExitCode()
}

// alive reports whether a process runs; a zombie does not.
func alive(pid int) bool {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return false
	}
	rest := string(b)[strings.LastIndexByte(string(b), ')')+1:]
	f := strings.Fields(rest)
	return len(f) > 0 && f[0] != "Z" && f[0] != "X"
}

// check ends a test for an error.
func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
