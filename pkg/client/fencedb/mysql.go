package fencedb

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"
)

// mysql implements engine for MySQL and MariaDB. It inlines lock names in hexadecimal, so that the
// connection's character set cannot alter them and each statement needs one round trip instead of
// two.
type mysql struct{}

func (mysql) schema(table string) string {
	return createTable(table, "VARBINARY(512)") + " ENGINE=InnoDB"
}

func (mysql) quote(identifier string) string { return quote(identifier, "`") }

func (mysql) prepare(ctx context.Context, q querier, idle time.Duration) (string, error) {
	// START TRANSACTION would commit an open transaction. Setting the next transaction's access
	// mode fails in that case; MySQL and MariaDB use different names for the mode.
	// net_write_timeout covers a holder that stalls while reading a large result.
	//
	// MariaDB 10.3 and later keep their wait_timeout and use idle_write_transaction_timeout
	// instead. That timeout does not close a connection whose transaction ended early, so probe can
	// still detect the early end.
	err := q.exec(ctx, fmt.Sprintf(`SET
		/*M! @@tx_read_only = @@tx_read_only, */ /*!50720 @@transaction_read_only = @@transaction_read_only, */
		/*M!100300 @coordd_idle = @@idle_write_transaction_timeout, @@idle_write_transaction_timeout = CAST(LEAST(%[1]d, COALESCE(
			NULLIF(@@idle_write_transaction_timeout, 0), NULLIF(@@idle_transaction_timeout, 0), @@wait_timeout)) AS UNSIGNED), */
		@coordd_wait = @@wait_timeout, @coordd_write = @@net_write_timeout,
		@@wait_timeout = CAST(LEAST(@@wait_timeout, %[1]d /*M!100300 + @@wait_timeout */) AS UNSIGNED),
		@@net_write_timeout = CAST(LEAST(@@net_write_timeout, %[1]d) AS UNSIGNED)`, idle/time.Second))
	if errorContains(err, mysqlInTransaction) {
		err = ErrForeignTx
	}
	if err != nil {
		return "", err
	}
	return `SET /*M!100300 @@idle_write_transaction_timeout = @coordd_idle, */
		@@wait_timeout = @coordd_wait, @@net_write_timeout = @coordd_write`, nil
}

// start marks the transaction with a savepoint, which disappears when the transaction ends.
func (mysql) start(ctx context.Context, q querier, _ time.Duration) (int64, error) {
	return 0, q.exec(ctx, "SAVEPOINT "+savepoint)
}

func (m mysql) probe(ctx context.Context, q querier, _ int64) (txState, error) {
	return m.release(ctx, q, savepoint)
}

// inTransaction relies on SAVEPOINT being a no-op outside a transaction.
func (m mysql) inTransaction(ctx context.Context, q querier) (bool, error) {
	if err := q.exec(ctx, "SAVEPOINT coordd_check"); err != nil {
		return false, err
	}
	state, err := m.release(ctx, q, "coordd_check")
	return state == txOpen, err
}

func (mysql) release(ctx context.Context, q querier, name string) (txState, error) {
	err := q.exec(ctx, "RELEASE SAVEPOINT "+name)
	if errorContains(err, mysqlNoSavepoint) {
		return txEnded, nil
	}
	return txOpen, err
}

// raise changes either the resource's row or its counter row, so that every commit is detectable.
// Unlike the other databases, InnoDB writes to a row that is newer than the snapshot without an
// error.
func (m mysql) raise(ctx context.Context, q querier, table string, hold fenceRow, fresh bool) (fenceRow, error) {
	insert := "INSERT INTO " + table + " (resource, exclusive_seen, newest_seen) VALUES "
	// Lock without a change, which would make the latest row visible. Create missing rows, because
	// a locking read would lock their gaps and block other names.
	rows := fmt.Sprintf("(X'%x', 0, 0)", hold.name)
	if !fresh {
		rows += fmt.Sprintf(", (X'%x', 0, 0)", counterName(hold.name))
	}
	if err := q.exec(ctx, insert+rows+" ON DUPLICATE KEY UPDATE newest_seen = newest_seen"); err != nil {
		return fenceRow{}, err
	}
	seen, err := scanFenceRow(q.queryRow(ctx, fmt.Sprintf(
		"SELECT CAST(resource AS BINARY), exclusive_seen, newest_seen FROM %s WHERE resource = X'%x' FOR UPDATE",
		table, hold.name)))
	if err != nil || seen.name != hold.name {
		return seen, err
	}
	column := "newest_seen"
	stale := hold.newest < seen.newest
	if hold.exclusive == 0 {
		column = "exclusive_seen"
		stale = hold.newest < seen.exclusive
	}
	if stale {
		return seen, nil
	}
	if !fresh {
		if err := m.checkSnapshot(ctx, q, table, column, hold.name); err != nil {
			return seen, err
		}
	}
	if hold.newest > seen.newest || hold.exclusive > seen.exclusive {
		return seen, q.exec(ctx, fmt.Sprintf(`UPDATE %s SET exclusive_seen = GREATEST(exclusive_seen, %d),
			newest_seen = GREATEST(newest_seen, %d) WHERE resource = X'%x'`,
			table, hold.exclusive, hold.newest, hold.name))
	}
	return seen, q.exec(ctx, insert+fmt.Sprintf(`(X'%x', %[2]d, 1) ON DUPLICATE KEY UPDATE
		exclusive_seen = exclusive_seen + %[2]d, newest_seen = newest_seen + 1`,
		counterName(hold.name), min(hold.exclusive, 1)))
}

// counterName names the row that counts the checks that did not change a resource's fences. No lock
// name contains NUL. The Python and JavaScript clients use the same row.
func counterName(name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("~\x00%x", sum[:8])
}

// checkSnapshot compares plain reads, which use the snapshot, with locking reads, which do not.
func (mysql) checkSnapshot(ctx context.Context, q querier, table, column, name string) error {
	unchanged := func(resource string) string {
		read := fmt.Sprintf("SELECT %s FROM %s WHERE resource = X'%x'", column, table, resource)
		return fmt.Sprintf("COALESCE((%[1]s), 0) = (%[1]s FOR UPDATE)", read)
	}
	var current bool
	err := q.queryRow(ctx, "SELECT "+unchanged(name)+" AND "+unchanged(counterName(name))).Scan(&current)
	if err == nil && !current {
		return ErrOldSnapshot
	}
	return err
}

func (mysql) read(ctx context.Context, q querier, table, name string) scanner {
	return q.queryRow(ctx, fmt.Sprintf("SELECT exclusive_seen, newest_seen FROM %s WHERE resource = X'%x'", table, name))
}

func (mysql) missing(err error) bool { return errorContains(err, mysqlNoTable) }

func (mysql) contended(err error) bool {
	return errorContains(err, mysqlRowChanged, mysqlLockTimeout, mysqlDeadlock, mysqlTableChanged)
}

func (mysql) rolledBack(err error) bool { return errorContains(err, mysqlRowChanged, mysqlDeadlock) }
