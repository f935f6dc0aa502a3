package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// limitWorker is gocron's private function that runs the jobs of a scheduler with a limit.
const limitWorker = "limitModeRunner"

// occupiesLimitedSlot reports whether the caller runs in a worker of gocron.WithLimitConcurrentJobs.
// gocron has no API for this. Only an error frees a slot, and the listeners of a scheduler without a
// limit do not expect that error.
func occupiesLimitedSlot() bool { return calledBy(limitWorker) }

func calledBy(function string) bool {
	var callers [16]uintptr
	count := runtime.Callers(0, callers[:])
	frames := runtime.CallersFrames(callers[:count])
	for {
		frame, more := frames.Next()
		if strings.HasSuffix(frame.Function, "."+function) {
			return true
		}
		if !more {
			return false
		}
	}
}

// warnIfLimitIsUndetectable only warns, because each run still completes once.
var warnIfLimitIsUndetectable = sync.OnceFunc(func() {
	if err := checkLimitWorker(occupiesLimitedSlot); err != nil {
		slog.Warn("coordd: with this version of gocron, a job that waits for its lock may keep its slot of "+
			"WithLimitConcurrentJobs; build with gocron v2.23.2", "error", err)
	}
})

// checkLimitWorker calls detect from the locker of a temporary scheduler with a limit.
func checkLimitWorker(detect func() bool) (err error) {
	s, err := gocron.NewScheduler(gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Shutdown()) }()
	probe := probeLocker{detect: detect, result: make(chan bool, 1)}
	_, err = s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), gocron.NewTask(func() {}),
		gocron.WithDistributedJobLocker(probe))
	if err != nil {
		return err
	}
	s.Start()
	select {
	case detected := <-probe.result:
		if !detected {
			return fmt.Errorf("the function %s does not call the locker", limitWorker)
		}
		return nil
	case <-time.After(5 * time.Second):
		return errors.New("timed out waiting for a test job to start")
	}
}

type probeLocker struct {
	detect func() bool
	result chan bool
}

func (p probeLocker) Lock(context.Context, string) (gocron.Lock, error) {
	p.result <- p.detect()
	return nil, ErrStandby
}
