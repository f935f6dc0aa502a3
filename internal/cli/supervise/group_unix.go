//go:build unix

package supervise

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// event is what happened to the command: it stopped by a signal, or ended.
type event struct {
	stopped unix.Signal
	code    int
}

// group is a running command with everything that it starts.
type group struct {
	pid         int
	watchdogPID int // 0: none
	events      chan event
	tty         *terminal // nil: none
	watchdog    *Watchdog
	session     int // -1: all sessions; else what is in others is left alone
	kill        func(pid int, s unix.Signal) error
}

// startGroup starts the command in a new process group, in the terminal's foreground if this process was.
//
// The parent-death signal is bound to the thread that forks, so the goroutine that starts the command keeps
// its thread for as long as the command lives. It also waits for every child, because a subreaper inherits
// the orphans of the command.
func startGroup(o Options) (*group, error) {
	becomeSubreaper()
	p := &group{events: make(chan event, 8), tty: openTerminal(), session: -1, kill: o.kill}
	if p.kill == nil {
		p.kill = unix.Kill
	}
	if o.KeepDaemons {
		p.session, _ = unix.Getsid(0) // it never fails for the process itself
	}
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := p.start(o)
		started <- err
		if err == nil {
			p.wait()
		}
	}()
	if err := <-started; err != nil {
		p.release()
		return nil, err
	}
	return p, nil
}

func (p *group) start(o Options) error {
	attr := &os.ProcAttr{Env: o.Env, Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}}
	attr.Sys = ChildAttributes()
	attr.Sys.Setpgid = true
	if p.tty.shouldHandOver() {
		attr.Sys.Foreground, attr.Sys.Ctty = true, p.tty.fd()
	}
	if o.Watchdog != nil {
		var err error
		if p.watchdog, err = startWatchdog(o.Watchdog); err != nil {
			return err
		}
		p.watchdogPID = p.watchdog.pid
	}
	proc, err := os.StartProcess(o.Path, o.Argv, attr)
	if errors.Is(err, unix.ENOEXEC) && isScript(o.Path) { // without a first line that says by what it runs: as a shell does it
		proc, err = os.StartProcess("/bin/sh", append([]string{"sh", o.Path}, o.Argv[1:]...), attr)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotStarted, err)
	}
	p.pid = proc.Pid
	p.watchdog.watch(p.pid, o.KeepDaemons)
	// From here on, and not earlier, because the command would inherit it.
	p.tty.ignoreOutputStop()
	return proc.Release()
}

// wait collects the command and every orphan of it until none is left.
func (p *group) wait() {
	for {
		var ws unix.WaitStatus
		pid, err := unix.Wait4(-1, &ws, unix.WUNTRACED, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return // ECHILD
		}
		if pid != p.pid {
			continue
		}
		switch {
		case ws.Stopped():
			p.events <- event{stopped: ws.StopSignal()}
		case ws.Exited():
			p.events <- event{code: ws.ExitStatus()}
		case ws.Signaled():
			p.events <- event{code: 128 + int(ws.Signal())}
		}
	}
}

// release gives the terminal back and lets the watchdog go.
func (p *group) release() {
	p.tty.reclaim()
	p.tty.close()
	p.watchdog.Release()
}

// signal sends a signal to the command's process group.
func (p *group) signal(s unix.Signal) {
	_ = p.kill(-p.pid, s) // ESRCH: it has ended
}

// signalAll sends a signal to the group and to what left it.
func (p *group) signalAll(s unix.Signal) {
	p.signal(s)
	for _, pid := range p.remaining() {
		_ = p.kill(pid, s) // ended meanwhile, or another user's
	}
}

// killLimit bounds the wait for killed processes to disappear; one in an uninterruptible call can't.
const killLimit = 3 * time.Second

// killAll ends the group and everything that descends from it, also what made a session of its own.
func (p *group) killAll() {
	limit := time.Now().Add(killLimit)
	for {
		p.signalAll(unix.SIGKILL)
		if !p.anyLeft() || time.Now().After(limit) {
			return
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// forward passes a signal that this process got on to the command.
func (p *group) forward(s os.Signal) {
	sig, ok := s.(unix.Signal)
	if !ok {
		return
	}
	if sig == unix.SIGCONT {
		p.tty.handOver(p.pid)
	}
	p.signal(sig)
}

// stoppedBy does job control: a command that stopped because it is not in the foreground gets it if we
// have it; one that was stopped by the user stops us too, so that the shell is back. We do not renew the
// lock while stopped: who stops a command for longer than the TTL loses the lock, and the watchdog ends the command.
func (p *group) stoppedBy(s unix.Signal) {
	switch {
	case (s == unix.SIGTTIN || s == unix.SIGTTOU) && p.tty.handOver(p.pid):
		p.signal(unix.SIGCONT)
	case (s == unix.SIGTTIN || s == unix.SIGTTOU) && p.tty != nil && hasJobControlShell():
		_ = unix.Kill(0, unix.SIGTTIN) // the shell shows a background job that waits for the terminal; fg continues both
	case p.tty.reclaim():
		if !hasJobControlShell() { // nobody would ever continue us, nor the command
			p.forward(unix.SIGCONT)
			return
		}
		_ = unix.Kill(0, unix.SIGTSTP) // SIGCONT comes through forward
	}
}

// isScript tells a text from a program for another machine, as shells do.
func isScript(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 80)
	n, _ := f.Read(head) // nothing can be read: an empty script
	return !bytes.Contains(head[:n], []byte{0})
}
