package clitest

import (
	"bytes"
	"context"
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

// Main is the body of TestMain. It puts programs on the PATH, together with "detach".
func Main(m *testing.M, programs map[string]func()) {
	// By default a program built with the race detector sleeps for a second before it exits.
	if err := os.Setenv("GORACE", strings.TrimSpace(os.Getenv("GORACE")+" atexit_sleep_ms=0")); err != nil {
		panic(err)
	}
	// Under nohup SIGHUP is ignored, and child processes would inherit that. A caught signal is
	// reset to its default in them.
	if strings.HasSuffix(os.Args[0], ".test") { // not one of the programs
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	programs["detach"] = runDetach
	testscript.Main(m, programs)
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

// Coordd runs a command to completion and returns its output and exit code.
func Coordd(t *testing.T, env []string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "coordd", args...)
	cmd.Env = env
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return out.String(), errOut.String(), cmd.ProcessState.ExitCode()
}

// ClientEnv returns an environment in which commands connect to NATSURL, with a request timeout
// that does not expire on a busy machine.
func ClientEnv(natsURL string) []string {
	return append(os.Environ(), "COORDD_NATS_URL="+natsURL, "COORDD_TIMEOUT="+testenv.Timeout.String())
}

// ExitCode waits for p to exit and returns its exit code, or -1 if a signal killed it.
func ExitCode(t *testing.T, p *testenv.Process) int {
	t.Helper()
	if err := p.Wait(); p.Running() {
		t.Fatal(err)
	}
	return p.ExitCode()
}

// Alive reports whether a process runs; a zombie does not.
func Alive(pid int) bool {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return false
	}
	rest := string(b)[strings.LastIndexByte(string(b), ')')+1:]
	f := strings.Fields(rest)
	return len(f) > 0 && f[0] != "Z" && f[0] != "X"
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
