//go:build disk

package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// syncCalls are the system calls that persist the WAL, the hard-state file, snapshots, and Badger's
// tables and logs.
var syncCalls = []string{"pwrite64", "fdatasync", "fsync", "msync"}

// testSyncErrors makes one of a thread's first syncs fail with EIO, n times. The process must exit
// with that error and must not retry a sync of the same file. On the next start the node must be
// intact.
func testSyncErrors(t *testing.T, seed uint64, n int) {
	rnd := rand.New(rand.NewPCG(seed, 3))
	d := newDrill(t, 1200, 1200, 1200)
	d.load(8)
	for _, nd := range d.Members {
		for ops := 0; firstIndexInWAL(t, nd) < 100; ops += 200 {
			if ops > 10*walBlocks {
				t.Fatalf("the WAL of %s holds the first entries after %d operations, want a wrapped WAL", nd.Name, ops)
			}
			d.waitFor(200)
		}
	}
	for i := range n {
		nd, call, when := d.Members[rnd.IntN(3)], syncCalls[i%len(syncCalls)], 1+rnd.IntN(6)
		nd.Terminate(t)
		record := filepath.Join(os.TempDir(), "strace")
		// With -D the node remains the test's child, and strace runs as a separate process.
		nd.Wrapper = []string{"strace", "-D", "-f", "-qq", "-y", "-o", record, "-e", "trace=" + strings.Join(syncCalls, ","),
			"-e", fmt.Sprintf("inject=%s:error=EIO:when=%d", call, when)}
		err := nd.Launch()
		nd.Wrapper = nil
		if err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(d.t, nd.Name+" to exit after a failed "+call, func() bool { return nd.PID() == 0 })
		output := nd.Output()
		if err := errors.Join(checkSyncError(nd), checkNoRetry(record)); err != nil {
			t.Errorf("%s, %d. %s failed: %v", nd.Name, when, call, err)
			d.keep(fmt.Sprintf("sync-%d", i+1), record)
		}
		began := time.Now()
		testenv.Must(t, nd.Launch())
		v, err := d.classifyStart(nd, began)
		if err != nil || v.outcome != intact {
			d.keep(fmt.Sprintf("sync-%d", i+1), nd.DataDir)
			t.Fatalf("start of %s after a failed %s: %s%s (%v), want an intact start", nd.Name, call, v.outcome, finalOutput(&v), err)
		}
		t.Logf("sync error %d of %d, %d. %s of a thread of %s: ended%s; then %s after %v", i+1, n, when, call, nd.Name,
			finalOutput(&startResult{outcome: rejectedStart, message: output}), v.outcome, v.elapsed.Round(time.Millisecond))
		d.waitReady(d.Members...)
	}
	d.end()
}

// checkSyncError checks that a process whose disk failed exited with code 1 and reported the cause.
func checkSyncError(nd *node) error {
	if err := checkTrace(nd.Output()); err != nil {
		return err
	}
	code := nd.Process().ExitCode()
	last := lastOutputLine(nd)
	if code != 1 || !strings.Contains(last, "coordd: ") || !strings.Contains(last, syscall.EIO.Error()) {
		return fmt.Errorf("the process exited with code %d and %q, want code 1 and the I/O error", code, last)
	}
	return nil
}

// syncLine matches a line of strace output: the thread, then the call and its first argument, or a
// resumed call.
var syncLine = regexp.MustCompile(`^(\d+)\s+(?:(\w+)\(([^,)]*)|<\.\.\. \w+ resumed>)`)

// checkNoRetry checks in the strace output that no sync starts on a file or mapping whose sync has
// failed. Badger's Close always ends with two syncs of its directory, on which nothing relies after
// a failure.
func checkNoRetry(record string) error {
	trace, err := os.ReadFile(record)
	if err != nil {
		return err
	}
	const badgerDir = "/badger>"
	dirSyncsLeft := bytes.Count(trace, []byte(badgerDir))
	begun := map[string]string{} // by thread
	failed := map[string]bool{}
	for lines := bufio.NewScanner(bytes.NewReader(trace)); lines.Scan(); {
		m := syncLine.FindStringSubmatch(lines.Text())
		if m == nil {
			continue
		}
		if m[2] != "" {
			what, _, _ := strings.Cut(m[3], " <unfinished")
			begun[m[1]] = m[2] + " " + what
			inClose := false
			if strings.HasSuffix(what, badgerDir) {
				inClose = dirSyncsLeft <= 2
				dirSyncsLeft--
			}
			if failed[begun[m[1]]] && !inClose {
				return fmt.Errorf("a failed sync was retried: %s", lines.Text())
			}
		}
		if strings.Contains(lines.Text(), "(INJECTED)") {
			failed[begun[m[1]]] = true
		}
	}
	if len(failed) == 0 {
		return errors.New("no sync failed")
	}
	return nil
}
