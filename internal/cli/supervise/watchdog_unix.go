//go:build unix

package supervise

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// EnvRun is the environment variable that tags every process of a `lock run` with the run ID, so
// that the watchdog can find them. Nested runs append their IDs.
const EnvRun = "COORDD_RUN"

// Watchdog is a handle to a watchdog process. A nil Watchdog does nothing.
//
// The watchdog runs in a separate session. If `lock run` is killed with SIGKILL, the parent-death
// signal kills the command but not its descendants; the watchdog sees the pipe close without "done"
// and kills them. If `lock run` is stopped with SIGSTOP, the watchdog kills the command when the
// lock expires.
//
// The commands of a [Pool] share one watchdog process, and each has its own handle.
type Watchdog struct {
	pid     int
	process *os.Process
	pipe    *os.File
	until   time.Duration // the last deadline sent

	run  string // in a Pool, the command's run ID
	pgid int    // in a Pool, the command's process group once it has started
}

func startWatchdog(cmd *exec.Cmd) (*Watchdog, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("failed to start the watchdog: %w", err)
	}
	defer r.Close()
	cmd.Stdin = r
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		_ = w.Close()
		return nil, fmt.Errorf("failed to start the watchdog: %w", err)
	}
	return &Watchdog{pid: cmd.Process.Pid, process: cmd.Process, pipe: w}, nil
}

func (w *Watchdog) watch(pgid int, keepDaemons bool) {
	if w == nil {
		return
	}
	if keepDaemons {
		fmt.Fprintf(w.pipe, "session %d\n", pgid)
	}
	fmt.Fprintf(w.pipe, "watch %d\n", pgid)
}

// send writes one line, or returns EAGAIN if the pipe is full because the watchdog is stopped. A
// line is shorter than PIPE_BUF, so the write is atomic.
func (w *Watchdog) send(line string) error {
	conn, err := w.pipe.SyscallConn()
	if err != nil {
		return err
	}
	closed := conn.Write(func(fd uintptr) bool {
		_, err = unix.Write(int(fd), []byte(line+"\n"))
		return true
	})
	return cmp.Or(closed, err)
}

// setRemaining sends the lock's remaining time to the watchdog.
func (w *Watchdog) setRemaining(left time.Duration) {
	if w == nil {
		return
	}
	until := sinceBoot() + left
	if moved := until - w.until; w.until != 0 && moved.Abs() < watchdogPrecision {
		return
	}
	line := fmt.Sprintf("until %d", until)
	if w.run != "" {
		line = fmt.Sprintf("run %s %d %d", w.run, w.pgid, until)
	}
	if w.send(line) == nil { // otherwise the next call sends the deadline
		w.until = until
	}
}

// watchdogPrecision is the smallest deadline change that is sent to the watchdog. It is smaller
// than the safety margin of [Hold.Remaining].
const watchdogPrecision = 5 * time.Millisecond

// Release ends the watch without killing anything. The watchdog exits, unless the handle belongs to
// one command of a Pool.
func (w *Watchdog) Release() {
	switch {
	case w == nil:
	case w.run != "":
		// A watchdog that misses this line would later kill a group whose ID may have been reused.
		limit := time.Now().Add(time.Second)
		for errors.Is(w.send("forget "+w.run), unix.EAGAIN) && time.Now().Before(limit) {
			time.Sleep(10 * time.Millisecond)
		}
	default:
		// An enclosing run would count a watchdog that is still exiting as a leftover process. Any
		// error except a full pipe means that the watchdog has exited.
		if err := w.send("done"); err == nil || errors.Is(err, unix.EAGAIN) {
			_ = w.process.Kill()
			_, _ = w.process.Wait() // fails if group.wait reaps the process first
		}
		_ = w.pipe.Close()
	}
}

// runID matches a run ID of 64 random bits. The watchdog rejects any other argument, so that it
// cannot match unrelated processes.
var runID = regexp.MustCompile(`^[0-9a-f]{16}$`)

// NewRunID returns a random run ID.
func NewRunID() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return fmt.Sprintf("%x", b)
}

// RunWatchdog is the main function of the watchdog process. It kills the watched group and all of
// the run's processes if r reaches EOF without "done" or the last deadline passes. The commands of
// a Pool are nested runs, each with its own group and deadline. RunWatchdog returns an error only
// if run is not a valid run ID.
func RunWatchdog(r io.Reader, run string) error {
	if !runID.MatchString(run) {
		return fmt.Errorf("invalid run ID %q", run)
	}
	lines := make(chan string)
	go func() {
		defer close(lines)
		for sc := bufio.NewScanner(r); sc.Scan(); {
			lines <- sc.Text()
		}
	}()
	list := watchlist{own: run, session: -1, runs: map[string]watchedRun{run: {}}}
	// poll, because timers do not advance during a system suspend.
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for {
		poll.Reset(list.killExpired())
		select {
		case line, ok := <-lines:
			if !ok {
				killRuns(list.runs, list.session)
				return nil
			}
			if line == "done" {
				return nil
			}
			list.apply(line)
		case <-poll.C:
		}
	}
}

