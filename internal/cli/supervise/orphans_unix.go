//go:build unix

package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// orphanLinger is how long processes may outlive the command before they count as left behind.
const orphanLinger = 100 * time.Millisecond

// cleanUpOrphans terminates the processes that the command left behind. It reports any survivors,
// because they will run without the lock.
func (r *runner) cleanUpOrphans() {
	switch {
	case r.killed || (r.lost && !r.o.KeepOnLost):
		r.p.killAll()
	case r.o.KeepDaemons || r.p.orphansExit(cmp.Or(r.o.linger, orphanLinger)):
		return
	default:
		r.terminateOrphans()
	}
	r.reportSurvivors()
}

// terminateOrphans gracefully terminates the remaining processes while the lock is still held.
func (r *runner) terminateOrphans() {
	if !r.p.hasKillable() {
		return
	}
	advice := ""
	if r.p.pool == nil {
		advice = " (use --keep-daemons to let background processes outlive the " + r.o.noun() + ")"
	}
	r.o.Warn("the command exited and left %s running; terminating before the %s is released%s",
		processNames(r.p.killable()), r.o.noun(), advice)
	r.killedOrphans = true
	r.p.signalAll(unix.SIGTERM)
	if r.stopDeadline.IsZero() { // otherwise the orphans share the command's deadline
		r.stopDeadline = time.Now().Add(r.o.Grace)
	}
	if !r.awaitOrphans() {
		r.killed = true
		r.p.killAll()
	}
}

// awaitOrphans reports whether the orphans exit before the stop deadline and the end of the lock.
// A drain can outlast the TTL, so the watchdog must keep receiving the lock's renewals.
func (r *runner) awaitOrphans() bool {
	var lost <-chan struct{}
	if !r.o.KeepOnLost {
		lost = r.hold.Context().Done()
	}
	start := time.Now()
	for r.p.hasKillable() {
		r.limitUnwatchedDrain()
		interval := 5*time.Millisecond + time.Since(start)/20 // each poll reads /proc
		wait := min(interval, pollInterval, time.Until(r.stopDeadline))
		if !r.o.KeepOnLost {
			left := r.hold.Remaining()
			r.p.watchdog.setRemaining(left)
			wait = min(wait, left, left/2+time.Millisecond) // poll again before the watchdog's deadline
		}
		if wait <= 0 {
			return false
		}
		select {
		case <-lost:
			return false
		case <-time.After(wait):
		}
	}
	return r.o.KeepOnLost || r.hold.Remaining() > 3*watchdogPrecision // otherwise the watchdog killed them
}

// orphansExit waits briefly for the remaining processes to exit, such as the other end of a pipe,
// and reports whether they have all exited.
func (p *group) orphansExit(limit time.Duration) bool {
	if p.listed {
		select {
		case <-p.empty:
			return true
		case <-time.After(limit):
			return false
		}
	}
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); time.Sleep(2 * time.Millisecond) {
		if len(p.remaining()) == 0 && errors.Is(p.kill(-p.pid, 0), unix.ESRCH) {
			return true
		}
	}
	return false
}

// scanForeign periodically checks for processes that this user cannot kill, such as those started
// by sudo, and warns about them.
func (r *runner) scanForeign() {
	now := time.Now()
	if now.Before(r.nextScan) {
		return
	}
	r.scanInterval = min(max(2*r.scanInterval, pollInterval), time.Minute)
	r.nextScan = now.Add(r.scanInterval)
	if r.killed {
		r.lastSurvivors = "" // repeat the warning
		r.reportSurvivors()
		return
	}
	if foreign := r.p.listedForeign(); len(foreign) > 0 && !r.warnedForeign {
		r.warnedForeign = true
		r.o.Warn("%s runs as another user, so coordd cannot kill it if the %s is lost; "+
			"run coordd itself under sudo instead", processNames(foreign), r.o.noun())
	}
}

