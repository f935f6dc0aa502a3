//go:build unix

package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"
)

// Hold is the lock or reservation that protects a command.
type Hold interface {
	// Context is canceled before another session can acquire the lock, or as soon as the loss of
	// the lock is detected.
	Context() context.Context
	// Remaining returns the time until Context is canceled if no renewal succeeds: the deadline
	// minus the safety margin.
	Remaining() time.Duration
}

// ErrNotStarted reports that the command could not be started: exit code 126 or 127.
var ErrNotStarted = errors.New("command not started")

// Options configure [Run].
type Options struct {
	Noun  string   // names the held resource in warnings; default "lock"
	Path  string   // path of the executable
	Argv  []string // Argv[0] as the user typed it
	Env   []string
	Grace time.Duration // time between SIGTERM and SIGKILL
	// Drain, unless 0, replaces Grace when the context of [Pool.Run] ends. The command must still
	// end before its lock expires, and within Grace if the watchdog exits.
	Drain time.Duration
	// MaxHoldReached reports whether the deadline is set by --max-hold, which renewals cannot
	// extend. Optional.
	MaxHoldReached func() bool
	// LossReason returns the server's reason for the lock loss, or "". Optional.
	LossReason func() string
	// Explain adds the reason that renewals fail to an error. Optional.
	Explain func(error) error
	// KeepOnLost lets the command continue when the lock is lost.
	KeepOnLost bool
	// KeepDaemons prevents Run from killing processes that the command leaves behind, and processes
	// in other sessions.
	KeepDaemons bool
	// Watchdog kills the remaining processes if this process is killed; see [WatchdogCommand].
	// Optional.
	Watchdog *exec.Cmd
	Warn     func(format string, args ...any)

	kill   func(pid int, s unix.Signal) error // replaces kill(2) in tests
	linger time.Duration                      // replaces orphanLinger in tests
}

// Result describes how a command exited.
type Result struct {
	Code          int  // the command's exit code; 128 + n for signal n
	Lost          bool // the lock was lost or about to expire while the command ran
	Interrupted   bool // a stop signal was received
	Killed        bool // the command or its orphans did not exit in time, and received SIGKILL
	KilledOrphans bool // the command left processes running, which were then terminated
}

// pollInterval is how often Run checks the lock's remaining time. Polling also detects a system
// suspend, which pauses timers.
const pollInterval = 250 * time.Millisecond

// Run runs a command in a new process group, and returns once the command and its descendants have
// exited. It forwards the signals from sigs, which should be subscribed to [ForwardedSignals], to
// the group.
//
// While renewals fail, the command keeps running. The group receives SIGTERM when o.Grace remains
// before the lock expires, and SIGKILL at expiry. If the lock's context is canceled, the group
// receives both immediately.
func Run(l Hold, o Options, sigs <-chan os.Signal) (Result, error) {
	p, err := startGroup(o)
	if err != nil {
		return Result{}, err
	}
	defer p.release()
	return p.supervise(l, o, sigs, nil), nil
}

// supervise returns once the command and its descendants have exited. When stop is closed, the
// group receives SIGTERM, and SIGKILL after o.Drain or o.Grace.
func (p *group) supervise(l Hold, o Options, sigs <-chan os.Signal, stop <-chan struct{}) Result {
	// The first scan is delayed, because the command has not started other processes yet.
	r := &runner{hold: l, o: o, p: p, nextScan: time.Now().Add(pollInterval)}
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
				o.Warn("the %s was lost while the command was exiting: %s", o.noun(), o.reason(l.Context()))
			}
			return Result{Code: ev.code, Lost: r.lost, Interrupted: r.interrupted,
				Killed: r.killed, KilledOrphans: r.killedOrphans}
		case s := <-sigs:
			if r.isDuplicate(s) {
				continue
			}
			// A command that was suspended past the lock's expiry must never resume.
			if s == unix.SIGCONT {
				tick.Reset(r.check())
			}
			if !r.killed {
				p.forward(s)
				r.reportUndelivered(s)
			}
		case <-done:
			done = nil // handle only once
			r.terminateOnLoss()
		case <-stop:
			stop = nil // handle only once
			r.beginStop()
			tick.Reset(r.check())
		case <-tick.C:
			tick.Reset(r.check())
		}
	}
}

// runner is the state of one call to Run.
type runner struct {
	hold         Hold
	o            Options
	p            *group
	interrupted  bool // a stop signal was received
	lost         bool // the lock was lost or is about to expire
	killed       bool
	killAt       time.Time // set together with lost
	stopDeadline time.Time // end of the grace period of a requested stop; zero without a request
	draining     bool      // Drain determines stopDeadline

	killedOrphans bool // see Result

	lastSignal   os.Signal // the last stop signal
	lastSignalAt time.Time

	warnedForeign bool          // a warning about another user's processes was printed
	nextScan      time.Time     // time of the next scanForeign
	scanInterval  time.Duration // doubles after each scan
	lastSurvivors string        // the last warning about processes that outlive the lock
}

