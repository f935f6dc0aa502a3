package main

import "github.com/coordd/coordd/internal/machine"

var (
	permit = machine.Acquire{Mode: machine.Semaphore, Limit: machine.MaxLimit}
	// allPermits fills the semaphore, so that all other such requests wait.
	allPermits = machine.Acquire{Mode: machine.Semaphore, Limit: 2, Count: 2, Wait: forever}
)

var lockDimensions = []dimension{
	holders("readers of a lock", shared,
		apply("reenter", func(w *world) machine.Command {
			reader := w.items[w.middle()]
			return reader.nested(hot, machine.Acquire{Mode: machine.Shared, Reentrant: true}, reader.fence())
		}),
		apply("nested read", func(w *world) machine.Command { return nestedAcquire(w, shared) }),
		rejected("try to write", machine.CodeLocked, func(w *world) machine.Command {
			return w.main.acquire(hot, machine.Acquire{Mode: machine.Exclusive})
		}),
		nestedWait, nestedWaits),
	holders("holders of a semaphore", permit, resize(machine.MaxLimit)),
	many("delayed readers of a lock", usual, func(s *session) item {
		reader := s.do(s.acquire(hot, shared))
		s.w.do(force(hot, reader.fence(), false))
		return reader
	}, nestedWait),
	many("readers that wait for other locks", usual, func(s *session) item {
		lock := s.w.fresh()
		s.w.other.lock(lock)
		return s.do(s.nested(lock, exclusive, s.do(s.acquire(hot, shared)).fence()))
	}, nestedWait, nestedWaits),

	waiters("writers in a queue", func(s *session) item { return s.lock(hot) },
		deadlock,
		apply("release to the next", func(w *world) machine.Command {
			w.later(func() { w.other.lock(hot) })
			return force(hot, w.holderFence(hot), true)
		})),
	waiters("readers in a queue", func(s *session) item { return s.do(s.acquire(hot, shared)) },
		apply("hand over to the last", func(w *world) machine.Command {
			w.main.lock(hot)
			return w.main.request(machine.KindLockHandOver, hot, &machine.HandOver{Fence: w.holderFence(hot), To: w.main.id})
		})),
	waiters("nested waiters in a queue", func(s *session) item {
		return s.do(s.nested(hot, exclusive, s.lock(s.w.fresh()).fence()))
	}),
	waiters("multi-lock tickets in a queue", func(s *session) item { return s.do(s.acquireAll(hot, s.w.fresh())) },
		nestedWaitOfBlocker),
	many("waiters of a semaphore", usual, waitForPermits, cancelMiddle(waitForPermits), resize(2),
		apply("queue", func(w *world) machine.Command { return w.brief().acquire(hot, allPermits) })),
	{
		name: "waiters that declare one lock",
		base: usual,
		grow: func(w *world, n int) {
			outer := w.main.lock(hot).fence()
			w.other.lock("inner")
			for range n {
				w.do(w.main.nested("inner", exclusive, outer))
			}
		},
		operations: []operation{nestedWait, nestedWaits},
	},
	{
		name: "chain of waiters",
		base: usual,
		grow: func(w *world, n int) {
			inner := w.fresh()
			w.other.lock(inner)
			w.fill(n, func(s *session) item {
				outer := w.fresh()
				waiter := s.do(s.nested(inner, exclusive, s.lock(outer).fence()))
				inner = outer
				return waiter
			})
			w.do(w.main.nested(inner, exclusive, w.main.lock(hot).fence()))
		},
		operations: []operation{nestedWait, nestedWaits},
	},
}

func waitForPermits(s *session) item { return s.do(s.acquire(hot, allPermits)) }

// holderFence returns the fencing token of a lock's first hold.
func (w *world) holderFence(lock string) uint64 {
	l, _ := w.m.Live().Lock(namespace, lock)
	return l.Holders[0].Fence
}

func resize(limit uint64) operation {
	return apply("resize the semaphore", func(w *world) machine.Command {
		return w.main.request(machine.KindLockResize, hot, &machine.LockResize{Limit: limit})
	})
}

