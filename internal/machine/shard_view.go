package machine

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/pkg/locks"
)

// maxLocksOfKind limits the locks that are examined for one kind of lock in a group. Only unrelated
// locks with the group's prefix can exceed the limit. The count rule depends on the value.
const maxLocksOfKind = 65_536

// ShardRecord returns a group's record. The caller must not modify the failures of its entries.
func (v *View) ShardRecord(ns string, g shard.Group) (shard.Record, bool) {
	r, ok := v.s.shards.records.Get(groupKey(ns, g))
	if !ok {
		return shard.Record{}, false
	}
	return shard.Record{Count: r.count, Crashed: r.crashed, Entries: v.s.shards.entries(r)}, true
}

// RelevantShardEntries returns [shard.Record.RelevantTo] for the worker of a session's entry, without
// a copy of the whole record. It visits all entries, and must not run on the applier goroutine.
func (v *View) RelevantShardEntries(ns string, g shard.Group, session uint64) (relevant []shard.Entry) {
	r, ok := v.s.shards.records.Get(groupKey(ns, g))
	if !ok {
		return nil
	}
	var own *shard.Entry
	v.s.shards.ascend(r, func(e *shard.Entry) bool {
		if e.Session == session {
			own = e
		}
		return own == nil
	})
	if own == nil {
		return nil
	}
	one := shard.Record{Entries: make([]shard.Entry, 1)}
	v.s.shards.ascend(r, func(e *shard.Entry) bool {
		one.Entries[0] = *e
		relevant = append(relevant, one.RelevantTo(own.Worker, own.Origin)...)
		return true
	})
	return relevant
}

// ShardStatus describes a group at a cluster time.
func (v *View) ShardStatus(ns string, g shard.Group, now int64) shard.Status {
	r := ShardReader{View: v, Namespace: ns, Now: now}
	return r.status(g)
}

// ShardGroupInfo is the summary of one group.
type ShardGroupInfo struct {
	Namespace string
	Name      shard.Group
	shard.Summary
}

// ShardGroups returns the groups of a namespace. The scan visits all their locks, and must not run
// on the applier goroutine.
func (v *View) ShardGroups(ns string, now int64) (groups []ShardGroupInfo) {
	r := ShardReader{View: v, Namespace: ns, Now: now}
	r.Scan("", "", nil, math.MaxInt, func(g ShardGroupInfo) bool {
		groups = append(groups, g)
		return true
	})
	return groups
}

// ShardNamespaces returns, in order, the namespaces that may have shard groups.
func (v *View) ShardNamespaces() []string {
	namespaces := v.s.shards.budget.used.Keys()
	for from, more := "", true; more; {
		more = false
		v.s.locks.Summaries(from, func(l locks.Summary) bool {
			namespaces = append(namespaces, keyNamespace(l.Key))
			from = keyNamespace(l.Key) + "\x01"
			more = true
			return false
		})
	}
	slices.Sort(namespaces)
	return slices.Compact(namespaces)
}

// ShardReader reads the shard groups of one namespace.
type ShardReader struct {
	View      Reader
	Namespace string
	Now       int64 // cluster time
	Examined  int   // locks and entries

	holds []shard.Hold // reused for each group
}

// Scan calls f for the matching groups whose Prefix sorts after the given position, until f returns
// false. If Examined reaches maxExamined, Scan returns the position at which to continue.
//
// The locks of nested groups interleave. Scan therefore treats each part of a lock's name that ends
// with a slash as the Prefix of a possible group, which yields the groups in sorted order.
func (r *ShardReader) Scan(
	prefix, after string, search *Search, maxExamined int, f func(ShardGroupInfo) bool,
) (stoppedAt string) {
	s := groupScan{ShardReader: r, begin: shard.Root + prefix, after: after, search: search, limit: maxExamined, f: f}
	s.seekRecord()
	r.View.AscendLocks(r.Namespace, s.begin, after, func(l LockRef) bool {
		for end := max(len(s.begin), len(shard.Root)+1); end < len(l.Name); end++ {
			if l.Name[end] == '/' {
				s.advance(l.Name[:end+1], true)
			}
		}
		r.Examined++
		s.advance(l.Name, false)
		return !s.done
	})
	for s.nextRecord != "" && !s.done {
		s.advance(s.nextRecord, true)
	}
	return s.stoppedAt
}

