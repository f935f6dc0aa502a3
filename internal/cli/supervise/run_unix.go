//go:build unix

package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// Hold is what the runner asks of a lock.
type Hold interface {
	// Context ends before the lock can be someone else's, or as soon as it is known to be lost.
	Context() context.Context
	// Remaining is the time until Context ends if no renewal succeeds: the deadline less the guard.
	Remaining() time.Duration
}

// ErrNotStarted says that the command could not be started: exit code 126 or 127.
var ErrNotStarted = errors.New("command not started")

// Options say how a command runs under a lock.
type Options struct {
	Noun  string   // what it runs under, if not a lock
	Path  string   // of the program
	Argv  []string // argv[0] as it was typed
	Env   []string
	Grace time.Duration // between TERM and KILL
	// MaxHoldReached reports whether the end that is near is one of the hold's own (max-hold), which no renewal moves; nil: never.
	MaxHoldReached func() bool
	// LossReason returns what the service gave as the reason of the loss, "" if nothing is known of one; nil: never.
	LossReason func() string
	// KeepOnLost lets the command go on when the lock is lost.
	KeepOnLost bool
	// KeepDaemons lets go on what the command leaves running, and what made a session of its own.
	KeepDaemons bool
	// Watchdog is started beside the command and ends what is left if this process is killed; nil: none.
	Watchdog *exec.Cmd
	Warn     func(format string, args ...any)
	// kill sends a signal; nil: as the kernel does it.
	kill func(pid int, s unix.Signal) error
}

// Result is how a command under a lock ended.
type Result struct {
	Code int  // the command's exit code, 128 + n by signal n
	Lost bool // the lock was lost, or about to be, while the command ran
	// Interrupted is true if a signal asked for the command's end.
	Interrupted bool
	// KilledOrphans is true if the command left processes running, which were then terminated.
	KilledOrphans bool
}

// pollInterval bounds how long a change of the lock's remaining time goes unseen. It also catches a machine
// that was suspended, during which timers stand still.
const pollInterval = 250 * time.Millisecond

// Run runs a command in a process group of its own until it ends, and returns only when neither
// it nor anything that it started is left. Signals from sigs, which gets those of forwarded, go to the group.
//
// While the lock is only silent (no renewal succeeds) the command goes on; the group gets TERM when grace
// is left of the lock's time, and KILL when none is left. When the lock's context ends, both come at once.
func Run(l Hold, o Options, sigs <-chan os.Signal) (Result, error) {
	p, err := startGroup(o)
	if err != nil {
		return Result{}, err
	}
	defer p.release()
	r := &runner{hold: l, o: o, p: p}
	tick := time.NewTimer(0)
	defer tick.Stop()
	done := l.Context().Done()
	for {
		select {
		case ev := <-p.events:
			if ev.stopped != 0 {
				p.stoppedBy(ev.stopped)
				continue
			}
			r.cleanUpOrphans()
			if !r.lost && l.Context().Err() != nil {
				r.lost = true
				o.Warn("the %s was lost while the command ended: %s", o.noun(), o.reason(l.Context()))
			}
			return Result{Code: ev.code, Lost: r.lost, Interrupted: r.interrupted, KilledOrphans: r.killedOrphans}, nil
		case s := <-sigs:
			if r.isDuplicate(s) {
				continue
			}
			if s == unix.SIGCONT { // what was stopped past the lock's end must not run again, not for a moment
				tick.Reset(r.check())
			}
			if !r.killed {
				p.forward(s)
				r.reportUndelivered(s)
			}
		case <-done:
			done = nil // once
			r.terminateOnLoss()
		case <-tick.C:
			tick.Reset(r.check())
		}
	}
}

