package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/internal/raft/statehash"
	"github.com/coordd/coordd/pkg/raft"
)

// oracle is the global view of the cluster against which the Raft invariants are checked.
type oracle struct {
	leaders     map[uint64]raft.MemberID // by term
	entries     map[position]birth
	committed   []commit        // index i is at i − 1
	committedIn map[uint64]bool // terms that have a committed entry

	static  *configEntry
	configs map[position]*configEntry // all configurations ever appended
	history []*configEntry            // committed configurations, starting with the static one
	open    []*configEntry            // configurations that may still be committed

	hashes map[uint64][32]byte // hash of the service's full state, by index
	// replicaHashes has the hashes that each node would report to the others.
	replicaHashes map[raft.MemberID]statehash.History

	acked       []acked
	highestAck  uint64
	nextCommand uint64
}

// commit is a committed entry, the term of the leader that committed it, and the state after
// applying it.
type commit struct {
	hashDue bool // whether the first node that applied the entry hashed its state
	ref
	in      uint64
	state   fnv
	figures fnv // service digest from the first apply; 0 if not applied yet
}

// position identifies an entry, because the leader of a term creates at most one entry per index.
type position struct{ index, term uint64 }

// birth describes an entry as it was first appended on any node.
type birth struct {
	self, prev ref
	at         time.Duration // virtual time
	time       int64         // cluster time
}

func newOracle(static []raft.Member) *oracle {
	c := &configEntry{conf: raft.Configuration{Members: static}}
	return &oracle{leaders: map[uint64]raft.MemberID{}, entries: map[position]birth{}, committedIn: map[uint64]bool{},
		static: c, configs: map[position]*configEntry{}, history: []*configEntry{c}, hashes: map[uint64][32]byte{}, nextCommand: 1,
		replicaHashes: map[raft.MemberID]statehash.History{}}
}

// appended checks entry timestamps and log matching: an index and term determine the entry and its
// predecessor.
func (t *oracle) appended(w *world, n *node, e *raft.Entry, self, prev ref) {
	p := position{e.Index, e.Term}
	if b, known := t.entries[p]; known {
		if b.self != self {
			w.fail("the entry of node %d at %d/%d differs from the one first appended there", n.id, e.Index, e.Term)
		}
		if b.prev != prev {
			w.fail("logs do not match: entry %d/%d of node %d has a different predecessor", e.Index, e.Term, n.id)
		}
		return
	}
	var before birth
	if e.Index > 1 {
		before = t.entries[position{e.Index - 1, prev.term}]
	}
	if e.Time < before.time {
		w.fail("entry %d/%d has time %d; want at least its predecessor's time %d", e.Index, e.Term, e.Time, before.time)
	}
	if most := time.Duration(float64(w.now-before.at)*(1+w.drift)) + time.Microsecond; !w.wildClocks && time.Duration(e.Time-before.time) > most {
		w.fail("entry %d/%d: cluster time advanced by %v while at most %v passed", e.Index, e.Term, time.Duration(e.Time-before.time), most)
	}
	t.entries[p] = birth{self, prev, w.now, e.Time}
	if e.Kind == raft.EntryConfig {
		t.configured(w, n, e)
	}
}

// commitTo checks the entries that a node considers committed. They must be the same on every node,
// and a newly committed entry must be durable on a quorum of the node's active configuration.
// Entries replaced by a snapshot were committed earlier, so only the snapshot's last entry is
// compared.
func (t *oracle) commitTo(w *world, n *node, from, to uint64) {
	for i := max(from+1, n.log.base); i > 0 && i <= to; i++ {
		own, _ := n.log.at(i)
		if i <= uint64(len(t.committed)) {
			if t.committed[i-1].ref != own {
				w.fail("node %d has committed %d/%d, but another node committed %d/%d", n.id, i, own.term, i, t.committed[i-1].term)
			}
			continue
		}
		durable, voters := w.heldByMajority(n.conf(), i, own)
		if durable <= voters/2 && len(n.unchecked) > 0 {
			// The configuration was appended in this turn, possibly as a result of this commit.
			durable, voters = w.heldByMajority(&n.unchecked[0].before.conf, i, own)
		}
		if durable <= voters/2 {
			w.fail("node %d has committed %d/%d, which is durable on %d of the %d voters: %s", n.id, i, own.term, durable, voters, describe(n.conf()))
		}
		if newest, _ := n.log.at(to); newest.term != n.soft.Term {
			w.fail("node %d commits %d/%d in term %d (figure 3.7)", n.id, to, newest.term, n.soft.Term)
		}
		t.commitOne(w, n, i, own)
	}
}

