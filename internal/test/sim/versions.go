package sim

import (
	"bytes"
	"errors"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/pkg/raft"
)

// FirstVersionSeed is the first of a million seeds that exercise the version gate: new nodes may
// run an old release, and report their version some time after they start. Other seeds are not
// affected.
const FirstVersionSeed = 3_000_000

func isVersionSeed(seed uint64) bool {
	return seed >= FirstVersionSeed && seed < FirstVersionSeed+1_000_000
}

// versionOps lists the events that must occur in a run of many such seeds.
var versionOps = []string{
	"old node admitted", "old node rejected", "old node rejected for an uncommitted entry",
	"old node rejected for the snapshot",
	"old node upgraded", "message of an unreported learner dropped", "new command while a member's version is unknown",
	"new command rejected for an old member",
}

// program is the release that a node runs.
type program struct {
	rnd     stream
	version uint32 // highest command version that the node supports
	log     versioncheck.Log
}

// install chooses the release for a new data directory. The bootstrap members run the current one,
// except in the seeds with scheduled jobs.
func (n *node) install(which uint64) {
	w, p := n.w, &n.program
	p.rnd, p.version = newStream(w.opt.Seed, "program", which), replicated.CommandVersion
	if w.upgrade != nil {
		p.version = w.upgrade.versionOfNewNode(&p.rnd)
		return
	}
	if w.schedules {
		if w.gated && w.faulty && (w.now == 0 || p.rnd.chance(3)) {
			p.version = version.V030
			w.after(p.rnd.between(time.Second, 4*time.Second), n.upgrade)
		}
		return
	}
	if w.gated && w.faulty && w.now > 0 && !p.rnd.chance(3) {
		p.version = uint32(3 + p.rnd.intn(version.V030-3))
		if w.http.forgets() && p.rnd.chance(2) {
			p.version = version.V030
		}
	}
}

// openGate scans the command versions in a starting node's log and starts its version reports.
func (n *node) openGate() {
	if !n.w.gated {
		return
	}
	n.program.log = versioncheck.Log{}
	for i := n.log.base + 1; i <= n.log.last(); i++ {
		n.program.log.Append([]raft.Entry{*n.disk.entry(i)}, replicated.EntryVersion)
	}
	n.reportLater()
}

func (n *node) reportLater() {
	n.later(n.program.rnd.between(10*time.Millisecond, 400*time.Millisecond), func() {
		n.reportLater()
		n.report()
	})
}

// report announces the node's version to the leader, which admits or rejects the node.
func (n *node) report() {
	w, p := n.w, &n.program
	l := w.leader()
	if l == nil {
		return
	}
	conf, _ := l.core.Config()
	m, listed := conf.Member(n.id)
	version := p.version
	if n.holdsLimit() {
		version = versioncheck.Held(&conf, n.id, p.version)
	}
	if !listed || w.lost(&m) && m.Incarnation != n.incarnation || m.Version == version {
		return
	}
	// A leader checks only nodes that are older than its own release.
	checked := w.upgrade == nil || p.version < l.program.version
	snapshot := l.snapshotNeeds()
	if err := versioncheck.Admit(m.Name, p.version, snapshot, &l.program.log, l.log.base); checked && err != nil {
		w.note("node %d rejects node %d: %v", l.id, n.id, err)
		l.countRejection(p.version, snapshot)
		if !w.faulty || p.rnd.chance(4) {
			n.upgrade()
		}
		return
	}
	m.Version = version
	next, err := conf.Updated(m)
	if err != nil {
		w.fail("node %d cannot record the version of node %d: %v", l.id, n.id, err)
	}
	if m.Learner {
		versioncheck.Bind(&next, n.id, n.incarnation)
	}
	_, err = l.core.ProposeConfChange(l.keepingLimit(next), l.clock())
	switch {
	case err != nil:
	case version < p.version && l.holdsLimit():
		w.operated("new member inherited the limit")
	case version < p.version:
		w.operated("old leader recorded an inherited limit")
	case checked && p.version < replicated.CommandVersion:
		if needs := max(snapshot, l.logNeeds(l.log.last())); p.version < needs {
			w.fail("node %d admits node %d, which reads version %d; its log or snapshot needs version %d", l.id, n.id, p.version, needs)
		}
		w.operated("old node admitted")
		w.after(p.rnd.between(time.Second, 6*time.Second), n.upgrade)
	}
	l.turn()
}

