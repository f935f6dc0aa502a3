package main

import (
	"slices"

	"github.com/coordd/coordd/internal/machine"
)

// Base sizes. A hundred times the size must fit the limit of the dimension.
const (
	usual = 32
	small = 8 // for limits of about 1,000
)

// dimension is one way in which the state can be large.
type dimension struct {
	name       string
	base       int
	grow       func(w *world, n int)
	operations []operation // those that involve the large object
	// alone omits the common operations, which would overflow the main session's window.
	alone bool
}

func (d *dimension) allOperations() []operation {
	if d.alone {
		return d.operations
	}
	return slices.Concat(d.operations, commonOperations)
}

// many returns a dimension that consists of the objects that add creates.
func many(name string, base int, add func(s *session) item, operations ...operation) dimension {
	return dimension{name: name, base: base, operations: operations, grow: func(w *world, n int) { w.fill(n, add) }}
}

// own is like many, but the main session creates all objects.
func own(name string, add func(s *session) item, operations ...operation) dimension {
	return dimension{name: name, base: usual, operations: operations, grow: func(w *world, n int) {
		for range n {
			w.items = append(w.items, add(w.main))
		}
	}}
}

var dimensions = slices.Concat(lockDimensions, sessionDimensions, objectDimensions, namespaceDimensions, bulkDimensions)

var sessionDimensions = []dimension{
	own("holds of a session", func(s *session) item { return s.lock(s.w.fresh()) },
		apply("resume the session", func(w *world) machine.Command { return w.main.resume() })),
	own("waits of a session", waitAtLatch),
	own("numbers of a session", reserve),
	{name: "unacknowledged replies", base: small, alone: true, grow: growReplies, operations: replyOperations},
	{name: "replies above the quota", base: small, alone: true, grow: growRepliesAboveQuota, operations: []operation{
		rejected("request", machine.CodeWindowFull, forgetJob),
	}},
	{name: "unacknowledged releases", base: small, alone: true, grow: growReleases, operations: releaseOperations},
}

// growReplies leaves the first 64 seqs unused, for requests that arrive late.
func growReplies(w *world, n int) {
	w.do(w.other.setLatch(hot, 1<<30))
	w.main.ack = 1
	w.main.seq = 64
	for range n {
		w.do(w.main.countDown(hot))
	}
}

func forgetJob(w *world) machine.Command { return w.main.request(machine.KindJobForget, hot, nil) }

func growRepliesAboveQuota(w *world, n int) {
	growReplies(w, n)
	for range 4 { // each kind that adds no state has a narrow window of its own
		w.do(forgetJob(w))
	}
	for range 8 { // the window narrows only if the namespace has many replies
		s := w.open(day)
		s.ack = 1
		for range 1000 {
			w.do(s.countDown(hot))
		}
	}
	limits := machine.NoQuotas()
	limits[machine.ResourceBytes] = 1
	w.do(command(machine.KindQuotaSet, "", &machine.QuotaSet{Namespace: namespace, Limits: limits}))
}

var replyOperations = []operation{
	apply("request", func(w *world) machine.Command { return w.main.countDown(hot) }),
	apply("retry", func(w *world) machine.Command {
		w.main.seq--
		return w.main.countDown(hot)
	}),
	apply("late request", func(w *world) machine.Command {
		c := w.main.unnumbered(machine.KindLatchCountDown, hot, &machine.LatchCountDown{})
		w.names++
		c.Seq = uint64(w.names)
		return c
	}),
	apply("acknowledge one", func(w *world) machine.Command {
		w.main.ack++
		return w.main.countDown(hot)
	}),
}

// growReleases ends tickets in the reverse order of their seqs.
func growReleases(w *world, n int) {
	for range n + 32 {
		w.items = append(w.items, w.main.do(w.main.acquire(hot, shared)))
	}
	w.main.ack = w.main.seq + 1
	for range n {
		w.do(releaseLast(w))
	}
}

func releaseLast(w *world) machine.Command {
	last := w.items[len(w.items)-1]
	w.items = w.items[:len(w.items)-1]
	return last.release(hot, last.fence())
}

var releaseOperations = []operation{
	apply("request", func(w *world) machine.Command { return w.main.setLatch(hot, 1) }),
	apply("release", releaseLast),
	apply("acknowledge one", func(w *world) machine.Command {
		w.main.ack++
		return w.main.setLatch(hot, 1)
	}),
}

func waitAtBarrier(s *session) item { return s.do(s.waitAtBarrier(hot, machine.MaxParties)) }
func waitAtLatch(s *session) item   { return s.do(s.waitAtLatch(hot)) }
func reserve(s *session) item       { return s.do(s.reserve(s.createSequence(hot, true))) }
func leaseWorker(s *session) item   { return s.do(s.leaseWorker(hot, 0)) }

func startWorker(s *session) item {
	s = s.w.open(day)
	s.join(hot)
	return s.do(s.report(hot, false))
}

// cancelMiddle cancels the ticket in the middle of a dimension that add has created.
func cancelMiddle(add func(s *session) item) operation {
	return apply("cancel in the middle", func(w *world) machine.Command {
		waiter := w.replace(w.middle(), add)
		return waiter.cancel(hot, waiter.ticket)
	})
}

