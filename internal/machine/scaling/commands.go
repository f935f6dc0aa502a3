package main

import (
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
)

// This file builds the commands that several operations and dimensions use.

const forever = machine.NoWaitLimit

var (
	exclusive = machine.Acquire{Mode: machine.Exclusive, Wait: forever}
	shared    = machine.Acquire{Mode: machine.Shared, Wait: forever}
)

func (s *session) acquire(name string, a machine.Acquire) machine.Command {
	return s.request(machine.KindLockAcquire, name, &a)
}

// lock acquires an exclusive lock or queues for it.
func (s *session) lock(name string) item { return s.do(s.acquire(name, exclusive)) }

// nested returns an acquire by the holder of an outer lock.
func (s *session) nested(name string, a machine.Acquire, outer uint64) machine.Command {
	a.Holding = []uint64{outer}
	return s.acquire(name, a)
}

func (s *session) acquireAll(names ...string) machine.Command {
	return s.request(machine.KindLockAcquireAll, "", &machine.AcquireAll{Names: names, Acquire: exclusive})
}

func (s *session) release(name string, fence uint64) machine.Command {
	return s.request(machine.KindLockRelease, name, &machine.Release{Fence: fence})
}

func (s *session) cancel(name string, ticket uint64) machine.Command {
	return s.request(machine.KindLockCancel, name, &machine.Cancel{Ticket: ticket})
}

func (s *session) close() machine.Command { return s.request(machine.KindSessionClose, "", nil) }

func (s *session) resume() machine.Command {
	c := s.unnumbered(machine.KindSessionResume, "", &machine.Resume{})
	s.generation++
	return c
}

// brief returns a session that is closed after the measurement.
func (w *world) brief() *session {
	s := w.open(day)
	w.later(func() { w.do(s.close()) })
	return s
}

func force(name string, fence uint64, now bool) machine.Command {
	return command(machine.KindLockForceRelease, name, &machine.Force{Fence: fence, Now: now})
}

func (w *world) take(name, nonce string) machine.Command {
	return command(machine.KindLockTake, name, &machine.Take{
		TTL: day, Nonce: []byte(nonce), Remember: machine.MaxRemember, AfterIndex: w.index, Acquire: exclusive,
	})
}

// spendNonce returns the close that replaces the result of a new lock.take with a spent nonce.
func (w *world) spendNonce() machine.Command {
	nonce := w.fresh()
	s := &session{w: w, namespace: namespace, id: w.do(w.take(nonce, nonce)).Session.ID, seq: machine.TakeSeq}
	return s.request(machine.KindSessionClose, "", &machine.Close{ForgetNonce: []byte(nonce)})
}

func (s *session) startJob(name, key string) item {
	a := exclusive
	a.Metadata = map[string]string{machine.JobKeyMetadata: key}
	return s.do(s.acquire(name, a))
}

// done starts a run of a job, and returns the command that completes the run.
func (s *session) done(name, key string) machine.Command {
	fence := s.startJob(name, key).fence()
	return s.request(machine.KindLockDone, name, &machine.Done{Fence: fence, Key: key, Keep: day})
}

// createSequence creates a sequence and returns its name.
func (s *session) createSequence(name string, dense bool) string {
	s.do(s.request(machine.KindSeqCreate, name, &machine.SeqCreate{Dense: dense}))
	return name
}

func (s *session) reserve(name string) machine.Command {
	return s.request(machine.KindSeqReserve, name, nil)
}

func (i item) confirm(name string, giveBack bool) machine.Command {
	n := i.reply.Number
	return i.request(machine.KindSeqConfirm, name, &machine.SeqConfirm{Number: n.Number, Fence: n.Fence, GiveBack: giveBack})
}

func (s *session) waitAtBarrier(name string, parties uint64) machine.Command {
	return s.request(machine.KindBarrierWait, name, &machine.BarrierWait{Parties: parties, Wait: forever})
}

func (s *session) waitAtLatch(name string) machine.Command {
	return s.request(machine.KindLatchWait, name, &machine.LatchWait{Wait: forever})
}

func (s *session) setLatch(name string, count uint64) machine.Command {
	return s.request(machine.KindLatchSet, name, &machine.LatchSet{Count: count})
}

func (s *session) countDown(name string) machine.Command {
	return s.request(machine.KindLatchCountDown, name, &machine.LatchCountDown{})
}

func (s *session) leaseWorker(pool string, workers uint32) machine.Command {
	return s.request(machine.KindWorkerAcquire, pool, &machine.WorkerAcquire{Workers: workers, Window: 60 * second})
}

// lease returns the command that extends or releases a worker lease.
func (i item) lease(kind machine.Kind, pool string) machine.Command {
	return i.request(kind, pool, &machine.WorkerLease{Worker: i.reply.Worker.Worker, Lease: i.reply.Worker.Lease})
}

func (s *session) report(group string, exit bool) machine.Command {
	report := shard.Report{Count: 16, Worker: "worker", Origin: "origin", Phase: shard.Active}
	return s.request(machine.KindShardReport, "", &machine.ShardReport{Group: group, Exit: exit, Report: report})
}

// join acquires the member lock of a new worker.
func (s *session) join(group shard.Group) item {
	a := exclusive
	a.Metadata = map[string]string{shard.CountKey: "16"}
	return s.do(s.acquire(group.Name(shard.Member, s.w.fresh()), a))
}

func (w *world) setQuota(ns string) machine.Command {
	limits := machine.NoQuotas()
	limits[machine.ResourceBytes] = 1<<40 + int64(w.index)
	return command(machine.KindQuotaSet, "", &machine.QuotaSet{Namespace: ns, Limits: limits})
}
