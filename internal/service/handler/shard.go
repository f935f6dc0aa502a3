package handler

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/shard"
	"github.com/coordd/coordd/internal/verb"
)

func init() {
	bindScan(verb.ShardList, readShardGroups)
	bindScan(verb.ShardGet, readShardGroup)
}

// maxLocksOfKind limits the locks that are examined for one kind of lock in a group. Only unrelated
// locks with the group's prefix can exceed it.
const maxLocksOfKind = 65_536

// shardReader derives shard groups from their locks, by the rules of client.ShardsInfo.
type shardReader struct {
	v        *machine.View
	ns       string
	now      int64
	examined int
}

func readShardGroup(op operation, v *machine.View, r *coorddv1.ShardGetRequest) (*coorddv1.ShardGetReply, *coorddv1.Error) {
	if err := subjects.CheckName(r.Group); err != nil {
		return nil, BadName("shard group name %v", err)
	}
	if len(r.Group) > shard.MaxGroupBytes {
		return nil, BadName("shard group name is %d bytes long; the limit is %d", len(r.Group), shard.MaxGroupBytes)
	}
	s := shardReader{v: v, ns: op.ns, now: op.now}
	m := s.group(shard.Group(r.Group))
	// In JSON, a shard takes up to 13 bytes, and a worker's field names and numbers up to 128.
	room := op.node.MaxResponseBytes() - 4096 - 13*len(m.Owners)
	for _, w := range m.Workers {
		room -= 128 + escapedBytes(w.Name)
		for key, value := range w.Metadata {
			room -= 8 + escapedBytes(key) + escapedBytes(value)
		}
	}
	if room < 0 {
		for _, w := range m.Workers {
			w.Metadata = nil
		}
	}
	return m, nil
}

