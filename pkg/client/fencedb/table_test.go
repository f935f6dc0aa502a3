//go:build linux

package fencedb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
)

func noop(*sql.Tx) error { return nil }

// inSchema returns a PostgreSQL store whose connections see only a new schema, as a role with its
// own schema does.
func (s *store) inSchema(t *testing.T, schema string) *store {
	s.exec(t, "CREATE SCHEMA "+schema)
	return s.as(t, "root", "&search_path="+schema)
}

func TestPostgresCreatesNoSecondTableUnlessNamed(t *testing.T) {
	for _, first := range []struct {
		dialect Dialect
		table   string
	}{{Postgres, "fences"}, {Postgres.WithTable("web", "seen"), "seen"}} {
		ctx, s := bounded(t), newStore(t, "pgx")
		s.exec(t, "CREATE SCHEMA geo; CREATE TABLE geo.fences (area polygon)") // unrelated
		web := s.inSchema(t, "web")
		ok(t, Tx(ctx, web.db, first.dialect, s.lock(2), noop))

		s.exec(t, "CREATE SCHEMA AUTHORIZATION app; GRANT ALL ON log TO app")
		app := s.as(t, "app", "") // may not access the schema web
		err := app.write(ctx, s.lock(1), nil)
		is(t, err, ErrNoTable)
		fails(t, err, "already stores fencing tokens in web."+first.table+",")
		fails(t, err, "WithTable")

		s.exec(t, "GRANT USAGE ON SCHEMA web TO app; GRANT SELECT, INSERT, UPDATE ON web."+first.table+" TO app")
		app.dialect = app.dialect.WithTable("web", first.table)
		is(t, app.write(ctx, s.lock(1), nil), ErrStale)
		s.has(t, 0)

		// A named second table is created, and both then work without a name.
		ok(t, Tx(ctx, app.db, Postgres.WithTable("app", "fences"), s.lock(1), noop))
		ok(t, Tx(ctx, app.db, Postgres, s.lock(1), noop))
		is(t, Tx(ctx, web.db, first.dialect, s.lock(1), noop), ErrStale)
	}
}

func TestPostgresConcurrentRolesCreateOneTable(t *testing.T) {
	ctx, s := bounded(t), newStore(t, "pgx")
	var roles []*store
	for i := range 8 {
		s.exec(t, fmt.Sprint("CREATE SCHEMA r", i))
		roles = append(roles, s.as(t, "root", fmt.Sprint("&default_transaction_isolation=serializable&search_path=r", i)))
		ok(t, roles[i].db.Ping())
	}
	var wg sync.WaitGroup
	for _, role := range roles {
		wg.Go(func() {
			if err := Tx(ctx, role.db, role.dialect, s.lock(1), noop); err != nil {
				fails(t, err, "already stores fencing tokens")
			}
		})
	}
	wg.Wait()
	var tables int
	ok(t, s.db.QueryRow("SELECT count(*) FROM pg_tables WHERE tablename = 'fences'").Scan(&tables))
	if tables != 1 {
		t.Errorf("got %d tables, want 1", tables)
	}
}

func TestTableIsSharedAcrossDefaultDatabasesWhenNamed(t *testing.T) {
	for _, driver := range []string{"mysql", "sqlite3"} {
		t.Run(driver, func(t *testing.T) {
			ctx, a, b := bounded(t), newStore(t, driver), newStore(t, driver)
			ok(t, a.write(ctx, a.lock(2), nil))
			ok(t, b.write(ctx, a.lock(1), nil)) // an unrelated application gets its own table
			if driver == "sqlite3" {
				b.db.SetMaxOpenConns(1)
				b.exec(t, fmt.Sprintf("ATTACH '%s/%s.db' AS %[2]s", dir, a.Name))
			}
			b.dialect = b.dialect.WithTable(a.Name, "fences")
			is(t, b.write(ctx, a.lock(1), nil), ErrStale)
			tx := must(b.db.Begin())
			is(t, Check(ctx, tx, b.dialect, a.lock(1)), ErrStale)
			ok(t, tx.Rollback())
			b.has(t, 1)
		})
	}
}

func TestTableNamesAreQuoted(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		schema := map[string]string{"pgx": "public", "mysql": s.Name, "sqlite3": "main"}[s.Driver]
		list := map[string]string{
			"pgx":     "SELECT count(*) FROM pg_tables WHERE tablename = $1",
			"mysql":   "SELECT count(*) FROM information_schema.tables WHERE table_schema = DATABASE() AND BINARY table_name = ?",
			"sqlite3": "SELECT count(*) FROM sqlite_master WHERE name = ?",
		}[s.Driver]
		for i, name := range []string{"select", "Mixed Case", "a.b", `x"; DROP TABLE log; --`, "x`; DROP TABLE log; --", `'\`, "%s?$1", "zäune", "excluded"} {
			d := s.dialect.WithTable(schema, name)
			ok(t, Tx(ctx, s.db, d, s.lock(uint64(100-i)), noop))
			is(t, Tx(ctx, s.db, d, s.lock(1), noop), ErrStale)
			var exclusive, newest, tables int
			ok(t, d.engine.read(ctx, sqlQuerier{s.db}, d.tableName(), s.Name).Scan(&exclusive, &newest))
			ok(t, s.db.QueryRow(list, name).Scan(&tables))
			if newest != 100-i || tables != 1 {
				t.Errorf("%q: got fence %d and %d tables", name, newest, tables)
			}
		}
		s.has(t, 0)

		invalid := []Dialect{s.dialect.WithTable("", "a"), s.dialect.WithTable(schema, ""), s.dialect.WithTable(schema, "a\x00"), s.dialect.WithTable("\xff", "a"),
			Postgres.WithTable("public", strings.Repeat("x", 64))}
		for _, d := range invalid {
			fails(t, Tx(ctx, s.db, d, s.lock(1), noop), "invalid schema or table name")
			fails(t, Check(ctx, nil, d, s.lock(1)), "invalid schema or table name")
			if d.Schema() != "" {
				t.Errorf("got the statement %s", d.Schema())
			}
		}
		if err := Tx(ctx, s.db, s.dialect.WithTable("absent", "fences"), s.lock(1), noop); !errors.Is(err, ErrNoTable) {
			t.Errorf("got %v for a missing schema", err)
		}
	})
}

func TestIsolationLevel(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		if s.Driver == "sqlite3" { // always serializable
			ok(t, Tx(ctx, s.db, s.dialect.WithIsolation(sql.LevelSerializable), s.lock(1), noop))
			return
		}
		for i, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead} {
			ok(t, Tx(ctx, s.db, s.dialect.WithIsolation(level), s.lock(1), func(tx *sql.Tx) error {
				var before, after int
				ok(t, tx.QueryRow("SELECT COUNT(*) FROM log").Scan(&before))
				s.exec(t, fmt.Sprintf("INSERT INTO log VALUES (%d, 'concurrent')", i))
				ok(t, tx.QueryRow("SELECT COUNT(*) FROM log").Scan(&after))
				if (after == before) != (level == sql.LevelRepeatableRead) {
					t.Errorf("%v: counted %d rows, then %d", level, before, after)
				}
				return nil
			}))
		}
		fails(t, Tx(ctx, s.db, s.dialect.WithIsolation(sql.LevelLinearizable), s.lock(1), noop), "isolation")
	})
}
