package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// fakeLock is a lock that expires or is lost as configured by the environment.
type fakeLock struct {
	ctx context.Context
	end atomic.Pointer[time.Time] // nil while the lock is renewed
}

func (f *fakeLock) Context() context.Context { return f.ctx }

func (f *fakeLock) Remaining() time.Duration {
	if f.ctx.Err() != nil {
		return 0
	}
	if end := f.end.Load(); end != nil {
		return max(time.Until(*end), 0)
	}
	return time.Hour
}

// whenExists calls fn once the file named by an environment variable exists.
func whenExists(variable string, fn func()) {
	name := os.Getenv(variable)
	if name == "" {
		return
	}
	go func() {
		if testenv.Poll(name, func() error { _, err := os.Stat(name); return err }) == nil {
			fn()
		}
	}()
}

// fakeProc changes how the fake lock reads /proc, on platforms that have it.
var fakeProc = func() {}

// runFakeLock is a program that runs its arguments under a fake lock. It reads these variables:
//
//	FAKE_OUTAGE    renewals fail once this file appears
//	FAKE_LEFT      time from then until the lock expires
//	FAKE_LOST      the lock is lost when this file appears
//	FAKE_GRACE     time between SIGTERM and SIGKILL (default 100ms)
//	FAKE_KEEP      if set, the command continues after the lock is lost
//	FAKE_WATCHDOG  if set, start a watchdog
//	FAKE_OTHER     treat processes with this name as another user's
//	FAKE_LINGER    how long orphans have to exit by themselves (default: as shipped)
//	FAKE_DAEMONS   if set, behave like --keep-daemons
//
// It exits with the command's exit code, and writes "lost" to stderr if the lock was lost.
func runFakeLock() {
	d := func(name string, def time.Duration) time.Duration {
		v, err := time.ParseDuration(os.Getenv(name))
		if err != nil {
			return def
		}
		return v
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	l := &fakeLock{ctx: ctx}
	whenExists("FAKE_OUTAGE", func() {
		end := time.Now().Add(d("FAKE_LEFT", 0))
		l.end.Store(&end)
		time.AfterFunc(time.Until(end), func() { cancel(errors.New("lock expired")) })
	})
	whenExists("FAKE_LOST", func() { cancel(errors.New("another session acquired it")) })
	fakeProc()
	sigs := make(chan os.Signal, 16)
	signal.Notify(sigs, ForwardedSignals()...)
	path, err := exec.LookPath(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(127)
	}
	o := Options{Path: path, Argv: os.Args[1:], Env: os.Environ(), Grace: d("FAKE_GRACE", 100*time.Millisecond),
		KeepOnLost: os.Getenv("FAKE_KEEP") != "", KeepDaemons: os.Getenv("FAKE_DAEMONS") != "", Warn: func(f string, a ...any) { fmt.Fprintf(os.Stderr, f+"\n", a...) }}
	o.linger = d("FAKE_LINGER", 0)
	if other := os.Getenv("FAKE_OTHER"); other != "" {
		o.kill = func(pid int, s syscall.Signal) error { return killOwn(pid, s, other) }
	}
	if os.Getenv("FAKE_WATCHDOG") != "" {
		run := NewRunID()
		o.Env = append(o.Env, EnvRun+"="+run)
		o.Watchdog = exec.Command("watchdog", run)
	}
	end, err := Run(l, o, sigs)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(126)
	}
	if end.Lost {
		fmt.Fprintln(os.Stderr, "lost")
	}
	os.Exit(end.Code)
}

// killOwn is like kill(2), but treats processes named other as belonging to another user.
func killOwn(pid int, s syscall.Signal, other string) error {
	to := []int{pid}
	if pid < 0 {
		to = slices.DeleteFunc(descendants(0), func(p int) bool {
			group, err := syscall.Getpgid(p)
			return err != nil || group != -pid
		})
	}
	reached, err := false, syscall.ESRCH
	for _, p := range to {
		if is, _ := readProcess(p); is.name == other {
			err = syscall.EPERM
		} else if syscall.Kill(p, s) == nil {
			reached = true
		}
	}
	if reached {
		return nil
	}
	return err
}
