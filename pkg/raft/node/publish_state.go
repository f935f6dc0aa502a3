package node

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/pkg/raft"
)

// leading tracks one leadership term, starting when the term's first entry is committed.
type leading struct {
	live  bool
	term  uint64 // term of the active or upcoming leadership
	after uint64 // index that must be applied before leadership becomes active
}

// readiness tracks the read barrier that marks this member as ready.
type readiness struct {
	done      bool
	requested bool
	retry     time.Duration
}

// publishState publishes the soft state after this turn and notifies subscribers.
func (l *loop) publishState(out *raft.Output, now time.Duration) {
	old := l.soft
	l.soft = out.State
	cluster, ok := l.core.ClusterTime(now)
	l.n.clock.setClusterTime(cluster, now, ok)
	if l.soft.Commit != old.Commit || old.Commit >= old.Last {
		l.n.progressAt.Store(int64(now)) // before the indexes, which Status loads first
	}
	l.n.commit.Store(l.soft.Commit) // before the lease; see leaseIndex
	l.n.last.Store(l.soft.Last)
	l.n.clock.setLease(l.core.Lease(now))
	if l.leading.live && (l.soft.Role != raft.Leader || l.soft.Term != l.leading.term) {
		l.endLeading(fmt.Errorf("term %d ended: %w", l.leading.term, l.stepDownCause()))
	}
	// A new leader may overwrite a configuration at the same index.
	if l.soft.ConfigIndex != old.ConfigIndex || l.soft.Contacts != old.Contacts {
		l.reconfigure()
	}
	if l.soft.ConfigIndex != old.ConfigIndex {
		l.unknownPeers.forget(l.soft.ConfigIndex)
		l.pruneObservedAddresses()
	}
	unneeded := len(l.unknownPeers.known) > 0 && l.hasStableLeader(now)
	if unneeded {
		l.unknownPeers.known = nil
	}
	if l.soft.Contacts != old.Contacts || l.soft.ConfigIndex != old.ConfigIndex || unneeded {
		l.setPeers()
	}
	if l.activeIndex != l.configIndex && l.soft.Commit >= l.configIndex {
		l.activate()
	}
	if stalls := l.core.Stats.CommitStalls; stalls != l.commitStalls {
		l.commitStalls = stalls
		l.n.cfg.Logger.Warn("stepping down because entries do not reach a quorum; "+
			"check this node's network for packet loss or a wrong MTU", "commit", l.soft.Commit, "last", l.soft.Last)
	}
	if old.Role == raft.Leader && (l.soft.Role != raft.Leader || l.soft.Term != old.Term) {
		l.n.snapshotSender.cancelAll()
	}
	if l.soft.Role == raft.Leader {
		l.n.leaderContact.Store(int64(now)) // a leader is always in contact with itself
	}
	// These fields change in every turn, so they are published separately.
	old.Commit = l.soft.Commit
	old.Last = l.soft.Last
	if l.soft != old {
		l.publish(now)
		l.publishEvents(old)
		notify(l.n.markSeen)
	} else if l.mayRefresh(now) {
		l.refreshStatus(now)
	} else {
		l.stale = true
	}
}

// mayRefresh limits how often a turn publishes the Status. The limit covers a heartbeat round and
// its responses, so an idle leader needs no timer to publish them.
func (l *loop) mayRefresh(now time.Duration) bool {
	if now-l.refreshed >= statusPeriod {
		l.refreshed = now
		l.refreshes = 0
	}
	l.refreshes++
	return l.refreshes <= len(l.config.Members)
}

func (l *loop) stepDownCause() error {
	switch {
	case l.disk.stalled && l.disk.stalledOnSpace:
		return errors.Join(raft.ErrLeadershipLost, ErrDiskFull)
	case l.disk.stalled:
		return errors.Join(raft.ErrLeadershipLost, ErrDiskStalled)
	}
	return raft.ErrLeadershipLost
}

// publish stores the view and the status.
func (l *loop) publish(now time.Duration) {
	if l.soft.Role == raft.Leader {
		l.n.receivedProposals.lead(l.soft.Term)
	}
	l.n.view.Store(&view{soft: l.soft, config: l.config, active: l.active})
	l.refreshStatus(now)
	notify(l.n.announcer.ready)
}