// isDuplicate records s and reports whether it repeats a stop signal within SignalWindow. `timeout`
// signals both this process and its group, and the command would interpret the second signal as a
// request to exit immediately. SIGHUP is never treated as a duplicate, because it often means
// "reload".
func (r *runner) isDuplicate(s os.Signal) bool {
	r.interrupted = r.interrupted || IsStopSignal(s)
	if !IsStopSignal(s) || s == unix.SIGHUP {
		return false
	}
	if s == r.lastSignal && time.Since(r.lastSignalAt) < SignalWindow {
		return true
	}
	r.lastSignal = s
	r.lastSignalAt = time.Now()
	return false
}

// check terminates the command if the lock is about to expire, and returns the delay until the next
// check.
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
	next := pollInterval
	if !r.stopDeadline.IsZero() {
		r.limitUnwatchedDrain()
		next = min(next, time.Until(r.stopDeadline))
		if next <= 0 {
			r.warnStopTimeout()
			r.kill()
			return pollInterval
		}
	}
	switch {
	case r.lost: // SIGTERM was already sent, so a late renewal does not help
		if wait := time.Until(r.killAt); wait > 0 && left > 0 {
			return min(wait, left, next)
		}
		r.kill()
		return pollInterval
	case left <= 0:
		r.terminateOnLoss()
		return pollInterval
	case left <= r.o.Grace:
		r.lost = true
		r.killAt = time.Now().Add(left)
		reason := "failed to renew the " + r.o.noun()
		if r.o.MaxHoldReached != nil && r.o.MaxHoldReached() {
			reason = "the lock is about to reach --max-hold"
		}
		r.o.warnUnrenewed("%s; terminating the command, %s remaining", reason, left.Round(time.Millisecond))
		if r.stopDeadline.IsZero() {
			r.p.terminate()
		}
		return min(left, next)
	}
	return min(left-r.o.Grace, next)
}

// beginStop starts the grace period of a requested stop, unless the loss of the lock already ends
// the command.
func (r *runner) beginStop() {
	if r.lost || r.hold.Context().Err() != nil {
		return
	}
	r.draining = r.o.Drain > 0
	r.stopDeadline = time.Now().Add(cmp.Or(r.o.Drain, r.o.Grace))
	r.p.terminate()
}

// limitUnwatchedDrain shortens a drain to the grace period once the watchdog has exited. The command
// would outlive its lock if this process were stopped during the drain.
func (r *runner) limitUnwatchedDrain() {
	if !r.draining || time.Until(r.stopDeadline) <= r.o.Grace {
		return
	}
	select {
	case <-r.p.pool.WatchdogExited():
		r.o.Warn("the watchdog process exited; ending the drain within %v (--grace)", r.o.Grace)
		r.draining = false
		r.stopDeadline = time.Now().Add(r.o.Grace)
	default:
	}
}

func (r *runner) warnStopTimeout() {
	const format = "the command did not exit within %v of SIGTERM (%s); killing the command"
	if r.draining {
		r.o.Warn(format, r.o.Drain, "--drain")
		return
	}
	r.o.Warn(format, r.o.Grace, "--grace")
}

// terminateOnLoss kills the command because the lock is lost, and reports the reason. Remaining can
// reach zero before or after the context is canceled, so the cause may not be available yet.
func (r *runner) terminateOnLoss() {
	reason, warn := "the "+r.o.noun()+" expired", r.o.warnUnrenewed
	if ctx := r.hold.Context(); ctx.Err() != nil {
		reason, warn = "the "+r.o.noun()+" was lost: "+r.o.reason(ctx), r.o.Warn
	}
	if r.lost && r.killed {
		return
	}
	r.lost = true
	if r.o.KeepOnLost {
		warn("%s; the command keeps running (--on-lost ignore)", reason)
		return
	}
	warn("%s; terminating the command", reason)
	r.p.signal(unix.SIGTERM)
	r.kill()
}

func (r *runner) kill() {
	r.killed = true
	r.p.killAll()
	r.nextScan = time.Time{}
	r.scanInterval = 2 * time.Second
	r.scanForeign()
}

func (o *Options) noun() string { return cmp.Or(o.Noun, "lock") }

// warnUnrenewed is like Warn, but adds the reason that renewals fail, such as a rejected login.
func (o *Options) warnUnrenewed(format string, args ...any) {
	err := fmt.Errorf(format, args...)
	if o.Explain != nil {
		err = o.Explain(err)
	}
	o.Warn("%v", err)
}

// reason describes why the lock was lost.
func (o *Options) reason(ctx context.Context) string {
	if o.LossReason == nil {
		return LossCause(ctx, "")
	}
	return LossCause(ctx, o.LossReason())
}

// LossCause describes why a lock was lost, combining the cause of its context with the reason
// reported by the server, if any.
func LossCause(ctx context.Context, reported string) string {
	err := context.Cause(ctx)
	switch {
	case err == nil:
		return "unknown reason"
	case reported == "":
		return err.Error()
	}
	return fmt.Sprintf("%v (%s)", err, reported)
}
