//go:build linux

package fencedb

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
)

func (s *store) lock(n uint64) Lock { return Named(s.Name, fence.Exclusive(n)) }

func is(t *testing.T, err error, wants ...error) {
	t.Helper()
	for _, want := range wants {
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func fails(t *testing.T, err error, text string) {
	t.Helper()
	if !errorContains(err, text) || errors.Is(err, ErrStale) {
		t.Errorf("got %v, want %q", err, text)
	}
}

func (s *store) has(t *testing.T, entries int) {
	t.Helper()
	if log := s.log(t); len(log) != entries {
		t.Errorf("want %d entries: %q", entries, log)
	}
}

// documented returns the first code block in package fence's documentation that contains text.
func documented(text string) string {
	blocks := regexp.MustCompile(`(?m)(?:^//\t.*\n)+`).FindAllString(string(must(os.ReadFile("../fence/doc.go"))), -1)
	return strings.ReplaceAll(blocks[slices.IndexFunc(blocks, func(b string) bool { return strings.Contains(b, text) })], "//\t", "")
}

// passAsDocumented checks a fence with the documented statements, as a program in another language
// would.
func (s *store) passAsDocumented(t *testing.T, l Lock) bool {
	if s.rdb != nil {
		return s.rdb.Eval(t.Context(), documented("redis.call"), []string{RedisKey(s.Name), "value"}, l.Fence(), strings.ToLower(string(l.Mode())), "v").Err() == nil
	}
	fill := strings.NewReplacer(":resource", "'"+s.Name+"'", ":fence", strconv.FormatUint(l.Fence(), 10)).Replace
	exclusive, shared := documented(":fence, :fence)"), documented("0, :fence)")
	switch s.Driver {
	case "mysql":
		s = s.as(t, "root", "clientFoundRows=true")
		defer s.db.Close()
		s.exec(t, fill(documented("INSERT IGNORE")))
		exclusive, shared = documented("UPDATE fences SET exclusive"), documented("UPDATE fences SET newest")
	case "sqlite3":
		shared = strings.ReplaceAll(shared, "GREATEST", "MAX")
	}
	statement := map[fence.Mode]string{fence.ModeExclusive: exclusive, fence.ModeShared: shared}[l.Mode()]
	return must(must(s.db.Exec(fill(statement))).RowsAffected()) == 1
}

// Fences near the maximum increase, decrease and repeat. Every third check uses the documented
// statements.
func TestFenceRulesMatchGate(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		var g fence.Gate
		random, written := rand.New(rand.NewPCG(1, 2)), 0
		for i := range uint64(200) {
			l := bare(s.Name, []fence.Mode{fence.ModeExclusive, fence.ModeShared}[random.IntN(2)], 1<<53-53+i/4+random.Uint64N(4))
			want := g.Check(l)
			if i%3 == 2 {
				if s.passAsDocumented(t, l) != (want == nil) {
					t.Fatalf("%s as documented: want %v", entry(l), want)
				}
				continue
			}
			var got *fence.StaleError
			if err := s.write(ctx, l, nil); want == nil {
				ok(t, err)
				written++
			} else if !errors.Is(err, ErrStale) || !errors.As(err, &got) || got.Error() != want.Error() {
				t.Fatalf("got %v, want %v", err, want)
			}
		}
		s.has(t, written)
	}, "redis")
}

func TestNamesAreBytes(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		long := strings.Repeat("x", 511-len(s.Name))
		for i, name := range []string{"a", "A", "a ", "ä", "a\u0308", "😀", "😁", `'\?`, "no such table Error 1213 40001", long + "a", long + "b"} {
			ok(t, s.write(ctx, Named(s.Name+name, fence.Exclusive(100-i)), nil))
			is(t, s.write(ctx, Named(s.Name+name, fence.Exclusive(1)), nil), ErrStale)
		}
	}, "redis")

	t.Run("mysql with a text column", testNamesInTextColumn)
}

func testNamesInTextColumn(t *testing.T) {
	ctx, s := bounded(t), newStore(t, "mysql").as(t, "root", "sql_mode=''")
	s.exec(t, createTable("fences", "VARCHAR(255)"))
	ok(t, s.write(ctx, Named("ä", fence.Exclusive(2)), nil))
	fails(t, s.write(ctx, Named("Ä", fence.Exclusive(1)), nil), "VARBINARY(512)")
	fails(t, s.write(ctx, Named(strings.Repeat("x", 256), fence.Exclusive(1)), nil), "VARBINARY(512)")
}