// nestedAcquire returns an acquire by the holder of an outer lock, for which another session waits.
func nestedAcquire(w *world, a machine.Acquire) machine.Command {
	s := w.brief()
	outer := w.fresh()
	fence := s.lock(outer).fence()
	w.brief().lock(outer)
	return s.nested(hot, a, fence)
}

var nestedWait = apply("nested wait", func(w *world) machine.Command { return nestedAcquire(w, exclusive) })

// nestedWaits share a search budget.
var nestedWaits = operation{name: "nested waits in one entry", batch: func(w *world) []machine.Command {
	s := w.brief()
	outer := s.lock(w.fresh()).fence()
	return []machine.Command{s.nested(hot, exclusive, outer), s.nested(hot, exclusive, outer)}
}}

var deadlock = operation{
	name:    "complete a deadlock",
	command: func(w *world) machine.Command { return w.main.nested(hot, exclusive, w.holderFence(hot)) },
	code:    machine.CodeDeadlock,
	grows:   "the cycle includes every ticket of the queue",
}

var nestedWaitOfBlocker = operation{
	name: "nested wait that blocks many",
	command: func(w *world) machine.Command {
		s, blocked, outer := w.brief(), w.brief(), w.fresh()
		fence := s.lock(outer).fence()
		for range 200 {
			blocked.lock(outer)
		}
		return s.nested(hot, exclusive, fence)
	},
	grows: "the deadlock search has no short direction; its budget bounds the work",
}

// holders returns the dimension of the holds that a grants.
func holders(name string, a machine.Acquire, more ...operation) dimension {
	add := func(s *session) item { return s.do(s.acquire(hot, a)) }
	return many(name, usual, add, append([]operation{
		apply("acquire another", func(w *world) machine.Command { return w.brief().acquire(hot, a) }),
		apply("release the first", func(w *world) machine.Command {
			holder := w.replace(0, add)
			return holder.release(hot, holder.fence())
		}),
		apply("release in the middle", func(w *world) machine.Command {
			holder := w.replace(w.middle(), add)
			return holder.release(hot, holder.fence())
		}),
		apply("force one into a delay", func(w *world) machine.Command {
			return force(hot, w.replace(w.middle(), add).fence(), false)
		}),
		apply("set the value of one", func(w *world) machine.Command {
			holder := w.items[w.middle()]
			return holder.request(machine.KindElectionProclaim, hot, &machine.Proclaim{Fence: holder.fence()})
		}),
		apply("resume a holder", func(w *world) machine.Command { return add(w.brief()).resume() }),
		apply("close a holder", func(w *world) machine.Command { return add(w.open(day)).close() }),
		apply("expire a holder", func(w *world) machine.Command {
			add(w.open(second))
			return w.tick()
		}),
		apply("end a delay", func(w *world) machine.Command {
			w.do(force(hot, add(w.open(second)).fence(), false))
			return w.tick()
		}),
	}, more...)...)
}

// waiters returns the dimension of the tickets that add queues behind the main session's hold.
func waiters(name string, add func(s *session) item, more ...operation) dimension {
	grow := func(w *world, n int) {
		w.main.lock(hot)
		w.fill(n, add)
	}
	return dimension{name: name, base: usual, grow: grow, operations: append([]operation{
		apply("queue", func(w *world) machine.Command { return w.brief().acquire(hot, exclusive) }),
		nestedWait,
		nestedWaits,
		cancelMiddle(add),
		apply("keepalive of a waiter", func(w *world) machine.Command {
			return add(w.brief()).unnumbered(machine.KindSessionKeepalive, "", nil)
		}),
		apply("close a waiter", func(w *world) machine.Command { return add(w.open(day)).close() }),
		apply("time out", func(w *world) machine.Command {
			w.do(w.brief().acquire(hot, machine.Acquire{Mode: machine.Exclusive, Wait: second}))
			return w.tick()
		}),
		apply("request a hand-over", func(w *world) machine.Command {
			fence := w.holderFence(hot)
			return add(w.brief()).request(machine.KindLockHandOver, hot, &machine.HandOver{Fence: fence})
		}),
	}, more...)}
}
