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
)

// txState is the state of a transaction after the caller's function has run.
type txState int

const (
	txUnknown   txState = iota // the connection could not be queried
	txOpen                     // still the transaction that passed the fence check
	txEnded                    // committed or rolled back
	txCommitted                // commit confirmed
)

// transaction is one call of Tx or TxPgx.
type transaction struct {
	db      database
	dialect Dialect
	lock    Lock
	idle    time.Duration

	session session
	mark    int64 // identifies the transaction to engine.probe
	began   time.Time
}

func runFenced(ctx context.Context, db database, d Dialect, lock Lock, fn func(session) error) error {
	if err := validate(lock); err != nil {
		return err
	}
	held, cancel := context.WithCancel(ctx)
	defer cancel()
	if lease, ok := unnamed(lock).(leased); ok {
		defer context.AfterFunc(lease.Context(), cancel)()
	}
	t := &transaction{db: db, dialect: d, lock: lock, idle: d.idleTimeout(lock)}
	if err := t.enter(held); err != nil {
		// Wrap the context's error, because drivers report cancellation with their own errors.
		if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
			err = fmt.Errorf("%w (%w)", ctx.Err(), err)
		}
		return cmp.Or(validate(lock), err)
	}
	end := sync.OnceFunc(t.session.close)
	defer end()
	// Always probe before rolling back, because a rollback hides whether the transaction had
	// already ended.
	probe := sync.OnceValues(func() (txState, error) { return t.probe(ctx) })
	stop := func() bool { return true }
	if t.session.concurrent() { // roll back without waiting for fn, to unblock the next holder
		stop = context.AfterFunc(held, func() {
			_, _ = probe()
			end()
		})
		defer stop()
	}

	fnErr := fn(t.session)
	stop()
	state, probeErr := probe()
	if errors.Is(probeErr, errBusy) && !t.mayHaveTimedOut() {
		// fn left rows open, which only the commit can close. If the connection is broken instead,
		// the commit fails.
		probeErr = nil
	}
	// Check ctx as well as held, because the context of a lock set reads the clock in Err.
	err := cmp.Or(fnErr, ctx.Err(), held.Err(), validate(lock), probeErr)
	if err == nil && (state == txOpen || state == txUnknown) {
		if err := t.session.commit(held); err != nil {
			// Do not return ErrStale, because the COMMIT may have succeeded.
			return fmt.Errorf("failed to commit: %w", err)
		}
		return nil
	}
	end()
	switch {
	case errors.Is(probeErr, sql.ErrTxDone):
		return fmt.Errorf("the callback committed or rolled back the fenced transaction: %w", endedEarly(err))
	case state == txCommitted,
		state == txEnded && !d.engine.rolledBack(fnErr),
		state == txUnknown && t.committed(ctx),
		errors.Is(err, ErrTxEnded):
		return endedEarly(err)
	}
	return t.explain(ctx, err)
}

// enter retries until a transaction passes the fence check. The caller's function has not run yet,
// so every step is safe to retry.
func (t *transaction) enter(ctx context.Context) error {
	var created bool
	var createErr error
	var broken int
	for backoff := time.Millisecond; ; backoff = min(2*backoff, 100*time.Millisecond) {
		err := t.attempt(ctx)
		switch {
		case errors.Is(err, ErrNoTable) && !created:
			// Concurrent CREATEs can fail despite IF NOT EXISTS. The next attempt shows whether the
			// table exists.
			createErr = t.createTable(ctx)
			// PostgreSQL reports a concurrent CREATE as a unique violation (23505) in its catalog.
			created = !t.dialect.engine.contended(createErr) && !hasState(createErr, "23505")
		case errors.Is(err, ErrNoTable) && createErr != nil:
			return fmt.Errorf("%w and could not be created: %w", err, createErr)
		case errors.Is(err, driver.ErrBadConn) && broken < 10:
			broken++ // the connection died in the pool
		case !errors.Is(err, errContended):
			return err
		}
		select {
		case <-time.After(rand.N(backoff)):
		case <-ctx.Done():
			return err
		}
	}
}

func (t *transaction) attempt(ctx context.Context) error {
	s, err := t.db.begin(ctx, t.dialect, t.idle)
	if err != nil {
		return classify(t.dialect, err)
	}
	t.session = s
	t.began = time.Now()
	if t.mark, err = t.dialect.engine.start(ctx, s, t.idle); err != nil {
		err = classify(t.dialect, err)
	} else {
		err = recordFence(ctx, s, t.dialect, t.lock, true)
	}
	if err != nil {
		s.close()
	}
	return err
}

func (t *transaction) createTable(ctx context.Context) error {
	if t.dialect.engine == (postgres{}) && t.dialect.table == "" {
		return createOnlyTable(ctx, t.db, t.idle)
	}
	return t.db.exec(ctx, t.dialect.Schema())
}

// probe verifies that the connection is still in the transaction that passed the fence check. It
// also detects a broken connection before COMMIT, whose failure would leave the outcome unknown.
func (t *transaction) probe(ctx context.Context) (state txState, err error) {
	// Retry, because the probe can time out while a slow statement from the caller occupies the
	// connection.
	for range 3 {
		if err = t.session.ready(); err != nil {
			break
		}
		ctx, cancel := cleanupContext(ctx)
		state, err = t.dialect.engine.probe(ctx, t.session, t.mark)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	if err != nil {
		return txUnknown, fmt.Errorf("failed to verify the transaction before commit: %w", err)
	}
	return state, nil
}

// committed uses another connection to check whether the transaction committed. Only PostgreSQL
// supports this check.
func (t *transaction) committed(ctx context.Context) (committed bool) {
	if t.dialect.engine != (postgres{}) {
		return false
	}
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	return t.db.queryRow(ctx, postgresCommitted, t.mark).Scan(&committed) == nil && committed
}

func (t *transaction) mayHaveTimedOut() bool {
	return t.dialect.engine != sqlite{} && time.Since(t.began) >= t.idle
}

// explain adds the cause to the error of a rolled-back transaction. Without it, a holder that
// resumes after a pause would see only a broken connection.
func (t *transaction) explain(ctx context.Context, err error) error {
	if errors.Is(err, ErrStale) {
		return err
	}
	cause := cmp.Or(validate(t.lock), ctx.Err())
	if cause == nil && t.mayHaveTimedOut() {
		var exclusive, newest uint64
		if t.dialect.engine.read(ctx, t.db, t.dialect.tableName(), t.lock.Name()).Scan(&exclusive, &newest) == nil {
			cause = checkFence(t.lock, exclusive, newest)
		}
		if cause == nil {
			return fmt.Errorf("%w (the server aborts a fenced transaction that is idle for %v; see WithIdleTimeout)",
				err, t.idle)
		}
	}
	if cause == nil || errors.Is(err, cause) {
		return err
	}
	return fmt.Errorf("%w (%w)", cause, err)
}
