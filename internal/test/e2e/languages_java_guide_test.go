//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

const javaGuidePrograms = "testdata/clients/java/"

func TestClientsJavaGuidePrintsPrograms(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../../docs/java.md")
	testenv.Must(t, err)
	files, err := os.ReadDir(javaGuidePrograms)
	testenv.Must(t, err)
	for _, file := range files {
		program, err := os.ReadFile(javaGuidePrograms + file.Name())
		testenv.Must(t, err)
		if !strings.Contains(string(guide), "```java\n"+string(program)+"```\n") {
			t.Errorf("docs/java.md has no block that equals %s, want the program verbatim", file.Name())
		}
	}
	for language, file := range map[string]string{
		"java":       "testdata/spring/src/main/java/com/example/billing/InvoiceJob.java",
		"properties": "testdata/spring/src/main/resources/application.properties",
	} {
		text, err := os.ReadFile(file)
		testenv.Must(t, err)
		if !strings.Contains(string(guide), "```"+language+"\n"+string(text)+"```\n") {
			t.Errorf("docs/java.md has no block that equals %s, want the file verbatim", file)
		}
	}
}

// javaGuide runs the programs of docs/java.md.
type javaGuide struct {
	*cluster
	app *client.Client
}

func TestClientsJavaGuide(t *testing.T) {
	t.Parallel()
	c, app := startNodeForJava(t)
	g := javaGuide{c, app}
	t.Run("FirstLock", g.testFirstLock)
	t.Run("NightlyJob", g.testNightlyJob)
	t.Run("Leader", g.testLeader)
	t.Run("FencedWrite", g.testFencedWrite)
}

func (g javaGuide) launch(t *testing.T, program string, env ...string) *testenv.Process {
	cmd := withLogin(javaClientCommand(t, javaGuidePrograms+program), g.Profile, g.Profile.App)
	cmd.Env = append(cmd.Env, "COORDD_HTTP_URL="+g.HTTPURLs())
	cmd.Env = append(cmd.Env, env...)
	return testenv.Start(t, cmd)
}

// expectExit waits for the exit code, and checks the output with N in place of each number.
func (javaGuide) expectExit(t *testing.T, p *testenv.Process, code int, text string) {
	t.Helper()
	testenv.Eventually(t, "the program to exit", func() bool { return !p.Running() })
	if p.ExitCode() != code || !strings.Contains(masked(p.Output()), text) {
		t.Fatalf("the program exited with %d and printed %q, want %d and %q", p.ExitCode(), p.Output(), code, text)
	}
}

func (g javaGuide) expectFree(t *testing.T, name string) {
	t.Helper()
	info, err := g.app.LockInfo(t.Context(), name)
	testenv.Must(t, err)
	if len(info.Holders) > 0 {
		t.Errorf("%s has the holders %+v after the exit, want none", name, info.Holders)
	}
}

// awaitHolder returns the fencing token of a holder that is newer than the given token, once the
// program has printed it after the prefix. A client that has not received its grant yet would react
// to a forced release by queuing again.
func (g javaGuide) awaitHolder(t *testing.T, p *testenv.Process, name, prefix string, after uint64) (fence uint64) {
	t.Helper()
	testenv.Eventually(t, "a new holder of "+name, func() bool {
		if !p.Running() {
			t.Fatalf("the program exited with %d, want a holder of %s\n%s", p.ExitCode(), name, p.Output())
		}
		info, err := g.app.LockInfo(t.Context(), name)
		testenv.Must(t, err)
		for _, holder := range info.Holders {
			fence = holder.Fence
		}
		return fence > after && strings.Contains(p.Output(), fmt.Sprintln(prefix, fence))
	})
	return fence
}

func (g javaGuide) forceRelease(t *testing.T, name string, fence uint64) {
	t.Helper()
	login := client.WithNATSOptions(natstest.Options(g.Profile, g.Profile.Operator)...)
	operator, err := client.Connect(t.Context(), g.NATSURLs(), login, client.WithTimeout(testenv.Timeout))
	testenv.Must(t, err)
	defer operator.Close()
	_, err = operator.Operator().ForceRelease(t.Context(), name, &coorddv1.LockForceReleaseRequest{Fence: fence, Now: true})
	testenv.Must(t, err)
}

func (g javaGuide) testFirstLock(t *testing.T) {
	g.expectExit(t, g.launch(t, "FirstLock.java"), 0, "holding orders/N with fence N\n")
	g.expectFree(t, "orders/42")
}

func (g javaGuide) testNightlyJob(t *testing.T) {
	key := func() string {
		key, err := g.app.CronKey(t.Context(), "report", "0 2 * * *", "Europe/Berlin", 0)
		testenv.Must(t, err)
		return key
	}
	before := key()
	g.expectExit(t, g.launch(t, "NightlyJob.java"), 0, "writing the report for N-N-NTN:N:NZ\ndone\n")
	second := g.launch(t, "NightlyJob.java")
	g.expectExit(t, second, 0, "done\n")
	if key() == before { // otherwise the next run has become due
		g.expectExit(t, second, 0, "already done\n")
	}
}

func (g javaGuide) testLeader(t *testing.T) {
	p := g.launch(t, "Leader.java")
	first := g.awaitHolder(t, p, "scheduler", "leading with fence", 0)
	g.forceRelease(t, "scheduler", first)
	g.awaitHolder(t, p, "scheduler", "leading with fence", first)
	testenv.Must(t, p.Signal(syscall.SIGTERM))
	g.expectExit(t, p, 128+int(syscall.SIGTERM), "stopped\n")
	g.expectFree(t, "scheduler")
}

// testFencedWrite stalls a holder in the database until a newer holder has written.
func (g javaGuide) testFencedWrite(t *testing.T) {
	file := filepath.Join(t.TempDir(), "bank.db")
	url := fmt.Sprintf("JDBC_URL=jdbc:sqlite:%s?busy_timeout=%d", file, testenv.Timeout.Milliseconds())
	expectBalance := func(want string) {
		t.Helper()
		if balance, err := inLedger(file, "SELECT balance FROM accounts"); err != nil || balance != want {
			t.Fatalf("SELECT returned the balance %q and %v, want %s", balance, err, want)
		}
	}
	_, err := inLedger(file, "CREATE TABLE accounts (id INTEGER, balance INTEGER, fence BIGINT);"+
		"INSERT INTO accounts VALUES (7, 100, 0)")
	testenv.Must(t, err)
	g.expectExit(t, g.launch(t, "FencedWrite.java", url), 0, "withdrawing N with fence N\n")
	expectBalance("90")

	db := startProcess(t, exec.Command("sqlite3", "-bail", "-cmd", ".timeout 60000", file))
	execute := func(statements string) {
		t.Helper()
		_, err := fmt.Fprintln(db.in, statements, "SELECT 'executed';")
		testenv.Must(t, err)
		if !db.out.Scan() {
			t.Fatalf("sqlite3 exited with %v after %q, want success\n%s", db.wait(), statements, db.err)
		}
	}
	execute("BEGIN IMMEDIATE;") // blocks only writes
	stale := g.launch(t, "FencedWrite.java", url)
	g.forceRelease(t, "accounts/7", g.awaitHolder(t, stale, "accounts/7", "withdrawing 10 with fence", 0))
	newer, err := g.app.Lock(t.Context(), "accounts/7")
	testenv.Must(t, err)
	execute(fmt.Sprintf("UPDATE accounts SET balance = 500, fence = %d; COMMIT;", newer.Fence()))
	g.expectExit(t, stale, 1, "stale fence N")
	expectBalance("500")
}
