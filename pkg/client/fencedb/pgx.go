package fencedb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"
)

// pgxTx is the subset of pgx.Tx that this package uses. Row is pgx.Row and Tag is
// pgconn.CommandTag; they are type parameters to avoid importing pgx.
type pgxTx[Row scanner, Tag any] interface {
	pgxStatements[Row, Tag]
	Commit(ctx context.Context) error
	Rollback(ctx context.Context) error
}

// pgxPool is the part of *pgxpool.Pool, *pgxpool.Conn and *pgx.Conn that this package uses.
type pgxPool[T any, Row scanner, Tag any] interface {
	pgxStatements[Row, Tag]
	Begin(ctx context.Context) (T, error)
}

type pgxStatements[Row scanner, Tag any] interface {
	Exec(ctx context.Context, sql string, args ...any) (Tag, error)
	QueryRow(ctx context.Context, sql string, args ...any) Row
}

// TxPgx is like [Tx] for the native pgx interface. db is a *pgxpool.Pool, *pgxpool.Conn or
// *pgx.Conn, and dialect is [Postgres] with any options. The compiler infers the type parameters:
//
//	err := fencedb.TxPgx(ctx, pool, fencedb.Postgres, lock, func(tx pgx.Tx) error { … })
//
// A pgx.Tx is not safe for concurrent use, so TxPgx cannot roll back while fn runs. If the lock is
// lost, the next holder waits until fn returns or the idle timeout expires.
func TxPgx[T pgxTx[Row, Tag], Row scanner, Tag any](
	ctx context.Context, db pgxPool[T, Row, Tag], dialect Dialect, lock Lock, fn func(tx T) error,
) error {
	if err := validatePgx(dialect); err != nil {
		return err
	}
	if db == nil || fn == nil {
		return errNoArguments
	}
	if _, nested := db.(pgxTx[Row, Tag]); nested { // Begin on a pgx.Tx only sets a savepoint
		return fmt.Errorf("%w: use CheckPgx", ErrForeignTx)
	}
	pool := pgxDatabase[T, Row, Tag]{pgxQuerier[Row, Tag]{db}, db}
	return runFenced(ctx, pool, dialect, lock, func(s session) error { return fn(s.(pgxSession[T, Row, Tag]).tx) })
}

// CheckPgx is like [Check] for a pgx.Tx.
func CheckPgx[Row scanner, Tag any](ctx context.Context, tx pgxTx[Row, Tag], dialect Dialect, lock Lock) error {
	if err := validatePgx(dialect); err != nil {
		return err
	}
	if tx == nil {
		return errNoTx
	}
	return check(ctx, pgxQuerier[Row, Tag]{tx}, dialect, lock)
}

func validatePgx(d Dialect) error {
	if d.engine != (postgres{}) {
		return errors.New("pgx requires the Postgres dialect")
	}
	return d.validate()
}

type pgxQuerier[Row scanner, Tag any] struct{ on pgxStatements[Row, Tag] }

func (q pgxQuerier[Row, Tag]) exec(ctx context.Context, query string, args ...any) error {
	_, err := q.on.Exec(ctx, query, args...)
	return err
}

func (q pgxQuerier[Row, Tag]) queryRow(ctx context.Context, query string, args ...any) scanner {
	return q.on.QueryRow(ctx, query, args...)
}

type pgxDatabase[T pgxTx[Row, Tag], Row scanner, Tag any] struct {
	pgxQuerier[Row, Tag]
	pool pgxPool[T, Row, Tag]
}

// pgxLevels maps isolation levels as pgx's database/sql driver does.
var pgxLevels = map[sql.IsolationLevel]string{
	sql.LevelReadUncommitted: "READ UNCOMMITTED",
	sql.LevelReadCommitted:   "READ COMMITTED",
	sql.LevelRepeatableRead:  "REPEATABLE READ",
	sql.LevelSnapshot:        "REPEATABLE READ",
	sql.LevelSerializable:    "SERIALIZABLE",
}

func (b pgxDatabase[T, Row, Tag]) begin(ctx context.Context, d Dialect, _ time.Duration) (session, error) {
	level, ok := pgxLevels[d.isolation]
	if !ok && d.isolation != sql.LevelDefault {
		return nil, fmt.Errorf("unsupported isolation level: %v", d.isolation)
	}
	tx, err := b.pool.Begin(ctx)
	if err != nil {
		return nil, err
	}
	s := pgxSession[T, Row, Tag]{pgxQuerier[Row, Tag]{tx}, tx, ctx}
	if ok {
		if err := s.exec(ctx, "SET TRANSACTION ISOLATION LEVEL "+level); err != nil {
			s.close()
			return nil, err
		}
	}
	return s, nil
}

type pgxSession[T pgxTx[Row, Tag], Row scanner, Tag any] struct {
	pgxQuerier[Row, Tag]
	tx  T
	ctx context.Context
}

func (s pgxSession[T, Row, Tag]) concurrent() bool { return false }

func (s pgxSession[T, Row, Tag]) ready() error { return nil }

func (s pgxSession[T, Row, Tag]) commit(ctx context.Context) error { return s.tx.Commit(ctx) }

func (s pgxSession[T, Row, Tag]) close() {
	ctx, cancel := cleanupContext(s.ctx)
	defer cancel()
	// Ignore the error: Rollback always fails after a commit, and on any other failure pgx closes
	// the connection.
	_ = s.tx.Rollback(ctx)
}
