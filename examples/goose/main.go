// Goose migrates a SQLite database under a coordd lock, so that several instances of a service can
// start at the same time. With `coordd dev` running:
//
//	go run . app.db
package main

import (
	"context"
	"database/sql"
	"embed"
	"fmt"
	"log"
	"os"

	_ "github.com/mattn/go-sqlite3"
	"github.com/pressly/goose/v3"

	"github.com/coordd/coordd/pkg/client"
)

//go:embed *.sql
var migrations embed.FS

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: go run . DATABASE")
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, path string) error {
	c, err := client.ConnectFromEnv(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		return err
	}
	defer db.Close()
	applied, err := migrate(ctx, c, db)
	if err == nil {
		fmt.Println("migrations applied:", len(applied))
	}
	return err
}

// migrate applies the pending migrations, and stops if the lock is lost.
func migrate(
	ctx context.Context, c *client.Client, db *sql.DB, opts ...goose.ProviderOption,
) ([]*goose.MigrationResult, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	opts = append(opts, goose.WithLocker(&locker{client: c, name: "migrations/app", abort: abort}))
	provider, err := goose.NewProvider(goose.DialectSQLite3, db, migrations, opts...)
	if err != nil {
		return nil, err
	}
	return provider.Up(ctx)
}
