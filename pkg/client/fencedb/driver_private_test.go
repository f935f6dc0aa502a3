package fencedb

import (
	"database/sql"
	"path/filepath"
	"reflect"
	"testing"

	mysqldriver "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/mattn/go-sqlite3"
)

func wantDriverText(t *testing.T, err error, texts ...string) {
	t.Helper()
	if !errorContains(err, texts...) {
		t.Errorf("the driver returned %v, want an error with one of %q; update driver_private.go", err, texts)
	}
}

func TestDriverErrorsOfMySQLContainNumber(t *testing.T) {
	t.Parallel()
	for number, text := range map[uint16]string{
		1020: mysqlRowChanged, 1146: mysqlNoTable, 1205: mysqlLockTimeout, 1213: mysqlDeadlock,
		1305: mysqlNoSavepoint, 1412: mysqlTableChanged, 1568: mysqlInTransaction,
	} {
		wantDriverText(t, &mysqldriver.MySQLError{Number: number}, text)
		wantDriverText(t, &mysqldriver.MySQLError{Number: number, SQLState: [5]byte([]byte("HY000"))}, text)
	}
}

func TestDriverDetailsOfPgx(t *testing.T) {
	t.Parallel()
	wantDriverText(t, pgx.ErrTxClosed, pgxTxClosed)
	conn := reflect.TypeFor[*stdlib.Conn]()
	for _, name := range []string{pgxConnMethod, pgxPgConnMethod} {
		method, ok := conn.MethodByName(name)
		if !ok || method.Type.NumIn() != 1 || method.Type.NumOut() != 1 {
			t.Fatalf("%v has no method %s with one result, want one; update driver_private.go", conn, name)
		}
		conn = method.Type.Out(0)
	}
	if !conn.Implements(reflect.TypeFor[busyReporter]()) {
		t.Errorf("%v is no busyReporter, want one; update driver_private.go", conn)
	}
}

func TestDriverErrorsOfSQLite(t *testing.T) {
	t.Parallel()
	db := must(sql.Open("sqlite3", filepath.Join(t.TempDir(), "db")+"?_busy_timeout=0"))
	defer db.Close()
	first := must(db.Conn(t.Context()))
	defer first.Close()
	exec := func(statement string) error {
		_, err := first.ExecContext(t.Context(), statement)
		return err
	}
	wantDriverText(t, exec("SELECT * FROM missing"), sqliteNoTable)
	wantDriverText(t, exec("RELEASE SAVEPOINT missing"), sqliteNoSavepoint)
	must(0, exec("BEGIN IMMEDIATE"))
	wantDriverText(t, exec("BEGIN"), sqliteInTransaction)
	_, err := db.ExecContext(t.Context(), "BEGIN IMMEDIATE")
	wantDriverText(t, err, sqliteLocked)
	wantDriverText(t, sqlite3.ErrLocked, sqliteTableLocked)
	wantDriverText(t, sqlite3.ErrInterrupt, sqliteInterrupted)
}
