//go:build unix

package testenv

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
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

func TestProcessRestartSharesLog(t *testing.T) {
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

func TestProcessCleanupKillsGroup(t *testing.T) {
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