func TestHoldValidation(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		for _, l := range []Lock{nil, Named("a", nil), s.lock(0), s.lock(1 << 53)} {
			is(t, s.write(ctx, Named("a", l), nil), fence.ErrNoFence)
		}
		for _, name := range []string{"", "\x00", "\xff", strings.Repeat("x", 513)} {
			fails(t, s.write(ctx, Named(name, fence.Exclusive(1)), nil), "1 to 512 bytes")
		}
		is(t, s.write(ctx, must(connect(t).Semaphore(s.Name, 2).Acquire(ctx, 1)), nil), fence.ErrNoGate)
		is(t, Tx(ctx, s.db, Dialect{}, s.lock(1), nil), errNoDialect)
		fails(t, Tx(ctx, s.db, s.dialect, s.lock(1), nil), "database and callback must not be nil")
		for driver, wrong := range dialects {
			if driver != s.Driver {
				fails(t, Tx(ctx, s.db, wrong, s.lock(1), (*sql.Tx).Commit), "failed to check fence")
			}
		}
		s.has(t, 0)
	})
}

func TestTableConcurrentCreation(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		for _, parameters := range map[string][]string{
			"pgx":     {"", "&default_transaction_isolation=repeatable%20read", "&default_query_exec_mode=simple_protocol"},
			"mysql":   {"", "tx_isolation='SERIALIZABLE'", "autocommit=0&clientFoundRows=true"},
			"sqlite3": {"", "_busy_timeout=0", "_journal_mode=WAL&_txlock=immediate"},
		}[s.Driver] {
			s := newStore(t, s.Driver).as(t, "root", parameters)
			var wg sync.WaitGroup
			for i := range 12 {
				wg.Go(func() { is(t, s.write(ctx, Named("a", fence.Shared(i+1)), nil), nil) })
			}
			wg.Wait()
			s.has(t, 12)
		}
	})
}

func TestTableCreationWithoutPermission(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		app := s.as(t, "app", "")
		switch s.Driver {
		case "pgx":
			s.exec(t, "REVOKE CREATE ON SCHEMA public FROM PUBLIC; GRANT ALL ON log TO app")
		case "mysql":
			s.exec(t, "GRANT SELECT, INSERT, UPDATE ON "+s.Name+".* TO app")
		default:
			app = s.as(t, "", "mode=ro")
		}
		err := app.write(ctx, s.lock(1), nil)
		t.Log(err)
		is(t, err, ErrNoTable)
		fails(t, err, s.dialect.Schema()+") and could not be created")
		s.has(t, 0)
		if s.Driver != "sqlite3" {
			s.exec(t, s.dialect.Schema())
			s.exec(t, "GRANT SELECT, INSERT, UPDATE ON fences TO app")
			ok(t, app.write(ctx, s.lock(1), nil))
		}
	})
}

func TestTxBegunElsewhere(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		tx := must(s.db.Begin())
		is(t, Check(ctx, tx, s.dialect, s.lock(1)), ErrNoTable)
		ok(t, tx.Rollback())
		fails(t, s.write(ctx, s.lock(1), (*sql.Tx).Rollback), "committed or rolled back the fenced transaction")

		tx = must(s.db.Begin())
		ok(t, Check(ctx, tx, s.dialect, s.lock(5)))
		ok(t, tx.Commit())
		is(t, Check(ctx, tx, s.dialect, s.lock(5)), sql.ErrTxDone)

		tx = must(s.db.Begin())
		if s.Driver != "sqlite3" { // in SQLite, the reader would block the writer
			ok(t, tx.QueryRow("SELECT COUNT(*) FROM fences").Scan(new(int)))
		}
		ok(t, s.write(ctx, s.lock(6), nil))
		is(t, Check(ctx, tx, s.dialect, s.lock(5)), ErrStale)
		ok(t, tx.Rollback())

		left := s.as(t, "root", "")
		conn := must(left.db.Conn(ctx))
		must(conn.ExecContext(ctx, "BEGIN"))
		must(conn.ExecContext(ctx, "INSERT INTO log VALUES (99, 'foreign')"))
		if s.Driver == "pgx" { // this driver discards such a connection on checkout
			tx := must(conn.BeginTx(ctx, nil))
			_, err := postgres{}.start(ctx, sqlQuerier{tx}, testenv.Timeout)
			is(t, err, ErrForeignTx)
			ok(t, errors.Join(tx.Rollback(), conn.Close()))
		} else {
			conn.Close()
			is(t, left.write(ctx, s.lock(7), nil), ErrForeignTx)
		}
		s.has(t, 1)
	})
}

