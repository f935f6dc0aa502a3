//go:build e2e

package e2e

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client"
)

const (
	maxKeys     = 10_000
	maxAttempts = 50 * maxKeys
	// jobTTL is how long a killed worker blocks its lock.
	jobTTL  = 3 * time.Second
	jobWait = 20 * time.Second
)

// jobInterface is the interface that a worker calls: Go client, CLI or HTTP.
type jobInterface int

const (
	byGo jobInterface = iota
	byCommand
	byHTTP
	jobInterfaces
)

func (w jobInterface) String() string { return [...]string{"Go client", "lock run --once", "HTTP"}[w] }

// crew lists the workers of one lock.
var crew = [...]jobInterface{byGo, byGo, byGo, byCommand, byHTTP}

// sharedJobState is memory shared by all workers, so that it survives when one is killed. It
// selects the keys that they request but does not influence whether a job runs.
type sharedJobState struct {
	lanes       int          // number of locks; key n uses lock n mod lanes
	open        atomic.Int64 // first key that is not due yet
	begun, done [maxKeys]atomic.Bool
	runs        [jobInterfaces]atomic.Int64

	clock, owners, used atomic.Int64
	attempts            [maxAttempts]jobAttempt
}

// jobAttempt is one call. Its timestamps are ticks of the shared clock, or 0 for steps that it
// never reached. Each is written after the step that it records.
type jobAttempt struct {
	via        jobInterface
	key        int
	owner      int64
	fence      uint64 // fencing token under which the job ran
	foundOwner int64
	foundFence uint64 // 0 if not reported

	requested, started atomic.Int64
	failed, succeeded  atomic.Int64
	held               atomic.Bool // the lock was still valid after the job ended
	marked, found      atomic.Int64
	returned           atomic.Int64
}

func (b *sharedJobState) note(moment *atomic.Int64) { moment.Store(b.clock.Add(1)) }

func (b *sharedJobState) lockOf(key int) string { return fmt.Sprint("job-", key%b.lanes) }

// jobWorker is the state of a worker process.
type jobWorker struct {
	task
	*sharedJobState
	t      *testing.T
	owner  string
	client *client.Client
	web    *httpClient
}

// doJobs requests jobs until the process is killed.
func (k task) doJobs(t *testing.T) {
	b, err := share[sharedJobState](k.File)
	if err != nil {
		t.Fatal(err)
	}
	owner, way := b.owners.Add(1), crew[k.Number%len(crew)]
	w := &jobWorker{task: k, sharedJobState: b, t: t, owner: fmt.Sprint(owner),
		web: &httpClient{http: &http.Client{Transport: newHTTPTransport(k.Profile)}, at: rand.IntN(len(k.HTTP)), retries: new(atomic.Int64)}}
	for _, addr := range k.HTTP {
		w.web.nodes = append(w.web.nodes, endpoint(k.Profile, addr))
	}
	callJob := [...]func(context.Context, *jobAttempt, string, string){w.callGo, w.callCommand, w.callHTTP}[way]
	for ; ; pause(t.Context(), rand.N(20*time.Millisecond)) {
		key, due := w.pick(way)
		if !due {
			continue
		}
		try := &b.attempts[b.used.Add(1)-1]
		try.via, try.key, try.owner = way, key, owner
		b.note(&try.requested)
		ctx, cancel := context.WithTimeout(t.Context(), 2*jobWait)
		callJob(ctx, try, b.lockOf(key), strconv.Itoa(key))
		cancel()
		b.note(&try.returned)
		if try.marked.Load() != 0 || try.found.Load() != 0 {
			b.done[key].Store(true)
		}
	}
}

// pick usually returns the first key of the worker's lock that is not known to be complete.
// Sometimes it returns the next key, or an old key of any lock.
func (w *jobWorker) pick(way jobInterface) (key int, due bool) {
	open := int(w.open.Load())
	// Reserve some keys for the slower interfaces until they have started them. They would rarely
	// win otherwise.
	may := func(key int) bool {
		first := crew[key/w.lanes%len(crew)]
		return key < open && (first == byGo || first == way || w.begun[key].Load())
	}
	for key = w.Number / len(crew); key < open && w.done[key].Load(); {
		key += w.lanes
	}
	if !may(key) {
		return 0, false
	}
	switch rand.IntN(8) {
	case 0:
		key += w.lanes
	case 1:
		key = rand.IntN(key + 1)
	}
	return key, may(key)
}

