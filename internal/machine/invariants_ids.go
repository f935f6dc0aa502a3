package machine

import (
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/pkg/idgen"
)

// numbers checks that each reserved number belongs to a session in the same namespace and is
// included in that session's count.
func (c *checker) numbers() {
	m := c.m
	reserved, fences := map[uint64]int{}, map[uint64]bool{}
	m.seqs.Open(func(o idgen.OpenNumber) bool {
		if o.Session == 0 {
			return true
		}
		s, ok := m.sessions.Get(o.Session)
		if !ok || keyNamespace(o.Key) != s.namespace || o.Fence == 0 || o.Fence > m.locks.Fence() || fences[o.Fence] {
			c.fail("invalid reservation of number %d of %q by session %d with fencing token %d",
				o.Number, o.Key, o.Session, o.Fence)
			return false
		}
		fences[o.Fence] = true
		reserved[o.Session]++
		return true
	})
	m.sessions.Scan(func(id uint64, s *session) bool {
		if s.numbers != reserved[id] {
			c.fail("session %d counts %d reserved numbers, but has %d", id, s.numbers, reserved[id])
		}
		return c.err == nil
	})
}

// rangeHistory checks that the recorded ranges are valid and in log order.
func (c *checker) rangeHistory() {
	m := c.m
	last := uint64(0)
	m.ranges.All(func(o *Origin) bool {
		switch {
		case o.Index < last || o.Index > m.index || o.At > m.now || o.Purpose > ForUUID7s || o.Count < 1 || o.Step == 0:
			c.fail("invalid allocation history record %+v (applied index %d, previous record %d)", *o, m.index, last)
		case subjects.CheckNamespace(o.Namespace) != nil || subjects.CheckName(o.Name) != nil ||
			len(o.Owner) > MaxOwnerBytes:
			c.fail("allocation history record has an invalid namespace, name or owner: %+v", *o)
		case (o.SequenceID == 0) != (o.Purpose == ForUUID7s) || o.SequenceID > uint64(m.seqs.LastID()):
			c.fail("allocation history record has invalid sequence ID %d for purpose %d", o.SequenceID, o.Purpose)
		}
		last = o.Index
		return c.err == nil
	})
	reserved, returned := m.seqs.OpenNumbers()
	if m.ranges.Len() > historyRanges || m.version < 3 && m.ranges.Len()+reserved+returned > 0 {
		c.fail("%d history ranges, %d reserved numbers and %d returned numbers are invalid for version %d",
			m.ranges.Len(), reserved, returned, m.version)
	}
}

// workers checks the worker pools, the clock, the timestamps and the history of worker windows.
func (c *checker) workers() {
	m := c.m
	for _, err := range []error{m.pools.Check(m.now), m.clock.Check(m.now), m.stamps.Check()} {
		if err != nil && c.err == nil {
			c.err = err
		}
	}
	m.pools.Ascend("", func(key string, _ idgen.Pool) bool {
		c.space(keyNamespace(key)).pools++
		m.pools.Slots(key, func(worker uint32, l idgen.Slot) bool {
			if l.Session == 0 || l.Session > m.lastSession || len(l.Owner) > MaxOwnerBytes {
				c.fail("invalid lease of worker %d of %q by session %d (last session %d)",
					worker, key, l.Session, m.lastSession)
			}
			return c.err == nil
		})
		return c.err == nil
	})
	last := uint64(0)
	m.rectangles.All(func(o *Origin) bool {
		switch {
		case o.Index < last || o.Index > m.index || o.At > m.now || o.Session == 0 || o.Session > m.lastSession ||
			len(o.Owner) > MaxOwnerBytes:
			c.fail("invalid allocation history record %+v (applied index %d, previous record %d)", *o, m.index, last)
		case o.Worker >= idgen.MaxWorkers || o.TsLo < idgen.Epoch || o.TsLo >= o.TsHi || o.TsHi > idgen.LastMilli+1:
			c.fail("allocation history has an invalid worker window %+v", *o)
		default:
			if _, ok := m.pools.Get(keyOf(o.Namespace, o.Name)); !ok {
				c.fail("allocation history refers to unknown pool %q in namespace %q", o.Name, o.Namespace)
			}
		}
		last = o.Index
		return c.err == nil
	})
	needsVersion3 := m.rectangles.Len()+m.pools.Len() > 0 || m.clock.Seen() || m.stamps.Hi > 0
	if m.rectangles.Len() > historyRectangles || m.pools.Len() > overdrawn(MaxPools) || m.version < 3 && needsVersion3 {
		c.fail("%d history windows and %d pools are invalid for version %d", m.rectangles.Len(), m.pools.Len(), m.version)
	}
}