func readShardGroups(op operation, v *machine.View, r *coorddv1.ShardListRequest) (*coorddv1.ShardListReply, *coorddv1.Error) {
	p, search, bad := op.searchPage(r.Prefix, r.Contains, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	s := shardReader{v: v, ns: op.ns, now: op.now}
	groups, stoppedAt := s.groups(p.prefix, p.after, search.Matches, p.size+1, maxScannedLocks)
	m := &coorddv1.ShardListReply{Index: v.Index()}
	m.Groups, m.NextPageToken = paginate(&p, groups, func(g **coorddv1.ShardGroup) *coorddv1.ShardGroup { return *g },
		func(g **coorddv1.ShardGroup) string { return shard.Group((*g).Name).Prefix() })
	if m.NextPageToken == "" && stoppedAt != "" {
		m.NextPageToken = p.token(stoppedAt)
	}
	return m, nil
}

// groups returns up to limit groups whose Prefix sorts after the given position. If it reaches
// maxLocks, it also returns the position at which it stopped.
//
// The locks of nested groups interleave. The scan therefore treats each part of a lock's name that
// ends with a slash as the Prefix of a possible group, which yields the groups in sorted order.
func (s *shardReader) groups(prefix, after string, matches func(string) bool, limit, maxLocks int) (groups []*coorddv1.ShardGroup, stoppedAt string) {
	more := func(position string) bool {
		if after = position; s.examined >= maxLocks {
			stoppedAt = position
		}
		return stoppedAt == "" && len(groups) < limit
	}
	begin := shard.Root + prefix
	s.v.AscendLocks(s.ns, begin, after, func(l machine.LockRef) bool {
		for end := max(len(begin), len(shard.Root)+1); end < len(l.Name); end++ {
			if l.Name[end] != '/' || l.Name[:end+1] <= after {
				continue
			}
			if name := l.Name[len(shard.Root):end]; matches(name) {
				if g := s.group(shard.Group(name)).Group; g.Workers > 0 {
					groups = append(groups, g)
				}
			}
			if !more(l.Name[:end+1]) {
				return false
			}
		}
		s.examined++
		return l.Name <= after || more(l.Name)
	})
	return groups, stoppedAt
}

// each calls f for a group's locks of one kind. It skips the locks of nested groups.
func (s *shardReader) each(g shard.Group, kind shard.Kind, f func(shard.Lock, machine.LockRef)) {
	prefix, limit := g.Name(kind, ""), s.examined+maxLocksOfKind
	for next := prefix; next != "" && s.examined < limit; {
		from := next
		next = ""
		s.examined++
		s.v.AscendLocks(s.ns, prefix, from, func(l machine.LockRef) bool {
			if nested, _, ok := strings.Cut(l.Name[len(prefix):], "/"); ok {
				next = prefix + nested + string('/'+1)
				return false
			}
			if name, ok := shard.Parse(l.Name); ok {
				f(name, l)
			}
			s.examined++
			return s.examined < limit
		})
	}
}

// members returns a group's shard count, which the oldest member decides, and the members that use
// that count.
func (s *shardReader) members(g shard.Group) (count int, workers map[string]*coorddv1.ShardWorker) {
	var oldest uint64
	workers = map[string]*coorddv1.ShardWorker{}
	s.each(g, shard.Member, func(name shard.Lock, l machine.LockRef) {
		h, _ := l.Holder()
		if n := shard.Count(h.Metadata); n > 0 {
			workers[name.Worker] = &coorddv1.ShardWorker{Name: name.Worker, Session: h.Session, Metadata: maps.Clone(h.Metadata)}
			if count == 0 || h.Fence < oldest {
				count, oldest = n, h.Fence
			}
		}
	})
	for name, w := range workers {
		if shard.Count(w.Metadata) != count {
			delete(workers, name)
		}
		delete(w.Metadata, shard.CountKey)
	}
	return count, workers
}

// group returns the state of a group. A group without workers has no shards.
func (s *shardReader) group(g shard.Group) *coorddv1.ShardGetReply {
	count, workers := s.members(g)
	m := &coorddv1.ShardGetReply{Index: s.v.Index(), Group: &coorddv1.ShardGroup{Name: string(g), Count: uint32(count), Workers: uint32(len(workers))}}
	if count == 0 {
		return m
	}
	// The owner of a worker's sessions is the worker's name.
	hasSlot := map[string]bool{}
	s.each(g, shard.Slot, func(_ shard.Lock, l machine.LockRef) {
		if h, ok := l.Holder(); ok {
			hasSlot[h.Owner] = true
		}
	})
	owners := make([]*coorddv1.ShardWorker, count)
	s.each(g, shard.Shard, func(name shard.Lock, l machine.LockRef) {
		h, _ := l.Holder()
		if name.Number >= count || h.Owner == "" {
			return
		}
		w := workers[h.Owner]
		if w == nil {
			w = &coorddv1.ShardWorker{Name: h.Owner, Session: h.Session, Absent: true}
			workers[h.Owner] = w
		}
		w.Shards++
		w.Leaving = !w.Absent && !hasSlot[h.Owner]
		owners[name.Number] = w
		if since, ok := l.WaitingSince(); ok && s.now-since >= int64(shard.StuckAfter) {
			m.Stuck = append(m.Stuck, uint32(name.Number))
		} else if ok {
			m.Moving = append(m.Moving, uint32(name.Number))
		}
	})
	slices.Sort(m.Moving)
	slices.Sort(m.Stuck)
	m.Group.Moving, m.Group.Stuck = uint32(len(m.Moving)), uint32(len(m.Stuck))
	m.Workers = slices.SortedFunc(maps.Values(workers), func(a, b *coorddv1.ShardWorker) int { return cmp.Compare(a.Name, b.Name) })
	index := map[*coorddv1.ShardWorker]int32{nil: -1}
	for i, w := range m.Workers {
		index[w] = int32(i)
	}
	m.Owners = make([]int32, count)
	for number, w := range owners {
		if m.Owners[number] = index[w]; w == nil {
			m.Group.Unowned++
		}
	}
	return m
}