// job runs the job and reports whether it succeeded. For each interface, one run in 10 fails, one
// in 50 is killed midway, and one in 50 is killed between success and recording the completion.
func (w *jobWorker) job(try *jobAttempt, fence uint64) bool {
	try.fence = fence
	w.note(&try.started)
	w.begun[try.key].Store(true)
	pause(w.t.Context(), rand.N(40*time.Millisecond))
	n := w.runs[try.via].Add(1)
	if n%10 == 1 {
		w.note(&try.failed)
		return false
	}
	dieIf(n%50 == 3)
	w.note(&try.succeeded)
	dieIf(n%50 == 5)
	return true
}

func dieIf(so bool) {
	for so {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
}

func (w *jobWorker) foundMark(try *jobAttempt, owner string, fence uint64) {
	n, err := strconv.ParseInt(owner, 10, 64)
	if err != nil {
		w.t.Fatalf("%v: key %d was reportedly completed by %q, which is not a worker", try.via, try.key, owner)
	}
	try.foundOwner, try.foundFence = n, fence
	w.note(&try.found)
}

func (w *jobWorker) callGo(ctx context.Context, try *jobAttempt, name, key string) {
	if w.client == nil {
		c, err := w.connectApp(ctx, client.WithOwner(w.owner), client.WithTTL(jobTTL))
		if err != nil {
			return // all nodes may be down
		}
		w.client = c
	}
	r, err := w.client.Once(ctx, name, key, func(_ context.Context, l *client.Lock) (err error) {
		if !w.job(try, l.Fence()) {
			err = errors.New("the job failed")
		}
		try.held.Store(l.Valid() == nil)
		return err
	}, client.Wait(jobWait))
	switch {
	case err != nil:
	case r.Ran:
		w.note(&try.marked)
	default:
		w.foundMark(try, r.Mark.Owner, r.Mark.Fence)
	}
}

// callCommand runs a shell under the lock. The shell prints its fencing token, then waits for this
// process's job and exits with its result. coordd is killed together with this process.
func (w *jobWorker) callCommand(_ context.Context, try *jobAttempt, name, key string) {
	const failure = 42
	cmd := exec.Command(w.Binary, "lock", "run", name, "--once", key, "--owner", w.owner, "--ttl", jobTTL.String(),
		"--wait", jobWait.String(), "--nats-url", w.URLs, "--", "sh", "-c", `echo $COORDD_FENCE; read code && exit $code`)
	p := startProcess(w.t, withLogin(cmd, w.Profile, w.Profile.App))
	ran := p.out.Scan()
	if ran {
		fence, err := strconv.ParseUint(p.out.Text(), 10, 64)
		if err != nil {
			w.t.Fatal(err)
		}
		code := failure
		if w.job(try, fence) {
			code = 0
		}
		fmt.Fprintln(p.in, code)
	}
	switch err := p.wait(); {
	case err != nil:
		try.held.Store(p.proc.ExitCode() == failure)
	case ran:
		w.note(&try.marked)
	default:
		_, rest, output := strings.Cut(p.err.String(), "done by ")
		if !output {
			w.t.Fatalf("key %s: lock run exited with 0 without running the job, and printed %q", key, p.err)
		}
		owner, _, _ := strings.Cut(rest, " ")
		w.foundMark(try, owner, 0)
	}
}

func (w *jobWorker) callHTTP(ctx context.Context, try *jobAttempt, name, key string) {
	var r struct {
		httpHeld
		State string
		Mark  struct {
			Owner string
			Fence uint64 `json:"fence,string"`
		}
	}
	path := "/jobs/" + name
	params := url.Values{"key": {key}, "ttl": {jobTTL.String()}, "wait": {jobWait.String()}, "owner": {w.owner}}
	sent, err := w.web.request(ctx, jobWait, http.MethodPost, path, params, http.Header{"Idempotency-Key": {cryptorand.Text()}}, &r)
	if err != nil {
		return
	}
	if r.State == "DONE" {
		w.foundMark(try, r.Mark.Owner, r.Mark.Fence)
		return
	}
	h := &httpHold{c: w.web, path: path, token: r.Token, fence: r.Fence}
	if err := h.trust(sent, r.ExpiresIn); err != nil {
		w.t.Fatal(err)
	}
	// The request waited, or the response was late.
	if h.Valid() != nil && (h.renew(ctx) != nil || h.Valid() != nil) {
		return
	}
	well := w.job(try, h.fence)
	try.held.Store(h.Valid() == nil)
	if !well {
		_ = h.Unlock(ctx) // otherwise the TTL releases it
	} else if _, err := w.web.request(ctx, 0, http.MethodPost, path+"/done", url.Values{"key": {key}}, h.header(), &r); err == nil {
		w.note(&try.marked)
	}
}
