package main

import (
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
)

// operation is work on the applier goroutine. It sets one of the functions, and can run repeatedly.
type operation struct {
	name string
	// command prepares the state, and returns the command to measure.
	command func(w *world) machine.Command
	// batch is like command, for several commands in one entry.
	batch func(w *world) []machine.Command
	// read returns the number of items that it has listed.
	read func(w *world, v machine.Reader) int

	code  machine.Code // the expected result of the commands
	grows string       // the reason why growth is accepted, if it is
}

// prepare returns the function to measure, which returns the number of changed or returned items.
func (o *operation) prepare(w *world) func() int {
	var entry machine.Entry
	switch {
	case o.read != nil:
		return func() int { return 1 + o.read(w, w.m.Live()) }
	case o.batch != nil:
		entry = w.entry(o.batch(w)...)
	default:
		entry = w.entry(o.command(w))
	}
	return func() int {
		r := w.m.Apply(entry)
		w.expect(o.code, r)
		return countItems(&r)
	}
}

func countItems(r *machine.Result) int {
	n := len(r.Replies) + len(r.Events) + len(r.Changes)
	for _, reply := range r.Replies {
		if reply.Lock != nil {
			n += len(reply.Lock.Holders)
		}
		if reply.Session != nil {
			n += len(reply.Session.Holds) + len(reply.Session.Waits)
		}
	}
	return n
}

func apply(name string, command func(w *world) machine.Command) operation {
	return operation{name: name, command: command}
}

func rejected(name string, code machine.Code, command func(w *world) machine.Command) operation {
	return operation{name: name, command: command, code: code}
}

func constant(name string, kind machine.Kind, body machine.Body) operation {
	return apply(name, func(*world) machine.Command { return command(kind, "", body) })
}

// onHold returns an operation on a new lock that the main session holds.
func onHold(name string, f func(w *world, lock string, fence uint64) machine.Command) operation {
	return apply(name, func(w *world) machine.Command {
		lock := w.fresh()
		return f(w, lock, w.main.lock(lock).fence())
	})
}

func read(name string, f func(w *world, v machine.Reader)) operation {
	return operation{name: name, read: func(w *world, v machine.Reader) int {
		f(w, v)
		return 0
	}}
}

