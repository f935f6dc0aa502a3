//go:build e2e || net

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/models"
	"github.com/coordd/coordd/pkg/client"
)

const (
	// roundsAnInstance is how often the workers of a primitive use one instance before they go on to another one, so that each
	// history is short enough to be decided.
	roundsAnInstance = 24
	// shortTTL is what the sessions of half of the workers live for without renewal: some end in a fault.
	shortTTL = 3 * time.Second
	// disconnectOdds means that a worker disconnects permanently in one of this many rounds.
	disconnectOdds = 80
)

// primitives is the work on every primitive besides the exclusive lock, each with a history of its own.
type primitives struct {
	*workload
	all []*primitive

	away   atomic.Int64 // workers that were cut off
	gone   sync.WaitGroup
	number atomic.Uint64 // makes values differ, and those who meet at a barrier
	begun  sync.Map      // latches that somebody sets

	elections *elections
}

// primitive is one of them.
type primitive struct {
	*primitives
	name    string
	hist    *history
	workers int
	round   func(k *worker, instance string)
	rounds  atomic.Int64
	extra   func(ctx context.Context, p *primitive) // besides the workers
}

// worker is one client at work.
type worker struct {
	*primitive
	id   int
	c    *client.Client
	s    *client.Session
	link *clientLink
}

func newPrimitives(w *workload) *primitives {
	ps := &primitives{workload: w, elections: newElections()}
	add := func(name string, m models.Model, workers int, round func(*worker, string), extra func(context.Context, *primitive)) {
		ps.all = append(ps.all, &primitive{primitives: ps, name: name, hist: w.history(m), workers: workers, round: round, extra: extra})
	}
	add("rw", models.RWLock(), 4, (*worker).readOrWrite, readLocks)
	add("sem", models.Semaphore(permits), 4, (*worker).acquirePermits, readLocks)
	add("re", models.Reentrant(), 3, (*worker).enterTwice, readLocks)
	add("all", models.AcquireAll(), 3, (*worker).acquireSeveral, readParts)
	add("elect", models.Election(), 3, (*worker).term, observe)
	add("barrier", models.Barrier(parties), 3, (*worker).waitAtBarrier, nil)
	add("latch", models.Latch(), 3, (*worker).countOrWait, nil)
	return ps
}

// run has all workers work until ctx ends.
func (ps *primitives) run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, p := range ps.all {
		for id := range p.workers {
			wg.Go(func() {
				if err := p.work(ctx, id); err != nil && ctx.Err() == nil {
					ps.t.Errorf("%s, worker %d: %v", p.name, id, err)
				}
			})
		}
		if p.extra != nil {
			wg.Go(func() { p.extra(ctx, p) })
		}
	}
	wg.Wait()
	ps.gone.Wait()
}

// instance is the name of the one that a round belongs to.
func (p *primitive) instance(round int64) string {
	return fmt.Sprintf("prim/%s/%d-%d", p.name, p.stamp.Load(), round/roundsAnInstance)
}

// latest is the instance that the workers use now.
func (p *primitive) latest() string { return p.instance(p.rounds.Load()) }

func (p *primitive) work(ctx context.Context, id int) error {
	k := &worker{primitive: p, id: id}
	if err := k.connect(ctx); err != nil {
		return err
	}
	defer func() { k.leave() }()
	for ctx.Err() == nil {
		p.round(k, p.instance(p.rounds.Add(1)))
		if k.s.Err() != nil { // lost, or walked away
			k.leave()
			if err := k.connect(ctx); err != nil {
				return err
			}
		}
		pause(ctx, max(p.pace, 5*time.Millisecond))
	}
	return nil
}

// connect begins a client with a session of its own, whatever time that takes.
func (k *worker) connect(ctx context.Context) error {
	ttl := client.WithTTL(15 * time.Second)
	if k.id%2 == 1 {
		ttl = client.WithTTL(shortTTL)
	}
	for {
		k.link = &clientLink{}
		c, err := k.workload.connect(ctx, fmt.Sprintf("%s-%d", k.name, k.id), ttl, client.WithNATSOptions(k.link.option()))
		if err == nil {
			if k.s, err = c.NewSession(ctx); err == nil {
				k.c = c
				return nil
			}
			c.Close()
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		k.fail("connect", err)
	}
}

// leave closes the client; if it can't reach anybody that takes a while, during which the worker is somebody else.
func (k *worker) leave() {
	if c := k.c; c != nil {
		k.c = nil
		k.gone.Go(func() { _ = c.Close() }) // what is not confirmed ends with the session
	}
}

// maybeDisconnect cuts the worker off, now and then; it keeps what it holds until its session ends.
func (k *worker) maybeDisconnect() bool {
	if k.id%2 == 0 || rand.IntN(disconnectOdds) != 0 {
		return false
	}
	k.away.Add(1)
	k.link.cut()
	return true
}

// hold keeps a hold for a moment and lets it go, by a Release or another kind of operation. It notes the end of the hold as it is known.
func (k *worker) hold(ctx context.Context, instance string, l holding, end models.Kind, holds ...models.Hold) {
	sure := k.hist.Now() // it was granted to a session that is alive
	if l.Valid() != nil {
		k.hist.ended(instance, k.id, sure, holds)
		return
	}
	pause(ctx, time.Duration(rand.Int64N(int64(2*time.Millisecond))))
	if !k.maybeDisconnect() {
		k.hist.release(ctx, instance, k.id, l, sure, end, holds...)
		return
	}
	for now := sure; l.Valid() == nil; pause(context.Background(), 20*time.Millisecond) { // by its own clock, as nothing reaches it
		sure, now = now, k.hist.Now()
	}
	k.hist.ended(instance, k.id, sure, holds)
}

// recordGrant notes a grant.
func (k *worker) recordGrant(instance string, call int64, holds ...models.Hold) {
	k.hist.recordGrant(instance, k.id, models.Op{Holds: holds, By: k.s.ID()}, call)
}

// recordFailure counts what did not come about. Waits that ended are no errors.
func (k *worker) recordFailure(what string, err error) {
	if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrOutcomeUnknown) {
		k.fail(k.name+" "+what, err)
	}
}

// check gives every history to porcupine, and fails unless all is decided and right.
func (ps *primitives) check() {
	ps.t.Helper()
	for _, p := range ps.all {
		p.hist.check()
	}
	ps.elections.check(ps)
	ps.t.Logf("%d workers were cut off for good", ps.away.Load())
}
