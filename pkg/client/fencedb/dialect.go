package fencedb

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// Dialect selects a database engine and its options. Start from [Postgres], [MySQL], [MariaDB] or
// [SQLite].
type Dialect struct {
	engine    engine
	idle      time.Duration
	isolation sql.IsolationLevel
	table     string // qualified and quoted; empty for the default
	invalid   string // why WithTable rejected its arguments
}

// Supported dialects.
var (
	// Postgres is the dialect for PostgreSQL.
	Postgres = Dialect{engine: postgres{}}
	// MySQL is the dialect for MySQL.
	MySQL = Dialect{engine: mysql{}}
	// MariaDB is the dialect for MariaDB. It is identical to MySQL.
	MariaDB = MySQL
	// SQLite is the dialect for SQLite.
	SQLite = Dialect{engine: sqlite{}}
)

var errNoDialect = errors.New("invalid dialect: must be one of Postgres, MySQL, MariaDB, SQLite")

// WithIdleTimeout returns a copy of d that sets how long a transaction may be idle before the
// server aborts it. The timeout bounds both how long a stalled holder can block the next one and
// how long a healthy holder may pause between statements. It is rounded up to whole seconds and
// capped at one day. A shorter timeout configured on the server takes precedence. SQLite has no
// server and ignores the timeout.
//
// The default, also used if timeout is not positive, is the lease time remaining when Tx is called,
// but at least 5 seconds. For a fence without a lease it is 15 seconds.
func (d Dialect) WithIdleTimeout(timeout time.Duration) Dialect {
	d.idle = timeout
	return d
}

func (d Dialect) idleTimeout(l Lock) time.Duration {
	idle := 15 * time.Second
	if d.idle > 0 {
		idle = d.idle
	} else if lease, ok := unnamed(l).(leased); ok {
		// The lease may be close to expiry just before a renewal.
		idle = max(lease.Remaining(), 5*time.Second)
	}
	return (min(idle, 24*time.Hour) + time.Second - 1).Truncate(time.Second)
}

// WithIsolation returns a copy of d that sets the isolation level for [Tx] and [TxPgx]. The default
// is the connection's level. Fencing works at every level. A serialization failure is retried only
// during the fence check; a later one is returned to the caller.
func (d Dialect) WithIsolation(level sql.IsolationLevel) Dialect {
	d.isolation = level
	return d
}

// WithTable returns a copy of d that uses the given fence table. schema is a schema in PostgreSQL,
// a database in MySQL, and "main" or an attached database in SQLite; it must already exist.
// WithTable quotes both names, so pass them unquoted and in the letter case that the database
// stores.
//
// All writers of the same data must use the same table. The default is the unqualified name
// "fences", which resolves according to the connection's role, search path or default database. If
// a PostgreSQL database already has another fence table, [Tx] returns [ErrNoTable] instead of
// creating the default table.
func (d Dialect) WithTable(schema, table string) Dialect {
	if d.engine == nil {
		return d
	}
	d.table = d.engine.quote(schema) + "." + d.engine.quote(table)
	d.invalid = ""
	for _, name := range []string{schema, table} {
		if name == "" || !utf8.ValidString(name) || strings.ContainsRune(name, 0) {
			d.invalid = fmt.Sprintf("%q must be non-empty UTF-8 without NUL", name)
		} else if d.engine == (postgres{}) && len(name) > 63 { // the server would truncate the name
			d.invalid = fmt.Sprintf("%q must be at most 63 bytes long", name)
		}
	}
	return d
}

func (d Dialect) tableName() string { return cmp.Or(d.table, "fences") }

func (d Dialect) validate() error {
	switch {
	case d.engine == nil:
		return errNoDialect
	case d.invalid != "":
		return errors.New("invalid schema or table name: " + d.invalid)
	}
	return nil
}

// Schema returns the statement that creates the fence table, for use in migrations. It returns ""
// if d is invalid.
func (d Dialect) Schema() string {
	if d.validate() != nil {
		return ""
	}
	return d.engine.schema(d.tableName())
}

// engine implements the database-specific statements. Table names passed to it are already quoted.
type engine interface {
	schema(table string) string
	quote(identifier string) string
	// prepare configures a connection before BEGIN. The returned statement, if any, restores the
	// connection's settings, and must run even after an error.
	prepare(ctx context.Context, q querier, idle time.Duration) (restore string, err error)
	// start runs just after BEGIN and marks the transaction for probe. After prepare and start, the
	// server ends the transaction if it is idle for longer than idle.
	start(ctx context.Context, q querier, idle time.Duration) (mark int64, err error)
	// probe reports, once, whether the marked transaction is still open.
	probe(ctx context.Context, q querier, mark int64) (txState, error)
	// inTransaction reports whether any transaction is open. It is called after raise.
	inTransaction(ctx context.Context, q querier) (bool, error)
	// raise locks the resource's row, raises its fences to at least those of hold, and returns the
	// row from before or after the change. The columns identify a newer holder and, unlike the
	// affected row count, do not depend on connection flags. raise fails if the snapshot lacks a
	// previous holder's commit; a fresh transaction has no snapshot yet.
	raise(ctx context.Context, q querier, table string, hold fenceRow, fresh bool) (fenceRow, error)
	// read returns the resource's two fences without locking the row.
	read(ctx context.Context, q querier, table, name string) scanner
	missing(err error) bool    // the table does not exist
	contended(err error) bool  // a conflict with another transaction
	rolledBack(err error) bool // this error rolls back the whole transaction
}

// fenceRow is a row of the fence table. In the row of a shared hold, exclusive is 0.
type fenceRow struct {
	name              string
	exclusive, newest uint64
}

func scanFenceRow(s scanner) (fenceRow, error) {
	var row fenceRow
	err := s.Scan(&row.name, &row.exclusive, &row.newest)
	return row, err
}

// savepoint marks a fenced transaction in MySQL and SQLite.
const savepoint = "coordd_fence"

func quote(identifier, delimiter string) string {
	return delimiter + strings.ReplaceAll(identifier, delimiter, delimiter+delimiter) + delimiter
}

func createTable(table, nameType string) string {
	return "CREATE TABLE IF NOT EXISTS " + table + " (resource " + nameType +
		" NOT NULL PRIMARY KEY, exclusive_seen BIGINT NOT NULL, newest_seen BIGINT NOT NULL)"
}
