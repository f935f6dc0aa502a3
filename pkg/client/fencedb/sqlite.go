package fencedb

import (
	"context"
	"database/sql"
	"time"
)

type sqlite struct{}

func (sqlite) schema() string { return table("VARCHAR(512)") }

// A deferred BEGIN does no harm: the first statement writes, so the transaction is never a reader that has to become a writer.
func (sqlite) begin(ctx context.Context, c *sql.Conn, _ time.Duration) (tx *sql.Tx, restore string, err error) {
	// Without a write-ahead log COMMIT has to wait for readers, and database/sql lets nobody try it twice.
	var patience int
	if err := c.QueryRowContext(ctx, "PRAGMA busy_timeout").Scan(&patience); err != nil {
		return nil, "", err
	}
	if patience == 0 {
		restore = "PRAGMA busy_timeout = 0"
		if _, err := c.ExecContext(ctx, "PRAGMA busy_timeout = 5000"); err != nil {
			return nil, restore, err
		}
	}
	tx, err = c.BeginTx(context.WithoutCancel(ctx), nil)
	if says(err, "within a transaction") {
		err = ErrForeignTx
	}
	return tx, restore, err
}

func (sqlite) raise(ctx context.Context, tx *sql.Tx, name string, exclusive, newest uint64) (*sql.Row, error) {
	return tx.QueryRowContext(ctx, `INSERT INTO fences (resource, exclusive_seen, newest_seen) VALUES (?, ?, ?)
		ON CONFLICT (resource) DO UPDATE SET exclusive_seen = MAX(exclusive_seen, excluded.exclusive_seen), newest_seen = MAX(newest_seen, excluded.newest_seen)
		RETURNING resource, exclusive_seen, newest_seen`, name, int64(exclusive), int64(newest)), nil
}

func (sqlite) read(ctx context.Context, db *sql.DB, name string) *sql.Row {
	return db.QueryRowContext(ctx, "SELECT exclusive_seen, newest_seen FROM fences WHERE resource = ?", name)
}

func (sqlite) missing(err error) bool { return says(err, "no such table") }

func (sqlite) contended(err error) bool {
	return says(err, "database is locked", "database table is locked", "database schema is locked")
}
