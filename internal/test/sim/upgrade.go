package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// FirstUpgradeSeed is the first of a million seeds that upgrade a cluster of an earlier release. An
// operator upgrades members, rolls them back and finishes the upgrade, during all the usual faults
// and membership changes.
const FirstUpgradeSeed = 13_000_000

func isUpgradeSeed(seed uint64) bool {
	return seed >= FirstUpgradeSeed && seed < FirstUpgradeSeed+1_000_000
}

// upgradeOps lists the events that must occur in a run of many such seeds.
var upgradeOps = []string{
	"member upgraded", "member rolled back", "all members upgraded", "all members rolled back",
	"new member inherited the limit", "old leader recorded an inherited limit", "command unsupported by a member",
	"finish rejected: old member", "finish rejected: silent member", "finish rejected: member changed",
	"limit raised", "finish completed by another leader", "old release rejected finished data",
	"old leader lowered a finished limit", "old node rejected", "run ended unfinished", "run ended finished",
	"finish of an earlier release completed",
}

// upgradeRun is the operator's view of an upgrade.
type upgradeRun struct {
	w    *world
	rnd  stream
	from uint32 // command version of the earlier release
	// established is set once all members have recorded the earlier release.
	established bool
	finishFrom  time.Duration // the operator does not finish before this time
	// raisedIn is the term in which a leader last proposed a higher limit, or 0. From then on, the
	// operator must expect that the rollback has ended.
	raisedIn uint64
}

func newUpgradeRun(w *world) *upgradeRun {
	u := &upgradeRun{w: w, rnd: newStream(w.opt.Seed, "upgrade", 0)}
	u.from = []uint32{3, marksVersion, version.V030, version.V040}[u.rnd.intn(4)]
	if w.opt.Seed%5 == 4 { // without a draw, so that the recorded seeds keep their runs
		u.from = version.V050
	}
	u.finishFrom = u.rnd.between(w.opt.For/4, w.opt.For)
	w.after(0, u.operate)
	if w.opt.Seed >= FirstUsersSeed {
		w.startUserEdits()
	}
	return u
}

// versionOfNewNode chooses the release for an empty data directory.
func (u *upgradeRun) versionOfNewNode(rnd *stream) uint32 {
	if !u.w.faulty || u.established && !rnd.chance(3) {
		return replicated.CommandVersion
	}
	return u.from
}

// operate performs one step of the upgrade.
func (u *upgradeRun) operate() {
	w := u.w
	if !w.faulty {
		u.insist()
		return
	}
	w.after(u.rnd.between(w.opt.Pace.Operate/2, 3*w.opt.Pace.Operate), u.operate)
	if !u.established {
		u.established = w.oracle.active().conf.Version == u.from
		return
	}
	finishes := w.now >= u.finishFrom
	switch k := u.rnd.intn(16); {
	case k < 4:
		u.restart(w.nodes[u.rnd.intn(len(w.nodes))], replicated.CommandVersion)
	case k < 6:
		u.restart(w.nodes[u.rnd.intn(len(w.nodes))], u.from)
	case k == 6 && !finishes:
		u.restartAll("all members rolled back", u.from)
	case k < 9:
		u.restartAll("all members upgraded", replicated.CommandVersion)
	case finishes:
		if l := w.leader(); l != nil && l.leadership != nil && l.program.version > u.from {
			l.leadership.raiseLimit(version.Current)
			u.disturbFinish(l)
		}
	}
}

// insists reports whether the operator must be able to finish once all faults have ended.
func (u *upgradeRun) insists() bool { return u.established && u.w.opt.Seed%2 == 0 }

// insist retries the finish until the quiet phase.
func (u *upgradeRun) insist() {
	w := u.w
	if !u.insists() || w.calm {
		return
	}
	w.after(200*time.Millisecond, u.insist)
	l := w.leader()
	if l == nil || l.leadership == nil {
		return
	}
	if state, _ := l.upgradeState(); state == policy.UpgradeHeld {
		l.leadership.raiseLimit(version.Current)
	}
}

// disturbFinish sometimes restarts a member while the leader finishes the upgrade.
func (u *upgradeRun) disturbFinish(leader *node) {
	w := u.w
	n := leader
	if u.rnd.chance(2) {
		n = w.nodes[u.rnd.intn(len(w.nodes))]
	}
	version := []uint32{u.from, replicated.CommandVersion}[u.rnd.intn(2)]
	if u.rnd.chance(2) {
		w.after(u.rnd.between(0, 100*time.Millisecond), func() { u.restartWith(n, version) })
	}
}

func (u *upgradeRun) restartAll(what string, version uint32) {
	for _, n := range u.w.nodes {
		u.restart(n, version)
	}
	u.w.operated(what)
}

// restart changes the release of a node.
func (u *upgradeRun) restart(n *node, version uint32) {
	if n.program.version == version {
		return
	}
	if version == u.from {
		u.w.operated("member rolled back")
	} else {
		u.w.operated("member upgraded")
	}
	u.restartWith(n, version)
}

// restartWith restarts a node with a release. A node that is down stays down.
func (u *upgradeRun) restartWith(n *node, version uint32) {
	if !u.w.faulty || n.frozen {
		return
	}
	u.w.note("node %d changes to command version %d", n.id, version)
	running := n.core != nil
	n.stop()
	n.program.version = version
	if running {
		n.start()
	}
}

