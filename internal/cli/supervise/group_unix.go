//go:build unix

package supervise

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// event reports that the command was stopped by a signal, or exited with code.
type event struct {
	stopped unix.Signal
	code    int
}

// group is a running command and its descendants.
type group struct {
	pid         int
	watchdogPID int // 0 without a watchdog
	events      chan event
	tty         *terminal // nil without a terminal
	watchdog    *Watchdog
	session     int // kill only processes in this session; -1 matches all sessions
	kill        func(pid int, s unix.Signal) error
	pool        *Pool // nil if the command is the only one of this process

	listed bool          // this process is a subreaper, and the kernel lists its children
	empty  chan struct{} // if listed, closed once the command and all its descendants have exited
}

// startGroup starts the command in a new process group, which becomes the terminal's foreground
// group if this process was in the foreground.
//
// The parent-death signal is tied to the forking thread, so the goroutine that starts the command
// stays locked to its thread while the command runs. That goroutine also reaps all children,
// because a subreaper inherits the command's orphans.
func startGroup(o Options) (*group, error) {
	p := &group{events: make(chan event, 8), tty: openTerminal(), session: -1, kill: o.kill, empty: make(chan struct{})}
	p.listed = becomeSubreaper() && childrenListed()
	if p.kill == nil {
		p.kill = unix.Kill
	}
	if o.KeepDaemons {
		p.session, _ = unix.Getsid(0) // cannot fail for the calling process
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
		attr.Sys.Foreground = true
		attr.Sys.Ctty = p.tty.fd()
	}
	if o.Watchdog != nil {
		var err error
		if p.watchdog, err = startWatchdog(o.Watchdog); err != nil {
			return err
		}
		p.watchdogPID = p.watchdog.pid
	}
	proc, err := startProcess(o, attr)
	if err != nil {
		return err
	}
	p.pid = proc.Pid
	p.watchdog.watch(p.pid, o.KeepDaemons)
	// Ignore SIGTTOU only after the fork, so that the command does not inherit the disposition.
	p.tty.ignoreOutputStop()
	return proc.Release()
}

// startProcess starts the command. Like a shell, it runs a script without a #! line with sh.
func startProcess(o Options, attr *os.ProcAttr) (*os.Process, error) {
	proc, err := os.StartProcess(o.Path, o.Argv, attr)
	if errors.Is(err, unix.ENOEXEC) && isScript(o.Path) {
		proc, err = os.StartProcess("/bin/sh", append([]string{"sh", o.Path}, o.Argv[1:]...), attr)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotStarted, err)
	}
	return proc, nil
}

// eventOf converts the status that wait4 reports for a command.
func eventOf(ws unix.WaitStatus) event {
	switch {
	case ws.Stopped():
		return event{stopped: ws.StopSignal()}
	case ws.Signaled():
		return event{code: 128 + int(ws.Signal())}
	}
	return event{code: ws.ExitStatus()}
}

// wait reaps the command and its orphans until no children remain.
func (p *group) wait() {
	for exited, watchdog := false, p.watchdogPID; ; {
		var ws unix.WaitStatus
		pid, err := unix.Wait4(-1, &ws, unix.WUNTRACED, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return // ECHILD
		}
		if !ws.Stopped() {
			if pid == p.watchdogPID {
				watchdog = 0 // a descendant may reuse the ID
			}
			exited = exited || pid == p.pid
			if exited {
				p.checkEmpty(watchdog)
			}
		}
		if pid == p.pid {
			p.events <- eventOf(ws)
		}
	}
}

// checkEmpty closes p.empty if this process has no child other than the watchdog. wait4 cannot
// report this with ECHILD, because the watchdog must outlive all other children.
//
// The result is exact. Every descendant of a subreaper is, or descends from, one of its children.
// A child stays in the kernel's list until it is reaped, and the caller is the only goroutine that
// reaps.
func (p *group) checkEmpty(watchdog int) {
	if !p.listed || p.isEmpty() {
		return
	}
	pids, ok := children(os.Getpid())
	if ok && !slices.ContainsFunc(pids, func(pid int) bool { return pid != watchdog }) {
		close(p.empty)
	}
}

// isEmpty reports whether the command and all its descendants are known to have exited.
func (p *group) isEmpty() bool {
	select {
	case <-p.empty:
		return true
	default:
		return false
	}
}

// release reclaims the terminal and releases the watchdog.
func (p *group) release() {
	p.tty.reclaim()
	p.tty.close()
	p.watchdog.Release()
}

// signal sends a signal to the command's process group.
func (p *group) signal(s unix.Signal) {
	_ = p.kill(-p.pid, s) // ESRCH if the group has exited
}

// terminate requests that the command's process group exit.
func (p *group) terminate() {
	p.signal(unix.SIGTERM)
	p.signal(unix.SIGCONT) // a stopped process handles SIGTERM only after SIGCONT
}

// signalAll signals the process group and the descendants that have left it.
func (p *group) signalAll(s unix.Signal) {
	p.signal(s)
	for _, pid := range p.remaining() {
		_ = p.kill(pid, s) // may have exited, or belong to another user
	}
}

// killLimit is how long to wait for killed processes to exit. A process in uninterruptible sleep
// may never exit.
const killLimit = 3 * time.Second

// killAll kills the group and its descendants, including those in other sessions unless KeepDaemons
// is set.
func (p *group) killAll() {
	limit := time.Now().Add(killLimit)
	for {
		p.signalAll(unix.SIGKILL)
		if !p.hasKillable() || time.Now().After(limit) {
			return
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// forward relays a signal to the command.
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

// stoppedBy implements job control for a stopped command. If the command needs the terminal and
// this process is in the foreground, stoppedBy moves the command to the foreground. If the user
// suspended the command, this process also suspends itself, so that the shell regains control. The
// lock is not renewed during the suspension: it expires after the TTL, and the watchdog kills the
// command.
func (p *group) stoppedBy(s unix.Signal) {
	switch {
	case (s == unix.SIGTTIN || s == unix.SIGTTOU) && p.tty.handOver(p.pid):
		p.signal(unix.SIGCONT)
	case (s == unix.SIGTTIN || s == unix.SIGTTOU) && p.tty != nil && hasJobControlShell():
		// The shell reports a job waiting for the terminal; fg resumes both processes.
		_ = unix.Kill(0, unix.SIGTTIN)
	case p.tty.reclaim():
		if !hasJobControlShell() { // there is no shell to resume this process or the command
			p.forward(unix.SIGCONT)
			return
		}
		_ = unix.Kill(0, unix.SIGTSTP) // forward relays the eventual SIGCONT
	}
}

// isScript distinguishes a text file from a binary for another architecture, as shells do.
func isScript(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 80)
	n, _ := f.Read(head) // an unreadable file counts as an empty script
	return !bytes.Contains(head[:n], []byte{0})
}
