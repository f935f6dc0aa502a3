//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// buildSingleFiles returns a shell in a directory with the single-file clients of `make dist`.
func buildSingleFiles(t *testing.T) shell {
	root := shell{t: t, dir: testenv.Root(t)}
	out := root.in(t)
	dist := testenv.Program{Package: "./internal/tools/dist", Dir: root.dir}.Build(t)
	root.output(dist, "-version", clientVersion(t), "-out", out.dir)
	return out
}

// vendorSingleFiles puts the single-file clients where the clients' tests import them.
func vendorSingleFiles(s shell) {
	files := buildSingleFiles(s.t)
	s.output("mkdir", "-p", "clients/python", "clients/js")
	for _, name := range []string{"python/coordd.py", "js/coordd.mjs", "js/coordd.d.mts"} {
		_, base, _ := strings.Cut(name, "/")
		s.write("clients/"+name, files.read(base))
	}
}

// TestClientsSingleFileSuites runs a part of the clients' tests against the single files.
func TestClientsSingleFileSuites(t *testing.T) {
	t.Parallel()
	s := shell{t: t, dir: t.TempDir()}
	s.copyTree("clients/python/tests", "clients/js/test", "clients/testdata")
	vendorSingleFiles(s)
	// The copied tests start their clusters from the working tree.
	for _, edit := range []struct{ file, option, root string }{
		{"clients/python/tests/cluster.py", "cwd=", "ROOT"},
		{"clients/js/test/cluster.mjs", "cwd: ", "root"},
	} {
		option := fmt.Sprintf("%s%q", edit.option, testenv.Root(t))
		s.write(edit.file, strings.ReplaceAll(s.read(edit.file), edit.option+edit.root, option))
	}
	runClientScripts(t, s.dir,
		"cd clients/python/tests && python3 -m unittest -b test_client.LockTest test_cancel test_listing test_time",
		"cd clients/js/test && node --test --test-reporter=tap job.test.mjs lease.test.mjs listing.test.mjs")
}

// TestClientsSingleFileLayouts loads and type-checks the single files as vendoring programs do.
func TestClientsSingleFileLayouts(t *testing.T) {
	t.Parallel()
	s := buildSingleFiles(t)
	s.output("mkdir", "app")
	s.write("app/__init__.py", "")
	s.write("app/locks.py", s.read("coordd.py"))
	s.output("python3", "-m", "zipfile", "-c", "app.zip", "app")
	for _, load := range []string{
		"import coordd, coordd.fencedb, coordd.testing",
		"from app import locks as coordd",
		"import sys; sys.path[0] = 'app.zip'; from app import locks as coordd",
		`from importlib import util
spec = util.spec_from_file_location("by_path", "coordd.py")
coordd = util.module_from_spec(spec)
spec.loader.exec_module(coordd)`,
	} {
		got := s.output("python3", "-S", "-W", "error", "-c", load+`
import pickle, traceback
pickle.loads(pickle.dumps(coordd.Locked("LOCKED", "held")))
try:
    coordd.connect([])
except ValueError as err:
    print(traceback.extract_tb(err.__traceback__)[-1].line)`)
		if !strings.HasPrefix(got, "raise ValueError") {
			t.Errorf("after %q, the traceback shows %q, want the raise statement", load, got)
		}
	}

	// In strict mode, mypy rejects a result of type Any and an unused "ignore".
	s.write("use.py", `import coordd
def fence(c: coordd.Client) -> int:
    c.lock(1)  # type: ignore[arg-type]
    with c.mutex("a", wait=1) as lock:
        return lock.fence
def job() -> "str | None":
    return coordd.connect().once("a", lambda job: job.key, "key").value
async def name(c: coordd.AsyncClient) -> str:
    async for info in c.list_locks():
        return info.name
    async with c.lock("a") as lock:
        return lock.name
`)
	s.output("mypy", "--strict", "use.py")

	const use = `import { connect, LockLost, StaleFence } from './coordd.mjs'
console.log(typeof connect, StaleFence.prototype instanceof LockLost)
`
	s.write("use.mts", use+"// @ts-expect-error a name is a string\nconnect().lock(1)\n")
	s.output("tsc", "--noEmit", "--strict", "--skipDefaultLibCheck", "--target", "es2022", "--module", "node16", "use.mts")
	s.write("use.mjs", use)
	s.output("esbuild", "use.mjs", "--bundle", "--minify", "--platform=node", "--outfile=bundle.cjs")
	for _, program := range []string{"use.mjs", "bundle.cjs"} {
		if got, want := s.output("node", program), "function true"; got != want {
			t.Errorf("%s printed %q, want %q", program, got, want)
		}
	}
}