// rejectData models an earlier release that reaches a newer entry: the process exits a little later,
// and the operator starts the current release.
func (u *upgradeRun) rejectData(n *node) {
	n.later(u.rnd.between(0, 500*time.Millisecond), func() {
		u.w.operated("old release rejected finished data")
		u.restartWith(n, replicated.CommandVersion)
	})
}

// holdsLimit reports whether the node runs a release that holds the version limit.
func (n *node) holdsLimit() bool {
	return n.w.upgrade != nil && n.program.version >= version.V050
}

// keepingLimit amends a configuration change as the node's release does.
func (n *node) keepingLimit(next raft.Configuration) raft.Configuration {
	if !n.holdsLimit() {
		return next
	}
	return versioncheck.Keep(n.conf(), next, n.program.version)
}

func (n *node) upgradeState() (state policy.UpgradeState, reached uint32) {
	limit := versioncheck.Lowest(n.machine.config.Version, n.conf().Members)
	return policy.Upgrade(limit, n.machine.service.Live().Version())
}

// watchUpgrade completes an upgrade whose rollback has already ended, as the service does.
func (r *leadership) watchUpgrade() {
	n := r.n
	r.later(n.program.rnd.between(5*time.Millisecond, 100*time.Millisecond), r.watchUpgrade)
	state, reached := n.upgradeState()
	if reached > n.program.version || !n.holdsLimit() || !state.LeaderCompletes() {
		return
	}
	if state == policy.UpgradeLowered {
		n.w.operated("old leader lowered a finished limit")
		r.raiseLimit(reached)
		return
	}
	secret := &replicated.SetSecret{Secret: make([]byte, replicated.ClusterSecretBytes)}
	finish := []replicated.Command{replicated.FinishCommand(reached), {Kind: replicated.KindSetSecret, Body: secret}}
	if reached >= version.V060 {
		base := &replicated.SetSequenceBase{Base: n.w.sequenceBase(r.term)}
		finish = append(finish, replicated.Command{Kind: replicated.KindSetSequenceBase, Body: base})
	}
	err := r.propose(finish, nil, nil)
	switch {
	case err != nil:
	case reached < version.Current:
		n.w.operated("finish of an earlier release completed")
	case n.w.upgrade.raisedIn != r.term:
		n.w.operated("finish completed by another leader")
	}
}

// raiseLimit confirms the release of each member, and then proposes the higher limit.
func (r *leadership) raiseLimit(to uint32) {
	n, w := r.n, r.n.w
	confirmed := n.conf().Clone()
	var responded [maxID + 1]raft.Incarnation
	for _, m := range confirmed.Members {
		switch peer := w.byID[m.ID]; {
		case !versioncheck.MustConfirm(&m):
		case peer == nil || !peer.awake() || !m.Incarnation.IsZero() && m.Incarnation != peer.incarnation:
			w.operated("finish rejected: silent member")
			return
		case peer.program.version < to:
			w.operated("finish rejected: old member")
			return
		default:
			responded[m.ID] = peer.incarnation
		}
	}
	r.later(n.program.rnd.between(0, 80*time.Millisecond), func() {
		current, _ := n.core.Config()
		next, err := versioncheck.Finish(current, &confirmed, to)
		if err != nil {
			w.operated("finish rejected: member changed")
			return
		}
		for _, m := range next.Members {
			replaced := !m.Incarnation.IsZero() && m.Incarnation != responded[m.ID]
			if m.Version > memberOf(&current, m.ID).Version && (responded[m.ID].IsZero() || replaced) {
				w.fail("node %d raises the version of member %d, which has not confirmed its release", n.id, m.ID)
			}
		}
		if _, err := n.core.ProposeConfChange(next, n.clock()); err == nil {
			w.upgrade.raisedIn = r.term
			w.operated("limit raised")
		}
		n.turn()
	})
}

// holds reports whether the cluster must still have the limit of the earlier release.
func (u *upgradeRun) holds() bool { return u != nil && u.established && u.raisedIn == 0 }

// checkEntry checks that only the operator changes the limit, in either direction.
func (u *upgradeRun) checkEntry(n *node, e *raft.Entry) {
	if !u.holds() {
		return
	}
	if e.Kind == raft.EntryCommand && uint32(e.Data[0]) > u.from {
		u.w.fail("node %d appends entry %d/%d of version %d before the finish, want at most %d",
			n.id, e.Index, e.Term, e.Data[0], u.from)
	}
	if e.Kind != raft.EntryConfig {
		return
	}
	conf, err := raft.DecodeConfiguration(e.Data)
	if err != nil {
		u.w.fail("node %d appends an undecodable configuration at %d/%d: %v", n.id, e.Index, e.Term, err)
	}
	for _, m := range conf.Members {
		if m.Version != 0 && m.Version != u.from || conf.Version > u.from {
			u.w.fail("node %d appends %s before the finish, want only version %d", n.id, describe(&conf), u.from)
		}
	}
}

// checkSettled checks that no upgrade stays partly finished once all members run this release.
func (u *upgradeRun) checkSettled(leader *node) {
	if u == nil || !u.established {
		return
	}
	switch state, _ := leader.upgradeState(); {
	case state == policy.UpgradeHeld && !u.insists():
		u.w.operated("run ended unfinished")
	case state == policy.UpgradeFinished && !u.holds():
		u.w.operated("run ended finished")
	default:
		u.w.fail("the upgrade ends in state %d after a finish in term %d; %s", state, u.raisedIn, u.w.describe())
	}
}
