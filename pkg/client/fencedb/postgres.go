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

func (postgres) schema() string { return table(`VARCHAR(512) COLLATE "C"`) }

func (postgres) begin(ctx context.Context, c *sql.Conn, idle time.Duration) (*sql.Tx, string, error) {
	tx, err := c.BeginTx(ctx, nil)
	if err != nil {
		return nil, "", err
	}
	// A second BEGIN is only warned of, but a transaction that has written has an ID. A server that can't get rid of a long
	// result is not idle: that is what tcp_user_timeout is for. Both settings end with the transaction.
	var foreign bool
	err = tx.QueryRowContext(ctx, `SELECT txid_current_if_assigned() IS NOT NULL,
		CASE WHEN current_setting('idle_in_transaction_session_timeout')::interval NOT BETWEEN '1ms' AND $1::text::interval
			THEN set_config('idle_in_transaction_session_timeout', $1, true) END,
		CASE WHEN (current_setting('tcp_user_timeout') || 'ms')::interval NOT BETWEEN '1ms' AND $1::text::interval
			THEN set_config('tcp_user_timeout', $1, true) END`, fmt.Sprintf("%ds", idle/time.Second)).Scan(&foreign, new(any), new(any))
	if foreign {
		err = ErrForeignTx
	}
	return tx, "", err
}

func (postgres) raise(ctx context.Context, tx *sql.Tx, name string, exclusive, newest uint64) (*sql.Row, error) {
	return tx.QueryRowContext(ctx, `INSERT INTO fences (resource, exclusive_seen, newest_seen) VALUES ($1, $2, $3)
		ON CONFLICT (resource) DO UPDATE SET exclusive_seen = GREATEST(fences.exclusive_seen, $2), newest_seen = GREATEST(fences.newest_seen, $3)
		RETURNING resource, exclusive_seen, newest_seen`, name, int64(exclusive), int64(newest)), nil
}

func (postgres) read(ctx context.Context, db *sql.DB, name string) *sql.Row {
	return db.QueryRowContext(ctx, "SELECT exclusive_seen, newest_seen FROM fences WHERE resource = $1", name)
}

func (postgres) missing(err error) bool { return hasState(err, "42P01") }

// A failure to serialize, or a deadlock.
func (postgres) contended(err error) bool { return hasState(err, "40001", "40P01") }

func hasState(err error, states ...string) bool {
	var e interface{ SQLState() string }
	if errors.As(err, &e) {
		return slices.Contains(states, e.SQLState())
	}
	return says(err, states...)
}
