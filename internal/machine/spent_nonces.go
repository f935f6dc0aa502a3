package machine

import (
	"cmp"
	"encoding/binary"
	"math"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

const (
	// spentStep is the resolution of a spent nonce's expiry, which is rounded up. A longer step
	// needs fewer groups, but one entry then deletes more nonces.
	spentStep = int64(250 * time.Millisecond)
	// spentPerRecord is the number of nonces in a full snapshot record.
	spentPerRecord = 1024
)

// Close is the optional body of session.close, added in version 8. The body is a hint: the command
// hash excludes it, and the leader omits it until all members support it.
type Close struct {
	// If ForgetNonce is the nonce of the lock.take that opened the session, the retained result of
	// that command is replaced with a spent nonce. Any other value is ignored.
	ForgetNonce []byte
}

func (b *Close) extended() bool { return len(b.ForgetNonce) > 0 }

func (b *Close) fields(f fields, _ byte) fields { return f }

func (b *Close) trailer(f fields, flags byte) fields {
	if flags&flagExtended == 0 {
		return f
	}
	f.bytes(&b.ForgetNonce)
	if !b.extended() {
		f.r.fail("extension flag is set but the extension is empty")
	}
	return f
}

// spentGroup holds the spent nonces of one namespace that expire at the same time. A spent nonce
// is all that remains of a lock.take whose sender no longer needs the result: a duplicate of that
// command is rejected for as long as the result would have been retained.
//
// Without a spent nonce, a proxy's retry would acquire the lock again, with a fresh AfterIndex. A
// Bloom filter or a 64-bit digest would eventually reject a new key.
//
// A group counts as one retained acquire record, so the quota for those also bounds the groups.
type spentGroup struct {
	until     int64
	namespace string
	// The acquire records' IDs, in the order in which they were spent. The slice is append-only, so
	// views share it.
	ids []digest
}

func spentOrder(a, b spentGroup) bool {
	return cmp.Or(cmp.Compare(a.until, b.until), strings.Compare(a.namespace, b.namespace)) < 0
}

// due returns the group's deadline, which the groups of other namespaces share.
func (g *spentGroup) due() due { return due{at: g.until, kind: dueSpent} }

// spentIndex maps the first half of each spent nonce's ID to the second half. The index has no
// pointer per nonce for the garbage collector to follow, and shrinks after a burst, unlike a Go
// map.
type spentIndex struct {
	btree.Map[uint64, uint64]
}

func (d *digest) halves() (first, second uint64) {
	return binary.BigEndian.Uint64(d[:]), binary.BigEndian.Uint64(d[8:])
}

func (x *spentIndex) contains(id digest) bool {
	first, second := id.halves()
	found, ok := x.Get(first)
	return ok && found == second
}

// add inserts an ID, unless the index has an ID with the same first half.
func (x *spentIndex) add(id digest) bool {
	first, second := id.halves()
	other, taken := x.Set(first, second)
	if taken {
		x.Set(first, other)
	}
	return !taken
}

// forgetTake replaces the retained result of a closed session's lock.take with a spent nonce. If
// there is no room, the result stays, which rejects or serves duplicates equally well.
func (m *Machine) forgetTake(s *session, nonce []byte) {
	if takeID(s.namespace, nonce) != s.take {
		return
	}
	t, retained := m.takes.find(s.take)
	if !retained || t.until > math.MaxInt64-spentStep {
		return
	}
	in := m.space(t.namespace)
	if in.spent >= MaxSpentPerNamespace || m.clusterLacksSpent(in.name) {
		return
	}
	until := (t.until + spentStep - 1) / spentStep * spentStep
	if m.addSpent(in, until, t.id) {
		m.due.Delete(t.due())
		m.deleteTakeRecord(t)
	}
}

// addSpent inserts a new or restored spent nonce, and reports whether the index had room for it.
func (m *Machine) addSpent(in *space, until int64, id digest) bool {
	if !m.spentIDs.add(id) {
		return false
	}
	g, found := m.spent.Get(spentGroup{until: until, namespace: in.name})
	if !found {
		g = spentGroup{until: until, namespace: in.name}
		in.remembered++
		m.due.Set(g.due())
	}
	g.ids = append(g.ids, id)
	m.spent.Set(g)
	in.spent++
	in.bytes += spentBytes
	return true
}

// expireSpent deletes the spent nonces that expire at or before the given time.
func (m *Machine) expireSpent(at int64) {
	for {
		g, ok := m.spent.Min()
		if !ok || g.until > at {
			return
		}
		m.spent.PopMin()
		for i := range g.ids {
			first, _ := g.ids[i].halves()
			m.spentIDs.Delete(first)
		}
		in := m.space(g.namespace)
		in.spent -= len(g.ids)
		in.bytes -= int64(len(g.ids)) * spentBytes
		in.remembered--
		m.dropIfEmpty(in)
	}
}

// spentRecords writes each group as full records, followed by at most one shorter record.
func (s *state) spentRecords(r *recorder) {
	s.spent.Scan(func(g spentGroup) bool {
		for rest := g.ids; len(rest) > 0 && !r.stopped; {
			n := min(len(rest), spentPerRecord)
			rec := r.begin(recSpent)
			rec.int(&g.until)
			rec.string(&g.namespace)
			rec.b = appendUint(rec.b, uint64(n))
			for i := range n {
				rec.digest(&rest[i])
			}
			r.end(rec)
			rest = rest[n:]
		}
		return !r.stopped
	})
}

func (l *loader) putSpent(r *reader) {
	g := spentGroup{until: r.int(), namespace: r.string()}
	n := r.uint()
	last, any := l.m.spent.Max()
	switch {
	case r.err != nil:
		return
	case n == 0 || n > spentPerRecord:
		r.fail("invalid number of spent nonces")
		return
	case any && !spentOrder(last, g) && (spentOrder(g, last) || len(last.ids)%spentPerRecord != 0):
		r.fail("spent nonces are out of order")
		return
	}
	in := l.m.space(g.namespace)
	for ; n > 0 && r.err == nil; n-- {
		if !l.m.addSpent(in, g.until, r.digest()) {
			r.fail("duplicate spent nonce")
		}
	}
}

// spent checks that the groups match the index and the deadlines.
func (c *checker) spent() {
	m := c.m
	total := 0
	until := int64(0)
	m.spent.Scan(func(g spentGroup) bool {
		if g.until <= 0 || g.until%spentStep != 0 || len(g.ids) == 0 || subjects.CheckNamespace(g.namespace) != nil {
			c.fail("invalid group of %d spent nonces in namespace %q until %d", len(g.ids), g.namespace, g.until)
		}
		if g.until != until {
			c.indexed(g.due())
			until = g.until
		}
		for _, id := range g.ids {
			if !m.spentIDs.contains(id) {
				c.fail("spent nonce %x is not indexed", id)
			}
		}
		total += len(g.ids)
		in := c.space(g.namespace)
		in.spent += len(g.ids)
		in.remembered++
		return c.err == nil
	})
	if c.err == nil && (total != m.spentIDs.Len() || total > overdrawn(MaxSpent)) {
		c.fail("found %d spent nonces but the index has %d; the limit is %d", total, m.spentIDs.Len(), MaxSpent)
	}
}
