package gocronlock

import (
	"testing"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestGocronLimitWorkerIsDetected(t *testing.T) {
	t.Parallel()
	if err := checkLimitWorker(occupiesLimitedSlot); err != nil {
		t.Errorf("checkLimitWorker returned %q, want nil; update limitWorker in gocron_private.go", err)
	}
	if err := checkLimitWorker(func() bool { return calledBy("renamedWorker") }); err == nil {
		t.Error("checkLimitWorker for another function returned nil, want an error")
	}
}

func TestGocronQueueIsReadable(t *testing.T) {
	t.Parallel()
	type wrapper struct{ gocron.Scheduler }
	read := func(limit []gocron.SchedulerOption, want gocron.LimitMode, opts ...gocron.JobOption) {
		s, err := gocron.NewScheduler(append(limit, gocron.WithStopTimeout(testenv.Timeout))...)
		testenv.Must(t, err)
		id := uuid.New()
		done := make(chan struct{})
		_, err = s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), gocron.NewTask(func() {
			defer close(done)
			if got, err := readQueue(&wrapper{wrapper{s}}, id); err != nil || got.mode != want {
				t.Errorf("readQueue returned %+v and %v, want mode %d; update gocron_private.go", got, err, want)
			}
		}), append(opts, gocron.WithIdentifier(id))...)
		testenv.Must(t, err)
		s.Start()
		<-done
		testenv.Must(t, s.Shutdown())
	}
	read(nil, noQueue)
	for _, mode := range []gocron.LimitMode{gocron.LimitModeWait, gocron.LimitModeReschedule} {
		read(nil, mode, gocron.WithSingletonMode(mode))
		read([]gocron.SchedulerOption{gocron.WithLimitConcurrentJobs(2, mode)}, mode, gocron.WithSingletonMode(mode))
	}
	if _, err := readQueue(wrapper{}, uuid.New()); err == nil {
		t.Error("readQueue of an unknown scheduler returned nil, want an error")
	}
}
