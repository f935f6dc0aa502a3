package coorddtest

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// nodeName is the name of the only node.
const nodeName = "n1"

// localNode replaces a Raft node. While it is the leader, it applies proposals in order on one
// goroutine. It stores no log and reads its time from the timeline.
type localNode struct {
	sm   *service.StateMachine
	time *timeline

	mu       sync.Mutex
	work     []func()
	signalCh chan struct{}
	closed   bool
	done     chan struct{}
	busy     bool
	leads    bool
	index    uint64
	term     uint64
	leading  context.Context
	depose   context.CancelFunc
	watchers map[chan node.Event]struct{}
}

var _ service.Node = (*localNode)(nil)

func newLocalNode(sm *service.StateMachine, t *timeline) *localNode {
	n := &localNode{
		sm:       sm,
		time:     t,
		signalCh: make(chan struct{}, 1),
		done:     make(chan struct{}),
		watchers: make(map[chan node.Event]struct{}),
	}
	n.leading, n.depose = context.WithCancel(context.Background())
	n.depose()
	go n.apply()
	return n
}

// elect starts a new term with this node as leader.
func (n *localNode) elect() {
	n.mu.Lock()
	n.term++
	n.leads = true
	n.leading, n.depose = context.WithCancel(context.Background())
	n.mu.Unlock()
	ready := make(chan struct{})
	n.enqueue(func() {
		n.entry(raft.EntryNoOp, nil)
		close(ready)
	})
	<-ready
	n.notify()
}

// stepDown gives up leadership. Proposals that have not been applied are lost.
func (n *localNode) stepDown() {
	n.mu.Lock()
	n.leads = false
	n.depose()
	n.mu.Unlock()
	n.notify()
}

func (n *localNode) notify() {
	st := n.Status()
	n.mu.Lock()
	defer n.mu.Unlock()
	for w := range n.watchers {
		select {
		case w <- node.Event{
			Kind:       node.EventLeading,
			Role:       st.Role,
			Term:       st.Term,
			Leader:     st.Leader,
			LeaderName: st.LeaderName,
			Leading:    n.leads,
			Ready:      true,
		}:
		default: // the watcher already has a pending event
		}
	}
}

func (n *localNode) stop() {
	n.stepDown()
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	n.signal()
	<-n.done
}

func (n *localNode) enqueue(f func()) {
	n.mu.Lock()
	n.work = append(n.work, f)
	n.mu.Unlock()
	n.signal()
}

func (n *localNode) signal() {
	select {
	case n.signalCh <- struct{}{}:
	default:
	}
}

// apply runs queued work until the node is stopped and the queue is empty.
func (n *localNode) apply() {
	defer close(n.done)
	for {
		n.mu.Lock()
		work, closed := n.work, n.closed
		n.work = nil
		n.busy = len(work) > 0
		n.mu.Unlock()
		for _, f := range work {
			f()
		}
		if len(work) == 0 {
			if closed {
				return
			}
			<-n.signalCh
		}
	}
}

// entry applies one entry. It must run on the applier goroutine.
func (n *localNode) entry(kind raft.EntryKind, data []byte) node.Result {
	now := n.time.read()
	n.mu.Lock()
	n.index++
	e := raft.Entry{
		Index: n.index,
		Term:  n.term,
		Time:  int64(now),
		Wall:  n.time.wallAt(now).UnixNano(),
		Kind:  kind,
		Data:  data,
	}
	n.mu.Unlock()
	v, err := n.sm.Apply(e)
	if err != nil {
		panic(err) // unreachable: the service just encoded the entry
	}
	return node.Result{Index: e.Index, Term: e.Term, Value: v}
}

// applied returns the last applied index and whether more work is pending.
func (n *localNode) applied() (index uint64, more bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.index, n.busy || len(n.work) > 0
}

func (n *localNode) isLeading() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leads
}

// Submit implements service.Node.
func (n *localNode) Submit(data []byte, done func(node.Result, error)) {
	n.enqueue(func() {
		if !n.isLeading() {
			done(node.Result{}, raft.ErrLeadershipLost)
			return
		}
		done(n.entry(raft.EntryCommand, data), nil)
	})
}

// SubmitRead implements service.Node.
func (n *localNode) SubmitRead(done func(uint64, error)) {
	n.enqueue(func() {
		if !n.isLeading() {
			done(0, raft.ErrLeadershipLost)
			return
		}
		index, _ := n.applied()
		done(index, nil)
	})
}

// Inspect implements service.Node.
func (n *localNode) Inspect(f func(uint64)) bool {
	n.mu.Lock()
	closed := n.closed
	n.mu.Unlock()
	if closed {
		return false
	}
	n.enqueue(func() {
		index, _ := n.applied()
		f(index)
	})
	return true
}

// inspect runs f on the applier goroutine and waits for it to return.
func (n *localNode) inspect(f func()) {
	done := make(chan struct{})
	if n.Inspect(func(uint64) { f(); close(done) }) {
		<-done
	}
}

// LeadershipContext implements service.Node.
func (n *localNode) LeadershipContext() context.Context {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leading
}

// Events implements service.Node.
func (n *localNode) Events() (<-chan node.Event, func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := make(chan node.Event, 1)
	n.watchers[w] = struct{}{}
	return w, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.watchers, w)
	}
}

// Status implements service.Node.
func (n *localNode) Status() node.Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	st := node.Status{ID: 1, Name: nodeName, Role: raft.Follower, Term: n.term, ClusterID: raft.ClusterID{1},
		Active: raft.Configuration{Members: []raft.Member{{ID: 1, Name: nodeName, Version: n.ClusterVersion()}}}}
	if n.leads {
		st.Role = raft.Leader
		st.Leader = 1
		st.LeaderName = nodeName
	}
	return st
}

// ClusterTime implements service.Node.
func (n *localNode) ClusterTime() (int64, bool) { return int64(n.time.read()), n.isLeading() }

// ClusterVersion implements service.Node. With a single member, every version is supported.
func (n *localNode) ClusterVersion() uint32 { return math.MaxUint32 }

// LowestVersion implements service.Node.
func (n *localNode) LowestVersion() uint32 { return n.ClusterVersion() }

// Lease implements service.Node.
func (n *localNode) Lease() bool { return n.isLeading() }

// TransferLeadership implements service.Node.
func (n *localNode) TransferLeadership(context.Context, raft.MemberID) error {
	return node.ErrTransferFailed
}

// expiryOverdue reports whether an expiry is due but has not been applied yet.
func (n *localNode) expiryOverdue() (late bool) {
	n.inspect(func() {
		due, ok := n.sm.Machine().NextDue()
		late = ok && due <= int64(n.time.read()) && n.isLeading()
	})
	return late
}

// nextDue returns the cluster time of the next expiry, if it is no later than limit. Nothing
// expires without a leader.
func (n *localNode) nextDue(limit time.Duration) (at time.Duration, ok bool) {
	n.inspect(func() {
		if due, found := n.sm.Machine().NextDue(); found && due <= int64(limit) && n.isLeading() {
			at, ok = time.Duration(due), true
		}
	})
	return at, ok
}
