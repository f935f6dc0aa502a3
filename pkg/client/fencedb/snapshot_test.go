//go:build linux

package fencedb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"github.com/coordd/coordd/pkg/client/fence"
)

// snapshot returns a transaction that has read the log.
func (s *store) snapshot(t *testing.T) *sql.Tx {
	tx, err := s.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	ok(t, err)
	t.Cleanup(func() { tx.Rollback() })
	ok(t, tx.QueryRow("SELECT COUNT(*) FROM log").Scan(new(int)))
	return tx
}

// The previous holder's first commit creates or changes its row, but its later commits do not.
func TestCheckRejectsOldSnapshot(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		want := errContended
		switch s.Driver {
		case "mysql":
			want = ErrOldSnapshot
		case "sqlite3":
			s.exec(t, "PRAGMA journal_mode = WAL")
		}
		s.exec(t, s.dialect.Schema())
		for _, next := range []Lock{Named("a", fence.Exclusive(9)), Named("b", fence.Shared(9))} {
			for i, previous := range []fence.Exclusive{1, 1, 1, 2} {
				tx := s.snapshot(t)
				ok(t, s.write(ctx, Named(next.Name(), previous), nil))
				if err := Check(ctx, tx, s.dialect, next); !errors.Is(err, want) {
					t.Errorf("Check of %s after commit %d returned %v, want %v", entry(next), i, err, want)
				}
				ok(t, tx.Rollback())
			}
			tx := s.snapshot(t)
			for range 3 {
				ok(t, Check(ctx, tx, s.dialect, next))
			}
			ok(t, tx.Commit())
		}
	})
}

func TestCheckIgnoresOtherReadersAndNames(t *testing.T) {
	s := newStore(t, "mysql")
	ctx := bounded(t)
	s.exec(t, s.dialect.Schema())
	tx := s.snapshot(t)
	for range 2 {
		ok(t, s.write(ctx, Named("a", fence.Shared(2)), nil))
		ok(t, s.write(ctx, Named("b", fence.Exclusive(3)), nil))
	}
	ok(t, Check(ctx, tx, s.dialect, Named("a", fence.Shared(1))))
	ok(t, Check(ctx, tx, s.dialect, Named("c", fence.Exclusive(4))))
	// A gap lock of the open transaction would block one of these names or its counter row.
	for i := range 20 {
		ok(t, s.write(ctx, Named(fmt.Sprint("b", i/2), fence.Exclusive(5)), nil))
	}
}

func TestLanguagesShareTheCounterRow(t *testing.T) {
	s := newStore(t, "mysql")
	const name = "accounts/ä"
	ok(t, s.write(bounded(t), Named(name, fence.Exclusive(1)), nil))
	for interpreter, file := range map[string]string{python: "fenced_write.py", "node": "fenced_write.mjs"} {
		tx := s.snapshot(t)
		runClient(t, interpreter, "testdata/"+file, "mysql", s.Name, name, "1", "EXCLUSIVE")
		err := Check(bounded(t), tx, s.dialect, Named(name, fence.Exclusive(2)))
		if !errors.Is(err, ErrOldSnapshot) {
			t.Errorf("Check after a commit of %s returned %v, want ErrOldSnapshot", file, err)
		}
		ok(t, tx.Rollback())
	}
}
