package exchange

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/transport"
)

// Admits reports whether a caller that was admitted may stay when this is the list of peers.
func Admits(peers []transport.Peer, caller transport.Identity) bool {
	i := slices.IndexFunc(peers, func(p transport.Peer) bool { return p.ID == caller.Member })
	if i < 0 {
		return len(peers) == 0
	}
	return peers[i].Takes(caller.Incarnation)
}

// Wait reports whether the group ended before the context.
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

// WaitLast is Wait when everything is cut: only a handler that blocks can hold the group up, and when the context is over
// before, the others get a moment.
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
