package exchange

import (
	"context"
	"sync"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/internal/queue"
)

// UnreachablePeers collects members that cannot be reached until the handler is told of them, on a goroutine of its own: the failure
// may be found within Send, whose caller holds who knows what. A member that is added twice in between is told of once. It is
// safe for concurrent use.
type UnreachablePeers struct {
	signal  queue.Signal
	mu      sync.Mutex
	members map[raft.MemberID]bool
}

// NewUnreachablePeers makes an empty collection.
func NewUnreachablePeers() *UnreachablePeers {
	return &UnreachablePeers{signal: queue.NewSignal(), members: map[raft.MemberID]bool{}}
}

// Add has a member told of.
func (o *UnreachablePeers) Add(id raft.MemberID) {
	o.mu.Lock()
	o.members[id] = true
	o.mu.Unlock()
	o.signal.Notify()
}

// Run calls tell for each member that was added, until the context ends.
func (o *UnreachablePeers) Run(ctx context.Context, report func(raft.MemberID)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.signal:
		}
		o.mu.Lock()
		members := o.members
		o.members = map[raft.MemberID]bool{}
		o.mu.Unlock()
		for id := range members {
			report(id)
		}
	}
}
