package client

import (
	"context"
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// The tests of this file run in virtual time.

func TestShardsFaultCountsAsCrashAndDoesNotLinger(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 4)
		g.start("a", nil)
		g.settle(1, time.Second)
		faulty := g.rig.connect(t).Shards("g", 4, ShardWorker("b"), ShardLinger(time.Minute))
		cause := errors.New("failed to start the command")
		for range 2 {
			ctx, stop := context.WithCancelCause(t.Context())
			err := faulty.Run(ctx, func(context.Context, int, *Lock) error {
				stop(shard.Fault{Err: cause})
				return nil
			})
			if !errors.Is(err, cause) {
				t.Errorf("Run returned %v, want %v", err, cause)
			}
			g.expectLoads(time.Second, map[string]int{"a": 4})
		}
		g.start("b", nil, ShardLinger(time.Minute))
		g.expectLoads(29*time.Second, map[string]int{"a": 4})
		g.settle(2, 2*time.Second)
	})
}

func TestShardsNilPointerErrorAffectsOnlyItsShard(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 4)
		w, log := g.startLogged("a", func(ctx context.Context, n int, _ *Lock) error {
			if n != 2 {
				<-ctx.Done()
			}
			return (*fs.PathError)(nil)
		})
		g.expectLoads(10*time.Second, map[string]int{"a": 3})
		_ = w.stop()
		log.expect(t, "*fs.PathError", "failed while stopping")
	})
}
