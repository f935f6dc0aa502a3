package sim

import (
	"bytes"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
)

// ref is the checker's summary of an entry.
type ref struct {
	term   uint64
	digest uint64
}

// machine is a node's state machine: the real replicated machine, plus a running digest that
// captures all applied entries and their order.
type machine struct {
	applied uint64
	term    uint64
	time    int64
	state   fnv
	// configIndex and config are the membership that a snapshot records. Index 0 means the static
	// configuration.
	configIndex uint64
	config      raft.Configuration
	service     replicated.Replica
}

func newMachine(static []raft.Member) machine {
	return machine{config: raft.Configuration{Members: static}, service: replicated.NewReplica()}
}

// plain is the first data byte of a filler entry, which is not a service command.
const plain = 0

func (m *machine) apply(e *raft.Entry, conf *configEntry, audience replicated.Audience) replicated.Result {
	m.applied, m.term, m.time = e.Index, e.Term, e.Time
	m.state = m.state.word(digest(e))
	if conf != nil {
		m.configIndex, m.config = e.Index, conf.conf
	}
	return m.service.Apply(replicated.Entry{Index: e.Index, Term: e.Term, Time: e.Time, Wall: e.Wall,
		Command: e.Kind == raft.EntryCommand && e.Data[0] != plain, Data: e.Data, Audience: audience})
}

// applyOne applies an entry on a node and checks its effects.
func (n *node) applyOne(e *raft.Entry) {
	var conf *configEntry
	if e.Kind == raft.EntryConfig {
		conf = n.w.oracle.configs[position{e.Index, e.Term}]
	}
	n.reserved, _ = n.machine.service.Live().Stamps()
	before := n.machine.service.Live().Now()
	res := n.machine.apply(e, conf, &n.renewals)
	if res.Err != nil {
		n.w.fail("node %d failed to apply %d/%d: %v", n.id, e.Index, e.Term, res.Err)
	}
	if v := n.machine.config.Version + n.w.firstVersion(); n.w.rolling && !n.w.gated && e.Kind == raft.EntryCommand && uint32(e.Data[0]) > v {
		n.w.fail("entry %d/%d has version %d; the cluster of node %d supports up to %d", e.Index, e.Term, e.Data[0], n.id, v)
	}
	n.checkReadable(e)
	n.checkMachine()
	n.compareReplicas(before)
	n.checkService(e, &res)
	n.w.seen.observe(n, e, &res)
	n.remember(res.Events)
	n.acknowledge(e, &res)
	if n.leadership != nil {
		n.leadership.after(&res)
	}
	n.serveIndexedReads()
}

// hashEvery is the number of entries between full comparisons of the service's state. In between,
// only a cheap digest is compared.
const hashEvery = 128

// checkService checks that an entry has the same effect on this node as on the first node that
// applied it.
func (n *node) checkService(e *raft.Entry, res *replicated.Result) {
	c := &n.w.oracle.committed[e.Index-1]
	figures := n.machine.figures(res)
	if isQuotaSeed(n.w.opt.Seed) {
		figures = n.machine.withQuota(figures)
	}
	if c.figures == 0 {
		c.figures = figures
	} else if c.figures != figures {
		n.w.fail("node %d applies %d/%d with a different result than the first node", n.id, e.Index, e.Term)
	}
	if e.Index%hashEvery == 0 {
		n.checkHash()
	}
}

// figures returns a cheap digest of the service's state and of the last entry's result.
func (m *machine) figures(res *replicated.Result) fnv {
	v := m.service.Live()
	h := fnvBegin.word(v.Index()).word(uint64(v.Now())).word(uint64(v.EndedUpTo())).word(v.Fence()).word(uint64(v.Domain()))
	if v.Serving() {
		h = h.word(1)
	}
	stamps, _ := v.Stamps()
	h = h.word(uint64(stamps))
	for i := range res.Replies {
		h = h.word(replyDigest(&res.Replies[i]))
	}
	for i := range res.Events {
		ev := &res.Events[i]
		h = h.word(ev.Session).word(ev.Seq).word(uint64(ev.Kind)).word(ev.Fence).word(uint64(ev.Until))
	}
	for i := range res.Changes {
		c := &res.Changes[i]
		h = h.word(c.Number).word(uint64(c.Kind)).word(c.Session).word(c.Ticket).word(c.Fence).word(uint64(c.Until))
	}
	return h | 1
}

