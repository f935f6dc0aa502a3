//go:build linux

package fencedb

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/mattn/go-sqlite3"
	"github.com/redis/go-redis/v9"
)

var sqliteOnly = flag.Bool("sqlite-only", false, "start no database server, and skip the tests that need one or another language")

var (
	dir, nodeURL, postgresPort string
	nodeHTTPURL                string
	profile                    *testenv.Profile // of the node at nodeURL
	drivers                    = []string{"pgx", "mysql", "sqlite3"}
	dialects                   = map[string]Dialect{"pgx": Postgres, "mysql": MariaDB, "sqlite3": SQLite}
	serial                     atomic.Int64
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func ok(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bounded(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	t.Cleanup(cancel)
	return ctx
}

func TestMain(m *testing.M) {
	if job := os.Getenv("FENCEDB_HOLDER"); job != "" {
		beHolder(job)
		return
	}
	if job := os.Getenv("FENCEDB_SHARD_WORKER"); job != "" {
		runShardWorker(job)
		return
	}
	flag.Parse()
	dir = must(os.MkdirTemp("", "fencedb"))
	defer os.RemoveAll(dir)
	must(0, os.Chmod(dir, 0o711))
	defer startNode()()
	if !*sqliteOnly {
		defer startPostgres()()
		defer startMariaDB()()
		defer startRedis()()
	}
	m.Run()
}

// requires skips a test that needs more than SQLite if -sqlite-only is set.
func requires(t testing.TB, what string) {
	t.Helper()
	if *sqliteOnly && what != "sqlite3" {
		t.Skipf("-sqlite-only excludes %s", what)
	}
}

// command returns a command that is killed when this process exits.
func command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func run(cmd *exec.Cmd) {
	if out, err := cmd.CombinedOutput(); err != nil {
		panic(fmt.Sprintf("%v: %v\n%s", cmd, err, out))
	}
}

// serve starts a server and waits until ready returns nil. The server stops on the signal that it
// would receive if the test binary died.
func serve(cmd *exec.Cmd, ready func() error) (stop func()) {
	name := filepath.Base(cmd.Path)
	p := must(testenv.Launch(cmd, filepath.Join(dir, name+".log")))
	stop = func() {
		p.Signal(cmd.SysProcAttr.Pdeathsig)
		p.Wait()
	}
	if err := testenv.Poll(name+" to be ready", ready); err != nil {
		stop()
		panic(fmt.Sprintf("%v: %v\n%s", cmd, err, p.Output()))
	}
	return stop
}

// coorddBinary returns the path of the binary built by `make build`.
func coorddBinary() string { return must(filepath.Abs("../../../bin/coordd")) }

func startNode() (stop func()) {
	profile = must(testenv.NewProfile(os.Getenv(testenv.ProfileVariable), dir))
	c := must(testenv.NewCluster(coorddBinary(), profile, dir, 1))
	if err := c.Start(); err != nil {
		panic(errors.Join(err, c.Kill()))
	}
	nodeURL = c.NATSURLs()
	nodeHTTPURL = c.Members[0].HTTPURL
	return func() { must(0, c.Kill()) }
}

func startRedis() func() {
	return serve(command("redis-server", "--port", "0", "--unixsocket", dir+"/redis", "--save", "", "--dir", dir), func() error {
		_, err := os.Stat(dir + "/redis")
		return err
	})
}

func startPostgres() func() {
	bins := must(filepath.Glob("/usr/lib/postgresql/*/bin/initdb"))
	if len(bins) == 0 {
		panic("these tests need Debian's postgresql, mariadb-server and redis-server")
	}
	data := dir + "/postgres"
	must(0, os.Mkdir(data, 0o700))
	postgresPort = strconv.Itoa(must(ports.Free(1))[0])
	initdb := command(bins[0], "-D", data, "-U", "root", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
	server := command(filepath.Dir(bins[0])+"/postgres", "-D", data, "-k", "", "-h", "127.0.0.1", "-p", postgresPort)
	// Also cleans up child processes and shared memory.
	server.SysProcAttr.Pdeathsig = syscall.SIGQUIT
	if os.Getuid() == 0 {
		u := must(user.Lookup("postgres"))
		uid, gid := must(strconv.Atoi(u.Uid)), must(strconv.Atoi(u.Gid))
		must(0, os.Chown(data, uid, gid))
		as := &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		initdb.SysProcAttr.Credential, server.SysProcAttr.Credential = as, as
	}
	run(initdb)
	return serve(server, func() error { return administer("pgx", "CREATE USER app") })
}

func startMariaDB() func() {
	args := []string{"--no-defaults", "--datadir=" + dir + "/mariadb", "--tmpdir=" + dir, "--innodb-log-file-size=16M"}
	run(command("mariadb-install-db", append(args, "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve", "--debug-no-sync")...))
	return serve(command("/usr/sbin/mariadbd", append(args, "--user="+must(user.Current()).Username, "--skip-networking",
		"--socket="+dir+"/mysql", "--character-set-server=utf8mb4")...), func() error { return administer("mysql", "CREATE USER app") })
}

// dsn returns a minimal data source name to which parameters can be appended.
func dsn(driver, user, schema string) string {
	switch driver {
	case "pgx":
		return fmt.Sprintf("postgres://%s@127.0.0.1:%s/%s?sslmode=disable", user, postgresPort, cmp.Or(schema, "postgres"))
	case "mysql":
		return fmt.Sprintf("%s@unix(%s/mysql)/%s?", user, dir, schema)
	case "redis":
		return dir + "/redis"
	}
	return fmt.Sprintf("file:%s/%s.db?", dir, schema)
}

func administer(driver, statement string) error {
	db := must(sql.Open(driver, dsn(driver, "root", "")))
	defer db.Close()
	_, err := db.Exec(statement)
	return err
}

// store is a database with an ordered log of the holds that wrote to it.
type store struct {
	Driver, DSN, Name string

	db      *sql.DB
	dialect Dialect
	rdb     *redis.Client
}

func newStore(t testing.TB, driver string) *store {
	requires(t, driver)
	s := &store{Driver: driver, Name: fmt.Sprint("s", serial.Add(1))}
	if driver == "pgx" || driver == "mysql" {
		ok(t, administer(driver, "CREATE DATABASE "+s.Name))
	}
	s = s.as(t, "root", "")
	if s.db != nil {
		s.exec(t, "CREATE TABLE log (n INT PRIMARY KEY, hold VARCHAR(40))")
	}
	return s
}

// as returns the same store with another user and connection parameters.
func (s store) as(t testing.TB, user, parameters string) *store {
	s.DSN = dsn(s.Driver, user, s.Name) + parameters
	closeIt := s.open()
	t.Cleanup(func() { closeIt() })
	return &s
}

func (s *store) open() (closeIt func() error) {
	if s.Driver == "redis" {
		s.rdb = redis.NewClient(&redis.Options{Network: "unix", Addr: s.DSN, MaxRetries: -1, ReadTimeout: testenv.Timeout})
		return s.rdb.Close
	}
	s.db, s.dialect = must(sql.Open(s.Driver, s.DSN)), dialects[s.Driver].WithIdleTimeout(testenv.Timeout)
	return s.db.Close
}

func (s *store) exec(t testing.TB, statement string) {
	t.Helper()
	_, err := s.db.Exec(statement)
	ok(t, err)
}

func (s *store) do(ctx context.Context, args ...any) (any, error) {
	return s.rdb.Do(ctx, args...).Result()
}

func entry(l Lock) string { return fmt.Sprint(l.Mode(), " ", l.Fence()) }

// write appends to the log with a read followed by a write, so that concurrent writers collide. It
// calls then before the commit.
func (s *store) write(ctx context.Context, l Lock, then func(*sql.Tx) error) error {
	if s.rdb != nil {
		_, err := Redis(ctx, s.do, l, "RPUSH", s.Name, entry(l))
		return err
	}
	return Tx(ctx, s.db, s.dialect, l, func(tx *sql.Tx) error {
		var n int
		if err := tx.QueryRow("SELECT COUNT(*) FROM log").Scan(&n); err != nil {
			return err
		}
		if _, err := tx.Exec(fmt.Sprintf("INSERT INTO log VALUES (%d, '%s')", n, entry(l))); err != nil || then == nil {
			return err
		}
		return then(tx)
	})
}

func (s *store) log(t testing.TB) (holds []string) {
	if s.rdb != nil {
		return must(s.rdb.LRange(t.Context(), s.Name, 0, -1).Result())
	}
	rows, err := s.db.Query("SELECT hold FROM log ORDER BY n")
	ok(t, err)
	for rows.Next() {
		holds = append(holds, "")
		ok(t, rows.Scan(&holds[len(holds)-1]))
	}
	ok(t, rows.Err())
	return holds
}

// each runs a test on every SQL database and on the additional drivers in more.
func each(t *testing.T, test func(*testing.T, context.Context, *store), more ...string) {
	var wg sync.WaitGroup
	for _, driver := range append(more, drivers...) {
		wg.Go(func() { t.Run(driver, func(t *testing.T) { test(t, bounded(t), newStore(t, driver)) }) })
	}
	wg.Wait()
}

// login returns the option with which a client logs in as u.
func login(p *testenv.Profile, u testenv.User) client.Option {
	return client.WithNATSOptions(natstest.Options(p, u)...)
}

func connect(t testing.TB) *client.Client {
	c, err := client.Connect(bounded(t), nodeURL, login(profile, profile.App), client.WithTTL(testenv.Timeout), client.WithTimeout(testenv.Timeout))
	ok(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}
