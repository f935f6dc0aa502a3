package fencedb

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"time"
)

// Dialect is a kind of database: one of the variables below.
type Dialect struct {
	engine engine
	idle   time.Duration
}

// The dialects. MySQL and MariaDB are the same.
var (
	Postgres = Dialect{engine: postgres{}}
	MySQL    = Dialect{engine: mysql{}}
	MariaDB  = MySQL
	SQLite   = Dialect{engine: sqlite{}}
)

var errNoDialect = errors.New("the dialect is none of Postgres, MySQL, MariaDB and SQLite")

// WithIdleTimeout returns d with another time for which a transaction may be silent before the server ends it. It is how
// long a stopped holder can keep the next one waiting, and how long a healthy one may think between two statements. It is
// rounded up to seconds, and cut to a day; a shorter time that the server has set stays. SQLite has no server to do this.
//
// The default, also for a timeout that is not positive, is what is left of the lease when Tx is called, but at least 5 s;
// 15 s for a bare fence.
func (d Dialect) WithIdleTimeout(timeout time.Duration) Dialect {
	d.idle = timeout
	return d
}

func (d Dialect) idleTimeout(l Lock) time.Duration {
	idle := 15 * time.Second
	if d.idle > 0 {
		idle = d.idle
	} else if lease, ok := unnamed(l).(leased); ok {
		idle = max(lease.Remaining(), 5*time.Second) // little may be left just before a renewal
	}
	return (min(idle, 24*time.Hour) + time.Second - 1).Truncate(time.Second)
}

// Schema returns the statement that makes the table of fences, for a migration.
func (d Dialect) Schema() string {
	if d.engine == nil {
		return ""
	}
	return d.engine.schema()
}

// engine is what differs between databases.
type engine interface {
	schema() string
	// begin begins a transaction that the server ends after a silence of idle. Both results count also with an error: a
	// transaction is to be ended, and then a statement, if any, gives the connection its settings back.
	//
	// A transaction with such a statement does not end with ctx: database/sql would close the connection in the
	// background while the statement is sent.
	begin(ctx context.Context, c *sql.Conn, idle time.Duration) (tx *sql.Tx, restore string, err error)
	// raise locks the resource's row, raises its numbers to at least those given, and returns its three columns. To read
	// them needs no count of affected rows, which depends on the connection's flags, and tells who was newer.
	raise(ctx context.Context, tx *sql.Tx, name string, exclusive, newest uint64) (*sql.Row, error)
	// read returns the two numbers, and locks nothing.
	read(ctx context.Context, db *sql.DB, name string) *sql.Row
	missing(err error) bool   // there is no table
	contended(err error) bool // somebody else was in the way
}

func table(nameType string) string {
	return "CREATE TABLE IF NOT EXISTS fences (resource " + nameType + " NOT NULL PRIMARY KEY, exclusive_seen BIGINT NOT NULL, newest_seen BIGINT NOT NULL)"
}

// says looks at an error's text, for drivers whose codes can't be had without importing them.
func says(err error, texts ...string) bool {
	return err != nil && slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(err.Error(), s) })
}
