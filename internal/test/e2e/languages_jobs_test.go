//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const (
	sharedKeys = 200
	jobLocks   = 2 // each lock has one worker for each client
)

// TestClientsJobs shares job keys among workers that use each client library, while jobs fail and
// workers and nodes are killed. Each key must complete exactly once, and no job may start after its
// completion.
func TestClientsJobs(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildBinary(t), 3)
	c.start(c.Members...)
	j := runSharedJobs(c, allClientKinds)
	j.checkDerivedKey(jobOptions{Per: 24 * 60 * 60})
	j.checkDerivedKey(jobOptions{Cron: "30 2 * * *", Timezone: "Asia/Kolkata"})
	j.checkEditedSchedule(true)
}

// mixedJobs collects the events that testdata/clients/jobs.py describes.
type mixedJobs struct {
	*cluster
	kinds     []clientKind
	workers   [jobLocks][]*jobCaller
	completed atomic.Int64 // number of completed keys

	mu      sync.Mutex
	calls   []jobResult
	crashes int
}

// jobCaller is a worker. A killed process is replaced.
type jobCaller struct {
	kind    clientKind
	process atomic.Pointer[child]
}

// jobResult is the history of one call. A fencing token is 0 if the call did not get that far.
type jobResult struct {
	kind                      clientKind
	key                       string
	started, succeeded, found uint64
	ran, skipped              bool
	err                       string
}

func runSharedJobs(c *cluster, kinds []clientKind) *mixedJobs {
	j := &mixedJobs{cluster: c, kinds: kinds}
	for lock := range j.workers {
		for _, kind := range j.kinds {
			w := &jobCaller{kind: kind}
			j.startWorker(w)
			j.workers[lock] = append(j.workers[lock], w)
		}
	}
	var locks sync.WaitGroup
	c.t.Cleanup(locks.Wait)
	for lock := range j.workers {
		locks.Go(func() {
			for round := 0; round < sharedKeys/jobLocks && !j.aborted(); round++ {
				j.compete(lock, round)
				j.completed.Add(1)
			}
		})
	}
	// Faults are triggered by progress, so their number does not depend on the host's speed.
	faults := []func(){
		func() { c.changeLeader(true) },
		func() {
			for _, w := range j.workers[0] {
				_ = w.process.Load().proc.Signal(syscall.SIGKILL) // the process may have crashed
			}
			c.restartNodes(c.Others(c.waitLeader(nil))[0])
		},
		func() { c.restartNodes(c.Members...) },
	}
	for i, fault := range faults {
		due := int64(sharedKeys * (i + 1) / (len(faults) + 2))
		testenv.Eventually(c.t, "more completed keys", func() bool { return j.completed.Load() >= due || j.aborted() })
		fault()
	}
	locks.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
	j.checkMarks()
	return j
}

func (j *mixedJobs) aborted() bool { return j.t.Failed() || j.t.Context().Err() != nil }

func (j *mixedJobs) startWorker(w *jobCaller) {
	k := task{Role: "client-jobs", Owner: string(w.kind)}
	w.process.Store(j.startProgram(w.kind, k, k.Owner))
}

// compete makes every worker of a lock call until this round's key is complete. In most rounds one
// worker gets a head start; otherwise the fastest client would run every job.
func (j *mixedJobs) compete(lock, round int) {
	workers := j.workers[lock]
	first, turn := round%len(workers), round/len(workers)
	started := make(chan struct{})
	admitOthers := sync.OnceFunc(func() { close(started) })
	outcome := "succeed"
	switch {
	case turn%5 == 0:
		admitOthers()
	case turn%5 == 1:
		outcome = "fail"
	case turn == 2+5*(first/jobLocks) && first%jobLocks == lock: // once for each client
		outcome = "crash"
	}
	var calls sync.WaitGroup
	for i, w := range workers {
		calls.Go(func() {
			call := jobCall{fmt.Sprint("job-", lock), jobOptions{Key: strconv.Itoa(round*jobLocks + lock)}, "succeed"}
			if i == first {
				call.Outcome = outcome
			} else {
				<-started
			}
			j.callUntilMarked(w, call, admitOthers)
			admitOthers()
		})
	}
	calls.Wait()
}

// callUntilMarked retries a call until the worker reports completion. A job that runs again
// succeeds.
func (j *mixedJobs) callUntilMarked(w *jobCaller, call jobCall, onStart func()) (r jobResult) {
	err := testenv.Poll(fmt.Sprintf("%s to complete %v", w.kind, call), func() error {
		if r = j.call(w, call, onStart); r.ran || r.skipped || j.aborted() {
			return nil
		}
		if r.started != 0 {
			call.Outcome = "succeed"
		}
		return fmt.Errorf("last result: %+v", r)
	})
	if err != nil {
		j.t.Error(err)
	}
	return r
}

