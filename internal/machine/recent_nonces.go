package machine

import (
	"encoding/binary"
	"time"

	"github.com/tidwall/btree"
)

const (
	// recentTakes is the capacity of each of the table's two generations.
	recentTakes = 16_384
	// The table is dropped once it has been idle for between recentIdle - recentStep and
	// recentIdle. After that, release 0.2.0 can read the cluster's snapshots again.
	recentIdle, recentStep = int64(10 * time.Minute), int64(time.Minute)
)

// recent records, for each nonce, the index of the last lock.take command applied, regardless of
// the result. A command with AfterIndex opens a session only if no command with the same nonce was
// applied after that index. A delayed duplicate therefore cannot acquire the lock after a
// rejection, timeout or release. A command that predates the table is also treated as superseded.
// That only costs the sender a retry, so the table does not need a quota. nonce_window.go keeps one
// namespace from superseding the retries of another.
type recent struct {
	// Maps from nonce to index. At worst, a collision causes an unnecessary retry.
	young, old *btree.Map[uint64, uint64]
	horizon    uint64 // records up to this index have been discarded
	oldEnd     uint64 // the last index covered by old
	until      int64  // when the table is dropped; 0 if there is no table

	windows nonceWindows
}

func newRecent() recent {
	return recent{
		young:   btree.NewMap[uint64, uint64](0),
		old:     btree.NewMap[uint64, uint64](0),
		windows: newNonceWindows(),
	}
}

func (r recent) copied() recent {
	r.young = r.young.Copy() // old is immutable
	r.windows = r.windows.copied()
	return r
}

func (r *recent) due() due { return due{at: r.until, kind: dueRecent} }

// executedAfter reports whether a command with this nonce may have been applied after index.
func (r *recent) executedAfter(id, index uint64) bool {
	last, ok := r.young.Get(id)
	if !ok {
		last, _ = r.old.Get(id)
	}
	return max(last, r.horizon) > index
}

// recordTake records a lock.take command's nonce and reports whether the command is superseded.
func (m *Machine) recordTake(c *Command, nonce digest) (superseded bool) {
	r, id := &m.recent, binary.BigEndian.Uint64(nonce[:])
	if r.until == 0 {
		r.horizon = m.index - 1
		r.oldEnd = m.index - 1
	}
	if until := after(m.now, recentIdle); r.until < until-recentStep {
		m.due.Delete(r.due())
		r.until = until
		m.due.Set(r.due())
	}
	// Do not record a superseded command: it stays superseded anyway, and recording it would
	// supersede the sender's next attempt. Always record a command that is past its deadline,
	// because senders use such commands to invalidate requests that are still in flight.
	i := c.Body.(*Take).AfterIndex
	if !m.pastDeadline(c) && (i >= m.index || r.executedAfter(id, i) && !m.windowClears(c.Namespace, id, i)) {
		return true
	}
	if r.young.Len() >= recentTakes {
		r.horizon = r.oldEnd
		r.oldEnd = m.index
		r.old = r.young
		r.young = btree.NewMap[uint64, uint64](0)
		r.windows.dropIdle(m.now)
	}
	r.young.Set(id, m.index)
	r.windows.record(c.Namespace, id, m.index)
	return false
}

func (r *recent) fields(f *fields) {
	f.uint(&r.horizon)
	f.uint(&r.oldEnd)
	f.int(&r.until)
}

func (s *state) recentRecords(r *recorder) {
	if s.recent.until == 0 {
		return
	}
	rec := r.begin(recRecent)
	s.recent.fields(&rec)
	r.end(rec)
	for i, generation := range []*btree.Map[uint64, uint64]{s.recent.old, s.recent.young} {
		generation.Scan(func(id, index uint64) bool {
			rec := r.begin(recOldNonce + byte(i))
			rec.uint(&id)
			rec.uint(&index)
			return r.end(rec)
		})
	}
}

func (l *loader) putRecent(kind byte, f *fields) {
	t, r := &l.m.recent, &f.r
	if kind == recRecent {
		duplicate := t.until != 0
		t.fields(f)
		if duplicate || t.until == 0 {
			r.fail("invalid table of recent takes")
		}
		l.m.due.Set(t.due())
		return
	}
	generation := t.young
	if kind == recOldNonce {
		generation = t.old
	}
	id, index := r.uint(), r.uint()
	if last, _, ok := generation.Max(); t.until == 0 || ok && last >= id || index > l.m.index {
		r.fail("recent takes are out of order")
	}
	generation.Set(id, index)
}

func (c *checker) recent() {
	r := &c.m.recent
	if r.until != 0 {
		c.indexed(r.due())
	}
	if r.horizon > r.oldEnd || r.oldEnd > c.m.index || max(r.young.Len(), r.old.Len()) > recentTakes {
		c.fail("invalid table of recent takes: horizon %d, old generation ends at %d, %d old and %d young nonces",
			r.horizon, r.oldEnd, r.old.Len(), r.young.Len())
	}
}
