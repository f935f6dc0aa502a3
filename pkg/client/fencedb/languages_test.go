//go:build linux

package fencedb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/client/fence"
)

// python has the database drivers under clients/versions/run.sh.
const python = "python3"

var clientDialects = map[string]string{"pgx": "postgres", "mysql": "mysql", "sqlite3": "sqlite"}

// clientCommand returns a program in clients/ with the addresses of the node and the databases.
func clientCommand(name string, args ...string) *exec.Cmd {
	options := map[string]string{}
	if profile.Secure() {
		options = map[string]string{"user": profile.App.Name, "password": profile.App.Password, "ca": profile.CA}
	}
	cmd := command(name, args...)
	cmd.Dir = must(filepath.Abs("../../../clients"))
	cmd.Env = append(os.Environ(), "FENCEDB_POSTGRES="+postgresPort, "FENCEDB_MYSQL="+dir+"/mysql",
		"COORDD_HTTP_URL="+nodeHTTPURL, "LOGIN="+string(must(json.Marshal(options))),
		"PYTHONPATH="+cmd.Dir+"/python:"+cmd.Dir+"/python/tests", "PYTHONDONTWRITEBYTECODE=1")
	return cmd
}

func runClient(t *testing.T, name string, args ...string) string {
	t.Helper()
	requires(t, name)
	cmd := clientCommand(name, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestPythonClient(t *testing.T) {
	t.Parallel()
	t.Log(runClient(t, python, "-m", "unittest", "discover", "-s", "python/tests", "-p", "test_fencedb.py"))
}

func TestPythonORMs(t *testing.T) {
	t.Parallel()
	t.Log(runClient(t, python, "-m", "unittest", "fencedb_orm"))
}

func TestJavaScriptDrivers(t *testing.T) {
	t.Parallel()
	t.Log(runClient(t, "node", "--test", "js/test/fencedb.drivers.mjs"))
}

func TestJavaScriptClient(t *testing.T) {
	t.Parallel()
	t.Log(runClient(t, "node", "--test", "js/test/fencedb.test.mjs"))
}

// Each language in turn writes with a new lock. The other two must then reject the previous fence,
// which they pass without its lease, so that only the table can reject it.
func TestLanguagesRejectEachOthersStaleFences(t *testing.T) {
	requires(t, "Python and Node.js")
	const name = `accounts/ä 'x' "🔒" %s?`
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		dialect, database := clientDialects[s.Driver], s.Name
		if s.Driver == "sqlite3" {
			database = filepath.Join(dir, s.Name+".db")
		}
		program := func(interpreter, file string) func(Lock) string {
			return func(l Lock) string {
				return runClient(t, interpreter, file, dialect, database, l.Name(), fmt.Sprint(l.Fence()), string(l.Mode()))
			}
		}
		writers := []func(Lock) string{
			func(l Lock) string {
				var stale *fence.StaleError
				err := s.write(context.WithoutCancel(ctx), l, nil)
				if errors.As(err, &stale) {
					return fmt.Sprint("stale ", stale.Seen)
				}
				ok(t, err)
				return "written"
			},
			program(python, "testdata/fenced_write.py"),
			program("node", "testdata/fenced_write.mjs"),
		}
		c := connect(t)
		grant := func(mode fence.Mode) Lock {
			l := must(c.Lock(t.Context(), s.Name))
			ok(t, l.Unlock(t.Context()))
			return bare(name, mode, l.Fence())
		}
		var want []string
		for _, mode := range []fence.Mode{fence.ModeExclusive, fence.ModeShared} {
			for i, write := range writers {
				old, current := grant(fence.ModeExclusive), grant(mode)
				if got := write(current); got != "written" {
					t.Fatalf("writer %d with %s: %s", i, entry(current), got)
				}
				want = append(want, entry(current))
				for _, j := range []int{(i + 1) % 3, (i + 2) % 3} {
					if got := writers[j](old); got != fmt.Sprint("stale ", current.Fence()) {
						t.Fatalf("writer %d with %s after %s: %s", j, entry(old), entry(current), got)
					}
				}
			}
		}
		if got := s.log(t); !slices.Equal(got, want) {
			t.Fatalf("log = %q, want %q", got, want)
		}
	})
}
