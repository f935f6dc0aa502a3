package machine

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/internal/shard"
)

// shardTable holds the records of shard groups.
type shardTable struct {
	// enabled is set by the first ShardReply, which older snapshot versions cannot store.
	enabled bool
	records *btree.Map[string, *groupRecord] // a stored record is immutable
	budget  byteBudget
}

type groupRecord struct {
	shard.Record
	key              string
	until            int64 // the record expires then, unless the group has workers
	countLockedUntil int64 // 0 unless a worker has requested another count since the crash
}

// groupKey sorts the records like the locks of their groups.
func groupKey(ns string, g shard.Group) string { return keyOf(ns, g.Prefix()) }

func groupOfPrefix(prefix string) shard.Group {
	return shard.Group(prefix[len(shard.Root) : len(prefix)-1])
}

func (g *groupRecord) name() shard.Group { return groupOfPrefix(keyName(g.key)) }

func newShardTable() shardTable {
	return shardTable{
		records: btree.NewMap[string, *groupRecord](0),
		budget:  newByteBudget(MaxShardBytesPerNamespace, MaxShardBytes),
	}
}

func (t shardTable) copied() shardTable {
	t.records = t.records.Copy()
	t.budget = t.budget.copied()
	return t
}

// edit returns a copy of a record, or an empty record.
func (t *shardTable) edit(key string) *groupRecord {
	old, ok := t.records.Get(key)
	if !ok {
		return &groupRecord{key: key}
	}
	g := *old
	g.Entries = slices.Clone(g.Entries)
	return &g
}

// groupFits reports whether the budget allows g to replace the stored record.
func (s *state) groupFits(g *groupRecord) bool {
	available := s.available(&s.shards.budget, keyNamespace(g.key))
	if old, ok := s.shards.records.Get(g.key); ok {
		available += old.size()
	}
	return g.size() <= available
}

// The fixed charges include the indexes. A crash does not change the size of an entry.
const (
	groupRecordBytes  = 512
	shardEntryBytes   = 256
	shardFailureBytes = 32
)

// size returns the bytes that a record is charged.
func (g *groupRecord) size() int {
	n := groupRecordBytes + allocatedBytes(len(g.key))
	for i := range g.Entries {
		e := &g.Entries[i]
		n += shardEntryBytes + allocatedBytes(len(e.Worker)) + allocatedBytes(len(e.Origin))
		for _, f := range e.Failures {
			n += shardFailureBytes + allocatedBytes(len(f.Error))
		}
	}
	return n
}

func (g *groupRecord) find(session uint64) (int, bool) {
	return slices.BinarySearchFunc(g.Entries, session, func(e shard.Entry, session uint64) int {
		return cmp.Compare(e.Session, session)
	})
}

func isLiveEntry(e shard.Entry) bool { return !e.Crashed }

func (g *groupRecord) liveEntries() (n int) {
	for i := range g.Entries {
		if !g.Entries[i].Crashed {
			n++
		}
	}
	return n
}

// makeRoomForCrash drops the earliest crash if the record has MaxShardCrashes.
func (g *groupRecord) makeRoomForCrash() {
	if len(g.Entries)-g.liveEntries() < MaxShardCrashes {
		return
	}
	earliest := -1
	for i, e := range g.Entries {
		if e.Crashed && (earliest < 0 || e.CrashedAt < g.Entries[earliest].CrashedAt) {
			earliest = i
		}
	}
	g.Entries = slices.Delete(g.Entries, earliest, earliest+1)
}

func (g *groupRecord) due() due {
	id := digestOf([]byte(g.key))
	return due{
		at:   g.until,
		kind: dueShardGroup,
		a:    binary.BigEndian.Uint64(id[:8]),
		b:    binary.BigEndian.Uint64(id[8:]),
		key:  g.key,
	}
}

// storeGroup stores a copy of a record, without expired crashes, and restarts its retention.
func (m *Machine) storeGroup(g *groupRecord) {
	stored := *g
	stored.until = after(m.now, ShardRetention)
	stored.Entries = slices.DeleteFunc(slices.Clone(g.Entries), func(e shard.Entry) bool {
		return e.Crashed && m.now-e.CrashedAt >= ShardRetention
	})
	m.removeGroup(g.key)
	m.insertGroup(&stored)
}

func (m *Machine) insertGroup(g *groupRecord) {
	m.shards.records.Set(g.key, g)
	m.shards.budget.add(keyNamespace(g.key), g.size())
	m.space(keyNamespace(g.key)).groups++
	m.chargeRecord(keyNamespace(g.key), int64(g.size()))
	m.due.Set(g.due())
}

// removeGroup reverses insertGroup, and reports whether the record existed.
func (m *Machine) removeGroup(key string) bool {
	g, existed := m.shards.records.Delete(key)
	if existed {
		m.shards.budget.add(keyNamespace(key), -g.size())
		m.space(keyNamespace(key)).groups--
		m.chargeRecord(keyNamespace(key), -int64(g.size()))
		m.due.Delete(g.due())
	}
	return existed
}

// expireGroup deletes a record that is due, or renews the record if the group has workers.
func (m *Machine) expireGroup(key string) {
	g, _ := m.shards.records.Get(key)
	if g.until > m.now {
		return // a worker ended in the same entry
	}
	if _, count := m.liveCount(g); count != 0 {
		m.storeGroup(g)
		return
	}
	m.removeGroup(key)
}
