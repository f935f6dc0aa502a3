package fencedb

import (
	"reflect"
	"slices"
	"strings"
)

// Error texts of the drivers and their servers. An error with another text fails the operation, and
// the caller receives that error.
const (
	mysqlRowChanged    = "Error 1020"
	mysqlNoTable       = "Error 1146"
	mysqlLockTimeout   = "Error 1205"
	mysqlDeadlock      = "Error 1213"
	mysqlNoSavepoint   = "Error 1305"
	mysqlTableChanged  = "Error 1412"
	mysqlInTransaction = "Error 1568"

	pgxTxClosed = "tx is closed"

	sqliteInTransaction = "within a transaction"
	sqliteNoSavepoint   = "no such savepoint"
	sqliteNoTable       = "no such table"
	sqliteLocked        = "database is locked"
	sqliteTableLocked   = "database table is locked"
	sqliteSchemaLocked  = "database schema is locked"
	sqliteInterrupted   = "interrupted"

	redisNoScript         = "NOSCRIPT"
	redisTooManyArguments = "too many results to unpack"
)

// errorContains matches an error by its text, because reading a driver's error codes would require
// importing the driver.
func errorContains(err error, texts ...string) bool {
	return err != nil && slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(err.Error(), s) })
}

// Methods that lead from a connection of pgx's database/sql driver to a busyReporter.
const (
	pgxConnMethod   = "Conn"
	pgxPgConnMethod = "PgConn"
)

type busyReporter interface{ IsBusy() bool }

// pgxBusy returns conn.Conn().PgConn().IsBusy() for a connection of pgx's database/sql driver, and
// false for other drivers. A query on a busy connection would make the later commit fail.
func pgxBusy(conn any) bool {
	call := func(method reflect.Value) reflect.Value {
		if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
			return reflect.Value{}
		}
		return method.Call(nil)[0]
	}
	v := call(reflect.ValueOf(conn).MethodByName(pgxConnMethod))
	if v.Kind() != reflect.Pointer {
		return false
	}
	v = call(v.MethodByName(pgxPgConnMethod))
	if !v.IsValid() {
		return false
	}
	pg, ok := v.Interface().(busyReporter)
	return ok && pg.IsBusy()
}
