package sim

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
)

// Timing of release 0.3.0.
const (
	releasedPoll    = 250 * time.Millisecond
	releasedSettle  = 100 * time.Millisecond
	releasedBackoff = 100 * time.Millisecond
	releasedResync  = 3 * time.Second
)

// releasedWorker models one membership of a 0.3.0 worker. The methods follow those of shardWorker
// in that release's pkg/client, including the defects, and must not change with the product.
type releasedWorker struct {
	p                            *shardProcess
	s                            *shardSession
	member, slotLock, signalLock *shardLock
	slot                         int
	occupied                     []int
	tasks                        []releasedTask

	signaled, idle bool
	reads          int

	leaving, vacated, closing bool
	exitReason                string // empty if the worker rejoins
}

type releasedTask struct {
	assigned bool
	epoch    int        // counts the changes of assigned
	lock     *shardLock // nil between attempts
}

func (r *releasedWorker) after(d time.Duration, f func()) {
	r.p.after(d, func() {
		if !r.leaving {
			f()
		}
	})
}

func (r *releasedWorker) proceed(code worker.Code) bool {
	if code != worker.OK {
		r.leave()
	}
	return !r.leaving
}

func (r *releasedWorker) list(kind shard.Kind, next func([]worker.Holder)) {
	r.p.list(r.p.w.group.Name(kind, ""), func(holders []worker.Holder, code worker.Code) {
		if r.proceed(code) {
			next(holders)
		}
	})
}

func (r *releasedWorker) start() {
	r.tasks = make([]releasedTask, r.p.count)
	r.p.open(r.p.w.ttl, func(s *shardSession) {
		if s == nil {
			r.after(releasedBackoff, r.start)
			return
		}
		r.s = s
		s.onLost = r.leave
		r.acquireName()
	})
}

// acquireName keeps one request queued, where the release sends a new request for each poll.
func (r *releasedWorker) acquireName() {
	request := worker.Acquire{
		Name:     r.p.w.group.Name(shard.Member, r.p.name),
		Metadata: map[string]string{"shards.count": strconv.Itoa(r.p.count)},
	}
	r.s.acquire(request, func(l *shardLock, code worker.Code) {
		if r.proceed(code) {
			r.member = l
			l.onLost = r.leave
			r.agreeOnCount()
		}
	})
	r.pollPredecessor(0, 0)
}

func (r *releasedWorker) pollPredecessor(fence uint64, latest time.Duration) {
	check := func(members []worker.Holder) {
		i := slices.IndexFunc(members, func(h worker.Holder) bool { return h.Worker == r.p.name })
		switch {
		case i < 0 || members[i].Session == r.s.id:
			r.pollPredecessor(fence, latest)
		case members[i].Fence != fence:
			r.pollPredecessor(members[i].Fence, members[i].Expires+r.p.w.ttl)
		case members[i].Expires > latest:
			r.exit("duplicate name")
		default:
			r.pollPredecessor(fence, latest)
		}
	}
	r.after(releasedPoll, func() {
		if r.member == nil {
			r.list(shard.Member, check)
		}
	})
}

func (r *releasedWorker) agreeOnCount() {
	r.list(shard.Member, func(members []worker.Holder) {
		older := slices.DeleteFunc(members, func(h worker.Holder) bool { return h.Fence >= r.member.fence })
		slices.SortFunc(older, func(a, b worker.Holder) int { return cmp.Compare(a.Fence, b.Fence) })
		switch slices.IndexFunc(older, func(h worker.Holder) bool { return shard.Count(h.Metadata) != r.p.count }) {
		case -1:
			r.list(shard.Slot, func(slots []worker.Holder) { r.acquireSlot(slotNumbers(slots), 0) })
		case 0:
			r.exit("count mismatch")
		default:
			r.after(releasedPoll, r.agreeOnCount)
		}
	})
}

func (r *releasedWorker) acquireSlot(occupied []int, slot int) {
	for slices.Contains(occupied, slot) {
		slot++
	}
	request := worker.Acquire{Name: r.p.w.group.Numbered(shard.Slot, slot), Try: true}
	r.s.acquire(request, func(l *shardLock, code worker.Code) {
		if code == worker.Locked && !r.leaving {
			r.acquireSlot(occupied, slot+1)
		} else if r.proceed(code) {
			r.slot = slot
			r.slotLock = l
			l.onLost = r.leave
			r.acquireSignal()
		}
	})
}

func (r *releasedWorker) acquireSignal() {
	request := worker.Acquire{Name: r.p.w.group.Numbered(shard.Signal, 0), Shared: true}
	r.s.acquire(request, func(l *shardLock, code worker.Code) {
		if r.proceed(code) {
			r.signalLock = l
			l.onLost = r.leave
			r.settle(1)
		}
	})
}