func (t *oracle) commitOne(w *world, n *node, index uint64, r ref) {
	state := fnv(0)
	if index > 1 {
		state = t.committed[index-2].state
	}
	t.committed = append(t.committed, commit{ref: r, in: n.soft.Term, state: state.word(r.digest)})
	t.committedIn[r.term] = true
	if c := t.configs[position{index, r.term}]; c != nil {
		w.note("the configuration at %d/%d is committed", index, r.term)
		w.changed(&t.active().conf, &c.conf, n.id)
		t.history = append(t.history, c)
	}
	t.open = slices.DeleteFunc(t.open, func(c *configEntry) bool { return c.index <= index })
}

// mayLead reports whether a member is eligible to lead.
func mayLead(m *raft.Member) bool { return m.ID != 0 && !m.Learner && !m.Standby }

// elected checks that a term has only one leader, that the leader is eligible under its
// configuration, and that it has every entry committed in earlier terms (figure 3.2: leader
// completeness). After a slow election, it may lack entries committed in a later term.
func (t *oracle) elected(w *world, n *node, before *configEntry, committed uint64) {
	term := n.soft.Term
	if other, known := t.leaders[term]; known {
		if other != n.id {
			w.fail("term %d has two leaders: %d and %d", term, other, n.id)
		}
		return
	}
	t.leaders[term] = n.id
	w.note("node %d leads term %d", n.id, term)
	m := memberOf(&before.conf, n.id)
	if was := before.before; !mayLead(&m) && before.index > committed && was != nil {
		// An uncommitted change does not disqualify it (dissertation, section 4.2.2).
		m = memberOf(&was.conf, n.id)
	}
	switch {
	case !mayLead(&m):
		w.fail("node %d leads term %d as %+v of %s", n.id, term, m, describe(&before.conf))
	case !m.Incarnation.IsZero() && m.Incarnation != n.incarnation:
		w.fail("node %d leads term %d with an unrecorded incarnation", n.id, term)
	case n.campaignsSuspended:
		w.fail("node %d leads term %d although its campaigns are suspended", n.id, term)
	case n.disk.mark != nil && !n.disk.unaware:
		w.fail("node %d leads term %d without its lost entries up to %v", n.id, term, *n.disk.mark)
	}
	// Skip entries up to its commit index, which were already compared, and below its base, which
	// are committed.
	for i := max(n.log.base, min(n.soft.Commit, uint64(len(t.committed)))); i < uint64(len(t.committed)); i++ {
		c := &t.committed[i]
		if at, known := n.log.at(i + 1); c.in < term && (!known || at != c.ref) {
			w.fail("node %d leads term %d without the committed entry %d/%d", n.id, term, i+1, c.term)
		}
	}
	if w.faulty && n.rnd.chance(3) {
		n.later(0, func() { // an operator acts right after the election
			w.act = &n.rnd
			w.operateOn(n)
		})
	}
}

// checkAcked checks that every acknowledged command is committed at its acknowledged position.
func (t *oracle) checkAcked(w *world) {
	for _, p := range t.acked {
		if p.index > uint64(len(t.committed)) || t.committed[p.index-1].term != p.term {
			w.fail("the acknowledged command %d at %d/%d is lost", p.command, p.index, p.term)
		}
	}
}
