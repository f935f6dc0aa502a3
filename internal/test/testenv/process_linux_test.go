package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
)

// Go never ends the main thread, so the test's goroutine must not run there.
func init() { runtime.LockOSThread() }

func TestProcessOutlivesCallersThread(t *testing.T) {
	var p *Process
	var thread int
	launched := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread exits with this goroutine
		thread = syscall.Gettid()
		var err error
		p, err = Launch(childCommand("serve"), filepath.Join(t.TempDir(), "log"))
		launched <- err
	}()
	Must(t, <-launched)
	defer p.Kill()
	Eventually(t, "the thread to exit", func() bool {
		_, err := os.Stat(fmt.Sprint("/proc/self/task/", thread))
		return err != nil
	})
	Eventually(t, "the child's output or exit", func() bool { return p.Output() != "" || !p.Running() })
	if err := p.Stop(); err != nil {
		t.Errorf("Stop returned %v, want a clean exit", err)
	}
}

func TestProcessSignalWaitsForStop(t *testing.T) {
	p := Start(t, exec.Command("sh", "-c", "echo ready; while :; do :; done"))
	Eventually(t, "the shell's start", func() bool { return p.Output() != "" })
	for range 100 {
		Must(t, p.Signal(syscall.SIGSTOP))
		if err := p.checkStopped(); err != nil {
			t.Fatalf("Signal(SIGSTOP) returned while %v, want a stopped process", err)
		}
		Must(t, p.Signal(syscall.SIGCONT))
	}
}
