package machine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/pkg/locks"
)

// This file defines the commands of shard groups. A group's record never affects a lock.

// ShardReport is the command to replace or remove a session's entry in a group's record.
type ShardReport struct {
	Group string
	Exit  bool // removes the entry; Report is ignored
	shard.Report
}

func (b *ShardReport) fields(f fields, _ byte) fields {
	f.string(&b.Group)
	f.bool(&b.Exit)
	reportFields(&f, &b.Report)
	return f
}

// Size estimates the encoded size of the variable-length fields.
func (b *ShardReport) Size() int {
	return len(b.Group) + len(b.Worker) + len(b.Origin) + len(b.Failures)*(shard.MaxErrorBytes+8)
}

// ShardForget is the command to delete the record of a group without workers.
type ShardForget struct {
	Group string
}

func (b *ShardForget) fields(f fields, _ byte) fields {
	f.string(&b.Group)
	return f
}

// Size estimates the encoded size of the variable-length fields.
func (b *ShardForget) Size() int { return len(b.Group) }

// ShardResult is the result of the count rule. The values are stored, and match the protocol's.
type ShardResult uint8

// Results of a report.
const (
	// ShardAccepted means that the report took effect.
	ShardAccepted ShardResult = 1
	// ShardMismatch means that a live worker uses another count.
	ShardMismatch ShardResult = 2
	// ShardWait means that workers with another count crashed and may return.
	ShardWait ShardResult = 3
)

// ShardReply is the reply to a ShardReport.
type ShardReply struct {
	Result     ShardResult
	Count      int    // the group's count; 0 after an exit
	DecidedBy  string // ShardMismatch: the worker that uses Count
	RetryAfter int64  // ShardWait: nanoseconds until the count may change

	// Group and Session locate the stored entry, if any.
	Group   string
	Session uint64
}

// CheckShardGroup validates the name of a group.
func CheckShardGroup(name string) string {
	if err := subjects.CheckName(name); err != nil {
		return fmt.Sprintf("shard group name %v", err)
	}
	if len(name) > shard.MaxGroupBytes {
		return fmt.Sprintf("shard group name is %d bytes long; the limit is %d", len(name), shard.MaxGroupBytes)
	}
	return ""
}

// CheckShardReport validates a report.
func CheckShardReport(r *shard.Report) string {
	switch {
	case r.Count < 1 || r.Count > shard.MaxCount:
		return fmt.Sprintf("invalid count %d: must be between 1 and %d", r.Count, shard.MaxCount)
	case r.Worker == "" || strings.Contains(r.Worker, "/"):
		return "worker is required, and must not contain a slash"
	case r.Phase < shard.Waiting || r.Phase > shard.Leaving:
		return "phase must be WAITING, ACTIVE or LEAVING"
	case r.Drain < 0 || r.Drain > shard.MaxDrain:
		return fmt.Sprintf("invalid drain %v: must be between 0s and %v", r.Drain, shard.MaxDrain)
	case r.Failing < 0 || r.Failing > r.Count:
		return fmt.Sprintf("invalid number of failing shards %d: the group has %d shards", r.Failing, r.Count)
	case len(r.Failures) > shard.MaxFailures:
		return fmt.Sprintf("too many failures: %d (limit %d)", len(r.Failures), shard.MaxFailures)
	}
	for _, f := range r.Failures {
		if f.Shard < 0 || f.Shard >= r.Count {
			return fmt.Sprintf("invalid failing shard %d: the group has %d shards", f.Shard, r.Count)
		}
		if bad := CheckText("error", f.Error, shard.MaxErrorBytes); bad != "" {
			return bad
		}
	}
	return cmp.Or(CheckText("worker", r.Worker, MaxOwnerBytes), CheckText("origin", r.Origin, MaxOwnerBytes))
}

func (m *Machine) reportShards(s *session, c *Command) Reply {
	b := c.Body.(*ShardReport)
	if bad := CheckShardGroup(b.Group); bad != "" {
		return m.fail(CodeBadName, "%s", bad)
	}
	g := m.shards.edit(groupKey(s.namespace, shard.Group(b.Group)))
	old := m.shards.liveEntry(g, s.id)
	if b.Exit {
		if old != nil {
			m.removeLive(g, old)
			m.storeGroup(g)
		}
		return m.shardReply(ShardReply{Result: ShardAccepted})
	}
	if bad := CheckShardReport(&b.Report); bad != "" {
		return m.fail(CodeBadRequest, "%s", bad)
	}
	if m.groupOfSession[s.id] != "" && (old == nil || old.Count != b.Count) {
		return m.fail(CodeBadRequest, "session %d has reported another group or count; use a new session", s.id)
	}
	if old != nil {
		g.countLive(old, -1)
		return m.storeReport(g, *old, b.Report)
	}
	if reply := m.admitCount(g, b.Count); reply.Result != ShardAccepted {
		return m.shardReply(reply)
	}
	if g.live >= shard.MaxWorkers {
		return m.fail(CodeQuota, "quota exceeded: shard group %q has %d workers", b.Group, shard.MaxWorkers)
	}
	g.count = b.Count
	return m.storeReport(g, shard.Entry{Session: s.id}, b.Report)
}

