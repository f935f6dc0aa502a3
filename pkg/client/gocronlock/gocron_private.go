package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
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

// noQueue is the mode of a job without a limit or a singleton mode. Such a job has at most one timer
// whose Lock has not returned.
const noQueue gocron.LimitMode = 0

// startQueue describes the starts of one job that wait in gocron.
type startQueue struct {
	mode   gocron.LimitMode
	atMost int // 0 if gocron may have discarded the starts
}

// readQueue reads private fields, because gocron has no API for a job's mode or a singleton's queue.
// The caller must be the job's locker or task.
func readQueue(s gocron.Scheduler, id uuid.UUID) (_ startQueue, err error) {
	defer func() {
		if cause := recover(); cause != nil { // a field is missing or has another type
			err = fmt.Errorf("failed to read the queue of %T: %v", s, cause)
		}
	}()
	executor := executorOf(reflect.ValueOf(s), maxWrappers)
	if limit := executor.FieldByName("limitMode"); !limit.IsNil() {
		return limitQueue(limit.Elem(), id), nil
	}
	entry, isSingleton := pointerTo[sync.Map](executor.FieldByName("singletonRunners").Elem()).Load(id)
	if !isSingleton {
		return startQueue{mode: noQueue}, nil
	}
	runner := reflect.ValueOf(entry).Elem()
	if !runner.FieldByName("rescheduleLimiter").IsNil() {
		return startQueue{mode: gocron.LimitModeReschedule}, nil
	}
	return startQueue{mode: gocron.LimitModeWait, atMost: runner.FieldByName("in").Len()}, nil
}

func limitQueue(limit reflect.Value, id uuid.UUID) startQueue {
	mu := pointerTo[sync.Mutex](limit.FieldByName("singletonJobsMu"))
	mu.Lock()
	defer mu.Unlock()
	isSingleton := limit.FieldByName("singletonJobs").MapIndex(reflect.ValueOf(id)).IsValid()
	// While a singleton runs, the other workers discard its starts.
	discards := isSingleton && limit.FieldByName("limit").Uint() > 1
	queue := startQueue{mode: gocron.LimitMode(limit.FieldByName("mode").Int())}
	if queue.mode == gocron.LimitModeWait && !discards && limit.FieldByName("in").Len() > 0 {
		queue.atMost = math.MaxInt // the length omits the starts that other workers have just received
	}
	return queue
}

// maxWrappers ends the search in schedulers that refer to each other.
const maxWrappers = 4

// executorOf returns the executor of a scheduler, which a program's own types may wrap.
func executorOf(s reflect.Value, depth int) reflect.Value {
	schedulerType := reflect.TypeFor[gocron.Scheduler]()
	if s.Kind() == reflect.Interface {
		s = s.Elem()
	}
	s = reflect.Indirect(s)
	if s.Type().PkgPath() == schedulerType.PkgPath() {
		return s.FieldByName("exec")
	}
	for _, field := range s.Fields() {
		if depth > 0 && field.Type().Implements(schedulerType) {
			return executorOf(field, depth-1)
		}
	}
	return reflect.Value{}
}

// pointerTo returns the address of a private field, and panics unless the field has the type T.
func pointerTo[T any](field reflect.Value) *T {
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(*T)
}
