package machine

import (
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/pkg/idgen"
)

// numbers: each reserved number is one of a session of its namespace, which counts it.
func (c *checker) numbers() {
	m := c.m
	reserved, fences := map[uint64]int{}, map[uint64]bool{}
	m.seqs.Open(func(o idgen.OpenNumber) bool {
		if o.Session == 0 {
			return true
		}
		s, ok := m.sessions.Get(o.Session)
		if !ok || keyNamespace(o.Key) != s.namespace || o.Fence == 0 || o.Fence > m.locks.Fence() || fences[o.Fence] {
			c.fail("number %d of %q is reserved for session %d under fence %d", o.Number, o.Key, o.Session, o.Fence)
			return false
		}
		fences[o.Fence] = true
		reserved[o.Session]++
		return true
	})
	m.sessions.Scan(func(id uint64, s *session) bool {
		if s.numbers != reserved[id] {
			c.fail("session %d counts %d reserved numbers and has %d", id, s.numbers, reserved[id])
		}
		return c.err == nil
	})
}

// journal: what is written there was given out, one after the other.
func (c *checker) journal() {
	m := c.m
	last := uint64(0)
	m.ranges.All(func(o *Origin) bool {
		switch {
		case o.Index < last || o.Index > m.index || o.At > m.now || o.Purpose > ForUUID7s || o.Count < 1 || o.Step == 0:
			c.fail("the journal has %+v, at %d after %d", *o, m.index, last)
		case subjects.CheckNamespace(o.Namespace) != nil || subjects.CheckName(o.Name) != nil || len(o.Owner) > MaxOwnerBytes:
			c.fail("the journal has an impossible namespace, name or owner: %+v", *o)
		case (o.SequenceID == 0) != (o.Purpose == ForUUID7s) || o.SequenceID > uint64(m.seqs.LastID()):
			c.fail("the journal has a range of sequence %d for purpose %d", o.SequenceID, o.Purpose)
		}
		last = o.Index
		return c.err == nil
	})
	reserved, returned := m.seqs.OpenNumbers()
	if m.ranges.Len() > journalRanges || m.version < 3 && m.ranges.Len()+reserved+returned > 0 {
		c.fail("%d ranges are in the journal, %d numbers reserved and %d returned, version %d", m.ranges.Len(), reserved, returned, m.version)
	}
}
