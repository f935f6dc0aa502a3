package raft

import "fmt"

// panicInvariant panics because an internal invariant is violated. No message from a peer can
// trigger it; the cause is a bug in this package or incorrect state from storage at startup.
func panicInvariant(format string, args ...any) {
	panic("raft: invariant violated: " + fmt.Sprintf(format, args...))
}

// valid checks the invariants after every input. It takes constant time per peer.
func (c *Core) valid() {
	l := &c.log
	switch {
	case l.applied > l.applying || l.applying > l.commit || l.commit > l.last:
		panicInvariant("applied %d ≤ applying %d ≤ commit %d ≤ last %d", l.applied, l.applying, l.commit, l.last)
	case l.durable > l.submitted || l.submitted > l.last:
		panicInvariant("durable %d ≤ submitted %d ≤ last %d", l.durable, l.submitted, l.last)
	case l.tailFirst+uint64(len(l.tail)) != l.last+1:
		panicInvariant("tail of %d entries starting at index %d does not end at index %d", len(l.tail), l.tailFirst, l.last)
	case len(l.tail) > 0 && (l.lastEntry().Index != l.last || l.lastEntry().Term != l.lastTerm):
		panicInvariant("last entry is (%d, %d), want (%d, %d)", l.lastEntry().Term, l.lastEntry().Index, l.lastTerm, l.last)
	case l.base > l.applying || l.tailFirst <= l.base || (l.base == 0) != (l.baseTerm == 0):
		panicInvariant("base %d with term %d, applying %d, tail starts at %d", l.base, l.baseTerm, l.applying, l.tailFirst)
	case l.base > 0 && (c.snapshot == nil || c.snapshot.Index < l.base):
		panicInvariant("log is compacted up to index %d, but no snapshot covers that index", l.base)
	case (l.last == l.base) != (len(l.runs) == 0) || (l.last > l.base && l.runs[len(l.runs)-1].Term != l.lastTerm):
		panicInvariant("term runs do not end with term %d at index %d", l.lastTerm, l.last)
	case l.lastTerm > c.hard.Term:
		panicInvariant("last term %d exceeds current term %d", l.lastTerm, c.hard.Term)
	case c.current().index > l.last:
		panicInvariant("configuration index %d exceeds last index %d", c.current().index, l.last)
	case c.stored.Term > c.hard.Term ||
		(c.stored.Term == c.hard.Term && c.stored.Vote != 0 && c.stored.Vote != c.hard.Vote):
		panicInvariant("stored term %d and vote %v conflict with current term %d and vote %v",
			c.stored.Term, c.stored.Vote, c.hard.Term, c.hard.Vote)
	case (c.role == Leader) != (c.leader == c.id):
		panicInvariant("%v in term %d has leader %v", c.role, c.hard.Term, c.leader)
	case c.role == Leader && (c.hard.Vote != c.id || l.lastTerm != c.hard.Term):
		panicInvariant("leader in term %d voted for %v and has last log term %d", c.hard.Term, c.hard.Vote, l.lastTerm)
	case c.role == Candidate && c.hard.Vote != c.id:
		panicInvariant("candidate in term %d voted for %v", c.hard.Term, c.hard.Vote)
	case c.applies.waitingBytes < 0 || (l.applying == l.commit && c.applies.waitingBytes != 0):
		panicInvariant("%d bytes waiting to be applied between indexes %d and %d",
			c.applies.waitingBytes, l.applying, l.commit)
	case c.role != Leader && len(c.reads.batches)+len(c.reads.waiting) > 0:
		panicInvariant("%v has pending leader reads", c.role)
	}
	if c.role != Leader {
		return
	}
	for _, p := range c.peers {
		if err := p.pr.Valid(); err != nil {
			panicInvariant("progress of %v: %v", p.id, err)
		}
		if p.pr.Match > l.last || p.pr.Next > l.last+1 {
			panicInvariant("progress of %v: match %d or next %d is beyond last index %d", p.id, p.pr.Match, p.pr.Next, l.last)
		}
	}
}
