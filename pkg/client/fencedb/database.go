package fencedb

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"time"
)

// querier runs statements through database/sql or pgx.
type querier interface {
	exec(ctx context.Context, query string, args ...any) error
	queryRow(ctx context.Context, query string, args ...any) scanner
}

type scanner interface{ Scan(dest ...any) error }

// database is a connection pool. Its querier methods run outside any session.
type database interface {
	querier
	begin(ctx context.Context, d Dialect, idle time.Duration) (session, error)
}

// session is a transaction on one connection. Only commit and close end it; context cancellation
// does not.
type session interface {
	querier
	// concurrent reports whether another goroutine may use the session while the caller's function
	// runs.
	concurrent() bool
	// ready waits for a running statement, and fails if the connection cannot accept another.
	ready() error
	commit(ctx context.Context) error
	// close rolls back any uncommitted work and releases the connection.
	close()
}

// errBusy reports a broken connection or an unread result. Drivers do not distinguish the two.
var errBusy = errors.New("connection is broken or has an unread result")

const cleanupTimeout = 5 * time.Second

// cleanupContext returns a context for statements that must run even if ctx is done.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
}

type sqlQuerier struct {
	on interface {
		ExecContext(context.Context, string, ...any) (sql.Result, error)
		QueryRowContext(context.Context, string, ...any) *sql.Row
	}
}

func (q sqlQuerier) exec(ctx context.Context, query string, args ...any) error {
	_, err := q.on.ExecContext(ctx, query, args...)
	return err
}

func (q sqlQuerier) queryRow(ctx context.Context, query string, args ...any) scanner {
	return q.on.QueryRowContext(ctx, query, args...)
}

type sqlDatabase struct{ db *sql.DB }

func (b sqlDatabase) exec(ctx context.Context, query string, args ...any) error {
	return sqlQuerier{b.db}.exec(ctx, query, args...)
}

func (b sqlDatabase) queryRow(ctx context.Context, query string, args ...any) scanner {
	return b.db.QueryRowContext(ctx, query, args...)
}

func (b sqlDatabase) begin(ctx context.Context, d Dialect, idle time.Duration) (session, error) {
	conn, err := b.db.Conn(ctx)
	if err != nil {
		return nil, err
	}
	s := &sqlSession{conn: conn}
	s.ctx, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if s.restore, err = d.engine.prepare(ctx, sqlQuerier{conn}, idle); err == nil {
		stop := context.AfterFunc(ctx, s.interrupt)
		s.tx, err = conn.BeginTx(s.ctx, &sql.TxOptions{Isolation: d.isolation})
		if !stop() && err == nil {
			err = ctx.Err()
		}
	}
	if errorContains(err, sqliteInTransaction) {
		err = ErrForeignTx
	}
	if err != nil {
		s.close()
		return nil, err
	}
	s.on = s.tx
	return s, nil
}

type sqlSession struct {
	sqlQuerier
	conn    *sql.Conn
	tx      *sql.Tx
	restore string          // a statement that restores the connection's settings, if any
	ctx     context.Context // context of tx
	cancel  context.CancelFunc
}

// interrupt aborts an in-flight BEGIN, COMMIT or ROLLBACK, unless settings must be restored. In
// that case database/sql would close the connection concurrently with the restoring statement.
func (s *sqlSession) interrupt() {
	if s.restore == "" {
		s.cancel()
	}
}

func (s *sqlSession) concurrent() bool { return true }

func (s *sqlSession) ready() error {
	return s.conn.Raw(func(c any) error {
		if v, ok := c.(driver.Validator); ok && !v.IsValid() || pgxBusy(c) {
			return errBusy
		}
		return nil
	})
}

func (s *sqlSession) commit(ctx context.Context) error {
	defer context.AfterFunc(ctx, s.interrupt)()
	return s.tx.Commit()
}

// close returns the connection to the pool with its original settings, or discards it.
func (s *sqlSession) close() {
	defer s.conn.Close()
	defer s.cancel()
	if s.tx != nil {
		timer := time.AfterFunc(cleanupTimeout, s.interrupt)
		// Rollback fails after a commit, or if the server has closed the connection.
		_ = s.tx.Rollback()
		timer.Stop()
	}
	if s.restore == "" {
		return
	}
	ctx, cancel := cleanupContext(s.ctx)
	defer cancel()
	if _, err := s.conn.ExecContext(ctx, s.restore); err != nil {
		_ = s.conn.Raw(func(any) error { return driver.ErrBadConn })
	}
}
