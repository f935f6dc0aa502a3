package gocronlock_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/gocronlock"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func ExampleNewJob() {
	service := must(coorddtest.Start())
	defer service.Close()
	c := service.Client() // in production, client.Connect
	done := make(chan bool)
	writeReport := func(ctx context.Context, due time.Time, key string, fence uint64) error {
		done <- !due.IsZero() && key != "" && fence > 0
		return nil
	}

	s := must(gocron.NewScheduler())
	defer s.Shutdown()
	job, err := gocronlock.NewJob(s, c, gocronlock.Job{
		Name:        "reports/nightly",
		Cron:        "0 2 * * *",
		Timezone:    "Europe/Berlin",
		LockOptions: []client.LockOption{client.ByTime(true)},
		Task: func(ctx context.Context, run *client.Job) error {
			return writeReport(ctx, run.ScheduledTime(), run.Key(), run.Fence())
		},
	}, gocron.WithDaylightSavingsTimePolicy(gocron.DaylightSavingsTimeRunAfterTransition))
	if err != nil {
		log.Fatal(err)
	}
	s.Start()

	if err := job.RunNow(); err != nil { // executes the latest scheduled run, unless it is complete
		log.Fatal(err)
	}
	fmt.Println("ran with a time, a key and a fencing token:", <-done)
	// Output: ran with a time, a key and a fencing token: true
}

func ExampleElector() {
	service := must(coorddtest.Start())
	defer service.Close()
	c := service.Client() // in production, client.Connect
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	poll := func(ctx context.Context, fence uint64) error {
		stop()
		return nil
	}

	elector := gocronlock.NewElector(c.Election("schedulers"))
	s := must(gocron.NewScheduler(gocron.WithDistributedElector(elector)))
	defer s.Shutdown()
	must(s.NewJob(gocron.DurationJob(time.Second), elector.Task(func(ctx context.Context, l *client.Leadership) error {
		return poll(ctx, l.Fence())
	})))
	s.Start()
	err := elector.Run(ctx, nil) // blocks until ctx is done

	fmt.Println(err)
	// Output: election "schedulers": context canceled
}
