package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
)

// Each new leader extends the session of a crashed worker, which must not make it look alive.
func TestShardsRestartedWorkerOutlastsLeaderChanges(t *testing.T) {
	const (
		ttl    = 6 * time.Second
		member = "shards/g/m/a"
	)
	s := coorddtest.New(t)
	crashed := s.Client(client.WithTTL(ttl))
	_, err := crashed.Lock(t.Context(), member)
	testenv.Must(t, err)
	defer s.Pause(crashed)()

	ctx, stop := context.WithCancel(t.Context())
	group, owned, done := s.Client().Shards("g", 1, client.ShardWorker("a")), make(chan struct{}, 1), make(chan struct{})
	go func() {
		defer close(done)
		err = group.Run(ctx, func(ctx context.Context, _ int, _ *client.Lock) error {
			owned <- struct{}{}
			<-ctx.Done()
			return nil
		})
	}()
	defer func() { stop(); <-done }()
	running := func() {
		select {
		case <-done:
			t.Fatalf("Run returned %v", err)
		default:
		}
	}
	// advance lets the worker check the old session once in each step.
	advance := func(d time.Duration) {
		for until := s.Now() + d; s.Now() < until; s.Advance(250 * time.Millisecond) {
			testenv.Eventually(t, "the worker to wait for its name", func() bool {
				running()
				return s.Queued(member) == 1
			})
		}
	}
	advance(ttl - time.Second)
	for range 3 {
		s.Failover()
		advance(time.Second)
	}
	testenv.Eventually(t, "the worker to own the shard", func() bool {
		running()
		s.Advance(250 * time.Millisecond)
		return len(owned) == 1
	})
}
