package policy

import "github.com/coordd/coordd/internal/protocol/fenceset"

// Renewals tracks the keepalives that this node has proposed and not yet completed. The state
// machine lists a session's locks only for a keepalive that needs the list, so a follower never
// does. The zero value is ready to use.
type Renewals struct {
	bySession map[uint64]proposedRenewals
}

// proposedRenewals describes the pending keepalives of one session.
type proposedRenewals struct {
	count int
	known fenceset.Digest // the holds that all senders know; None if they differ
}

// Add records a keepalive before it is proposed. known is the digest that the client sent, or None.
func (r *Renewals) Add(session uint64, known fenceset.Digest) {
	if r.bySession == nil {
		r.bySession = map[uint64]proposedRenewals{}
	}
	p := r.bySession[session]
	// A log entry does not identify the request, so its reply must suit every pending keepalive.
	if p.count > 0 && p.known != known {
		known = fenceset.None
	}
	r.bySession[session] = proposedRenewals{p.count + 1, known}
}

// Remove reverses Add after the keepalive was applied or its proposal failed.
func (r *Renewals) Remove(session uint64) {
	p := r.bySession[session]
	p.count--
	if p.count <= 0 {
		delete(r.bySession, session)
		return
	}
	r.bySession[session] = p
}

// NeedsList implements machine.Audience.
func (r *Renewals) NeedsList(session uint64, holds fenceset.Digest) bool {
	p, proposed := r.bySession[session]
	return proposed && !p.known.Matches(holds)
}