// groupScan merges the groups that have locks with the groups that have a record.
type groupScan struct {
	*ShardReader
	begin  string
	search *Search
	limit  int
	f      func(ShardGroupInfo) bool

	after      string // the last position visited
	nextRecord string // the Prefix of the next record; "" at the end
	stoppedAt  string
	done       bool
}

func (s *groupScan) seekRecord() {
	s.nextRecord = ""
	from := keyOf(s.Namespace, max(s.begin, s.after)+"\x00")
	if key := s.View.firstGroupKey(from); strings.HasPrefix(key, keyOf(s.Namespace, s.begin)) {
		s.nextRecord = keyName(key)
	}
}

// firstGroupKey returns the lowest key of a record that is at least from, or "".
func (v *View) firstGroupKey(from string) (first string) {
	v.s.shards.records.Ascend(from, func(key string, _ *groupRecord) bool {
		first = key
		return false
	})
	return first
}

// advance visits the records up to a position, and then the position.
func (s *groupScan) advance(position string, isPrefix bool) {
	for s.nextRecord != "" && s.nextRecord <= position && !s.done {
		s.visit(s.nextRecord, true)
		s.seekRecord()
	}
	if position > s.after && !s.done {
		s.visit(position, isPrefix)
	}
}

func (s *groupScan) visit(position string, isPrefix bool) {
	s.after = position
	if isPrefix && s.search.Matches(string(groupOfPrefix(position))) {
		g := groupOfPrefix(position)
		if summary := s.status(g).Summary; summary.Health != 0 {
			s.done = !s.f(ShardGroupInfo{Namespace: s.Namespace, Name: g, Summary: summary})
		}
	}
	if s.Examined >= s.limit {
		s.stoppedAt = position
		s.done = true
	}
}

func (r *ShardReader) status(g shard.Group) shard.Status {
	r.holds = r.holds[:0]
	r.each(g, shard.Member, r.addHold)
	if len(r.holds) > 0 {
		r.each(g, shard.Slot, r.addHold)
		r.each(g, shard.Shard, r.addHold)
	}
	record, _ := r.View.ShardRecord(r.Namespace, g)
	r.Examined += len(record.Entries)
	return shard.Describe(r.holds, record, r.Now)
}

func (r *ShardReader) addHold(name shard.Lock, l LockRef) {
	hold := shard.Hold{Lock: name}
	if l.held() {
		h := l.l.First
		hold.Owner, hold.Unresponsive = l.s.holderHealth(h.Session, r.Now)
		hold.Session = h.Session
		hold.Fence = h.Fence
		hold.Metadata = h.Metadata
	}
	if since, ok := l.WaitingSince(); ok {
		hold.Queued = true
		hold.Waited = time.Duration(r.Now - since)
	}
	r.holds = append(r.holds, hold)
}

// each calls f for a group's locks of one kind, and skips the locks of nested groups.
func (r *ShardReader) each(g shard.Group, kind shard.Kind, f func(shard.Lock, LockRef)) {
	prefix := g.Name(kind, "")
	limit := r.Examined + maxLocksOfKind
	for next := prefix; next != "" && r.Examined < limit; {
		from := next
		next = ""
		r.Examined++
		r.View.AscendLocks(r.Namespace, prefix, from, func(l LockRef) bool {
			if nested, _, ok := strings.Cut(l.Name[len(prefix):], "/"); ok {
				next = prefix + nested + string('/'+1)
				return false
			}
			if name, ok := shard.Parse(l.Name); ok {
				f(name, l)
			}
			r.Examined++
			return r.Examined < limit
		})
	}
}

// holderHealth returns the owner of a session, and whether the session has missed a renewal.
func (s *state) holderHealth(id uint64, now int64) (owner string, unresponsive bool) {
	holder, _ := s.sessions.Get(id)
	// Clients renew after a third of the TTL, which requires a serving leader.
	return holder.owner, s.serving && holder.deadline-now < holder.ttl/2
}
