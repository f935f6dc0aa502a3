package node

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
)

// proposalHeader identifies a forwarded proposal. The transport retries requests, and its
// deduplication cache survives neither an eviction nor a restart, so the leader also checks the
// header. The fields are encoded in order; a new layout needs a new frameKind.
type proposalHeader struct {
	Term     uint64 // term in which the recipient leads
	Sender   uint64 // random ID that changes when the sender restarts
	Sequence uint64
	Oldest   uint64 // lowest sequence number for which the sender still awaits a response
}

// sentProposals numbers the proposals that this member forwards.
type sentProposals struct {
	supportedTerm atomic.Uint64 // a term whose leader accepts forwarded proposals

	mu       sync.Mutex
	sender   uint64
	last     uint64
	inFlight []uint64 // sorted
}

func (s *sentProposals) begin(term uint64) proposalHeader {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == 0 {
		s.sender = rand.Uint64()
	}
	s.last++
	s.inFlight = append(s.inFlight, s.last)
	return proposalHeader{Term: term, Sender: s.sender, Sequence: s.last, Oldest: s.inFlight[0]}
}

func (s *sentProposals) finish(sequence uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, _ := slices.BinarySearch(s.inFlight, sequence)
	s.inFlight = slices.Delete(s.inFlight, i, i+1)
}

// receivedProposals records the forwarded proposals of the last term in which this node led. No
// member leads the same term after a restart, so the record is complete without being stored.
type receivedProposals struct {
	mu      sync.Mutex
	term    uint64
	senders map[uint64]proposalWindow // nil until this node leads
}

// proposalWindow holds the sequence numbers received from one sender, from oldest on.
type proposalWindow struct {
	oldest   uint64
	received []uint64 // sorted
}

// lead must be called before another member can learn that this node leads term.
func (r *receivedProposals) lead(term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if term != r.term {
		r.term = term
		r.senders = make(map[uint64]proposalWindow)
	}
}

// admit records a proposal, and reports whether this is certainly its first delivery.
func (r *receivedProposals) admit(h proposalHeader) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.senders == nil || h.Term != r.term {
		return false
	}
	w := r.senders[h.Sender]
	i, duplicate := slices.BinarySearch(w.received, h.Sequence)
	if duplicate || h.Sequence < w.oldest {
		return false
	}
	w.received = slices.Insert(w.received, i, h.Sequence)
	w.oldest = max(w.oldest, h.Oldest)
	finished, _ := slices.BinarySearch(w.received, w.oldest)
	w.received = w.received[finished:]
	r.senders[h.Sender] = w
	return true
}