// reportSurvivors warns about processes that keep running without the lock, because they cannot be
// killed or KeepDaemons is set. Consecutive identical warnings are suppressed.
func (r *runner) reportSurvivors() {
	var rest []string
	if foreign := r.p.foreign(); len(foreign) > 0 {
		rest = append(rest, fmt.Sprintf("%s cannot be killed by this user and IS STILL RUNNING WITHOUT THE %s; "+
			"kill it as its owner or as root (kill %s)",
			processNames(foreign), strings.ToUpper(r.o.noun()),
			strings.Replace(strconv.Itoa(foreign[0]), "-", "-- -", 1)))
	}
	if kept := r.p.kept(); len(kept) > 0 {
		rest = append(rest, fmt.Sprintf("%s is still running without the %s (--keep-daemons)",
			processNames(kept), r.o.noun()))
	}
	if text := strings.Join(rest, "; "); text != "" && text != r.lastSurvivors {
		r.lastSurvivors = text
		r.o.Warn("%s", text)
	}
}

// reportUndelivered warns about processes that did not receive s because this user lacks permission
// to signal them.
func (r *runner) reportUndelivered(s os.Signal) {
	sig, ok := s.(unix.Signal)
	// Skip SIGWINCH, which is informational, and SIGCONT, which is always permitted within a
	// session.
	if !ok || sig == unix.SIGWINCH || sig == unix.SIGCONT {
		return
	}
	if foreign := r.p.listedForeign(); len(foreign) > 0 {
		name := strings.TrimPrefix(unix.SignalName(sig), "SIG")
		r.o.Warn("cannot forward %s to %s, which runs as another user; send it as that user or as root (kill -%s %d)",
			name, processNames(foreign), name, foreign[0])
	}
}

// processNames formats processes for a message.
func processNames(pids []int) string {
	if len(pids) == 0 { // already exited, or not visible on this platform
		return "processes"
	}
	var out []string
	for _, pid := range pids {
		if pid < 0 {
			out = append(out, fmt.Sprintf("process group %d", -pid))
			continue
		}
		p, _ := readProcess(pid) // the name is empty if the process just exited
		out = append(out, strings.TrimSpace(fmt.Sprintf("%s (process %d)", p.name, pid)))
	}
	return strings.Join(out, ", ")
}

// remaining returns the command's running processes that must be terminated. Not all platforms can
// list them.
func (p *group) remaining() []int {
	return slices.DeleteFunc(p.descendants(), p.isKept)
}

// descendants scans for the command's running processes, unless all are known to have exited.
func (p *group) descendants() []int {
	if p.pool != nil {
		return p.pool.descendants(p)
	}
	if p.isEmpty() {
		return nil
	}
	return descendants(p.watchdogPID)
}

// isKept reports whether KeepDaemons exempts a process from termination.
func (p *group) isKept(pid int) bool { return !inSession(pid, p.session) }

// kept returns the processes in other sessions, which KeepDaemons leaves running.
func (p *group) kept() []int {
	return slices.DeleteFunc(p.descendants(), func(pid int) bool { return !p.isKept(pid) })
}

// inSession reports whether a process is in a session. Session -1 matches all sessions.
func inSession(pid, session int) bool {
	if session < 0 {
		return true
	}
	sid, err := unix.Getsid(pid)
	return err == nil && sid == session
}

// killable returns the remaining processes that this user can signal.
func (p *group) killable() []int {
	return slices.DeleteFunc(p.remaining(), func(pid int) bool { return p.kill(pid, 0) != nil })
}

// foreign returns the command's processes that this user cannot signal. If these processes cannot
// be listed (outside Linux, or when /proc hides them), it returns the negated process group ID once
// no other processes remain in the group.
func (p *group) foreign() []int { return p.foreignAmong(p.remaining()) }

// listedForeign is like foreign, but avoids a scan of /proc where possible. It can miss a process
// while others exit.
func (p *group) listedForeign() []int {
	if !p.listed {
		return p.foreign()
	}
	return p.foreignAmong(slices.DeleteFunc(listedDescendants(p.watchdogPID), p.isKept))
}

func (p *group) foreignAmong(all []int) []int {
	if len(all) == 0 {
		all = []int{-p.pid}
	}
	return slices.DeleteFunc(all, func(pid int) bool { return !errors.Is(p.kill(pid, 0), unix.EPERM) })
}

// hasKillable reports whether the command has a live process that this user can signal.
func (p *group) hasKillable() bool {
	if !descendantsKnown {
		return p.kill(-p.pid, 0) == nil
	}
	return len(p.killable()) > 0
}