// admitCount applies the count rule to a session's first report.
func (m *Machine) admitCount(g *groupRecord, count int) ShardReply {
	worker, live := m.liveCount(g)
	if live != 0 && live != count {
		return ShardReply{Result: ShardMismatch, Count: live, DecidedBy: strings.Clone(worker)}
	}
	if live != 0 || g.count == count || !g.crashed {
		return ShardReply{Result: ShardAccepted}
	}
	// The wait starts now and not at the crash, because the previous workers could not return
	// during an outage.
	if g.countLockedUntil == 0 {
		g.countLockedUntil = after(m.now, ShardCountWait)
		m.storeGroup(g)
	}
	if m.now < g.countLockedUntil {
		return ShardReply{Result: ShardWait, Count: g.count, RetryAfter: g.countLockedUntil - m.now}
	}
	return ShardReply{Result: ShardAccepted}
}

// liveCount returns the name and count of the oldest member, or else of the oldest live entry. The
// count is 0 if the group has no workers.
func (m *Machine) liveCount(g *groupRecord) (worker string, count int) {
	worker, count = m.oldestMember(g)
	if count == 0 && g.live > 0 {
		m.shards.live.Ascend(liveEntry{group: g.key}, func(e liveEntry) bool {
			worker = e.entry.Worker
			count = e.entry.Count
			return false
		})
	}
	return worker, count
}

// storeReport replaces the report in e, and stores e in g, which must not count the entry yet.
func (m *Machine) storeReport(g *groupRecord, e shard.Entry, r shard.Report) Reply {
	if e.Phase != r.Phase {
		e.Since = m.now
	}
	e.Report = cloneReport(r)
	g.countLockedUntil = 0
	if r.Phase == shard.Active {
		g.count = r.Count
		g.crashed = false
	}
	g.countLive(&e, 1)
	if !m.groupFits(g) || m.groupShortage(g) != nil {
		g.countLive(&e, -1)
		e.Failures = nil // a full namespace must not freeze the health of existing entries
		g.countLive(&e, 1)
	}
	if !m.groupFits(g) {
		return m.fail(CodeQuota, "quota exceeded: no space for the record of shard group %q; forget unused groups",
			g.name())
	}
	if short := m.groupShortage(g); short != nil {
		return m.overQuota(keyNamespace(g.key), short)
	}
	reply := ShardReply{Result: ShardAccepted, Count: r.Count, Group: string(g.name()), Session: e.Session}
	m.putLive(g, &e)
	m.storeGroup(g)
	return m.shardReply(reply)
}

// cloneReport detaches a report from the memory of its log entry.
func cloneReport(r shard.Report) shard.Report {
	r.Worker = strings.Clone(r.Worker)
	r.Origin = strings.Clone(r.Origin)
	r.Failures = slices.Clone(r.Failures)
	for i := range r.Failures {
		r.Failures[i].Error = strings.Clone(r.Failures[i].Error)
	}
	return r
}

func (m *Machine) shardReply(r ShardReply) Reply {
	m.shards.enabled = true
	return Reply{Index: m.index, Shard: &r}
}

// forgetShards deletes a group's record. The reply counts the deleted records.
func (m *Machine) forgetShards(s *session, c *Command) Reply {
	name := c.Body.(*ShardForget).Group
	if bad := CheckShardGroup(name); bad != "" {
		return m.fail(CodeBadName, "%s", bad)
	}
	g := m.shards.edit(groupKey(s.namespace, shard.Group(name)))
	if worker, count := m.liveCount(g); count != 0 {
		return m.fail(CodeLocked, "shard group %q is in use by worker %q; stop all workers first", name, worker)
	}
	reply := &LockReply{State: StateUnmarked}
	if m.removeGroup(g.key) {
		reply.Entries = 1
	}
	return Reply{Index: m.index, Lock: reply}
}

// recordCrash must be called when a session ends, after its holds have ended.
func (m *Machine) recordCrash(session uint64) {
	key, ok := m.groupOfSession[session]
	if !ok {
		return
	}
	g := m.shards.edit(key)
	e := *m.shards.liveEntry(g, session)
	m.removeLive(g, &e)
	e.Crashed = true
	e.CrashedAt = m.now
	e.CrashWall = m.wall
	g.addCrash(&e)
	g.crashed = true
	m.storeGroup(g)
}

// recordMemberEnd notes how a member lock ended, which keeps a record accurate when the group's
// workers send no reports.
func (m *Machine) recordMemberEnd(lock string, h *locks.Hold, lost bool) {
	if !isMember(lock, h) {
		return
	}
	m.members.Delete(memberHold{lock, h.Fence})
	name, _ := shard.Parse(keyName(lock))
	g := m.shards.edit(groupKey(keyNamespace(lock), name.Group))
	if g.count == 0 {
		return
	}
	g.crashed = lost
	g.countLockedUntil = 0
	if g.live == 0 {
		g.count = shard.Count(h.Metadata)
	}
	m.storeGroup(g)
}