// runner is the state of one command under one lock.
type runner struct {
	hold        Hold
	o           Options
	p           *group
	interrupted bool // by a signal, for the command's end
	lost        bool // TERM was sent because of the lock
	killed      bool
	killAt      time.Time // set with lost

	killedOrphans bool // see ending

	lastSignal   os.Signal // the last one that asked for an end, and when
	lastSignalAt time.Time

	warnedForeign bool          // that there are processes which can't be ended
	nextScan      time.Time     // for them
	scanInterval  time.Duration // the last time
	lastSurvivors string        // what was said last of what goes on without the lock
}

// isDuplicate reports whether a signal that asks for an end came twice at once, and notes it. `timeout` sends one to this process and one to its
// group; the command would take the second for impatience. A hangup often means something else, and each goes on.
func (r *runner) isDuplicate(s os.Signal) bool {
	r.interrupted = r.interrupted || IsStopSignal(s)
	if !IsStopSignal(s) || s == unix.SIGHUP {
		return false
	}
	if s == r.lastSignal && time.Since(r.lastSignalAt) < SignalWindow {
		return true
	}
	r.lastSignal, r.lastSignalAt = s, time.Now()
	return false
}

// check looks at the clock, ends the command if it is time, and returns when to look again.
func (r *runner) check() time.Duration {
	left := r.hold.Remaining()
	if r.o.KeepOnLost {
		return pollInterval
	}
	r.scanForeign()
	if r.killed {
		return pollInterval
	}
	if left > 0 && !r.lost {
		r.p.watchdog.setRemaining(left)
	}
	switch {
	case r.lost: // TERM was sent: a renewal that comes now is too late
		if wait := time.Until(r.killAt); wait > 0 && left > 0 {
			return min(wait, left, pollInterval)
		}
		r.kill()
		return pollInterval
	case left <= 0:
		r.terminateOnLoss()
		return pollInterval
	case left <= r.o.Grace:
		r.lost, r.killAt = true, time.Now().Add(left)
		why := "no renewal of the " + r.o.noun() + " for too long"
		if r.o.MaxHoldReached != nil && r.o.MaxHoldReached() {
			why = "the lock's time (--max-hold) is nearly over"
		}
		r.o.Warn("%s: ending the command, %s left", why, left.Round(time.Millisecond))
		r.p.signal(unix.SIGTERM)
		r.p.signal(unix.SIGCONT) // a stopped process takes TERM only then
		return min(left, pollInterval)
	}
	return min(left-r.o.Grace, pollInterval)
}

// terminateOnLoss ends the command now, because the lock is gone, and says why. Nothing left of its time is seen before its context
// tells the reason, or after.
func (r *runner) terminateOnLoss() {
	why := "the " + r.o.noun() + "'s time is over"
	if ctx := r.hold.Context(); ctx.Err() != nil {
		why = "the " + r.o.noun() + " is lost: " + r.o.reason(ctx)
	}
	if r.lost && r.killed {
		return
	}
	r.lost = true
	if r.o.KeepOnLost {
		r.o.Warn("%s; the command goes on (--on-lost ignore)", why)
		return
	}
	r.o.Warn("%s: ending the command", why)
	r.p.signal(unix.SIGTERM)
	r.kill()
}

func (r *runner) kill() {
	r.killed = true
	r.p.killAll()
	r.nextScan, r.scanInterval = time.Time{}, 2*time.Second
	r.scanForeign()
}

func (o *Options) noun() string { return cmp.Or(o.Noun, "lock") }

// reason says why the lock is lost.
func (o *Options) reason(ctx context.Context) string {
	if o.LossReason == nil {
		return LossCause(ctx, "")
	}
	return LossCause(ctx, o.LossReason())
}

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

// release gives the terminal back and lets the guard go.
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
// lock while stopped: who stops a command for longer than the TTL loses the lock, and the guard ends the command.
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

// readClock reads one of the machine's clocks.
func readClock(id int32) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(id, &ts); err != nil {
		return 0 // cannot happen: every kernel has these
	}
	return time.Duration(ts.Nano())
}
