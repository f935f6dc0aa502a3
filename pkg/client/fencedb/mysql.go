package fencedb

import (
	"context"
	"database/sql"
	"fmt"
	"time"
)

// mysql writes names in hexadecimal: no character set of the connection changes them, and a statement without parameters
// takes one round trip, not two.
type mysql struct{}

func (mysql) schema() string { return table("VARBINARY(512)") + " ENGINE=InnoDB" }

func (mysql) begin(ctx context.Context, c *sql.Conn, idle time.Duration) (*sql.Tx, string, error) {
	// START TRANSACTION would commit one that is open. To set the next transaction's access mode, even to what it is, fails
	// then; the two servers have a name each for it. net_write_timeout is for a holder that stops within a long result.
	_, err := c.ExecContext(ctx, fmt.Sprintf(`SET
		/*M! @@tx_read_only = @@tx_read_only, */ /*!50720 @@transaction_read_only = @@transaction_read_only, */
		@coordd_wait = @@wait_timeout, @coordd_write = @@net_write_timeout,
		@@wait_timeout = CAST(LEAST(@@wait_timeout, %[1]d) AS UNSIGNED),
		@@net_write_timeout = CAST(LEAST(@@net_write_timeout, %[1]d) AS UNSIGNED)`, idle/time.Second))
	if says(err, "Error 1568") {
		err = ErrForeignTx
	}
	if err != nil {
		return nil, "", err
	}
	tx, err := c.BeginTx(context.WithoutCancel(ctx), nil)
	return tx, "SET @@wait_timeout = @coordd_wait, @@net_write_timeout = @coordd_write", err
}

func (mysql) raise(ctx context.Context, tx *sql.Tx, name string, exclusive, newest uint64) (*sql.Row, error) {
	_, err := tx.ExecContext(ctx, fmt.Sprintf(`INSERT INTO fences (resource, exclusive_seen, newest_seen) VALUES (X'%x', %[2]d, %[3]d)
		ON DUPLICATE KEY UPDATE exclusive_seen = GREATEST(exclusive_seen, %[2]d), newest_seen = GREATEST(newest_seen, %[3]d)`, name, exclusive, newest))
	if err != nil {
		return nil, err
	}
	// FOR UPDATE reads the latest row, also in a transaction that has an older snapshot.
	return tx.QueryRowContext(ctx, fmt.Sprintf("SELECT CAST(resource AS BINARY), exclusive_seen, newest_seen FROM fences WHERE resource = X'%x' FOR UPDATE", name)), nil
}

func (mysql) read(ctx context.Context, db *sql.DB, name string) *sql.Row {
	return db.QueryRowContext(ctx, fmt.Sprintf("SELECT exclusive_seen, newest_seen FROM fences WHERE resource = X'%x'", name))
}

func (mysql) missing(err error) bool { return says(err, "Error 1146") }

// A row that is newer than the snapshot, a long wait for a row, a deadlock, a table that is newer than the snapshot.
func (mysql) contended(err error) bool {
	return says(err, "Error 1020", "Error 1205", "Error 1213", "Error 1412")
}
