//go:build unix

package testenv

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// logTail is how many lines of a process's output a failed test shows.
const logTail = 60

// Process is a child process of a test.
type Process struct {
	Cmd *exec.Cmd

	log     string
	logFrom int64 // size of the log before this process started
	done    chan struct{}
	err     error
}

// Start launches cmd and kills it when the test ends. A failed test shows the end of its output.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := Launch(cmd, filepath.Join(t.TempDir(), "log"))
	Must(t, err)
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("output of %q:\n%s", cmd.Args, p.Tail())
		}
	})
	return p
}

// Launch starts cmd; the caller must call [Process.Kill]. Stdout and stderr, unless cmd sets them,
// are appended to the file log. Unless cmd sets SysProcAttr, the process leads a new process group
// and, on Linux, dies with the test binary.
//
// Launch calls cmd.Wait, which closes the pipes of cmd.StdoutPipe before they are drained: read
// through os.Pipe instead.
func Launch(cmd *exec.Cmd, log string) (*Process, error) {
	f, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if cmd.Stdout == nil {
		cmd.Stdout = f
	}
	if cmd.Stderr == nil {
		cmd.Stderr = f
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = childAttr()
	}
	p := &Process{Cmd: cmd, log: log, logFrom: info.Size(), done: make(chan struct{})}
	started := make(chan error)
	go p.run(started)
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// run starts the process and waits for its exit. Linux sends Pdeathsig when the parent thread exits,
// so run reserves that thread: another goroutine could lock the thread and end it.
func (p *Process) run(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := p.Cmd.Start()
	started <- err
	if err == nil {
		p.err = p.Cmd.Wait()
		close(p.done)
	}
}

// PID returns the process ID.
func (p *Process) PID() int { return p.Cmd.Process.Pid }

// Done is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Signal sends a signal to the process, not to its group. On Linux, Signal waits until a SIGSTOP has
// taken effect: the other threads keep running until the thread that handles the signal gets a CPU.
func (p *Process) Signal(s os.Signal) error {
	if err := p.Cmd.Process.Signal(s); err != nil || s != syscall.SIGSTOP {
		return err
	}
	return Poll(fmt.Sprintf("%q to stop", p.Cmd.Args), p.checkStopped)
}

// checkStopped fails if /proc lists a thread that is runnable or that waits for an event.
func (p *Process) checkStopped() error {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.PID()))
	if err != nil {
		return err
	}
	for _, path := range threads {
		status, err := os.ReadFile(path)
		switch {
		case errors.Is(err, os.ErrNotExist), errors.Is(err, syscall.ESRCH): // the thread has exited
		case err != nil:
			return err
		case activeThread.Match(status):
			return fmt.Errorf("%s reports an active thread", path)
		}
	}
	return nil
}

var activeThread = regexp.MustCompile(`(?m)^State:\s[RS]`)

// Wait waits for the process to exit and returns the error of cmd.Wait. A process that is still
// running after [Timeout] is an error too; to wait longer, receive from [Process.Done] first.
func (p *Process) Wait() error {
	select {
	case <-p.done:
		return p.err
	case <-time.After(Timeout):
		return fmt.Errorf("timed out after %v waiting for %q to exit", Timeout, p.Cmd.Args)
	}
}

// ExitCode returns the exit code, or -1 if the process is running or a signal killed it.
func (p *Process) ExitCode() int {
	if p.Running() {
		return -1
	}
	return p.Cmd.ProcessState.ExitCode()
}

// Stop sends SIGTERM and waits. Stop returns an error unless the process exits with code 0.
func (p *Process) Stop() error {
	if err := p.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return p.Wait()
}

// Kill sends SIGKILL to the process, and to its group if it leads one, and waits for the exit. Kill
// does nothing once the process has exited: its ID may have been reused.
func (p *Process) Kill() {
	if a := p.Cmd.SysProcAttr; p.Running() && (a.Setsid || a.Setpgid && a.Pgid == 0) {
		_ = syscall.Kill(-p.PID(), syscall.SIGKILL)
	}
	_ = p.Cmd.Process.Kill() // fails only if the process has exited
	<-p.done
}

// Output returns what the log has received since the process started.
func (p *Process) Output() string {
	b, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(b[min(p.logFrom, int64(len(b))):])
}

// Tail returns the last lines of [Process.Output].
func (p *Process) Tail() string { return tail(p.Output()) }

func tail(text string) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-logTail):], "\n")
}
