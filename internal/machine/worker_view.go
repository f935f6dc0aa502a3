package machine

import "github.com/coordd/coordd/pkg/idgen"

// Pool returns a worker pool with its slots.
func (v *View) Pool(ns, name string) (PoolInfo, bool) {
	key := keyOf(ns, name)
	q, ok := v.s.pools.Get(key)
	if !ok {
		return PoolInfo{}, false
	}
	return v.s.poolInfo(key, q, true), true
}

// Pools returns the worker pools of a namespace without their slots, selected as in Sequences. Each
// call scans the slots to count the leased workers.
func (v *View) Pools(ns, prefix, after string, limit int) []PoolInfo {
	return listing(ns, prefix, after, limit, v.s.pools.Ascend, func(key string, q idgen.Pool) PoolInfo {
		return v.s.poolInfo(key, q, false)
	})
}

func (s *state) poolInfo(key string, q idgen.Pool, slots bool) PoolInfo {
	info := PoolInfo{Name: keyName(key), Workers: q.Workers, Restored: q.Restored}
	s.pools.Slots(key, func(worker uint32, l idgen.Slot) bool {
		if l.Leased(s.now) {
			info.Leased++
		}
		if slots {
			info.Slots = append(info.Slots, SlotInfo{
				Worker:  worker,
				Lease:   l.Lease,
				Floor:   l.Floor,
				Leased:  l.Leased(s.now),
				Session: l.Session,
				Owner:   l.Owner,
				Until:   l.Until,
			})
		}
		return true
	})
	return info
}

// ClockSeen returns the highest wall clock observed when granting a worker lease or timestamps, in
// Unix nanoseconds. An operator can reset the value with AcceptClock. ClockSeen reports false if no
// value has been recorded.
func (v *View) ClockSeen() (wall int64, ok bool) { return v.s.clock.Wall, v.s.clock.Seen() }

// Clock returns the wall clock of [View.ClockSeen] with the cluster time at which it was seen.
func (v *View) Clock() idgen.Clock { return v.s.clock }

// Stamps returns the end of the reserved timestamps, in Unix nanoseconds, which is where a new
// leader starts. If restored is true, timestamps are blocked until an operator confirms them.
func (v *View) Stamps() (hi int64, restored bool) { return v.s.stamps.Hi, v.s.stamps.Restored }

// WhoseWorker returns the most recent window of a worker that contains the given time (Unix
// milliseconds).
func (v *View) WhoseWorker(ns, pool string, worker uint32, millis int64) (Origin, bool) {
	return v.s.rectangles.Last(func(o *Origin) bool {
		return o.Worker == worker && o.TsLo <= millis && millis < o.TsHi && o.Name == pool && o.Namespace == ns
	})
}
