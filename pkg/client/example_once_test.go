package client_test

import (
	"context"
	"fmt"
	"log"
	"os/exec"
	"time"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
)

func ExampleClient_Once() {
	s, err := coorddtest.Start()
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	ctx := context.Background()
	for _, machine := range []string{"n1", "n2"} {
		c := s.Client(client.WithOwner(machine))
		r, err := c.Once(ctx, "nightly", "2026-12-22", func(ctx context.Context, l *client.Lock) error {
			if err := ctx.Err(); err != nil {
				return err // nil would mark the job as done
			}
			fmt.Println("report sent with fencing token", l.Fence())
			return nil
		})
		if err != nil {
			log.Fatal(err)
		} else if !r.Ran {
			fmt.Println("done by", r.Mark.Owner)
		}
	}
	// Output:
	// report sent with fencing token 1
	// done by n1
}

func ExampleCron() {
	s, err := coorddtest.Start()
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	ctx := context.Background()
	c := s.Client()
	report := func(context.Context, time.Time) error {
		return &exec.Error{Name: "report", Err: exec.ErrNotFound}
	}

	_, err = c.Once(ctx, "nightly", "", func(ctx context.Context, _ *client.Lock) error {
		job := client.JobFromContext(ctx)
		return report(ctx, job.ScheduledTime()) // must return ctx.Err() if it stops early
	}, client.Cron("0 2 * * *", "Europe/Berlin"), client.ByTime(true), client.MaxHold(time.Hour), client.Wait(2*time.Hour))
	fmt.Println("failed:", err != nil)

	info, err := c.JobInfo(ctx, "nightly")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(info.State, info.Cron, info.Attempts[0].Reason)
	// Output:
	// failed: true
	// FAILED 0 2 * * * *exec.Error
}
