//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestMigrationFromEtcd(t *testing.T) {
	runMigration(t, startEtcd(t), startCoorddService(t, 3))
}

func TestMigrationBetweenClusters(t *testing.T) {
	source := startCoorddService(t, 1)
	source.advance(1_000_000) // stands for the tokens of a long life
	runMigration(t, source, startCoorddService(t, 3))
}

// runMigration follows docs/migrate.md while workers increment the rows of one fenced table. The
// test deploys one worker at a time. In each step a holder pauses beyond its lease, and then
// retries its write until the end.
func runMigration(t *testing.T, source lockService, target coorddService) {
	m := startMigration(t, source, target)
	m.awaitWrites(m.workers...)
	m.pauseHolder(m.pausedToken(source))

	t.Log("step 1: acquire both locks")
	m.deploy(bothLocks)
	oldToken := m.pausedToken(source)
	lowToken := m.pausedToken(target)
	if lowToken >= oldToken {
		t.Fatalf("the target granted token %d before the advance, want less than the source's %d", lowToken, oldToken)
	}
	m.pauseHolder(oldToken)

	t.Log("step 2: advance the counter, and kill the leader that committed the advance")
	above := oldToken + 9_000_000_000
	target.advance(above)
	target.waitLeader(nil).Kill()
	m.awaitWrites(m.workers...)
	m.pauseHolder(m.pausedToken(source))

	t.Log("step 3: switch to the target's tokens")
	m.cutover.Store(above)
	m.awaitWrites(m.workers...)
	m.pauseHolder(m.pausedToken(target))

	t.Log("step 4: remove the old lock")
	m.deploy(targetLock)
	m.awaitWrites(m.workers...)
	m.stop()
	m.verify(above)
}

// The locks that a worker's code acquires.
const (
	sourceLock int32 = 1 << iota
	targetLock
	bothLocks = sourceLock | targetLock
)

type migration struct {
	t       *testing.T
	ctx     context.Context // the cause is the first failure
	fail    context.CancelCauseFunc
	db      *sqliteShell
	rows    []*fencedRow // holders pause on the first row
	workers []*migrationWorker
	paused  []uint64 // tokens

	cutover     atomic.Uint64 // the runtime flag: 0, or the value of the advance
	staleWrites atomic.Int64
	stopping    atomic.Bool
	running     sync.WaitGroup
}

type fencedRow struct {
	name    string
	holders atomic.Int32
	commits atomic.Int64
}

type migrationWorker struct {
	row            *fencedRow
	source, target acquireFunc
	leader         bool // keeps its hold for as long as possible

	locks      atomic.Int32
	writes     atomic.Int64
	reacquired int // because of a token from before the advance
}

func startMigration(t *testing.T, source, target lockService) *migration {
	m := &migration{t: t, db: startSQLiteShell(t)}
	m.ctx, m.fail = context.WithCancelCause(t.Context())
	m.query("CREATE TABLE accounts (name TEXT PRIMARY KEY, balance BIGINT, fence BIGINT); SELECT 0")
	for i, contenders := range []int{4, 4, 1} {
		row := &fencedRow{name: fmt.Sprint("account-", i)}
		m.rows = append(m.rows, row)
		m.query("INSERT INTO accounts VALUES ('%s', 0, 0); SELECT 0", row.name)
		for range contenders {
			w := &migrationWorker{row: row, source: source.connect(t), target: target.connect(t), leader: contenders == 1}
			w.locks.Store(sourceLock)
			m.workers = append(m.workers, w)
		}
	}
	t.Cleanup(m.running.Wait)
	for _, w := range m.workers {
		m.loop(func() error { return m.hold(w) })
	}
	return m
}

// loop calls step in the background until the migration stops or fails.
func (m *migration) loop(step func() error) {
	m.running.Go(func() {
		for m.active() {
			if err := step(); err != nil {
				m.fail(err)
			}
		}
	})
}

func (m *migration) active() bool { return m.ctx.Err() == nil && !m.stopping.Load() }

func (m *migration) stop() {
	m.stopping.Store(true)
	m.running.Wait()
	testenv.Must(m.t, context.Cause(m.ctx))
}

