package main

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/lock"
	"github.com/pressly/goose/v3/lock/locktesting"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
)

func openDB(t *testing.T) *sql.DB {
	db, err := sql.Open("sqlite3", filepath.Join(t.TempDir(), "app.db")+"?_busy_timeout=60000&_txlock=immediate")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

func newLocker(t *testing.T, s *coorddtest.Server) lock.Locker {
	return &locker{client: s.Client(), name: "migrations/app", abort: func(cause error) { t.Errorf("lost the lock: %v", cause) }}
}

func TestLockerAdmitsOneHolder(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	locktesting.TestConcurrentLocking(t, nil, func(t *testing.T) lock.Locker { return newLocker(t, s) }, 2*time.Second)
}

func TestLockerLetsOneProviderMigrate(t *testing.T) {
	t.Parallel()
	s, db := coorddtest.New(t), openDB(t)
	locktesting.TestProviderLocking(t, func(t *testing.T) *goose.Provider {
		p, err := goose.NewProvider(goose.DialectSQLite3, db, migrations, goose.WithLocker(newLocker(t, s)))
		if err != nil {
			t.Fatal(err)
		}
		return p
	})
}

func TestMigrateStopsWhenLockIsLost(t *testing.T) {
	t.Parallel()
	s, db := coorddtest.New(t), openDB(t)
	c := s.Client()
	paused := goose.NewGoMigration(3, &goose.GoFunc{RunTx: func(ctx context.Context, _ *sql.Tx) error {
		s.PauseClient(c, time.Minute)
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
			t.Error("the migration's context outlived the lock")
		}
		return nil
	}}, nil)
	if _, err := migrate(t.Context(), c, db, goose.WithGoMigrations(paused)); !errors.Is(err, client.ErrSessionExpired) {
		t.Fatalf("got %v, want ErrSessionExpired", err)
	}
	applied, err := migrate(t.Context(), s.Client(), db, goose.WithGoMigrations(goose.NewGoMigration(3, nil, nil)))
	if err != nil || len(applied) != 1 || applied[0].Source.Version != 3 {
		t.Errorf("the successor applied %v, %v; want only the interrupted migration", applied, err)
	}
}