func (r *releasedWorker) signal() {
	r.signaled = true
	if r.idle {
		r.settle(1)
	}
}

func (r *releasedWorker) settle(round int) {
	r.idle = false
	r.signaled = false
	r.after(releasedSettle, func() {
		if r.signaled && round < 4 {
			r.settle(round + 1)
		} else {
			r.serve()
		}
	})
}

func (r *releasedWorker) serve() {
	r.signaled = false
	r.reads++
	r.p.list(r.p.w.group.Name(shard.Slot, ""), func(slots []worker.Holder, code worker.Code) {
		occupied := slotNumbers(slots)
		switch {
		case r.leaving:
		case code != worker.OK:
			r.serve()
		case !slices.Contains(occupied, r.slot):
			r.leave()
		default:
			r.assign(occupied)
			r.awaitSignal()
		}
	})
}

func (r *releasedWorker) awaitSignal() {
	if r.signaled {
		r.settle(1)
		return
	}
	r.idle = true
	reads := r.reads
	interval := releasedResync
	if reads == 1 {
		interval = time.Second
	}
	r.after(interval, func() {
		if r.idle && r.reads == reads {
			r.settle(1)
		}
	})
}

func (r *releasedWorker) assign(occupied []int) {
	if slices.Equal(occupied, r.occupied) {
		return
	}
	r.occupied = occupied
	for number, slot := range r.p.w.referenceAssignment(r.p.count, occupied, false) {
		r.setAssigned(number, slot == r.slot)
	}
}

func (r *releasedWorker) setAssigned(number int, assigned bool) {
	t := &r.tasks[number]
	if t.assigned == assigned {
		return
	}
	t.assigned = assigned
	t.epoch++
	switch {
	case assigned:
		r.maintainShard(number, releasedBackoff)
	case t.lock == nil:
	case t.lock.call != nil:
		t.lock.call.cancel()
	default:
		t.lock.cancel()
	}
}

// maintainShard makes one attempt to run a shard, and schedules the next.
func (r *releasedWorker) maintainShard(number int, backoff time.Duration) {
	t := &r.tasks[number]
	if !t.assigned || t.lock != nil {
		return
	}
	epoch := t.epoch
	finish := func(worker.Code) {
		t.lock = nil
		if t.epoch != epoch {
			r.maintainShard(number, releasedBackoff)
		}
		r.after(backoff, func() {
			if t.epoch == epoch {
				r.maintainShard(number, min(2*backoff, 10*time.Second))
			}
		})
		r.closeIfDrained()
	}
	request := worker.Acquire{Name: r.p.w.group.Numbered(shard.Shard, number)}
	t.lock = r.s.acquire(request, func(l *shardLock, code worker.Code) {
		if code != worker.OK {
			finish(code)
			return
		}
		began := r.p.w.now
		r.p.call(number, l, func(err error) {
			if r.p.w.now-began > 10*time.Second {
				backoff = releasedBackoff
			}
			if err == errShardPanicked {
				r.exit("panic")
			}
			l.release(finish)
		})
	})
}

func (r *releasedWorker) shutDown() { r.exit("shutdown") }

func (r *releasedWorker) exit(reason string) {
	r.p.w.report.Ops["shards: 0.3.0 worker exits after "+reason]++
	r.exitReason = reason
	if r.s == nil {
		r.p.end(reason)
	} else {
		r.leave()
	}
}

func (r *releasedWorker) leave() {
	if r.leaving {
		return
	}
	r.leaving = true
	for number := range r.tasks {
		r.setAssigned(number, false)
	}
	r.vacate(r.slotLock, r.signalLock)
}

func (r *releasedWorker) vacate(locks ...*shardLock) {
	if len(locks) == 0 || locks[0] == nil {
		r.vacated = true
		r.closeIfDrained()
		return
	}
	locks[0].release(func(code worker.Code) {
		if code == worker.Transient {
			r.vacate()
		} else {
			r.vacate(locks[1:]...)
		}
	})
}

func (r *releasedWorker) closeIfDrained() {
	busy := slices.ContainsFunc(r.tasks, func(t releasedTask) bool { return t.lock != nil })
	if r.vacated && !busy && !r.closing {
		r.closing = true
		r.closeSession()
	}
}

func (r *releasedWorker) closeSession() {
	r.s.finish(replicated.KindSessionClose, func(code worker.Code) {
		switch {
		case r.exitReason != "":
			r.p.end(r.exitReason)
		case code != worker.OK:
			r.closeSession()
		default:
			r.p.program = &releasedWorker{p: r.p}
			r.p.program.start()
		}
	})
}
