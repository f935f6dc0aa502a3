package exchange

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/transport"
)

// Admits reports whether an admitted caller may stay connected under the given peer list. An empty
// list admits every caller only while the node has no cluster, as in transport.Admit: the last
// member of a cluster must disconnect the removed ones.
func Admits(h transport.Handler, peers []transport.Peer, caller transport.Identity) bool {
	i := slices.IndexFunc(peers, func(p transport.Peer) bool { return p.ID == caller.Member })
	if i < 0 {
		return len(peers) == 0 && h.Identity().Cluster.IsZero()
	}
	return peers[i].Takes(caller.Incarnation)
}

// Wait waits for group and reports whether it finished before ctx was canceled.
func Wait(ctx context.Context, group *sync.WaitGroup) bool {
	done := make(chan struct{})
	go func() {
		group.Wait()
		close(done)
	}()
	select {
	case <-done:
		return true
	case <-ctx.Done():
	}
	return false
}

// WaitLast is like Wait, but gives the remaining goroutines a short grace period if ctx is canceled
// first. Call WaitLast after closing all connections, when only a blocked handler can delay the
// group.
func WaitLast(ctx context.Context, group *sync.WaitGroup) error {
	if Wait(ctx, group) {
		return nil
	}
	last, end := context.WithTimeout(context.WithoutCancel(ctx), 100*time.Millisecond)
	defer end()
	if Wait(last, group) {
		return nil
	}
	return fmt.Errorf("close: %w", context.Cause(ctx))
}