// hold acquires the worker's locks in the page's order, writes, and releases the locks.
func (m *migration) hold(w *migrationWorker) (err error) {
	locks := w.locks.Load()
	var old, next serviceHold
	if locks&sourceLock != 0 {
		old, err = w.source(m.ctx, w.row.name)
		if err != nil {
			return fmt.Errorf("acquire %s at the source: %w", w.row.name, err)
		}
		defer func() { err = errors.Join(err, old.Unlock(m.ctx)) }()
	}
	if locks&targetLock != 0 {
		next, err = w.target(m.ctx, w.row.name)
		if err != nil {
			return fmt.Errorf("acquire %s at the target: %w", w.row.name, err)
		}
		defer func() { err = errors.Join(err, next.Unlock(m.ctx)) }()
	}
	holders := w.row.holders.Add(1)
	defer w.row.holders.Add(-1)
	if holders != 1 {
		return fmt.Errorf("%s has %d holders, want 1", w.row.name, holders)
	}
	for m.active() && w.locks.Load() == locks {
		chosen := old
		if cutover := m.cutover.Load(); cutover != 0 {
			if next.Fence() <= cutover {
				w.reacquired++
				return nil
			}
			chosen = next
		}
		if err := chosen.Valid(); err != nil {
			return err
		}
		if err := m.increment(w.row, chosen.Fence()); err != nil {
			return err
		}
		w.writes.Add(1)
		if !w.leader {
			break
		}
	}
	return nil
}

// increment reads and writes in separate statements, so that overlapping holders would lose updates.
func (m *migration) increment(row *fencedRow, token uint64) error {
	balance, err := m.db.query("UPDATE accounts SET fence = %[2]d WHERE name = '%[1]s' AND fence <= %[2]d; "+
		"SELECT balance FROM accounts WHERE name = '%[1]s'", row.name, token)
	if err != nil {
		return err
	}
	pause(m.ctx, 2*time.Millisecond) // the holder's work
	committed, err := m.write(row, token, balance+1)
	if err != nil {
		return err
	}
	if !committed {
		return fmt.Errorf("the table rejected token %d of the current holder of %s, want a commit", token, row.name)
	}
	row.commits.Add(1)
	return nil
}

func (m *migration) write(row *fencedRow, token uint64, balance int64) (committed bool, err error) {
	changed, err := m.db.query("UPDATE accounts SET balance = %[3]d, fence = %[2]d "+
		"WHERE name = '%[1]s' AND fence <= %[2]d; SELECT changes()", row.name, token, balance)
	return changed == 1, err
}

func (m *migration) query(format string, args ...any) int64 {
	m.t.Helper()
	n, err := m.db.query(format, args...)
	testenv.Must(m.t, err)
	return n
}

func (m *migration) deploy(locks int32) {
	for _, w := range m.workers {
		w.locks.Store(locks)
		m.awaitWrites(w)
	}
}

// awaitWrites waits until each worker has written several more times.
func (m *migration) awaitWrites(workers ...*migrationWorker) {
	m.t.Helper()
	for _, w := range workers {
		want := w.writes.Load() + 3
		testenv.Eventually(m.t, "a worker to write "+w.row.name, func() bool {
			return w.writes.Load() >= want || !m.active()
		})
		testenv.Must(m.t, context.Cause(m.ctx))
	}
}

// pausedToken retries, because on a busy host the short lease can expire in the queue.
func (m *migration) pausedToken(s lockService) (token uint64) {
	testenv.Must(m.t, testenv.Poll("a hold that pauses", func() (err error) {
		token, err = s.acquireAndPause(m.ctx, m.rows[0].name)
		return errors.Join(err, context.Cause(m.ctx))
	}))
	return token
}

// pauseHolder waits until a successor has written, and then resumes the holder of token.
func (m *migration) pauseHolder(token uint64) {
	m.awaitWrites(m.workers[0])
	m.paused = append(m.paused, token)
	m.loop(func() error {
		pause(m.ctx, 10*time.Millisecond)
		return m.writeStale(token)
	})
}

func (m *migration) writeStale(token uint64) error {
	m.staleWrites.Add(1)
	committed, err := m.write(m.rows[0], token, -1)
	if committed {
		return fmt.Errorf("the write of a paused holder with token %d committed, want a rejection", token)
	}
	return err
}

func (m *migration) verify(above uint64) {
	t := m.t
	for _, token := range m.paused {
		testenv.Must(t, m.writeStale(token))
	}
	for _, row := range m.rows {
		commits := row.commits.Load()
		if got := m.query("SELECT balance FROM accounts WHERE name = '%s'", row.name); got != commits {
			t.Errorf("%s has the balance %d, want its %d commits", row.name, got, commits)
		}
		t.Logf("%s: %d commits", row.name, commits)
	}
	if got := uint64(m.query("SELECT min(fence) FROM accounts")); got <= above {
		t.Errorf("the lowest stored token is %d, want more than %d", got, above)
	}
	for _, w := range m.workers {
		if w.leader && w.reacquired != 1 {
			t.Errorf("the leader reacquired %d times for a higher token, want once", w.reacquired)
		}
	}
	t.Logf("the table rejected all %d writes of %d paused holders", m.staleWrites.Load(), len(m.paused))
}