// publishEvents emits events for the differences between old and the current soft state.
func (l *loop) publishEvents(old raft.SoftState) {
	s, v := l.soft, l.n.view.Load()
	if (s.Leader != 0) != (old.Leader != 0) {
		if s.Leader != 0 {
			l.n.consensus.begin()
		} else {
			l.n.consensus.end(&NotLeaderError{})
		}
	}
	if s.Role != old.Role || s.Term != old.Term {
		l.logRole(old)
		l.n.cfg.Observer.RoleChanged(s.Role, s.Term)
		l.n.events.publish(EventRole, func(e *Event) {
			e.Role = s.Role
			e.Term = s.Term
		})
	}
	if s.Leader != old.Leader {
		l.lostPreVote = false
		l.n.cfg.Logger.Info("leader changed", "leader", s.Leader.String(), "name", v.leaderName(), "term", s.Term)
		l.n.events.publish(EventLeader, func(e *Event) {
			e.Leader = s.Leader
			e.LeaderName = v.leaderName()
			e.Role = s.Role
			e.Term = s.Term
		})
	}
}

// logRole logs a change of the role or the term. A member that cannot win, such as a removed one,
// starts a pre-vote after every election timeout, so only the first lost pre-vote is logged.
func (l *loop) logRole(old raft.SoftState) {
	s := l.soft
	preVote := s.Term == old.Term && s.Leader == 0 && (s.Role == raft.PreCandidate || old.Role == raft.PreCandidate)
	if preVote && l.lostPreVote {
		return
	}
	l.lostPreVote = preVote && old.Role == raft.PreCandidate
	l.n.cfg.Logger.Info("role changed", "role", s.Role.String(), "term", s.Term)
}

// reconfigure loads the current configuration from the core and emits events for added and removed
// members.
func (l *loop) reconfigure() {
	old, recorded := l.config, l.configIndex > 0
	l.config, l.configIndex = l.core.Config()
	l.n.versions.configured(&l.config)
	l.followStandby(old, recorded)
	for _, m := range l.config.Members {
		if _, existed := old.Member(m.ID); !existed {
			l.n.events.publish(EventMemberAdded, func(e *Event) { e.Member = m })
		}
	}
	for _, m := range old.Members {
		if _, is := l.config.Member(m.ID); !is {
			l.n.events.publish(EventMemberRemoved, func(e *Event) { e.Member = m })
		}
	}
}

// activate adopts the last committed configuration.
func (l *loop) activate() {
	core := l.core.Status()
	previous := l.active.Version
	l.active = core.Active
	l.activeIndex = core.ActiveIndex
	l.mirrorActive()
	l.setPeers() // reject replaced data directories from now on
	l.n.version.Store(l.active.Version)
	l.n.events.publish(EventConfiguration, func(e *Event) {
		e.ConfigIndex = l.activeIndex
		e.ClusterVersion = l.active.Version
	})
	if l.active.Version != previous && l.n.cfg.OnVersion != nil {
		l.n.cfg.OnVersion(l.active.Version)
	}
}

// ClusterVersion returns the highest command version that may be proposed. Every member has
// announced support for this version (rule 17), except learners that have never responded.
// ClusterVersion returns 0 until those members have announced a version. The value never decreases.
func (n *Node) ClusterVersion() uint32 { return n.version.Load() }

// LowestVersion returns the minimum of ClusterVersion and the versions that the members of the
// latest configuration, committed or not, have announced. Unlike ClusterVersion, the value
// decreases when a member is downgraded. LowestVersion does not allocate.
func (n *Node) LowestVersion() uint32 {
	version := n.version.Load()
	s := n.status.Load()
	return versioncheck.Lowest(version, cmp.Or(s.Proposed, &s.Active).Members)
}

// followStandby gives the configuration precedence over Config.Standby once the configuration
// records this member as a standby, so that an operator can clear the flag. A static member list is
// only local input and does not count as a record.
func (l *loop) followStandby(old raft.Configuration, recorded bool) {
	previous, _ := old.Member(l.n.cfg.ID)
	previous.Standby = previous.Standby && recorded
	is, listed := l.config.Member(l.n.cfg.ID)
	if listed && (previous.Standby || is.Standby) {
		l.n.announceStandby.Store(false)
	}
	if listed && previous.Standby && !is.Standby {
		l.setStandby(false, l.n.clock.now())
	}
}

