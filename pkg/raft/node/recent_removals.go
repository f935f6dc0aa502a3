package node

import (
	"errors"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// maxRemovals limits the number of remembered removals.
const maxRemovals = 1024

// errRemoved rejects a process whose member was removed.
var errRemoved = errors.New("node: member was removed")

// removals records when this node, as the leader, proposed the removal of each member. A process
// that has received no response cannot know about its removal, so the leader must recognize it. A
// follower records nothing, because it may learn of a removal after a new process has started.
type removals map[raft.MemberID]time.Duration

// recordRemovals records the members that a proposed configuration drops.
func (l *loop) recordRemovals(before, after *raft.Configuration, now time.Duration) {
	for _, m := range before.Members {
		if _, listed := after.Member(m.ID); listed {
			continue
		}
		if l.removals == nil || len(l.removals) >= maxRemovals {
			l.removals = make(removals)
		}
		l.removals[m.ID] = now
	}
}

// since reports whether a member was removed after the given time.
func (r removals) since(id raft.MemberID, started time.Duration) bool {
	at, removed := r[id]
	return removed && at > started
}

// announcementEditUnlessRemoved is like announcementEdit, but does not add a process that started
// before the removal of its member. Transit time makes a process seem younger, so a new one is
// never rejected.
func (n *Node) announcementEditUnlessRemoved(a *announcement) edit {
	started := n.clock.now() - a.Uptime
	return func(c raft.Configuration) (raft.Configuration, error) {
		checked := *a
		if n.loop.removals.since(a.ID, started) {
			checked.UpdateOnly = true
		}
		return n.announcementEdit(&checked)(c)
	}
}
