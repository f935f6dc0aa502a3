package machine

import "github.com/coordd/coordd/pkg/idgen"

// This file has the snapshot records for worker pools, which version 3 added.

func (s *state) workerRecords(r *recorder) {
	s.pools.Ascend("", func(key string, q idgen.Pool) bool {
		rec := r.begin(recPool)
		poolFields(&rec, &key, &q)
		r.end(rec)
		s.pools.Slots(key, func(worker uint32, l idgen.Slot) bool {
			kind := recSlot
			if l.Since != 0 {
				kind = recSlotSince
			}
			rec := r.begin(kind)
			slotFields(&rec, &worker, &l)
			if kind == recSlotSince {
				rec.int(&l.Since)
			}
			return r.end(rec)
		})
		return !r.stopped
	})
	s.rectangles.All(func(o *Origin) bool {
		rec := r.begin(recRectangle)
		o.rectangleFields(&rec)
		return r.end(rec)
	})
}

// hasSlotSince reports whether any slot requires snapshot version 6.
func (s *state) hasSlotSince() (found bool) {
	s.pools.Ascend("", func(key string, _ idgen.Pool) bool {
		s.pools.Slots(key, func(_ uint32, l idgen.Slot) bool {
			found = l.Since != 0
			return !found
		})
		return !found
	})
	return found
}

// workers restores a pool, worker or worker window record.
func (l *loader) workers(kind byte, f *fields) error {
	m, r := l.m, &f.r
	switch kind {
	case recPool:
		var key string
		var q idgen.Pool
		poolFields(f, &key, &q)
		r.key(key)
		if r.err == nil {
			m.space(keyNamespace(key)).pools++
			return m.pools.PutPool(key, q)
		}
	case recSlot, recSlotSince:
		var worker uint32
		var s idgen.Slot
		slotFields(f, &worker, &s)
		if kind == recSlotSince {
			f.int(&s.Since)
			if s.Since == 0 {
				r.fail("extension flag is set but the extension is empty")
			}
		}
		if r.err == nil {
			return m.pools.PutSlot(worker, s)
		}
	case recRectangle:
		var o Origin
		o.rectangleFields(f)
		if r.err == nil && m.rectangles.Len() == historyRectangles {
			r.fail("too many worker windows in the allocation history")
		} else {
			m.addOrigin(&m.rectangles, &m.rectangleUsage, &o)
		}
	}
	return r.err
}
