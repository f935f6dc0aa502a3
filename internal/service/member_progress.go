package service

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// testWriteQueueSize limits the status requests that wait for a test write.
const testWriteQueueSize = 64

// progressTracker finds the members that do not keep up with the leader's log. It measures their
// delay in time, because a stuck member of a quiet cluster lacks only a few entries.
type progressTracker struct {
	r         *leadership
	responses chan func() // each runs after a test write

	mu      sync.Mutex
	due     uint64 // the index that every member should have stored
	samples []commitSample
	overdue map[raft.MemberID]uint64 // the index of the test write that a member failed to store
}

type commitSample struct {
	at    time.Time
	index uint64
}

func newProgressTracker(r *leadership) *progressTracker {
	// A member is behind until its first acknowledgement in this term.
	return &progressTracker{
		r:         r,
		responses: make(chan func(), testWriteQueueSize),
		due:       1,
		overdue:   make(map[raft.MemberID]uint64),
	}
}

// sample records the commit index, which is due after health.MaxDelay.
func (p *progressTracker) sample(now time.Time, commit uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.samples = append(p.samples, commitSample{now, commit})
	for now.Sub(p.samples[0].at) >= health.MaxDelay {
		p.due = max(p.due, p.samples[0].index)
		p.samples = p.samples[1:]
	}
}

// behind returns the names of the members that have not stored a due entry.
func (p *progressTracker) behind(st *node.Status) (names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if st.Durable < max(p.due, p.overdue[st.ID]) {
		names = append(names, st.Name)
	}
	for _, peer := range st.Peers {
		if peer.Match < max(p.due, p.overdue[peer.ID]) && !peer.Leaving {
			names = append(names, peer.Name)
		}
	}
	slices.Sort(names)
	return names
}

// testWrite appends an entry. A member that has not stored the entry when ctx ends is behind until it
// has. A stalled disk shows only at a write, and an idle leader writes once a minute. The test omits
// the member except, and members that are out of contact or already behind. Meanwhile, the other
// voters probe their connections.
func (p *progressTracker) testWrite(ctx context.Context, except raft.MemberID) {
	s := p.r.s
	ctx, cancel := context.WithTimeout(ctx, health.MaxDelay)
	defer cancel()
	var links sync.WaitGroup
	defer links.Wait()
	tested := func(peer *node.PeerStatus) bool { return peer.ID != except && s.inContact(peer) }
	links.Go(func() { s.RequestLinkProbes(ctx, tested) })
	st := s.node.Status()
	index := st.Last + 1
	known := p.behind(&st)
	rejected := make(chan struct{})
	s.submit(machine.Command{Kind: machine.KindTick}, func(_ node.Result, err error) {
		if err != nil {
			close(rejected)
		}
	})
	awaited := func(peer node.PeerStatus) bool {
		return peer.Match < index && tested(&peer) && !slices.Contains(known, peer.Name)
	}
	awaitsOwnDisk := func() bool { return st.Durable < index && !st.Full && !slices.Contains(known, st.Name) }
	poll := time.NewTicker(changePollInterval)
	defer poll.Stop()
	for ctx.Err() == nil && (awaitsOwnDisk() || slices.ContainsFunc(st.Peers, awaited)) {
		select {
		case <-rejected: // an overloaded leader has other entries to measure with
			return
		case <-p.r.ctx.Done():
			return
		case <-ctx.Done():
		case <-poll.C:
		}
		st = s.node.Status()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	index = min(index, st.Last) // the leader may not have appended the entry yet
	if awaitsOwnDisk() {
		p.overdue[st.ID] = index
	}
	for _, peer := range st.Peers {
		if awaited(peer) {
			p.overdue[peer.ID] = index
		}
	}
}

// afterTestWrite calls respond after the next test write, or immediately if too many calls wait.
// If the leadership has just ended, respond may never run, and the client retries.
func (p *progressTracker) afterTestWrite(respond func()) {
	select {
	case p.responses <- respond:
	default:
		respond()
	}
}

// run serves afterTestWrite until the leadership ends. One write serves all waiting calls.
func (p *progressTracker) run() {
	for {
		select {
		case <-p.r.ctx.Done():
			for range len(p.responses) {
				(<-p.responses)()
			}
			return
		case first := <-p.responses:
			others := len(p.responses)
			p.testWrite(p.r.ctx, 0)
			first()
			for range others {
				(<-p.responses)()
			}
		}
	}
}