func TestTxRestoresConnectionState(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		s = s.as(t, "root", map[string]string{"sqlite3": "_busy_timeout=0", "mysql": "net_write_timeout=999"}[s.Driver])
		s.db.SetMaxOpenConns(1)
		settings := func() (all string) {
			ok(t, s.db.QueryRowContext(ctx, map[string]string{
				"pgx":     "SELECT current_setting('idle_in_transaction_session_timeout') || current_setting('tcp_user_timeout')",
				"mysql":   "SELECT CONCAT_WS(' ', @@wait_timeout, @@idle_write_transaction_timeout, @@net_write_timeout, CONNECTION_ID())",
				"sqlite3": "PRAGMA busy_timeout",
			}[s.Driver]).Scan(&all))
			return all
		}
		before := settings()
		short, cancel := context.WithCancel(ctx)
		is(t, s.write(short, s.lock(9), func(*sql.Tx) error { cancel(); return nil }), context.Canceled)
		is(t, s.write(ctx, s.lock(9), func(*sql.Tx) error { return io.EOF }), io.EOF)
		func() {
			defer func() { is(t, recover().(error), io.EOF) }()
			s.write(ctx, s.lock(9), func(*sql.Tx) error { panic(io.EOF) })
		}()
		ok(t, s.write(ctx, s.lock(2), nil))
		is(t, s.write(ctx, s.lock(1), nil), ErrStale)
		s.has(t, 1)
		if after := settings(); after != before {
			t.Errorf("%s became %s", before, after)
		}
	})
}

// untimed is a lock whose context has not been canceled yet, as just after a pause.
type untimed struct{ *client.Lock }

func (untimed) Context() context.Context { return context.Background() }

func TestLockEndsDuringTransaction(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		c := connect(t)
		l := must(c.Lock(ctx, s.Name))
		is(t, s.write(ctx, untimed{l}, func(*sql.Tx) error { return l.Unlock(ctx) }), ErrStale, client.ErrReleased)
		l = must(c.Lock(ctx, s.Name))
		is(t, s.write(ctx, Named(s.Name, l), func(*sql.Tx) error {
			ok(t, l.Unlock(ctx))
			// While the first holder's callback is still running.
			ok(t, s.write(ctx, must(c.Lock(ctx, s.Name)), nil))
			return nil
		}), ErrStale, client.ErrReleased)
		s.has(t, 1)
	})
}

func TestTxWaitEndsWithContext(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		other := s.as(t, "root", map[string]string{"sqlite3": "_busy_timeout=1"}[s.Driver])
		ok(t, s.write(ctx, s.lock(1), func(*sql.Tx) error {
			short, cancel := context.WithCancel(ctx)
			time.AfterFunc(200*time.Millisecond, cancel)
			is(t, other.write(short, s.lock(2), nil), context.Canceled)
			return nil
		}))
		s.has(t, 1)
	})
}

func TestTxIdleHolderGetsReason(t *testing.T) {
	for _, driver := range drivers[:2] {
		ctx, s := bounded(t), newStore(t, driver)
		var err error
		for idle, ran := time.Second, false; !ran && idle < testenv.Timeout; idle *= 2 {
			err = Tx(ctx, s.db, s.dialect.WithIdleTimeout(idle), s.lock(1), func(*sql.Tx) error {
				ran = true
				// Returns once the server has aborted the outer transaction.
				return s.write(ctx, s.lock(1), nil)
			})
		}
		fails(t, err, "WithIdleTimeout")
	}
}

func TestRedisScripts(t *testing.T) {
	ctx, s := bounded(t), newStore(t, "redis")
	ok(t, s.rdb.ScriptFlush(ctx).Err())
	got, err := RedisEval(ctx, s.do, s.lock(1), "return table.concat(KEYS) .. table.concat(ARGV)", []string{"a", "b"}, "c", 4)
	if got != "abc4" || err != nil {
		t.Errorf("%v, %v", got, err)
	}
	_, err = Redis(ctx, s.do, s.lock(1), "INCRBY", s.Name, "x")
	fails(t, err, "not an integer")
	is(t, s.write(ctx, must(connect(t).Semaphore(s.Name, 2).Acquire(ctx, 1)), nil), fence.ErrNoGate)
	for _, args := range [][]any{{}, {"0", "shared"}, {"1e9", "shared"}, {"9007199254740992", "shared"}, {"5", "semaphore"}} {
		fails(t, s.rdb.Eval(ctx, redisGate, []string{RedisKey(s.Name)}, args...).Err(), "expected a key")
	}
}
