//go:build unix

package testenv

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestMain lets the test binary act as the child process of the tests below.
func TestMain(m *testing.M) {
	switch os.Getenv("TESTENV_CHILD") {
	case "":
		os.Exit(m.Run())
	case "fail":
		fmt.Println("no such disk")
		os.Exit(3)
	case "parent":
		child := childCommand("serve")
		child.Stdout = os.Stdout
		_ = child.Run()
	case "serve":
		term := make(chan os.Signal, 1)
		signal.Notify(term, syscall.SIGTERM)
		fmt.Println("started")
		<-term
	}
}

func childCommand(role string) *exec.Cmd {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "TESTENV_CHILD="+role)
	return cmd
}

func TestPollReturnsTheLastErrorAfterTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, cause := time.Now(), errors.New("no leader")
		err := Poll("an election", func() error { return cause })
		if !errors.Is(err, cause) || !strings.Contains(err.Error(), "an election") || time.Since(start) < Timeout {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestPollChecksAgainAfterASuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		Eventually(t, "the second call", func() bool {
			time.Sleep(2 * Timeout)
			calls++
			return calls == 2
		})
	})
}

func TestStopAndRestartShareOneLog(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	for range 2 {
		p, err := Launch(childCommand("serve"), log)
		Must(t, err)
		defer p.Kill()
		Eventually(t, "the child's output", func() bool { return p.Output() != "" })
		Must(t, p.Stop())
		if p.Running() || p.ExitCode() != 0 || !strings.HasPrefix(p.Output(), "started\n") || strings.Count(p.Output(), "started") != 1 {
			t.Errorf("running %v, exit code %d, output %q", p.Running(), p.ExitCode(), p.Output())
		}
	}
}

func TestCleanupKillsTheProcessGroup(t *testing.T) {
	r, w, err := os.Pipe()
	Must(t, err)
	defer r.Close()
	Must(t, r.SetReadDeadline(time.Now().Add(Timeout)))
	t.Run("owner", func(t *testing.T) {
		cmd := childCommand("parent")
		cmd.Stdout = w
		Start(t, cmd)
		Must(t, w.Close())
		_, err := r.Read(make([]byte, 1))
		Must(t, err)
	})
	// The pipe reaches EOF only when the grandchild is gone too.
	if _, err := io.ReadAll(r); err != nil {
		t.Errorf("the grandchild outlived the test: %v", err)
	}
}

func TestWaitReadyReportsAnExit(t *testing.T) {
	p := Start(t, childCommand("fail"))
	err := WaitReady(Addresses(t, 1)[0], p)
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || !strings.Contains(err.Error(), "no such disk") {
		t.Errorf("got %v, want the exit code and the output", err)
	}
}

func TestProgramIsLinkedOnceUntilItsSourceChanges(t *testing.T) {
	p := Program{Package: ".", Dir: t.TempDir(), Flags: []string{"-trimpath"}}
	Must(t, os.WriteFile(filepath.Join(p.Dir, "go.mod"), []byte("module hello\n"), 0o600))
	build := func(text string) string {
		source := fmt.Sprintf("package main\n\nfunc main() { print(%q) }\n", text)
		Must(t, os.WriteFile(filepath.Join(p.Dir, "main.go"), []byte(source), 0o600))
		builds.Clear() // as in another test process
		path := p.Build(t)
		if out, err := exec.Command(path).CombinedOutput(); err != nil || string(out) != text {
			t.Errorf("%s printed %q (%v), want %q", path, out, err, text)
		}
		return path
	}
	if first, second := build("one"), build("one"); first != second && os.Getenv("GOCACHEPROG") == "" {
		t.Errorf("built twice: %s and %s", first, second)
	}
	build("two")
}
