package kubelock_test

import (
	"context"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/kubelock"
)

// stopOnLoss is the controller-runtime runnable in docs/adapters.md.
func stopOnLoss(lock *kubelock.Lock) func(context.Context) error {
	return func(ctx context.Context) error {
		held, cancel := lock.Context(ctx)
		defer cancel()
		<-held.Done()
		if ctx.Err() != nil {
			return nil // normal shutdown
		}
		return context.Cause(held)
	}
}

func TestRunnableFailsOnlyOnLoss(t *testing.T) {
	s := coorddtest.New(t)
	c := s.Client()
	lock := newLock(t, c, "a")
	testenv.Must(t, lock.Create(t.Context(), record("a")))
	results := make(chan error, 2)
	ctx, shutdown := context.WithCancel(t.Context())
	go func() { results <- stopOnLoss(lock)(ctx) }()
	go func() { results <- stopOnLoss(lock)(t.Context()) }()

	shutdown()
	testenv.Must(t, receive(t, "the shutdown", results))
	s.ExpireClient(c)
	wantError(t, "result after a loss", receive(t, "the loss", results), client.ErrSessionExpired)
}