func (j *mixedJobs) call(w *jobCaller, call jobCall, onStart func()) (r jobResult) {
	r.kind = w.kind
	defer func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.calls = append(j.calls, r)
	}()
	p := w.process.Load()
	_ = json.NewEncoder(p.in).Encode(call) // a dead worker is detected below
	for p.out.Scan() {
		switch line := p.out.Text(); {
		case scans(line, "started %s %d", &r.key, &r.started):
			onStart()
		case scans(line, "succeeded %s %d", &r.key, &r.succeeded):
		case scans(line, "ran %s", &r.key):
			r.ran = true
			return r
		case scans(line, "found %s %d", &r.key, &r.found), scans(line, "skipped %s", &r.key):
			r.skipped = true
			return r
		case strings.HasPrefix(line, "error "):
			r.err = line
			return r
		default:
			j.t.Errorf("unexpected output of %s: %s", w.kind, line)
		}
	}
	if err := p.wait(); p.proc.ExitCode() != -1 {
		j.t.Errorf("%s exited: %v\n%s", w.kind, err, p.err)
	}
	if !j.aborted() {
		j.startWorker(w)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.crashes++
	return r
}

// checkMarks compares all calls with the cluster's marks. Completion ends a hold, so
// any higher fencing token was granted afterwards.
func (j *mixedJobs) checkMarks() {
	t, marks := j.t, (&onceRun{cluster: j.cluster}).marks()
	if len(marks) != sharedKeys {
		t.Errorf("%d keys have %d marks", sharedKeys, len(marks))
	}
	marked, runs := map[clientKind]int{}, 0
	for _, r := range j.calls {
		mark := marks[r.key]
		switch {
		case r.started > mark.Fence:
			t.Errorf("a job started after the mark with fencing token %d: %+v", mark.Fence, r)
		case r.skipped && mark.Fence == 0:
			t.Errorf("a call skipped a key without a mark: %+v", r)
		case r.ran && r.succeeded != mark.Fence, r.found != 0 && r.found != mark.Fence:
			t.Errorf("a result contradicts the mark with fencing token %d: %+v", mark.Fence, r)
		case r.succeeded != 0 && r.succeeded == mark.Fence:
			marked[r.kind]++
		}
		if r.started != 0 {
			runs++
		}
	}
	total := 0
	for _, kind := range j.kinds {
		if total += marked[kind]; marked[kind] == 0 {
			t.Errorf("%s marked no key", kind)
		}
	}
	if total != sharedKeys {
		t.Errorf("%d successful runs have a mark, want %d", total, sharedKeys)
	}
	t.Logf("%d keys, %d calls, %d runs, %d killed workers; marks by client: %v",
		sharedKeys, len(j.calls), runs, j.crashes, marked)
}

// checkDerivedKey verifies that all clients derive the same key from a period or a schedule, and
// that only the first call completes that key.
func (j *mixedJobs) checkDerivedKey(options jobOptions) {
	t := j.t
	c, err := j.connectApp(t.Context(), client.WithTimeout(testenv.Timeout))
	testenv.Must(t, err)
	defer c.Close()
	for first := 0; first < len(j.kinds); {
		call := jobCall{fmt.Sprint("derived-", len(j.calls)), options, "succeed"}
		want, err := call.key(t.Context(), c)
		testenv.Must(t, err)
		var results []jobResult
		for _, w := range slices.Concat(j.workers[0][first:], j.workers[0][:first]) {
			results = append(results, j.callUntilMarked(w, call, func() {}))
		}
		after, err := call.key(t.Context(), c)
		testenv.Must(t, err)
		if after != want {
			continue // the next period has started
		}
		for i, r := range results {
			if r.key != want || i > 0 && r.ran {
				t.Errorf("call %d with %+v: got %+v, want key %s and one run", i, options, r, want)
			}
		}
		first++
	}
}

// checkEditedSchedule fails a run in each client except Go, and retries the run under another
// schedule. If the server supports by_time, the retry gets the first attempt's key. An older server
// must still run both attempts.
func (j *mixedJobs) checkEditedSchedule(supportsByTime bool) {
	t := j.t
	original := jobOptions{Key: "2026-01-05T02:00:00Z/cron/24h", ByTime: true}
	edited := jobOptions{Key: "2026-01-05T02:00:00Z/cron/12h", ByTime: true}
	wantKey := edited.Key
	if supportsByTime {
		wantKey = original.Key
	}
	for _, w := range j.workers[0] {
		if w.kind == goClient {
			continue
		}
		name := fmt.Sprint("edited-", len(j.calls))
		failed := j.call(w, jobCall{name, original, "fail"}, func() {})
		if failed.started == 0 || failed.err == "" {
			t.Errorf("the failing job returned %+v, want a start and an error", failed)
		}
		retry := j.callUntilMarked(w, jobCall{name, edited, "succeed"}, func() {})
		if retry.key != wantKey {
			t.Errorf("the retry returned %+v, want key %s", retry, wantKey)
		}
	}
}
