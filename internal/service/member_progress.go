package service

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/health"
	"github.com/coordd/coordd/internal/machine"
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
}

type commitSample struct {
	at    time.Time
	index uint64
}

func newProgressTracker(r *leadership) *progressTracker {
	// A member is behind until its first acknowledgement in this term.
	return &progressTracker{r: r, responses: make(chan func(), testWriteQueueSize), due: 1}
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

// behind returns the names of the members that have not stored the due entry.
func (p *progressTracker) behind(st *node.Status) (names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if st.Durable < p.due {
		names = append(names, st.Name)
	}
	for _, peer := range st.Peers {
		if peer.Match < p.due && !peer.Leaving {
			names = append(names, peer.Name)
		}
	}
	slices.Sort(names)
	return names
}

// testWrite appends an entry, and makes it due once the members have stored it or ctx has ended. A
// stalled disk shows only at a write, and an idle leader writes once a minute. testWrite does not
// wait for the member except, or for members that are silent or already behind.
func (p *progressTracker) testWrite(ctx context.Context, except raft.MemberID) {
	s := p.r.s
	ctx, cancel := context.WithTimeout(ctx, health.MaxDelay)
	defer cancel()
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
		return peer.Match < index && s.inContact(&peer) && peer.ID != except && !slices.Contains(known, peer.Name)
	}
	poll := time.NewTicker(changePollInterval)
	defer poll.Stop()
	for ctx.Err() == nil && (st.Durable < index || slices.ContainsFunc(st.Peers, awaited)) {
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
	p.due = max(p.due, min(index, st.Last))
}

// afterTestWrite calls respond after the next test write, or immediately if too many calls wait.
// If the leadership ends first, respond may never run, and the client retries.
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
