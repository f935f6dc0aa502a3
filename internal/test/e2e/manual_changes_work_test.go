//go:build net

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// taskWait is the wait of a task that must acquire its lock, in seconds.
const taskWait = 120

// workLedger checks the work that the clients do. It identifies a lock by its name alone, as an
// application does, so it detects two holders in different namespaces.
type workLedger struct {
	t       *testing.T
	running sync.WaitGroup // all goroutines of the clients

	mu        sync.Mutex
	holders   map[string]string // by lock
	completed map[[2]string]int // by lock and job key
}

func newWorkLedger(t *testing.T) *workLedger {
	w := &workLedger{t: t, holders: map[string]string{}, completed: map[[2]string]int{}}
	t.Cleanup(w.running.Wait)
	return w
}

// errorf ignores the errors that the end of the test causes.
func (w *workLedger) errorf(format string, args ...any) {
	w.t.Helper()
	if w.t.Context().Err() == nil {
		w.t.Errorf(format, args...)
	}
}

// await waits for a condition, and ends the test once any client has reported an error.
func (w *workLedger) await(what string, cond func() bool) {
	w.t.Helper()
	testenv.Eventually(w.t, what, func() bool { return w.t.Failed() || cond() })
	if w.t.Failed() {
		w.t.FailNow()
	}
}

// run runs a task, and checks that its lock has no other holder and that its job completes once.
func (w *workLedger) run(l *siteLogin, kind string, task lockTask, work taskWork) error {
	who := fmt.Sprintf("the %s client of %s", kind, l.user)
	err := l.run(kind, task, func(ctx context.Context, key string) error {
		run := [2]string{task.Name, key}
		w.mu.Lock()
		if other := w.holders[task.Name]; other != "" {
			w.errorf("%s acquired %s while %s held it, want one holder", who, task.Name, other)
		}
		if task.isJob() && w.completed[run] > 0 {
			w.errorf("%s started the completed job %v, want one run", who, run)
		}
		w.holders[task.Name] = who
		w.mu.Unlock()
		err := work(ctx, key)
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.holders, task.Name)
		if err == nil {
			w.completed[run]++
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%s ran %+v: %w", who, task, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if task.Key != "" && w.completed[[2]string{task.Name, task.Key}] == 0 {
		w.errorf("%s skipped the job %+v, want one run", who, task)
	}
	return nil
}

// briefWork lasts long enough to overlap with that of a second holder.
func briefWork(ctx context.Context, _ string) error {
	time.Sleep(20 * time.Millisecond)
	return context.Cause(ctx)
}

// taskGroup is a set of clients that work until stop is called.
type taskGroup struct {
	ledger  *workLedger
	stopped chan struct{}
	clients []*groupClient
	active  atomic.Int64
	step    atomic.Int64 // raised by requestRound
	revoked atomic.Bool  // the holders must lose their locks
}

type groupClient struct {
	step atomic.Int64 // the group's step when the client's latest finished round began
	wake chan struct{}
}

func (w *workLedger) newGroup() *taskGroup {
	g := &taskGroup{ledger: w, stopped: make(chan struct{})}
	g.step.Store(1)
	return g
}

func (g *taskGroup) start(run func(*groupClient) error) {
	c := &groupClient{wake: make(chan struct{}, 1)}
	g.clients = append(g.clients, c)
	g.active.Add(1)
	g.ledger.running.Go(func() {
		defer g.active.Add(-1)
		if err := run(c); err != nil {
			g.ledger.errorf("%v; want no error", err)
		}
	})
}

func (g *taskGroup) stop() {
	g.ledger.t.Helper()
	close(g.stopped)
	g.ledger.await("the clients to finish", g.finished)
}

func (g *taskGroup) finished() bool { return g.active.Load() == 0 }

// working reports whether every holder has acquired its lock, or every contender has finished the
// requested round.
func (g *taskGroup) working() bool {
	return !slices.ContainsFunc(g.clients, func(c *groupClient) bool { return c.step.Load() < g.step.Load() })
}

// requestRound makes every contender begin a round without its pause.
func (g *taskGroup) requestRound() {
	g.step.Add(1)
	for _, c := range g.clients {
		select {
		case c.wake <- struct{}{}:
		default:
		}
	}
}

// hold starts a client that keeps the task's lock.
func (g *taskGroup) hold(l *siteLogin, kind string, task lockTask) {
	g.start(func(c *groupClient) error {
		err := g.ledger.run(l, kind, task, func(ctx context.Context, _ string) error {
			c.step.Store(1)
			select {
			case <-g.stopped:
			case <-ctx.Done():
				if !g.revoked.Load() {
					g.ledger.errorf("the %s client of %s lost %s, want it to keep the lock", kind, l.user, task.Name)
				}
			}
			return context.Cause(ctx)
		})
		switch {
		case !g.revoked.Load():
			return err
		case err == nil:
			g.ledger.errorf("the revoked %s client succeeded with %s, want a lost lock", kind, task.Name)
		}
		return nil
	})
}

// startHolders makes every kind of client hold a lock and run a long job with the given key.
func (w *workLedger) startHolders(l *siteLogin, team, key string) *taskGroup {
	g := w.newGroup()
	for _, kind := range taskClients {
		g.hold(l, kind, lockTask{Name: team + "-lock-" + kind, Wait: taskWait})
		g.hold(l, kind, lockTask{Name: team + "-job-" + kind, Wait: taskWait, Key: key})
	}
	return g
}

// startContenders makes every kind of client try the holders' locks, and start the same series of
// jobs. A second group of a team begins with the keys that the first has completed.
func (w *workLedger) startContenders(l *siteLogin, team string) *taskGroup {
	g := w.newGroup()
	for offset, kind := range taskClients {
		g.start(func(c *groupClient) error {
			for i := 0; ; i++ {
				step := g.step.Load()
				held := team + []string{"-lock-", "-job-"}[i%2] + taskClients[(offset+i)%len(taskClients)]
				if err := w.run(l, kind, lockTask{Name: held}, briefWork); err != nil && !errors.Is(err, errTaskLocked) {
					return err
				}
				job := lockTask{Name: team + "-series", Wait: taskWait, Key: fmt.Sprint("shared-", i)}
				if i%2 == 1 { // the fastest client would otherwise run every job
					job.Key = fmt.Sprint(l.user, "-", kind, "-", i)
				}
				if err := w.run(l, kind, job, briefWork); err != nil {
					return err
				}
				c.step.Store(step)
				select {
				case <-g.stopped:
					return nil
				case <-c.wake:
				case <-time.After(rand.N(3 * time.Second)):
				}
			}
		})
	}
	return g
}
