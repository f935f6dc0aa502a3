//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/released"
	"github.com/coordd/coordd/internal/test/testenv"
)

// forEachClientRelease runs a subtest for each release with Python and JavaScript clients. The first
// release has none.
func forEachClientRelease(t *testing.T, test func(*testing.T, release)) {
	forEachRelease(t, "0.2.0", test)
}

// TestClientsReleasedTests runs each release's client tests, changed only by releasedExceptions,
// against the clients of the working tree.
func TestClientsReleasedTests(t *testing.T) { forEachClientRelease(t, testReleasedTests) }

func testReleasedTests(t *testing.T, r release) {
	s := shell{t: t, dir: t.TempDir()}
	s.copyTree("package.json", "LICENSE", "README.md", "clients/python", "clients/js", ":!clients/python/tests", ":!clients/js/test")
	runReleasedTests(s, r)
}

// TestClientsReleasedSingleFiles runs the tests of 0.2.0, whose clients were single files, against
// the files that replace them.
func TestClientsReleasedSingleFiles(t *testing.T) {
	s := shell{t: t, dir: t.TempDir()}
	s.copyTree("clients/js/package.json")
	vendorSingleFiles(s)
	runReleasedTests(s, releaseOf("0.2.0"))
}

// runReleasedTests runs a release's tests against the clients in the shell's directory.
func runReleasedTests(s shell, r release) {
	t := s.t
	paths := []string{"clients/python/tests", "clients/js/test", "clients/testdata"}
	if r.AtLeast("0.4.0") {
		// These tests run the examples of their manual, and start nodes with a Go program.
		paths = append(paths, "docs", "clients/python/README.md", "go.mod", "go.sum", "api", "internal", "pkg")
	}
	source := r.Export(t, paths...)
	for _, path := range paths {
		testenv.Must(t, os.Rename(filepath.Join(source, path), filepath.Join(s.dir, path)))
	}
	applyExceptions(s, releasedExceptions[r.Version])
	if r.Version == "0.2.0" { // later releases check their types in a test
		s.output("tsc", "--noEmit", "--strict", "--target", "es2022", "--module", "node16", "--lib", "es2022",
			"clients/js/test/node.d.ts", "clients/js/test/types.mts")
	}
	runClientSuites(t, r, s.dir)
}

func applyExceptions(s shell, exceptions []testException) {
	for _, e := range exceptions {
		text := s.read("clients/" + e.file)
		if n := strings.Count(text, e.old); n != 1 {
			s.t.Fatalf("%s contains %q %d times, want once", e.file, e.old, n)
		}
		s.write("clients/"+e.file, strings.Replace(text, e.old, e.new, 1))
		s.t.Logf("exception in %s, %s: %s", e.file, e.test, e.reason)
	}
}

// TestClientsReleasedClients runs each release's clients and their tests, changed only by
// environmentExceptions, against the server of the working tree.
func TestClientsReleasedClients(t *testing.T) {
	forEachClientRelease(t, func(t *testing.T, r release) { runClientSuites(t, r, r.Export(t)) })
}

// TestClientsReleasedServer runs the clients of the working tree against each release's server.
func TestClientsReleasedServer(t *testing.T) { forEachClientRelease(t, testReleasedServer) }

func testReleasedServer(t *testing.T, r release) {
	c := newCluster(t, r.binary(t), 3)
	c.start(c.Members...)
	t.Run("locks", func(t *testing.T) {
		g := startTurns(t, c, playerLanguages)
		g.waitForAllTurns("at the start")
		g.end()
	})
	j := runSharedJobs(c, clientKinds)
	j.checkDerivedKey(jobOptions{Per: 24 * 60 * 60})
	if r.Version != "0.2.0" { // which has no cron schedules
		j.checkDerivedKey(jobOptions{Cron: "30 2 * * *", Timezone: "Asia/Kolkata"})
	}
	j.checkEditedSchedule(r.AtLeast("0.4.0"))
	runElection(c, clientKinds)
}

// runClientSuites runs a release's Python and JavaScript tests below root against the working tree's
// server.
func runClientSuites(t *testing.T, r release, root string) {
	applyExceptions(shell{t: t, dir: root}, environmentExceptions[r.Version])
	if !r.AtLeast("0.4.0") {
		runClientScripts(t, root, "python3 -m unittest discover -b clients/python/tests",
			"node --test --test-reporter=tap clients/js/test/*.test.mjs")
		return
	}
	// The tests would otherwise compile this program within their timeouts, in several processes.
	testenv.Program{Package: "./internal/test/testenv/testcluster", Dir: root, Env: released.BuildEnv()}.Build(t)
	runClientScripts(t, root, "python3 clients/python/tests/parallel.py",
		"node --test --test-concurrency=8 --test-reporter=tap clients/js/test/*.test.mjs", released.BuildEnv()...)
}