// replyDigest hashes the fields of a reply that a client can act on, except for a session's lists,
// which a follower omits from a keepalive reply.
func replyDigest(r *replicated.Reply) uint64 {
	h := fnvBegin.word(uint64(r.Code)).word(r.Index).word(r.Closed).word(r.Latch)
	if s := r.Session; s != nil {
		h = h.word(s.ID).word(uint64(s.Now)).word(uint64(s.Deadline)).word(s.Generation).word(s.HighestSeq).word(s.EventSeq)
	}
	if l := r.Lock; l != nil {
		h = h.word(uint64(l.State)).word(l.Fence).word(uint64(l.Until)).word(l.Entries)
		for i := range l.Fences {
			h = h.word(l.Fences[i].Fence).word(uint64(l.Fences[i].Until))
		}
	}
	if g := r.Range; g != nil {
		h = h.word(uint64(g.Lo)).word(uint64(g.Count)).word(uint64(g.Step)).word(g.SequenceID).word(g.Generation).word(uint64(g.Domain)).word(uint64(g.Stamp))
	}
	if x := r.Number; x != nil {
		h = h.word(uint64(x.Number)).word(x.Fence).word(x.SequenceID).word(x.Generation)
	}
	if x := r.Worker; x != nil {
		h = h.word(uint64(x.Worker)).word(uint64(x.TsLo)).word(uint64(x.TsHi)).word(x.Lease).word(uint64(x.Until))
	}
	h = h.word(uint64(r.Stamps))
	if q := r.Seq; q != nil {
		h = h.word(q.SequenceID).word(uint64(q.Next))
	}
	return uint64(h)
}

// checkHash checks that the service's full state at an index is the same on all nodes, whether it
// came from entries or a snapshot.
func (n *node) checkHash() {
	m, t := &n.machine, n.w.oracle
	sum := m.service.Live().Hash()
	if first, known := t.hashes[m.applied]; !known {
		t.hashes[m.applied] = sum
	} else if first != sum {
		n.w.fail("node %d: the service's state at %d differs from the first node's", n.id, m.applied)
	}
}

// snapshot is the state and metadata that a durable snapshot file contains.
type snapshot struct {
	meta  raft.SnapshotMeta
	state machine           // excludes the service's state
	view  replicated.Reader // the service's state
	file  []byte            // encoding of view; nil until first loaded
}

func (m *machine) snapshot() *snapshot {
	s := &snapshot{state: *m, view: m.service.View(), meta: raft.SnapshotMeta{Index: m.applied, Term: m.term, Time: m.time,
		ConfigIndex: m.configIndex, Config: m.config.Clone()}}
	s.state.service = nil
	return s
}

// load restores the snapshot. As in the daemon, the service's state passes through its codec.
func (s *snapshot) load(w *world) machine {
	if s.file == nil {
		var b bytes.Buffer
		if err := s.view.Save(&b); err != nil {
			w.fail("failed to write the snapshot at %d: %v", s.meta.Index, err)
		}
		s.file, s.view = b.Bytes(), nil
	}
	m := s.state
	var err error
	if m.service, err = replicated.RestoreReplica(bytes.NewReader(s.file)); err != nil {
		w.fail("failed to read the snapshot at %d: %v", s.meta.Index, err)
	}
	w.seen.jobs.checkSnapshot(s.file, m.applied)
	w.seen.sameMarks("the snapshot", m.service.Live(), m.applied)
	return m
}

// segment is the part of a log after base.
type segment struct {
	base    uint64
	baseRef ref
	refs    []ref // index i is at i − base − 1
}

func (s *segment) last() uint64 { return s.base + uint64(len(s.refs)) }

// at returns the entry at an index. The entry at base is known; earlier entries are not.
func (s *segment) at(index uint64) (ref, bool) {
	switch {
	case index == s.base && index > 0:
		return s.baseRef, true
	case index <= s.base || index > s.last():
		return ref{}, false
	}
	return s.refs[index-s.base-1], true
}

// truncate removes the entries after the given index, which must not be below base.
func (s *segment) truncate(after uint64) { s.refs = s.refs[:after-s.base] }

// compact discards the entries up to and including to, which must be in the segment.
func (s *segment) compact(to uint64) {
	if to <= s.base {
		return
	}
	at, _ := s.at(to)
	s.refs = append([]ref(nil), s.refs[to-s.base:]...)
	s.base, s.baseRef = to, at
}

// held is the log that was once durable in a directory that has since been damaged or removed.
type held struct {
	incarnation raft.Incarnation
	log         segment
}

// has reports whether the log contained an entry. Entries below its base were committed and count
// as contained.
func (h *held) has(index uint64, r ref) bool {
	at, known := h.log.at(index)
	return index < h.log.base || (known && at == r)
}
