package service

import (
	"iter"
	"sync"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/internal/service/policy"
)

// renewals shares policy.Renewals between the batcher and the applier. It outlives a leadership,
// because a former leader still responds for its entries that are committed.
type renewals struct {
	mu     sync.Mutex
	policy policy.Renewals
}

// add records the keepalives of an entry that is about to be proposed.
func (r *renewals) add(calls []*call) {
	for session, known := range keepalivesOf(calls) {
		r.mu.Lock()
		r.policy.Add(session, known)
		r.mu.Unlock()
	}
}

// remove reverses add after the entry was applied or its proposal failed.
func (r *renewals) remove(calls []*call) {
	for session := range keepalivesOf(calls) {
		r.mu.Lock()
		r.policy.Remove(session)
		r.mu.Unlock()
	}
}

// NeedsList implements machine.Audience.
func (r *renewals) NeedsList(session uint64, holds fenceset.Digest) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.policy.NeedsList(session, holds)
}

// keepalivesOf yields the session of each keepalive, and the holds that its client knows. Any batch
// can contain keepalives.
func keepalivesOf(calls []*call) iter.Seq2[uint64, fenceset.Digest] {
	return func(yield func(uint64, fenceset.Digest) bool) {
		for _, c := range calls {
			for i := range c.Commands {
				cmd := &c.Commands[i]
				if cmd.Kind == machine.KindSessionKeepalive && !yield(cmd.Session, c.knownHolds(i)) {
					return
				}
			}
		}
	}
}

// knownHolds returns the digest that the client sent for the i-th command, or None.
func (c *call) knownHolds(i int) fenceset.Digest {
	if c.known == nil {
		return fenceset.None
	}
	return c.known[i]
}
