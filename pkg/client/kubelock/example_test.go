package kubelock_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"k8s.io/client-go/tools/leaderelection"

	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/fence"
	"github.com/coordd/coordd/pkg/client/kubelock"
)

func Example() {
	s, err := coorddtest.Start()
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	c := s.Client() // in a program: client.Connect

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	reconcile := func(ctx context.Context, hold fence.Hold) {
		fmt.Println("leading:", ctx.Err() == nil, "valid token:", fence.Validate(hold) == nil)
		stop()
	}

	lock, err := kubelock.New(c, "controllers/billing", "eu-west/billing-0")
	if err != nil {
		log.Fatal(err)
	}
	leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{
		Lock:            lock,
		LeaseDuration:   15 * time.Second,
		RenewDeadline:   10 * time.Second,
		RetryPeriod:     2 * time.Second,
		ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(ctx context.Context) {
				ctx, cancel := lock.Context(ctx)
				defer cancel()
				reconcile(ctx, fence.FromContext(ctx))
			},
			OnStoppedLeading: func() {},
		},
	})
	// Output: leading: true valid token: true
}
