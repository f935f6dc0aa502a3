package fencedb

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/client/fence"
)

var (
	// ErrNoTable says that the table of fences is missing and was not made. The error has the statement that makes it.
	ErrNoTable = errors.New("the table of fences is missing")
	// ErrForeignTx says that somebody has sent BEGIN as a statement and left the connection to the pool. Tx commits nothing
	// of that transaction. [Check] is for transactions that others begin.
	ErrForeignTx = errors.New("the connection is in a transaction that was begun elsewhere")
)

// Tx runs fn in a transaction that begins with the check of the lock's fence, and commits if fn returns nil and the lock
// has not ended. fn is called once at most. A holder that is stale, or becomes so before the commit, gets [ErrStale]. With
// every error but one of COMMIT itself, nothing was changed.
//
// Transactions of one name run one after the other, those of shared holds too; Tx waits for its turn while ctx and the
// lock last. The server ends a transaction that is silent for too long: see [Dialect.WithIdleTimeout]. A missing table is
// made, outside of the transaction.
//
// fn must return the errors of its statements, must not end the transaction (in MySQL, CREATE, ALTER, DROP and TRUNCATE
// do), and must not call Tx, which would wait for it. It passes a second lock by [Check].
func Tx(ctx context.Context, db *sql.DB, dialect Dialect, lock Lock, fn func(tx *sql.Tx) error) error {
	if dialect.engine == nil {
		return errNoDialect
	}
	if db == nil || fn == nil {
		return errors.New("a fenced transaction needs a database and a function")
	}
	if err := validate(lock); err != nil {
		return err
	}
	held, cancel := context.WithCancel(ctx)
	defer cancel()
	if lease, ok := unnamed(lock).(leased); ok {
		defer context.AfterFunc(lease.Context(), cancel)()
	}
	t := &transaction{engine: dialect.engine, db: db, lock: lock, idle: dialect.idleTimeout(lock)}
	if err := t.enter(held); err != nil {
		if ctx.Err() != nil && !errors.Is(err, ctx.Err()) { // drivers have their own words for it
			err = fmt.Errorf("%w (%w)", ctx.Err(), err)
		}
		return cmp.Or(validate(lock), err)
	}
	defer t.end()
	stop := context.AfterFunc(held, t.end) // so that the next holder need not wait for fn to notice
	defer stop()

	err := fn(t.tx)
	if err == nil && t.mayHaveTimedOut() {
		_, err = t.tx.ExecContext(held, "SELECT 1") // from a COMMIT that fails nobody could tell what became of it
	}
	stop()
	// ctx is asked itself, as that of a set of locks looks at the clock then.
	if err = cmp.Or(err, ctx.Err(), held.Err(), validate(lock)); err != nil {
		t.end()
		return t.explain(ctx, err)
	}
	switch err := t.tx.Commit(); {
	case errors.Is(err, sql.ErrTxDone) && held.Err() != nil:
		return t.explain(ctx, err)
	case errors.Is(err, sql.ErrTxDone):
		return fmt.Errorf("the function has ended the fenced transaction itself: %w", err)
	case err != nil:
		return fmt.Errorf("commit: %w", err) // never ErrStale: it may have arrived
	}
	return nil
}

// Check passes the lock's fence in a transaction that was begun elsewhere, by an ORM for one. Call it before the
// transaction reads or writes, and roll back if it returns an error. No newer holder passes until the transaction ends.
// Unlike [Tx] it makes no table, tries nothing again, sets no timeout and can't look at the lease before the commit.
func Check(ctx context.Context, tx *sql.Tx, dialect Dialect, lock Lock) error {
	if dialect.engine == nil {
		return errNoDialect
	}
	if tx == nil {
		return errors.New("the check of a fence needs a transaction")
	}
	if err := validate(lock); err != nil {
		return err
	}
	return pass(ctx, tx, dialect.engine, lock)
}

// errContended marks a failure after which a new transaction may succeed.
var errContended = errors.New("another transaction is in the way")

// classify wraps an error of the driver. It is given no others: its texts might be found in a lock's name.
func classify(e engine, err error) error {
	switch {
	case e.missing(err):
		return fmt.Errorf("%w (%s)", ErrNoTable, e.schema())
	case e.contended(err):
		return fmt.Errorf("%w: %w", errContended, err)
	}
	return fmt.Errorf("check the fence: %w", err)
}