func (n *node) upgrade() {
	if n.program.version < replicated.CommandVersion {
		n.program.version = replicated.CommandVersion
		n.w.operated("old node upgraded")
	}
}

func (n *node) countRejection(reported, snapshot uint32) {
	n.w.operated("old node rejected")
	switch {
	case reported >= n.logNeeds(n.log.last()) && reported < snapshot:
		n.w.operated("old node rejected for the snapshot")
	case reported >= max(snapshot, n.logNeeds(n.soft.Commit)) && reported < n.logNeeds(n.log.last()):
		n.w.operated("old node rejected for an uncommitted entry")
	}
}

// logNeeds returns the highest version in the node's log up to an index, without using the gate.
func (n *node) logNeeds(last uint64) (version uint32) {
	for i := n.log.base + 1; i <= last; i++ {
		at, _ := n.log.at(i)
		version = max(version, n.w.versions[position{i, at.term}])
	}
	return version
}

// snapshotNeeds returns the version that the node's snapshot needs, or 0 if there is none.
func (n *node) snapshotNeeds() uint32 {
	s := n.disk.snap
	if s == nil {
		return 0
	}
	s.load(n.w) // writes the file
	version, err := replicated.SnapshotNeeds(bytes.NewReader(s.file))
	if err != nil {
		n.w.fail("node %d cannot read the version of its snapshot: %v", n.id, err)
	}
	return version
}

// noteVersions records the versions of entries that the node appends.
func (n *node) noteVersions(entries []raft.Entry) {
	if !n.w.gated {
		return
	}
	before := n.program.log.Highest(n.log.base)
	n.program.log.Append(entries, replicated.EntryVersion)
	for i := range entries {
		n.w.upgrade.checkEntry(n, &entries[i])
		if e := &entries[i]; e.Kind == raft.EntryCommand {
			n.w.versions[position{e.Index, e.Term}] = uint32(e.Data[0])
		}
	}
	if n.soft.Role != raft.Leader || n.program.log.Highest(n.log.base) <= before {
		return
	}
	for _, o := range n.w.nodes { // the reports race with the first command of a newer version
		o.later(0, o.report)
	}
}

// ignores reports whether the node drops a message from a learner that must not receive the log
// yet.
func (n *node) ignores(m *raft.Message) bool {
	if !n.w.gated || n.soft.Role != raft.Leader {
		return false
	}
	if versioncheck.Ignores(n.conf(), n.inEffect().index, m) {
		n.w.operated("message of an unreported learner dropped")
		return true
	}
	return versioncheck.Withholds(n.conf(), &n.program.log, n.log.base, m)
}

// checkEncoding checks that only the cluster version or a reported version blocks a command.
func (n *node) checkEncoding(cmds []replicated.Command, err error) {
	if !n.w.gated {
		return
	}
	var needs uint32
	for i := range cmds {
		needs = max(needs, cmds[i].Version())
	}
	if needs <= 3 || needs > n.conf().Version || n.w.upgrade != nil && needs > n.program.version {
		return
	}
	var unreported, old bool
	for _, m := range n.conf().Members {
		unreported = unreported || m.Version == 0
		old = old || m.Version != 0 && m.Version < needs
	}
	switch rejected := errors.Is(err, replicated.ErrVersion); {
	case rejected && !old:
		n.w.fail("node %d rejects a command of version %d, although no member has reported a lower one: %s", n.id, needs, describe(n.conf()))
	case rejected:
		n.w.operated("new command rejected for an old member")
	case unreported:
		n.w.operated("new command while a member's version is unknown")
	}
}

// checkReadable checks that an admitted member never has to apply a command that it cannot read.
func (n *node) checkReadable(e *raft.Entry) {
	if !n.w.gated || e.Kind != raft.EntryCommand || uint32(e.Data[0]) <= n.program.version {
		return
	}
	if u := n.w.upgrade; u != nil && u.raisedIn != 0 {
		u.rejectData(n)
		return
	}
	if m := memberOf(&n.w.oracle.active().conf, n.id); m.Incarnation == n.incarnation && (m.Version != 0 || !m.Learner) {
		n.w.fail("member %d reads version %d and must apply entry %d/%d of version %d", n.id, n.program.version, e.Index, e.Term, e.Data[0])
	}
}