// commonOperations run in every dimension, on small objects. They include every kind of command.
var commonOperations = []operation{
	constant("init", machine.KindInit, &machine.Init{Domain: 1}),
	constant("idle tick", machine.KindTick, nil),
	constant("not serving", machine.KindNotServing, nil),
	{
		name:    "serving",
		command: func(*world) machine.Command { return command(machine.KindServing, "", &machine.Serving{}) },
		grows:   "checks the grace period of every session, once per election",
	},
	constant("finish upgrade", machine.KindFinishUpgrade, nil),
	constant("set secret", machine.KindSetSecret, clusterSecret),
	constant("set default namespace", machine.KindSetDefault, &machine.SetDefault{User: "user"}),
	constant("set sequence base", machine.KindSetSequenceBase, &machine.SetSequenceBase{Base: 1}),
	constant("enable jobs", machine.KindEnableJobs, nil),
	apply("set quota", func(w *world) machine.Command { return w.setQuota(namespace) }),
	apply("advance fence", func(w *world) machine.Command {
		return command(machine.KindFenceAdvance, "", &machine.FenceAdvance{Above: w.m.Live().Fence() + 1, Clock: w.wall()})
	}),

	apply("open", func(*world) machine.Command { return openCommand(day) }),
	apply("keepalive", func(w *world) machine.Command {
		w.now++
		return w.main.unnumbered(machine.KindSessionKeepalive, "", nil)
	}),
	apply("resume", func(w *world) machine.Command { return w.open(day).lock(w.fresh()).resume() }),
	apply("close", func(w *world) machine.Command { return w.open(day).lock(w.fresh()).close() }),
	apply("close and spend nonce", (*world).spendNonce),
	apply("expire session", func(w *world) machine.Command {
		w.open(second).lock(w.fresh())
		return w.tick()
	}),
	rejected("guest seq", machine.CodeWindowFull, func(w *world) machine.Command {
		c := w.main.unnumbered(machine.KindSessionGuest, "", nil)
		return c.GuestRequest()
	}),

	apply("acquire", func(w *world) machine.Command { return w.main.acquire(w.fresh(), exclusive) }),
	apply("acquire all", func(w *world) machine.Command { return w.main.acquireAll(w.fresh(), w.fresh()) }),
	apply("take", func(w *world) machine.Command { return w.take(w.fresh(), w.fresh()) }),
	apply("cancel", func(w *world) machine.Command {
		lock := w.fresh()
		w.other.lock(lock)
		return w.main.cancel(lock, w.main.lock(lock).ticket)
	}),
	onHold("release", func(w *world, lock string, fence uint64) machine.Command {
		w.other.lock(lock)
		return w.main.release(lock, fence)
	}),
	onHold("force release", func(_ *world, lock string, fence uint64) machine.Command { return force(lock, fence, false) }),
	onHold("hand over", func(w *world, lock string, fence uint64) machine.Command {
		w.other.lock(lock)
		return w.main.request(machine.KindLockHandOver, lock, &machine.HandOver{Fence: fence, To: w.other.id})
	}),
	apply("request hand-over", func(w *world) machine.Command {
		lock := w.fresh()
		fence := w.other.lock(lock).fence()
		ticket := w.main.lock(lock).ticket
		w.later(func() { w.do(w.main.cancel(lock, ticket)) })
		return w.main.request(machine.KindLockHandOver, lock, &machine.HandOver{Fence: fence})
	}),
	onHold("proclaim", func(w *world, lock string, fence uint64) machine.Command {
		return w.main.request(machine.KindElectionProclaim, lock, &machine.Proclaim{Fence: fence, Value: []byte("v")})
	}),
	apply("resize", func(w *world) machine.Command {
		lock := w.fresh()
		w.do(w.main.acquire(lock, machine.Acquire{Mode: machine.Semaphore, Limit: 1}))
		return w.main.request(machine.KindLockResize, lock, &machine.LockResize{Limit: 2})
	}),
	apply("expire hold and wait", func(w *world) machine.Command {
		lock := w.fresh()
		w.do(w.main.acquire(lock, machine.Acquire{Mode: machine.Exclusive, MaxHold: second / 2, Delay: second / 4}))
		w.do(w.main.acquire(lock, machine.Acquire{Mode: machine.Exclusive, Wait: second}))
		return w.tick()
	}),

	apply("create sequence", func(w *world) machine.Command {
		return w.main.request(machine.KindSeqCreate, w.fresh(), &machine.SeqCreate{})
	}),
	apply("allocate", func(w *world) machine.Command {
		return w.main.request(machine.KindSeqAlloc, "numbers", &machine.SeqAlloc{Count: 1, Make: true})
	}),
	apply("advance sequence", func(w *world) machine.Command {
		return w.main.request(machine.KindSeqAdvance, w.main.createSequence(w.fresh(), false), &machine.SeqAdvance{To: 9})
	}),
	apply("delete sequence", func(w *world) machine.Command {
		return w.main.request(machine.KindSeqDelete, w.main.createSequence(w.fresh(), true), nil)
	}),
	apply("reserve", func(w *world) machine.Command { return w.main.reserve(w.main.createSequence("dense", true)) }),
	apply("confirm", func(w *world) machine.Command {
		return w.main.do(w.main.reserve("dense")).confirm("dense", false)
	}),

	apply("pass barrier", func(w *world) machine.Command {
		barrier := w.fresh()
		w.do(w.main.waitAtBarrier(barrier, 2))
		return w.other.waitAtBarrier(barrier, 2)
	}),
	apply("set latch", func(w *world) machine.Command { return w.main.setLatch(w.fresh(), 1) }),
	apply("wait at latch", func(w *world) machine.Command { return w.brief().waitAtLatch(w.fresh()) }),
	apply("open latch", func(w *world) machine.Command {
		latch := w.fresh()
		w.do(w.main.setLatch(latch, 1))
		w.do(w.main.waitAtLatch(latch))
		return w.other.countDown(latch)
	}),

	apply("lease worker", func(w *world) machine.Command { return w.main.leaseWorker("pool", 0) }),
	apply("extend worker", func(w *world) machine.Command {
		lease := w.other.do(w.other.leaseWorker("pool", 0))
		lease.session = w.main // another holder gets a new window at once
		return lease.lease(machine.KindWorkerExtend, "pool")
	}),
	apply("release worker", func(w *world) machine.Command {
		return w.main.do(w.main.leaseWorker("pool", 0)).lease(machine.KindWorkerRelease, "pool")
	}),
	apply("accept clock", func(w *world) machine.Command {
		return command(machine.KindWorkerAcceptClock, "", &machine.AcceptClock{Clock: w.wall()})
	}),
	rejected("confirm pool", machine.CodeNotFound, func(w *world) machine.Command {
		return command(machine.KindWorkerConfirm, w.fresh(), &machine.WorkerConfirm{Floor: idgen.Millis(w.wall())})
	}),
	apply("reserve timestamps", func(w *world) machine.Command {
		w.now++
		return command(machine.KindTimestampWindow, "", &machine.TimestampWindow{Hi: w.wall() + second})
	}),

	apply("complete job", func(w *world) machine.Command { return w.main.done(w.fresh(), "key") }),
	apply("fail job", func(w *world) machine.Command {
		job := w.fresh()
		return w.main.request(machine.KindLockFail, job, &machine.Fail{Fence: w.main.startJob(job, "key").fence()})
	}),
	apply("unmark", func(w *world) machine.Command {
		job := w.fresh()
		w.do(w.main.done(job, "key"))
		return w.main.request(machine.KindLockUnmark, job, &machine.Unmark{})
	}),
	apply("forget job", func(w *world) machine.Command {
		job := w.fresh()
		w.do(w.main.done(job, "key"))
		return w.main.request(machine.KindJobForget, job, nil)
	}),

	apply("report shards", func(w *world) machine.Command { return w.brief().report(w.fresh(), false) }),
	apply("forget shards", func(w *world) machine.Command {
		group := w.fresh()
		w.do(w.main.report(group, false))
		w.do(w.main.report(group, true))
		return w.main.request(machine.KindShardForget, "", &machine.ShardForget{Group: group})
	}),

	read("take a view", func(w *world, _ machine.Reader) { w.m.View() }),
	read("read totals and quota", func(_ *world, v machine.Reader) {
		v.Counts()
		v.Totals(namespace)
		v.Quota(namespace)
	}),
	read("read session", func(w *world, v machine.Reader) { v.Session(namespace, w.main.id) }),
	read("read job", func(w *world, v machine.Reader) {
		v.Job(namespace, hot, w.wall())
		v.FirstKey(namespace, hot, "key")
		v.CheckJobStart(namespace, hot, 1)
	}),
	read("read timeline and sequence", func(_ *world, v machine.Reader) {
		v.Timeline(namespace, "none")
		v.Sequence(namespace, hot)
	}),
	read("check fence", func(_ *world, v machine.Reader) {
		v.Holder(namespace, hot, v.Fence()/2)
		v.LockRef(namespace, hot)
	}),
	{name: "read lock", read: func(_ *world, v machine.Reader) int {
		l, _ := v.Lock(namespace, hot)
		return len(l.Holders) + len(l.Queue)
	}},
}
