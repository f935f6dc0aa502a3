package fencedb

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

type sqlite struct{}

func (sqlite) schema(table string) string { return createTable(table, "VARCHAR(512)") }

func (sqlite) quote(identifier string) string { return quote(identifier, `"`) }

// prepare sets a busy timeout if none is set. Without a write-ahead log, COMMIT must wait for
// readers, and database/sql cannot retry a COMMIT.
func (sqlite) prepare(ctx context.Context, q querier, _ time.Duration) (string, error) {
	var timeout int
	if err := q.queryRow(ctx, "PRAGMA busy_timeout").Scan(&timeout); err != nil || timeout != 0 {
		return "", err
	}
	return "PRAGMA busy_timeout = 0", q.exec(ctx, "PRAGMA busy_timeout = 5000")
}

// start sets a savepoint, which disappears when the transaction ends, and stores the mark in the
// connection's temporary database, where it survives only a commit. Neither locks the file, so a
// deferred BEGIN is harmless: the transaction's first access is a write, and never needs to upgrade
// a read lock.
func (sqlite) start(ctx context.Context, q querier, _ time.Duration) (int64, error) {
	mark := 1 + rand.Int64N(math.MaxInt32)
	if err := q.exec(ctx, "SAVEPOINT "+savepoint); err != nil {
		return 0, err
	}
	return mark, q.exec(ctx, fmt.Sprintf("PRAGMA temp.user_version = %d", mark))
}

func (sqlite) probe(ctx context.Context, q querier, mark int64) (txState, error) {
	if err := q.exec(ctx, "RELEASE SAVEPOINT "+savepoint); !errorContains(err, sqliteNoSavepoint) {
		return txOpen, err
	}
	var stored int64
	if q.queryRow(ctx, "PRAGMA temp.user_version").Scan(&stored) == nil && stored != mark {
		return txEnded, nil
	}
	return txCommitted, nil
}

// inTransaction attempts a BEGIN, the only way to query SQLite's autocommit state in SQL.
func (sqlite) inTransaction(ctx context.Context, q querier) (bool, error) {
	err := q.exec(ctx, "BEGIN")
	if errorContains(err, sqliteInTransaction) {
		return true, nil
	}
	return false, err // the caller's rollback ends the new transaction
}

func (sqlite) raise(ctx context.Context, q querier, table string, hold fenceRow, _ bool) (fenceRow, error) {
	return scanFenceRow(q.queryRow(ctx, `INSERT INTO `+table+` AS f (resource, exclusive_seen, newest_seen) VALUES (?, ?, ?)
		ON CONFLICT (resource) DO UPDATE SET exclusive_seen = MAX(exclusive_seen, excluded.exclusive_seen), newest_seen = MAX(newest_seen, excluded.newest_seen)
		RETURNING resource, exclusive_seen, newest_seen`, hold.name, int64(hold.exclusive), int64(hold.newest)))
}

func (sqlite) read(ctx context.Context, q querier, table, name string) scanner {
	return q.queryRow(ctx, "SELECT exclusive_seen, newest_seen FROM "+table+" WHERE resource = ?", name)
}

func (sqlite) missing(err error) bool { return errorContains(err, sqliteNoTable) }

func (sqlite) contended(err error) bool {
	return errorContains(err, sqliteLocked, sqliteTableLocked, sqliteSchemaLocked)
}

// rolledBack matches an interrupted write, after which SQLite rolls back the whole transaction.
func (sqlite) rolledBack(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
		errorContains(err, sqliteInterrupted)
}
