package machine

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// shardTable holds the records of shard groups.
type shardTable struct {
	// enabled is set by the first ShardReply, which older snapshot versions cannot store.
	enabled bool
	records *btree.Map[string, *groupRecord] // a stored record is immutable
	live    *btree.BTreeG[liveEntry]         // by group and session; nil in a view if empty
	budget  byteBudget
}

// groupRecord is a shard.Record without its live entries, which would have to be copied for each
// report.
type groupRecord struct {
	key              string
	count            int
	crashed          bool
	until            int64 // the record expires then, unless the group has workers
	countLockedUntil int64 // 0 unless a worker has requested another count since the crash

	crashes    []*shard.Entry // sorted by session; never modified in place
	live       int            // the number of live entries
	entryBytes int            // the charge of all entries
}

// liveEntry is the entry of a live session. The entry is immutable.
type liveEntry struct {
	group   string // the record's key
	session uint64
	entry   *shard.Entry
}

func liveOrder(a, b liveEntry) bool {
	if a.group != b.group {
		return a.group < b.group
	}
	return a.session < b.session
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
		live:    btree.NewBTreeGOptions(liveOrder, btree.Options{NoLocks: true}),
		budget:  newByteBudget(MaxShardBytesPerNamespace, MaxShardBytes),
	}
}

func (t shardTable) copied() shardTable {
	t.records = t.records.Copy()
	t.budget = t.budget.copied()
	if t.live.Len() == 0 {
		t.live = nil
	} else {
		t.live = t.live.Copy()
	}
	return t
}

// edit returns a copy of a record, or an empty record.
func (t *shardTable) edit(key string) *groupRecord {
	old, ok := t.records.Get(key)
	if !ok {
		return &groupRecord{key: key}
	}
	g := *old
	return &g
}

// ascend calls f for the entries of a stored record, ordered by session, until f returns false.
func (t *shardTable) ascend(g *groupRecord, f func(*shard.Entry) bool) {
	crashes, more := g.crashes, true
	crashesBelow := func(session uint64) bool {
		for more && len(crashes) > 0 && crashes[0].Session <= session {
			more = f(crashes[0])
			crashes = crashes[1:]
		}
		return more
	}
	if g.live > 0 {
		t.live.Ascend(liveEntry{group: g.key}, func(e liveEntry) bool {
			if e.group != g.key {
				return false
			}
			more = crashesBelow(e.session) && f(e.entry)
			return more
		})
	}
	crashesBelow(math.MaxUint64)
}

// entries returns all entries of a stored record, ordered by session.
func (t *shardTable) entries(g *groupRecord) []shard.Entry {
	entries := slices.Grow([]shard.Entry(nil), g.live+len(g.crashes))
	t.ascend(g, func(e *shard.Entry) bool {
		entries = append(entries, *e)
		return true
	})
	return entries
}

// liveEntry returns the entry of a live session, or nil.
func (t *shardTable) liveEntry(g *groupRecord, session uint64) *shard.Entry {
	e, _ := t.live.Get(liveEntry{group: g.key, session: session})
	return e.entry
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
func (g *groupRecord) size() int { return groupRecordBytes + allocatedBytes(len(g.key)) + g.entryBytes }

func entrySize(e *shard.Entry) int {
	n := shardEntryBytes + allocatedBytes(len(e.Worker)) + allocatedBytes(len(e.Origin))
	for _, f := range e.Failures {
		n += shardFailureBytes + allocatedBytes(len(f.Error))
	}
	return n
}

// countLive counts a live entry n times, where n is 1 or -1.
func (g *groupRecord) countLive(e *shard.Entry, n int) {
	g.live += n
	g.entryBytes += n * entrySize(e)
}

// putLive stores an entry that g already counts.
func (m *Machine) putLive(g *groupRecord, e *shard.Entry) {
	m.shards.live.Set(liveEntry{g.key, e.Session, e})
	m.groupOfSession[e.Session] = g.key
}

// removeLive removes a live entry. The caller must store g.
func (m *Machine) removeLive(g *groupRecord, e *shard.Entry) {
	g.countLive(e, -1)
	m.shards.live.Delete(liveEntry{group: g.key, session: e.Session})
	delete(m.groupOfSession, e.Session)
}

// addCrash adds a crashed entry, and drops the earliest crash if the record has MaxShardCrashes.
func (g *groupRecord) addCrash(e *shard.Entry) {
	if len(g.crashes) >= MaxShardCrashes {
		earliest := slices.MinFunc(g.crashes, func(a, b *shard.Entry) int { return cmp.Compare(a.CrashedAt, b.CrashedAt) })
		g.dropCrashes(func(other *shard.Entry) bool { return other == earliest })
	}
	at := sort.Search(len(g.crashes), func(i int) bool { return g.crashes[i].Session > e.Session })
	g.crashes = slices.Insert(slices.Clip(g.crashes), at, e)
	g.entryBytes += entrySize(e)
}

func (g *groupRecord) dropCrashes(drop func(*shard.Entry) bool) {
	if !slices.ContainsFunc(g.crashes, drop) {
		return
	}
	all := g.crashes
	g.crashes = nil
	for _, e := range all {
		if drop(e) {
			g.entryBytes -= entrySize(e)
		} else {
			g.crashes = append(g.crashes, e)
		}
	}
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
	stored.dropCrashes(func(e *shard.Entry) bool { return m.now-e.CrashedAt >= ShardRetention })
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