func runClientScripts(t *testing.T, root, python, javaScript string, env ...string) {
	binary := buildBinary(t)
	// Beside such a suite, the JavaScript tests exceed their short timeouts.
	usesAllCPUs := strings.Contains(python, "parallel.py")
	for name, script := range map[string]string{"Python": python, "JavaScript": javaScript} {
		t.Run(name, func(t *testing.T) {
			if !usesAllCPUs {
				t.Parallel()
			}
			cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
			cmd.Dir = root
			cmd.Env = slices.Concat(os.Environ(), env, []string{"COORDD=" + binary})
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v\n%s", script, err, out)
			}
			tests := 0
			for line := range strings.Lines(string(out)) {
				_ = scans(line, "Ran %d tests", &tests) || scans(line, "# pass %d", &tests)
			}
			if tests == 0 {
				t.Fatalf("%s ran no test:\n%s", script, out)
			}
			t.Logf("%d tests, no failure", tests)
		})
	}
}

type testException struct{ file, test, reason, old, new string }

// environmentExceptions removes a test's dependence on the load, the date, the time of day or the
// version of its runtime.
var environmentExceptions = map[string][]testException{"0.3.0": {frozenTimeWarning}, "0.4.0": {
	frozenTimeWarning,
	closedProxySocket,
	{
		"python/tests/test_election.py", "test_observer_outlasts_an_outage",
		"a busy proxy needs more than 0.2 s for the client's first response",
		"timeout=0.2).election(self.name).observe()", "timeout=3).election(self.name).observe()",
	},
	{
		"js/test/network.test.mjs", "the response at the end of a wait is lost",
		"a late probe moves the wait away from the proxy",
		"assert(proxy.lost > 0)\n    assert.equal((await c.lockInfo('overdue'))", "assert.equal((await c.lockInfo('overdue'))",
	},
	{
		"python/tests/test_job_records.py", "test_by_time_is_dropped_for_an_old_node",
		"a daily job that starts after 01:00 gets a warning",
		"bool(result.warning)), (True, by_time)", `"by_time" in (result.warning or "")), (True, by_time)`,
	},
	{
		"python/tests/test_apscheduler.py", "both tests", backfillWarning,
		"return self.output(self.start(HOST_PYTHON, driver, source, str(self.monday)))",
		"return [line for line in self.output(self.start(HOST_PYTHON, driver, source, str(self.monday)))" +
			` if "': the job runs, but may" not in line]`,
	},
	{
		"python/tests/test_job_records.py", "test_by_time_decides_whether_an_edit_repeats_a_run", backfillWarning,
		"bool(result.warning)), want,", `"by_time" in (result.warning or "")), want,`,
	},
	{
		"js/test/job_records.test.mjs", "byTime decides whether an edit repeats a run", backfillWarning,
		"Boolean(result.warning)], want)", "/by_time/.test(result.warning)], want)",
	},
	{
		"js/test/job_records.test.mjs", "a warning is printed once by default", backfillWarning,
		"output.match(/COORDD_JOB/g)", "output.match(/COORDD_JOB(?!.*the job runs, but may)/g)",
	},
}, "0.5.0": {
	closedProxySocket,
	{
		"js/test/job_records.test.mjs", "every failure has its reason", renewsSlowGrant,
		"const untilLost = signal => new Promise(resolve => signal.addEventListener('abort', resolve))",
		"let running = false\n" +
			"const untilLost = signal => new Promise(resolve => { running = true; signal.addEventListener('abort', resolve) })",
	},
	{
		"js/test/job_records.test.mjs", "every failure has its reason", renewsSlowGrant,
		"const shortLease = request => request", "const shortLease = request => running && request",
	},
}}

const renewsSlowGrant = "on a busy machine, the client renews a slow grant before it starts the job"

const backfillWarning = "a start without elapsed gets a warning if its key is older than the retention"

var frozenTimeWarning = testException{
	"python/tests/test_hosts.py", "test_frozen_time", "a daily job that starts after 01:00 gets a warning",
	"import freezegun\nwith c.lock(name + \"/before\"",
	"import freezegun, logging\n" +
		"logging.getLogger('coordd').addFilter(lambda r: 'this caller started' not in r.getMessage())\n" +
		"with c.lock(name + \"/before\"",
}

var closedProxySocket = testException{
	"js/test/responses.test.mjs", "a wait with a short TTL outlasts a slow handshake",
	"Node.js 26 throws if the test's proxy pipes to a closed socket",
	"// longer than a third of the TTL\n", "// longer than a third of the TTL\n    if (downstream.destroyed) return\n",
}

