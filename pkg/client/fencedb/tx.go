package fencedb

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/client/fence"
)

var (
	// ErrNoTable means that the fence table is missing and was not created. The error includes the
	// statement that creates the table.
	ErrNoTable = errors.New("fence table does not exist")
	// ErrForeignTx means that other code executed BEGIN and returned the connection to the pool. Tx
	// commits no part of that transaction. Use [Check] in transactions that Tx did not start.
	ErrForeignTx = errors.New("connection is already in a transaction")
	// ErrTxEnded means that the transaction ended early and unlocked the fence row, for example
	// through a stored procedure's COMMIT or an implicit commit in MySQL. Some writes may have
	// committed, even after those of a newer holder, so do not retry blindly. The error never
	// matches [ErrStale].
	ErrTxEnded = errors.New("the fenced transaction ended early: writes may have committed unfenced")
	// ErrOldSnapshot means that a transaction in MySQL or MariaDB began to read before a previous
	// holder committed, so its writes could undo that holder's. Roll back and retry. PostgreSQL and
	// SQLite report this case with their own errors.
	ErrOldSnapshot = errors.New("the transaction's snapshot is older than the last commit under this lock: " +
		"roll back, and check the fence before the first read")
)

// Tx starts a transaction, checks the lock's fence and calls fn at most once. It commits if fn
// returns nil and the lock is still held. A holder that is stale, or becomes stale before the
// commit, gets [ErrStale]. An error means that nothing was changed, unless it is [ErrTxEnded] or
// comes from the COMMIT itself.
//
// Transactions for the same lock name are serialized, including those of shared holds. Tx waits for
// its turn until ctx is done or the lock is lost. The server aborts a transaction that is idle for
// too long; see [Dialect.WithIdleTimeout]. If the fence table is missing, Tx creates it outside the
// transaction; see [Dialect.WithTable].
//
// fn must return the errors of its statements and must not end the transaction. In MySQL, CREATE,
// ALTER, DROP, TRUNCATE and procedures with their own transaction all end it. Tx detects this
// unless fn leaves rows open or the connection is lost. A nested call of Tx would deadlock; use
// [Check] for a second lock.
func Tx(ctx context.Context, db *sql.DB, dialect Dialect, lock Lock, fn func(tx *sql.Tx) error) error {
	if err := dialect.validate(); err != nil {
		return err
	}
	if db == nil || fn == nil {
		return errNoArguments
	}
	return runFenced(ctx, sqlDatabase{db}, dialect, lock, func(s session) error { return fn(s.(*sqlSession).tx) })
}

var (
	errNoArguments = errors.New("database and callback must not be nil")
	errNoTx        = errors.New("transaction must not be nil")
)

// Check checks and records the lock's fence in an existing transaction, such as one started by an
// ORM. Call it before the transaction reads or writes, and roll back on error. Newer holders are
// blocked until the transaction ends. Unlike [Tx], Check does not create the table, retry, or set a
// timeout or isolation level. Check fails if the transaction's snapshot lacks a previous holder's
// commit; see [ErrOldSnapshot].
//
// Check returns [ErrTxEnded] if the connection is no longer in a transaction. Call Check again just
// before committing, to detect both that case and an expired lease.
func Check(ctx context.Context, tx *sql.Tx, dialect Dialect, lock Lock) error {
	if err := dialect.validate(); err != nil {
		return err
	}
	if tx == nil {
		return errNoTx
	}
	return check(ctx, sqlQuerier{tx}, dialect, lock)
}

func check(ctx context.Context, q querier, d Dialect, lock Lock) error {
	if err := validate(lock); err != nil {
		return err
	}
	result := recordFence(ctx, q, d, lock, false)
	if result != nil && !errors.Is(result, ErrStale) {
		return result
	}
	switch open, err := d.engine.inTransaction(ctx, q); {
	case err != nil:
		return cmp.Or(result, classify(d, err))
	case !open:
		return endedEarly(result)
	}
	return result
}

// endedEarly wraps cause in ErrTxEnded. ErrStale guarantees that nothing was changed, so a cause
// that matches it is included only as text.
func endedEarly(cause error) error {
	switch {
	case cause == nil:
		return ErrTxEnded
	case errors.Is(cause, ErrStale):
		return fmt.Errorf("%w (%v)", ErrTxEnded, cause)
	case errors.Is(cause, ErrTxEnded):
		return cause
	}
	return fmt.Errorf("%w (%w)", ErrTxEnded, cause)
}

// errContended marks a failure after which a new transaction may succeed.
var errContended = errors.New("conflict with another transaction")

// classify wraps a driver error. Do not pass other errors: they may quote a lock name, which could
// contain the strings that the engines match.
func classify(d Dialect, err error) error {
	switch {
	case d.engine.missing(err):
		return fmt.Errorf("%w (%s)", ErrNoTable, d.Schema())
	case d.engine.contended(err):
		return fmt.Errorf("%w: %w", errContended, err)
	}
	return fmt.Errorf("failed to check fence: %w", err)
}

// recordFence records the lock's fence and checks it against the stored fences.
// fresh means that the transaction has read nothing yet.
func recordFence(ctx context.Context, q querier, d Dialect, l Lock, fresh bool) error {
	hold := fenceRow{name: l.Name(), newest: l.Fence()}
	if l.Mode() == fence.ModeExclusive {
		hold.exclusive = l.Fence()
	}
	seen, err := d.engine.raise(ctx, q, d.tableName(), hold, fresh)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return classify(d, err)
	}
	if seen.name != l.Name() {
		return fmt.Errorf("the fence table truncates the name %q or treats it as equal to another; "+
			"define the resource column as in %s", l.Name(), d.Schema())
	}
	// Revalidate the lock, because its lease may have expired while waiting for the row lock.
	return cmp.Or(checkFence(l, seen.exclusive, seen.newest), validate(l))
}