// standbyRecorded reports whether this node has no pending standby announcement. Callers check this
// before clearing the standby flag, because an in-flight announcement of Config.Standby would set
// the flag again.
func (l *loop) standbyRecorded() bool {
	m, listed := l.config.Member(l.n.cfg.ID)
	return !l.n.announceStandby.Load() || !listed || m.Standby && l.configIndex > 0
}

// setPeers updates the transport's peer list. The list contains the core's contacts or, while the
// core has none, the members from the join response. It also contains unknown peers that have a
// newer configuration than this member.
func (l *loop) setPeers() {
	if l.n.cfg.Transport == nil {
		return
	}
	members := l.core.Contacts()
	if len(members) == 0 || len(l.hosts) > 0 && l.config.ClusterID.IsZero() { // static members may be outdated
		members = l.hosts
	}
	l.n.cfg.Transport.SetPeers(l.unknownPeers.mergeInto(l.n.peersOf(members, &l.active)))
}

// setJoinHosts sets the peers that a joining node accepts until its own log contains a
// configuration.
func (l *loop) setJoinHosts(members []raft.Member) {
	l.hosts = members
	l.setPeers()
}

// watchApplied runs the work that depends on the applier's progress: it activates the leadership
// context, checks readiness and evaluates the watches.
func (l *loop) watchApplied(now time.Duration) {
	if l.soft.Role == raft.Leader && l.soft.Ready && l.leading.term != l.soft.Term {
		l.leading = leading{term: l.soft.Term, after: l.soft.Commit}
	}
	waits := l.leading.after > 0 && !l.leading.live && l.soft.Role == raft.Leader && l.leading.term == l.soft.Term
	l.n.apply.watching.Store(waits || len(l.watches) > 0)
	// Check after setting the flag, because the applier may have advanced before it saw the flag.
	if waits && l.n.apply.applied.Load() >= l.leading.after {
		l.leading.live = true
		l.n.leadership.begin()
		l.n.events.publish(EventLeading, func(e *Event) { e.Leading = true })
	}
	l.watchReadiness(now)
	watches := l.watches
	l.watches = nil // a watch may add new watches
	for _, over := range watches {
		if !over(now) {
			l.watches = append(l.watches, over)
		}
	}
}

func (l *loop) endLeading(cause error) {
	l.leading.live = false
	l.n.leadership.end(cause)
	l.n.events.publish(EventLeading, func(e *Event) { e.Leading = false })
}

// watchReadiness issues an internal read barrier once a leader is known and the committed
// configuration lists this member in its final role. When the barrier completes, the member has
// applied all entries that were committed before it joined.
func (l *loop) watchReadiness(now time.Duration) {
	r := &l.readiness
	select {
	case <-l.n.ready:
		r.done = true
	default:
	}
	if r.done || r.requested || l.soft.Leader == 0 || now < r.retry {
		return
	}
	self, ok := l.active.Member(l.n.cfg.ID)
	if !ok || !matchesIncarnation(&self, l.n.startupState.Incarnation) || (self.Learner && self.Promote) {
		return
	}
	r.requested = true
	l.n.SubmitRead(func(_ uint64, err error) {
		if err == nil {
			close(l.n.ready) // runs once, because no further read is issued
			l.n.events.publish(EventReady, func(e *Event) { e.Ready = true })
			return
		}
		l.n.in.call(func(now time.Duration) {
			r.requested = false
			r.retry = now + l.n.cfg.ElectionTimeoutMin
		})
	})
}

// publishEnd publishes the final state of a stopped node, with no known leader.
func (l *loop) publishEnd() {
	cause := l.n.Err()
	l.n.clock.setLease(0, false)
	l.n.clock.setClusterTime(0, 0, false)
	if l.leading.live {
		l.endLeading(cause)
	}
	l.n.consensus.end(cause)
	if l.soft.Role == raft.Leader {
		l.soft.Role = raft.Follower
	}
	l.soft.Leader = 0
	l.soft.Ready = false
	l.publish(l.n.clock.now())
}