func pass(ctx context.Context, tx *sql.Tx, e engine, l Lock) error {
	var name string
	var exclusive, newest uint64
	if l.Mode() == fence.ModeExclusive {
		exclusive = l.Fence()
	}
	row, err := e.raise(ctx, tx, l.Name(), exclusive, l.Fence())
	if err == nil {
		err = row.Scan(&name, &exclusive, &newest)
	}
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return classify(e, err)
	}
	if name != l.Name() {
		return fmt.Errorf("the table of fences cuts the name %q or takes it for another: its column resource has to be as in %s", l.Name(), e.schema())
	}
	return cmp.Or(judge(l, exclusive, newest), validate(l)) // the wait for the row may have been long
}

// transaction is one call of Tx.
type transaction struct {
	engine engine
	db     *sql.DB
	lock   Lock
	idle   time.Duration

	tx    *sql.Tx
	began time.Time
	end   func() // rolls back what is not committed and frees the connection; a second call waits for the first
}

// enter tries until a transaction has passed the check. Nothing of the caller's has run, so all may be repeated.
func (t *transaction) enter(ctx context.Context) error {
	var created bool
	var createErr error
	var broken int
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		err := t.try(ctx)
		switch {
		case errors.Is(err, ErrNoTable) && !created:
			// Of several that make it at once some fail, IF NOT EXISTS or not. The next try shows whether it is there.
			_, createErr = t.db.ExecContext(ctx, t.engine.schema())
			created = !t.engine.contended(createErr) && !hasState(createErr, "23505") // PostgreSQL's catalog had it
		case errors.Is(err, ErrNoTable) && createErr != nil:
			return fmt.Errorf("%w and could not be made: %w", err, createErr)
		case errors.Is(err, driver.ErrBadConn) && broken < 10:
			broken++ // it died in the pool
		case !errors.Is(err, errContended):
			return err
		}
		select {
		case <-time.After(rand.N(pause)):
		case <-ctx.Done():
			return err
		}
	}
}

func (t *transaction) try(ctx context.Context) error {
	conn, err := t.db.Conn(ctx)
	if err != nil {
		return classify(t.engine, err)
	}
	t.began = time.Now()
	tx, restore, err := t.engine.begin(ctx, conn, t.idle)
	t.tx, t.end = tx, sync.OnceFunc(func() { release(ctx, conn, tx, restore) })
	if err != nil {
		err = classify(t.engine, err)
	} else {
		err = pass(ctx, tx, t.engine, t.lock)
	}
	if err != nil {
		t.end()
	}
	return err
}

// release gives a connection back to the pool as it came from there, or not at all.
func release(ctx context.Context, conn *sql.Conn, tx *sql.Tx, restore string) {
	defer conn.Close()
	if tx != nil {
		_ = tx.Rollback() // fails after a commit, and where the server has ended the connection
	}
	if restore == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if _, err := conn.ExecContext(ctx, restore); err != nil {
		_ = conn.Raw(func(any) error { return driver.ErrBadConn })
	}
}

func (t *transaction) mayHaveTimedOut() bool {
	return t.engine != sqlite{} && time.Since(t.began) >= t.idle
}

// explain adds the cause to the error of a transaction that was rolled back: a holder that wakes up sees no more than a
// broken connection.
func (t *transaction) explain(ctx context.Context, err error) error {
	if errors.Is(err, ErrStale) {
		return err
	}
	cause := cmp.Or(validate(t.lock), ctx.Err())
	if cause == nil && t.mayHaveTimedOut() {
		var exclusive, newest uint64
		if t.engine.read(ctx, t.db, t.lock.Name()).Scan(&exclusive, &newest) == nil {
			cause = judge(t.lock, exclusive, newest)
		}
		if cause == nil {
			return fmt.Errorf("%w (the server ends a fenced transaction that is silent for %v: see WithIdleTimeout)", err, t.idle)
		}
	}
	if cause == nil || errors.Is(err, cause) {
		return err
	}
	return fmt.Errorf("%w (%w)", cause, err)
}