var objectDimensions = []dimension{
	many("parties of a barrier", usual, waitAtBarrier, cancelMiddle(waitAtBarrier),
		apply("arrive", func(w *world) machine.Command { return w.brief().waitAtBarrier(hot, machine.MaxParties) })),
	many("waiters of a latch", usual, waitAtLatch, cancelMiddle(waitAtLatch),
		apply("wait", func(w *world) machine.Command { return w.brief().waitAtLatch(hot) }),
		apply("set", func(w *world) machine.Command { return w.main.setLatch(hot, 100) }),
		apply("count down", func(w *world) machine.Command { return w.main.countDown(hot) })),
	many("numbers of a sequence", usual, reserve,
		apply("reserve another", func(w *world) machine.Command { return w.main.reserve(hot) }),
		apply("give back", func(w *world) machine.Command { return w.replace(w.middle(), reserve).confirm(hot, true) })),
	many("marks of a job", usual, func(s *session) item { return s.do(s.done(hot, s.w.fresh())) },
		apply("complete a run", func(w *world) machine.Command { return w.main.done(hot, w.fresh()) }),
		apply("unmark a run", func(w *world) machine.Command {
			w.do(w.main.done(hot, "key"))
			return w.main.request(machine.KindLockUnmark, hot, &machine.Unmark{Key: "key", ByTime: true})
		})),
	many("workers of a pool", small, leaseWorker,
		apply("lease another", func(w *world) machine.Command { return w.main.leaseWorker(hot, 0) }),
		apply("release one", func(w *world) machine.Command {
			return w.replace(w.middle(), leaseWorker).lease(machine.KindWorkerRelease, hot)
		})),
	many("workers of a shard group", small, startWorker,
		apply("first report", func(w *world) machine.Command { return w.open(day).report(hot, false) }),
		apply("report", func(w *world) machine.Command { return w.items[w.middle()].report(hot, false) }),
		apply("exit", func(w *world) machine.Command { return w.replace(w.middle(), startWorker).report(hot, true) }),
		apply("crash", func(w *world) machine.Command { return w.replace(w.middle(), startWorker).close() }),
		rejected("forget in use", machine.CodeLocked, func(w *world) machine.Command {
			return w.main.request(machine.KindShardForget, "", &machine.ShardForget{Group: hot})
		})),
}

var namespaceDimensions = []dimension{
	many("sessions", usual, func(s *session) item { return item{session: s.w.open(day)} }),
	many("locks with deadlines", usual, func(s *session) item {
		return s.do(s.acquire(s.w.fresh(), machine.Acquire{Mode: machine.Exclusive, MaxHold: day}))
	}),
	many("jobs and free locks", usual, func(s *session) item { return s.do(s.done(s.w.fresh(), "key")) }),
	many("sequences, ranges and latches", usual, func(s *session) item {
		s.do(s.setLatch(s.w.fresh(), 1))
		return s.do(s.request(machine.KindSeqAlloc, s.w.fresh(), &machine.SeqAlloc{Count: 1, Make: true}))
	}),
	many("shard groups", usual, func(s *session) item { return s.do(s.w.open(day).report(s.w.fresh(), false)) }),
	many("nonces", usual, func(s *session) item {
		s.w.do(s.w.take(s.w.fresh(), s.w.fresh()))
		return s.do(s.w.spendNonce())
	}),
	many("namespaces", small, func(s *session) item {
		s = s.w.openIn(s.w.fresh(), day)
		s.w.do(s.w.setQuota(s.namespace))
		s.do(s.leaseWorker(hot, 0))
		return s.do(s.done(hot, "key"))
	}, operation{
		name:    "set default quota",
		command: func(w *world) machine.Command { return w.setQuota(machine.DefaultQuota) },
		grows:   "changes the limits of every namespace",
	}),
}

// bulk returns an operation that changes all objects that add has created for one session. The
// session waits for, or holds, a lock or latch with a new name.
func bulk(name string, add func(s *session, name string), end func(s *session, name string) machine.Command) operation {
	return apply(name, func(w *world) machine.Command {
		s, name := w.open(day), w.fresh()
		for range w.size {
			add(s, name)
		}
		return end(s, name)
	})
}

func closeSession(s *session, _ string) machine.Command { return s.close() }

// waitToRead queues a reader for a second, behind a hold of the main session.
func waitToRead(s *session, lock string) {
	if s.seq == 0 {
		s.w.main.lock(lock)
	}
	s.do(s.acquire(lock, machine.Acquire{Mode: machine.Shared, Wait: second}))
}

var bulkDimensions = []dimension{{
	name: "changes of one command", base: small, alone: true, grow: func(*world, int) {},
	operations: []operation{
		bulk("close with read holds", func(s *session, lock string) { s.do(s.acquire(lock, shared)) }, closeSession),
		bulk("close with waits", waitToRead, closeSession),
		bulk("time out all waits", waitToRead, func(s *session, _ string) machine.Command { return s.w.tick() }),
		bulk("grant to all readers", waitToRead, func(s *session, lock string) machine.Command {
			return s.w.main.release(lock, s.w.holderFence(lock))
		}),
		bulk("open a latch", func(s *session, latch string) { s.do(s.waitAtLatch(latch)) },
			func(s *session, latch string) machine.Command { return s.setLatch(latch, 0) }),
	},
}}
