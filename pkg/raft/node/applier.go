package node

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
)

// pending is a proposal that the core has accepted, with its completion callback.
type pending = pipeline.Proposal[func(Result, error)]

// job is a unit of work for the applier. The fields that are set are processed in declaration
// order.
type job struct {
	restore    *raft.SnapshotMeta // replaces the state machine's state
	entries    []raft.Entry
	waiting    []pending // proposals for some of the entries, in index order
	read       *readGroup
	abandon    *readGroup // canceled read to discard
	inspect    func(applied uint64)
	snapshot   func(error) // take a snapshot now and report the result
	checkpoint func(error) // run a step of incremental compaction now and report the result
}

// readGroup is a set of reads that share a read index.
type readGroup struct {
	requested time.Duration // when the loop requested the read index

	index       uint64 // the reads complete once this index is applied
	confirmOnly bool   // only confirm leadership; do not wait for index to be applied
	done        []func(index uint64, err error)
}

func (g *readGroup) complete(n *Node, index uint64, err error) {
	for _, done := range g.done {
		runCallback(n, done, index, err)
	}
}

// applier runs the state machine and has exclusive access to it.
type applier struct {
	n        *Node
	machine  StateMachine
	queue    *queue[job]
	fail     func(error)
	halted   <-chan struct{} // closed to stop applying
	observer Observer
	capturer capturer

	forwarded forwardedResults

	at          pipeline.Position // last applied entry
	applied     atomic.Uint64     // index of the last applied entry
	watching    atomic.Bool       // notify the loop after every batch
	advanced    func()            // notifies the loop that applied has changed
	notifyBytes int               // number of bytes to apply between notifications

	unreportedBytes int
	reads           []*readGroup // reads waiting for their index to be applied
	inspect         atomic.Int64 // Inspect functions that have not run yet
	open            atomic.Int64 // pending reads, at any stage
	applyFailed     bool         // set if Apply failed; the state machine must not be used afterwards
}

// run processes jobs until the queue is closed and drained, and then fails the remaining reads.
func (a *applier) run() {
	var spare []job
	for range a.queue.ready {
		jobs, closed := a.queue.drain(spare)
		for i := range jobs {
			a.doProtected(&jobs[i])
		}
		clear(jobs)
		spare = jobs
		if closed {
			break
		}
	}
	for _, g := range a.reads {
		a.completeRead(g, 0, ErrStopped)
	}
	a.reads = nil
}

// doProtected lets the applier outlive a panic, because the remaining jobs need their results.
func (a *applier) doProtected(j *job) {
	defer func() {
		if value := recover(); value != nil {
			a.applyFailed = true
			a.n.haltAfterPanic(value)
		}
	}()
	a.do(j)
}

func (a *applier) do(j *job) {
	if j.restore != nil {
		a.restore(j.restore)
		a.completeReads()
	}
	if len(j.entries) > 0 {
		a.apply(j.entries, j.waiting)
		a.completeReads()
		a.captureIfDue()
	}
	if j.read != nil {
		if j.read.index <= a.applied.Load() && !a.applyFailed {
			a.completeRead(j.read, j.read.index, nil)
		} else {
			a.reads = append(a.reads, j.read)
		}
	}
	if j.abandon != nil {
		if i := slices.Index(a.reads, j.abandon); i >= 0 {
			a.reads = slices.Delete(a.reads, i, i+1)
			a.open.Add(-int64(len(j.abandon.done)))
		}
	}
	if j.inspect != nil {
		a.inspect.Add(-1)
		if !a.applyFailed {
			j.inspect(a.applied.Load())
		}
	}
	if j.snapshot != nil {
		a.capture(j.snapshot)
	}
	if j.checkpoint != nil {
		a.checkpoint(j.checkpoint)
	}
}

// apply applies entries and completes their proposals. If the node has failed or is stopping, apply
// skips the remaining entries and fails their proposals with an unknown outcome.
func (a *applier) apply(entries []raft.Entry, waiting []pending) {
	var count, completed, bytes int
	a.n.protect(func() { a.awaitBefore(&entries[len(entries)-1]) })
	for i := range entries {
		if a.applyFailed || a.isHalted() {
			break
		}
		e := &entries[i]
		var value any
		err := catchPanic(func() (err error) {
			value, err = a.machine.Apply(*e)
			return err
		})
		if err == nil {
			err = a.at.Follow(e)
		}
		if err != nil {
			a.applyFailed = true
			a.fail(fmt.Errorf("failed to apply entry %d (term %d): %w", e.Index, e.Term, err))
			break
		}
		a.forwarded.record(e, value)
		a.applied.Store(e.Index)
		count++
		bytes += e.Size()
		if rest, is := pipeline.Decided(e, waiting); is {
			runCallback(a.n, waiting[0].Value, Result{Index: e.Index, Term: e.Term, Value: value}, nil)
			waiting = rest
			completed++
		}
	}
	for _, p := range waiting {
		runCallback(a.n, p.Value, Result{}, errAbandoned)
	}
	if completed > 0 {
		a.observer.Proposals(OutcomeApplied, completed)
	}
	if len(waiting) > 0 {
		a.observer.Proposals(OutcomeLost, len(waiting))
	}
	if count > 0 {
		a.capturer.recordApplied(a.at.Index, bytes)
		a.observer.Applied(a.applied.Load(), count)
	}
	a.unreportedBytes += bytes
	if a.unreportedBytes >= a.notifyBytes || a.watching.Load() {
		a.unreportedBytes = 0
		a.advanced()
	}
}

func (a *applier) isHalted() bool {
	select {
	case <-a.halted:
		return true
	default:
		return false
	}
}

// completeReads completes the reads whose index has been applied.
func (a *applier) completeReads() {
	if len(a.reads) == 0 || a.applyFailed {
		return
	}
	applied := a.applied.Load()
	kept := a.reads[:0]
	for _, g := range a.reads {
		if g.index <= applied {
			a.completeRead(g, g.index, nil)
		} else {
			kept = append(kept, g)
		}
	}
	clear(a.reads[len(kept):])
	a.reads = kept
}

func (a *applier) completeRead(g *readGroup, index uint64, err error) {
	a.open.Add(-int64(len(g.done)))
	g.complete(a.n, index, err)
}
