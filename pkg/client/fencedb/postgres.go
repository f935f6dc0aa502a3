package fencedb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"
)

type postgres struct{}

func (postgres) schema(table string) string { return createTable(table, `VARCHAR(512) COLLATE "C"`) }

func (postgres) quote(identifier string) string { return quote(identifier, `"`) }

func (postgres) prepare(context.Context, querier, time.Duration) (string, error) { return "", nil }

// start identifies the transaction by its ID, because a savepoint would put every write in a
// subtransaction.
func (postgres) start(ctx context.Context, q querier, idle time.Duration) (id int64, err error) {
	// Detect an already open transaction by its ID, which is assigned on its first write; a second
	// BEGIN only causes a warning. Also set tcp_user_timeout, because a server that is blocked
	// sending a large result does not count as idle. Both timeouts are local to the transaction.
	err = q.queryRow(ctx, `SELECT CASE WHEN txid_current_if_assigned() IS NULL THEN txid_current() ELSE 0 END,
		CASE WHEN current_setting('idle_in_transaction_session_timeout')::interval NOT BETWEEN '1ms' AND $1::text::interval
			THEN set_config('idle_in_transaction_session_timeout', $1, true) END,
		CASE WHEN (current_setting('tcp_user_timeout') || 'ms')::interval NOT BETWEEN '1ms' AND $1::text::interval
			THEN set_config('tcp_user_timeout', $1, true) END`,
		fmt.Sprintf("%ds", idle/time.Second)).Scan(&id, new(any), new(any))
	if err == nil && id == 0 {
		err = ErrForeignTx
	}
	return id, err
}

const (
	postgresCurrentID = "SELECT COALESCE(txid_current_if_assigned(), 0)"
	postgresCommitted = "SELECT txid_status($1) = 'committed'"
)

func (postgres) probe(ctx context.Context, q querier, id int64) (txState, error) {
	var current int64
	err := q.queryRow(ctx, postgresCurrentID).Scan(&current)
	switch {
	case errorContains(err, pgxTxClosed):
		return txUnknown, sql.ErrTxDone
	case current != id:
		return txEnded, err
	}
	return txOpen, err
}

func (postgres) inTransaction(ctx context.Context, q querier) (bool, error) {
	var id int64
	err := q.queryRow(ctx, postgresCurrentID).Scan(&id)
	return id != 0, err
}

func (postgres) raise(ctx context.Context, q querier, table string, hold fenceRow, _ bool) (fenceRow, error) {
	return scanFenceRow(q.queryRow(ctx, `INSERT INTO `+table+` AS f (resource, exclusive_seen, newest_seen) VALUES ($1, $2, $3)
		ON CONFLICT (resource) DO UPDATE SET exclusive_seen = GREATEST(f.exclusive_seen, $2), newest_seen = GREATEST(f.newest_seen, $3)
		RETURNING resource, exclusive_seen, newest_seen`, hold.name, int64(hold.exclusive), int64(hold.newest)))
}

func (postgres) read(ctx context.Context, q querier, table, name string) scanner {
	return q.queryRow(ctx, "SELECT exclusive_seen, newest_seen FROM "+table+" WHERE resource = $1", name)
}

func (postgres) missing(err error) bool { return hasState(err, "42P01") }

// contended matches a serialization failure or a deadlock.
func (postgres) contended(err error) bool { return hasState(err, "40001", "40P01") }

// rolledBack returns false: after an error, PostgreSQL stays in the transaction and rejects further
// statements.
func (postgres) rolledBack(error) bool { return false }

// creationLock is the key of the advisory lock that serializes createOnlyTable: "coordd" in ASCII.
const creationLock = 0x636f6f726464

// createOnlyTable creates the default table unless the database already has a fence table. Each
// role can have its own search path, and holders that use different tables do not fence each other.
func createOnlyTable(ctx context.Context, db database, idle time.Duration) error {
	// READ COMMITTED lets the query see a table that was created while waiting for the lock.
	s, err := db.begin(ctx, Postgres.WithIsolation(sql.LevelReadCommitted), idle)
	if err != nil {
		return err
	}
	defer s.close()
	if _, err := (postgres{}).start(ctx, s, idle); err != nil {
		return err
	}
	if err := s.exec(ctx, fmt.Sprintf("SELECT pg_advisory_xact_lock(%d)", creationLock)); err != nil {
		return err
	}
	// Identify fence tables by their columns, regardless of name. Unlike information_schema, the
	// catalog also lists tables that the role cannot access.
	var existing string
	err = s.queryRow(ctx,
		`SELECT COALESCE(string_agg(format('%I.%I', n.nspname, c.relname), ', ' ORDER BY n.nspname, c.relname), '')
		FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
		WHERE c.relkind IN ('r', 'p', 'f') AND c.relpersistence <> 't' AND 3 = (SELECT count(*) FROM pg_catalog.pg_attribute
			WHERE attrelid = c.oid AND attname IN ('resource', 'exclusive_seen', 'newest_seen'))`).Scan(&existing)
	if err != nil {
		return err
	}
	if existing != "" {
		return fmt.Errorf("the database already stores fencing tokens in %s, "+
			"and a second table would let stale holders write; select the table with Dialect.WithTable", existing)
	}
	if err := s.exec(ctx, Postgres.Schema()); err != nil {
		return err
	}
	return s.commit(ctx)
}

func hasState(err error, states ...string) bool {
	var e interface{ SQLState() string }
	if errors.As(err, &e) {
		return slices.Contains(states, e.SQLState())
	}
	return errorContains(err, states...)
}
