package service

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/raft/statehash"
)

// Hashing uses at most a quarter of one CPU, so that it does not exhaust the CPU quota of a
// container. All members hash at the same time.
const (
	hashBurst = 2 * time.Millisecond
	hashRest  = 3 * hashBurst
	// recordsPerClockRead keeps the cost of reading the clock negligible.
	recordsPerClockRead = 64
)

// After its start and after each hash, a member compares repeatedly, because the others connect and
// finish hashing later.
const compareBackoffMin, compareBackoffMax = 100 * time.Millisecond, time.Minute

// stateHasher hashes views of the state, off the applier goroutine.
type stateHasher struct {
	interval time.Duration
	queued   chan struct{} // signals that pending is set
	changed  chan struct{} // signals a new hash or an election to watchReplicas

	mu      sync.Mutex
	pending machine.Reader // a newer view replaces one that is still waiting
	history statehash.History
}

func newStateHasher() *stateHasher {
	return &stateHasher{interval: statehash.Interval, queued: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
}

// SetHashInterval replaces statehash.Interval in tests. Call it before the node starts.
func (sm *StateMachine) SetHashInterval(interval time.Duration) { sm.hasher.interval = interval }

// applied queues a view of m if a hash is due. before is the cluster time before the last entry.
func (h *stateHasher) applied(m machine.Replica, before int64) {
	if !statehash.Due(before, m.Live().Now(), h.interval) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending = m.View()
	notify(h.queued)
}

func (h *stateHasher) hashes() statehash.History {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.history
}

// run hashes the queued views until ctx ends.
func (h *stateHasher) run(ctx context.Context, log hclog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.queued:
			h.hashPending(ctx, log)
		}
	}
}

func (h *stateHasher) hashPending(ctx context.Context, log hclog.Logger) {
	view := h.takePending()
	if view == nil {
		return
	}
	began := time.Now()
	sum, ok := view.ReplicaHash(paced(ctx))
	if !ok {
		return
	}
	log.Debug("hashed the state", "index", view.Index(), "took", time.Since(began))
	position := statehash.Position{Index: view.Index(), Version: machine.HashVersion}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.history = h.history.With(statehash.Hash{Position: position, Sum: sum})
	notify(h.changed)
}

func (h *stateHasher) takePending() machine.Reader {
	h.mu.Lock()
	defer h.mu.Unlock()
	view := h.pending
	h.pending = nil
	return view
}

// paced returns a function that rests after each burst, and reports whether ctx is still active.
func paced(ctx context.Context) func() bool {
	records := 0
	resumed := time.Now()
	return func() bool {
		records++
		if records%recordsPerClockRead != 0 || time.Since(resumed) < hashBurst {
			return true
		}
		time.Sleep(hashRest)
		resumed = time.Now()
		return ctx.Err() == nil
	}
}

// watchReplicas compares the state hashes of the members. A leader that has diverged hands over.
func (s *Service) watchReplicas() {
	for backoff := compareBackoffMin; ; {
		select {
		case <-s.ctx.Done():
			return
		case <-s.sm.hasher.changed:
			backoff = compareBackoffMin
		case <-time.After(backoff):
			backoff = min(2*backoff, compareBackoffMax)
		}
		successors := s.CompareReplicas()
		if r := s.leadership.Load(); r != nil && len(successors) > 0 {
			r.handOverDiverged(successors)
		}
	}
}
