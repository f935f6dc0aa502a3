package machine

import (
	"math"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// smallInt encodes or decodes an int that fits in 32 bits on every platform.
func (f *fields) smallInt(v *int) {
	n := int64(*v)
	f.int(&n)
	if !f.reads {
		return
	}
	if n < math.MinInt32 || n > math.MaxInt32 {
		f.r.fail("integer exceeds 32 bits")
	}
	*v = int(n)
}

// listFields encodes or decodes a list with the codec of its elements.
func listFields[T any](f *fields, list *[]T, element func(*fields, *T)) {
	if !f.reads {
		f.b = appendUint(f.b, uint64(len(*list)))
		for i := range *list {
			element(f, &(*list)[i])
		}
		return
	}
	for n := f.r.count(); n > 0 && f.r.err == nil; n-- {
		var v T
		element(f, &v)
		*list = append(*list, v)
	}
}

func reportFields(f *fields, r *shard.Report) {
	f.smallInt(&r.Count)
	f.string(&r.Worker)
	f.string(&r.Origin)
	enum(f, &r.Phase)
	f.int((*int64)(&r.Drain))
	f.bool(&r.Broken)
	f.smallInt(&r.Failing)
	listFields(f, &r.Failures, func(f *fields, failure *shard.Failure) {
		f.smallInt(&failure.Shard)
		f.string(&failure.Error)
	})
}

func (r *ShardReply) fields(f *fields) {
	enum(f, &r.Result)
	f.smallInt(&r.Count)
	f.string(&r.DecidedBy)
	f.int(&r.RetryAfter)
	f.string(&r.Group)
	f.uint(&r.Session)
}

// fields codes a record. name is the key of the group's name, without the prefix of its locks.
func (g *groupRecord) fields(f *fields, name *string, entries *[]shard.Entry) {
	f.string(name)
	f.smallInt(&g.count)
	f.bool(&g.crashed)
	f.int(&g.until)
	f.int(&g.countLockedUntil)
	listFields(f, entries, func(f *fields, e *shard.Entry) {
		reportFields(f, &e.Report)
		f.uint(&e.Session)
		f.int(&e.Since)
		f.bool(&e.Crashed)
		f.int(&e.CrashedAt)
		f.int(&e.CrashWall)
	})
}

func (s *state) shardRecords(r *recorder) {
	if !s.shards.enabled {
		return
	}
	r.end(r.begin(recShardsEnabled))
	s.shards.records.Scan(func(key string, g *groupRecord) bool {
		rec := r.begin(recShardGroup)
		name := keyOf(keyNamespace(key), string(g.name()))
		entries := s.shards.entries(g)
		g.fields(&rec, &name, &entries)
		return r.end(rec)
	})
}

func (l *loader) enableShards(r *reader) {
	if l.m.shards.enabled {
		r.fail("shard records are enabled twice")
	}
	l.m.shards.enabled = true
}

func (l *loader) putShardGroup(f *fields) {
	var name string
	var entries []shard.Entry
	g := new(groupRecord)
	g.fields(f, &name, &entries)
	f.r.key(name)
	if f.r.err != nil {
		return
	}
	g.key = groupKey(keyNamespace(name), shard.Group(keyName(name)))
	if last, _, ok := l.m.shards.records.Max(); ok && last >= g.key {
		f.r.fail("shard groups are out of order")
		return
	}
	for i, e := range entries {
		if i > 0 && e.Session <= entries[i-1].Session {
			f.r.fail("entries of a shard group are out of order")
			return
		}
		if e.Crashed {
			g.crashes = append(g.crashes, &e)
			g.entryBytes += entrySize(&e)
		} else {
			g.countLive(&e, 1)
			l.m.putLive(g, &e)
		}
	}
	l.m.insertGroup(g)
}
