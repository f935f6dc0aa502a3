package machine

import (
	"time"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/idgen"
)

// wall returns the leader's clock, whose offset may change with each term. Occasionally an entry
// has no clock.
func (w *workload) wall() int64 {
	if w.pick(40) == 0 {
		return 0
	}
	return noon + w.now + w.drift
}

// elected picks the new leader's clock offset.
func (w *workload) elected() {
	w.drift = []int64{0, 0, 0, -int64(time.Hour), int64(59 * time.Minute), int64(3 * time.Hour), -noon}[w.pick(7)]
}

// workerVerb generates a worker pool command.
func (w *workload) workerVerb(c *Command, s *session) {
	c.Name = []string{"small", "small", "pool", "x"}[w.pick(4)]
	switch w.pick(8) {
	case 0, 1, 2:
		c.Kind, c.Body = KindWorkerAcquire, &WorkerAcquire{Workers: uint32(w.pick(3) * 2), Window: []int64{0, int64(time.Second), int64(time.Minute), 7}[w.pick(4)]}
		if w.version >= version.V030 {
			c.Body.(*WorkerAcquire).First = int64(w.pick(2)) * int64(250*time.Millisecond)
		}
	case 3:
		if c.Kind, c.Body = KindWorkerRelease, w.lease(c, s); w.version >= version.V030 {
			c.Body.(*WorkerLease).UnusedFrom = int64(w.pick(2)) * (noon + w.now) / 1e6
		}
	default:
		c.Kind, c.Body = KindWorkerExtend, w.lease(c, s)
	}
}

// lease picks a lease of the pool, preferring the session's own.
func (w *workload) lease(c *Command, s *session) *WorkerLease {
	var own, all []WorkerLease
	w.m.pools.Slots(keyOf("ns", c.Name), func(worker uint32, l idgen.Slot) bool {
		lease := WorkerLease{Worker: worker, Lease: l.Lease}
		if all = append(all, lease); s != nil && l.Session == s.id {
			own = append(own, lease)
		}
		return true
	})
	switch {
	case len(own) > 0 && w.pick(5) > 0:
		return &own[w.pick(len(own))]
	case len(all) > 0 && w.pick(3) > 0:
		return &all[w.pick(len(all))]
	}
	return &WorkerLease{Worker: uint32(w.pick(5)), Lease: uint64(w.pick(30))}
}

// operatorVerb generates a command that needs no session.
func (w *workload) operatorVerb() Command {
	ms := (noon + w.now) / 1e6
	switch w.pick(6) {
	case 0:
		return acceptCommand(w.m.wall + int64(w.pick(3)-1)*int64(40*time.Second))
	case 1:
		return confirmPoolCommand([]string{"small", "pool", "x", "none"}[w.pick(4)], ms+[]int64{0, 3_600_000, -3_600_000, 86_400_000}[w.pick(4)])
	default:
		hi, _ := w.m.Live().Stamps()
		return windowCommand(max(hi, []int64{0, w.m.wall}[w.pick(2)]) + int64(w.pick(12))*int64(time.Second))
	}
}