// releasedExceptions lists every other change to a release's tests, by version. Each replaces one use of
// a private name, or one assertion of behavior that has changed on purpose.
var releasedExceptions = map[string][]testException{"0.2.0": {
	{
		"js/test/types.mts", "type check", "a duration may be a string",
		"// @ts-expect-error: a wait is in seconds\n", "",
	},
	{
		"js/test/client.test.mjs", "arguments that are wrong", "a duration may be a string",
		"{ ttl: '5s' }", "{ ttl: 'five' }",
	},
	{
		"js/test/client.test.mjs", "addresses that are wrong", "the address has a default",
		"[undefined, '', 'localhost:8411'", "['', 'localhost:8411'",
	},
	{
		"js/test/client.test.mjs", "a closed client", "close reports each held lock as lost",
		"!held.valid() && !held.lost", "!held.valid() && held.lost",
	},
	{
		"js/test/cluster.mjs", "a node is silent", "the client probes a silent node, which adds lost responses",
		"proxy.answers++", "if (!asked.startsWith('HEAD ')) proxy.answers++",
	},
	{
		"python/tests/test_client.py", "test_whoever_loses_the_lock_is_told", "a private name moved",
		"lock._headers", "lock._hold.headers",
	},
	{
		"python/tests/test_client.py", "test_a_machine_that_slept", "private names moved",
		`coordd._clock, coordd._clock.read
        clock.read = lambda: coordd._Instant(real().mono, real().wall + 13_000_000_000)`,
		`coordd._time, coordd._time.wall_ns
        clock.wall_ns = lambda: real() + 13_000_000_000`,
	},
	{
		"python/tests/test_client.py", "test_a_machine_that_slept", "a private name moved",
		"clock.read = real", "clock.wall_ns = real",
	},
	{
		"python/tests/test_time.py", "test_the_table_of_all_clients",
		"skipped: it uses only private names, and the working tree's tests run the same table",
		"class TimeTest(", "@unittest.skip('private names')\nclass TimeTest(",
	},
}, "0.3.0": {
	{
		"js/test/servers.mjs", "a node is silent", "the client probes a silent node, which adds lost responses",
		"proxy.lost++", "if (!request.startsWith('HEAD ')) proxy.lost++",
	},
}, "0.4.0": {
	requestAsSteps,
	noSharedRequests,
}, "0.5.0": {
	requestAsSteps,
	noSharedRequests,
	{"testdata/errors.json", "the constants", noRequestLimit, `"requests_per_call": 4, `, ""},
	{
		"python/tests/test_policy.py", "test_constants_match", noRequestLimit,
		`"requests_per_call": _policy.REQUESTS_PER_CALL,`, "",
	},
	{
		"python/tests/test_policy.py", "test_throttled_call_sends_four_requests_to_one_node", noRequestLimit,
		`err = self.assert_code("BUSY", call, self.connect())
                self.assertEqual(err.details`, `self.node.script(*[throttled("0.1s")] * 3, throttled("9000s"))
                err = self.assert_code("BUSY", call, self.connect())
                self.assertEqual(err.details`,
	},
	{
		"python/tests/test_policy.py", "test_steps_of_a_call_share_the_count_of_rejections", noRequestLimit,
		`*[throttled("0s")] * 2)`, `throttled("0s"), throttled("9000s"))`,
	},
	{"js/test/policy.test.mjs", "the constants", noRequestLimit, "requests_per_call: throttledRequests, ", ""},
	{"js/test/policy.test.mjs", "a wait reports each cause once", noRequestLimit, "Array(throttledRequests)", "Array(4)"},
	{
		"js/test/policy.test.mjs", "a throttled call pauses", noRequestLimit,
		"profile, () => throttled('0.100s'))", "profile, first(...Array(3).fill(throttled('0.100s')), throttled('9000s')))",
	},
	{
		"js/test/policy.test.mjs", "the steps of a call share its four throttled requests", noRequestLimit,
		"undefined, turn, turn)", "undefined, turn, throttled('9000s'))",
	},
}}

var noSharedRequests = testException{
	"js/test/servers.mjs", "waiters share probes",
	"concurrent waits try POST /operations, which the scripted node must reject as a released node does",
	"    const request = {", "    if (url.pathname === '/api/v1/operations') return response.writeHead(404).end()\n    const request = {",
}

var requestAsSteps = testException{
	"python/tests/test_listing.py", "test_empty_page_does_not_end_the_list", "a private method is a generator",
	"return parse(pages[", "yield from ()\n            return parse(pages[",
}

const noRequestLimit = "only its timeout ends a throttled call, not its fourth request"
