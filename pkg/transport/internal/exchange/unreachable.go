package exchange

import (
	"context"
	"sync"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/internal/queue"
)

// Outcries collects members that cannot be reached until the handler is told of them, on a goroutine of its own: the failure
// may be found within Send, whose caller holds who knows what. A member that is added twice in between is told of once. It is
// safe for concurrent use.
type Outcries struct {
	wake queue.Bell
	mu   sync.Mutex
	who  map[raft.MemberID]bool
}

// NewOutcries makes an empty collection.
func NewOutcries() *Outcries {
	return &Outcries{wake: queue.NewBell(), who: map[raft.MemberID]bool{}}
}

// Add has a member told of.
func (o *Outcries) Add(id raft.MemberID) {
	o.mu.Lock()
	o.who[id] = true
	o.mu.Unlock()
	o.wake.Ring()
}

// Run calls tell for each member that was added, until the context ends.
func (o *Outcries) Run(ctx context.Context, tell func(raft.MemberID)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.wake:
		}
		o.mu.Lock()
		who := o.who
		o.who = map[raft.MemberID]bool{}
		o.mu.Unlock()
		for id := range who {
			tell(id)
		}
	}
}