// watchedRun is what the watchdog knows about one run.
type watchedRun struct {
	pgid  int           // 0 means no group
	until time.Duration // since boot; 0 means no deadline
}

// watchlist is the state of the watchdog process.
type watchlist struct {
	own     string // the run on the watchdog's command line
	session int
	runs    map[string]watchedRun
	next    time.Duration // no deadline is earlier; 0 means that there is none
}

// apply executes one line from the supervising process.
func (l *watchlist) apply(line string) {
	command, arg, _ := strings.Cut(line, " ")
	run, w := l.own, l.runs[l.own]
	switch command {
	case "watch":
		w.pgid, _ = strconv.Atoi(arg)
	case "session":
		leader, _ := strconv.Atoi(arg)
		// On error, the command has already exited.
		if sid, err := unix.Getsid(leader); err == nil {
			l.session = sid
		}
	case "until":
		ns, _ := strconv.ParseInt(arg, 10, 64)
		w.until = time.Duration(ns)
	case "run":
		if _, err := fmt.Sscanf(arg, "%s %d %d", &run, &w.pgid, &w.until); err != nil || !runID.MatchString(run) {
			return
		}
	case "forget":
		delete(l.runs, arg)
		return
	}
	l.runs[run] = w
	l.schedule(w.until)
}

func (l *watchlist) schedule(until time.Duration) {
	if until != 0 && (l.next == 0 || until < l.next) {
		l.next = until
	}
}

// killExpired kills the runs whose deadline has passed, and returns the delay until the next check.
func (l *watchlist) killExpired() time.Duration {
	for l.next != 0 {
		now := sinceBoot()
		if l.next > now {
			return min(pollInterval, l.next-now)
		}
		l.next = 0
		expired := make(map[string]watchedRun)
		for run, w := range l.runs {
			// The commands of a Pool share a lease, and their deadlines differ only by rounding.
			// Killing them together needs one scan of /proc.
			if w.until != 0 && w.until <= now+2*watchdogPrecision {
				expired[run] = w
				l.runs[run] = watchedRun{pgid: w.pgid}
			} else {
				l.schedule(w.until)
			}
		}
		if len(expired) > 0 {
			killRuns(expired, l.session)
		}
	}
	return pollInterval
}

// killRuns kills the process groups of the runs, and all of their processes in the given session.
// Session -1 matches all sessions.
func killRuns(runs map[string]watchedRun, session int) {
	ids := make(map[string]bool)
	for limit := time.Now().Add(killLimit); ; time.Sleep(2 * time.Millisecond) {
		for run, w := range runs {
			ids[run] = true
			if w.pgid > 1 {
				_ = unix.Kill(-w.pgid, unix.SIGKILL) // may have exited already
			}
		}
		left := slices.DeleteFunc(processesOf(ids), func(pid int) bool { return !inSession(pid, session) })
		for _, pid := range left {
			_ = unix.Kill(pid, unix.SIGKILL) // may have exited already
		}
		if len(left) == 0 || time.Now().After(limit) {
			return
		}
	}
}

// KillRun kills the process group pgid, unless pgid is 0, and all of the run's processes.
func KillRun(pgid int, run string) { killRuns(map[string]watchedRun{run: {pgid: pgid}}, -1) }

// WatchdogCommand returns the command that starts this program as the watchdog of a run.
func WatchdogCommand(run string) (*exec.Cmd, error) { return SelfCommand("lock", "guard", run) }

// StartWatched starts a process that is killed when this process dies, even if the child is stopped
// at the time. The child runs in a separate session, so that a terminal cannot stop or resume it.
func StartWatched(cmd *exec.Cmd, run string) (*Watchdog, error) {
	self, err := WatchdogCommand(run)
	if err != nil {
		return nil, err
	}
	watchdog, err := startWatchdog(self)
	if err != nil {
		return nil, err
	}
	cmd.SysProcAttr = ChildAttributes()
	cmd.SysProcAttr.Setsid = true
	if err := cmd.Start(); err != nil {
		watchdog.Release()
		return nil, err
	}
	watchdog.watch(cmd.Process.Pid, false)
	return watchdog, nil
}

// Environ returns this process's environment with the variables in set overridden and the run ID
// added to [EnvRun].
func Environ(run string, set map[string]string) (env []string) {
	if outer := os.Getenv(EnvRun); outer != "" {
		run = outer + ":" + run // so that the outer run also finds these processes
	}
	set[EnvRun] = run
	for _, e := range os.Environ() {
		k, _, _ := strings.Cut(e, "=")
		if _, replaced := set[k]; !replaced {
			env = append(env, e)
		}
	}
	for k, v := range set {
		env = append(env, k+"="+v)
	}
	return env
}

// readClock reads the system clock with the given ID.
func readClock(id int32) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(id, &ts); err != nil {
		return 0 // cannot happen: all supported kernels have these clocks
	}
	return time.Duration(ts.Nano())
}
