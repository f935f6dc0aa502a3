//go:build unix

package kubelock_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/tools/leaderelection"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
	"github.com/coordd/coordd/pkg/client/kubelock"
)

const (
	shortLease = 3 * time.Second
	doneLimit  = 250 * time.Millisecond
)

// childConfig configures the test binary as a candidate.
type childConfig struct {
	Profile        *testenv.Profile
	NATS, Resource string
	Lease          time.Duration
	AfterPause     string // "Err" or "Done": what the leader uses first; empty for no pause
}

// connect logs in as the profile's ordinary user.
func (cfg childConfig) connect(ctx context.Context) (*client.Client, error) {
	return client.Connect(ctx, cfg.NATS, client.WithNATSOptions(natstest.Options(cfg.Profile, cfg.Profile.App)...))
}

// report is a line of the child's output.
type report struct {
	Token uint64

	Lost           bool      // the context reported the loss
	At             time.Time // when the child detected the loss
	RejectedLocal  bool      // fence.Transport did not send the write
	RejectedRemote bool      // the resource rejected the bare token
}

func TestMain(m *testing.M) {
	if text := os.Getenv("KUBELOCK_CHILD"); text != "" {
		var cfg childConfig
		check(json.Unmarshal([]byte(text), &cfg))
		runChild(cfg)
		return
	}
	os.Exit(m.Run())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// runChild never closes its client, so only the adapter can release the lock.
func runChild(cfg childConfig) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c, err := cfg.connect(ctx)
	check(err)
	lock, err := kubelock.New(c, election, "child")
	check(err)
	leaderelection.RunOrDie(ctx, config{Lock: lock, ReleaseOnCancel: true,
		LeaseDuration: cfg.Lease, RenewDeadline: cfg.Lease * 2 / 3, RetryPeriod: 500 * time.Millisecond,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(ctx context.Context) {
				ctx, cancel := lock.Context(ctx)
				defer cancel()
				lead(ctx, cfg)
			},
			OnStoppedLeading: func() {},
		}})
	<-ctx.Done()
}

func lead(ctx context.Context, cfg childConfig) {
	emit := func(r report) {
		line, err := json.Marshal(r)
		check(err)
		fmt.Printf("report %s\n", line)
	}
	r, done := report{Token: token(ctx)}, ctx.Done()
	check(write(cfg.Resource, fence.Exclusive(r.Token)))
	emit(r)
	if cfg.AfterPause == "" {
		return
	}

	// The process stops itself, so that the check is its first action after the pause. The loop
	// covers the time until the signal takes effect.
	start := time.Now()
	check(syscall.Kill(os.Getpid(), syscall.SIGSTOP))
	for time.Since(start) < cfg.Lease {
	}
	if cfg.AfterPause == "Err" {
		r.Lost = ctx.Err() != nil
	} else {
		<-done
		r.Lost = true
	}
	r.At = time.Now()
	r.RejectedLocal = errors.Is(fence.Validate(fence.FromContext(ctx)), fence.ErrStale) && write(cfg.Resource, fence.FromContext(ctx)) != nil
	r.RejectedRemote = errors.Is(write(cfg.Resource, fence.Exclusive(r.Token)), fence.ErrStale)
	emit(r)
}

func write(url string, hold fence.Hold) error {
	resp, err := (&http.Client{Transport: &fence.Transport{Hold: hold}}).Post(url, "text/plain", nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return fence.CheckResponse(resp)
}

// scenario is a real node, a fenced resource, a leader in a child process, and a successor.
type scenario struct {
	t         *testing.T
	resource  string
	writes    atomic.Int64 // accepted by the resource
	child     *testenv.Process
	token     uint64 // of the child
	successor *candidate
}

func startScenario(t *testing.T, cfg childConfig) *scenario {
	s := &scenario{t: t}
	cfg.Profile = testenv.DefaultProfile(t)
	cfg.NATS = testenv.StartCluster(t, testenv.Binary(t), cfg.Profile, 1).NATSURLs()
	resource := httptest.NewServer(new(fence.Gate).Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { s.writes.Add(1) })))
	t.Cleanup(resource.Close)
	s.resource = resource.URL

	cfg.Resource = resource.URL
	text, err := json.Marshal(cfg)
	testenv.Must(t, err)
	cmd := exec.Command(os.Args[0])
	// With one thread, no timer runs in parallel with the first check.
	cmd.Env = append(os.Environ(), "KUBELOCK_CHILD="+string(text), "GOMAXPROCS=1")
	s.child = testenv.Start(t, cmd)
	testenv.Eventually(t, "the child to lead", func() bool { return len(s.reports()) > 0 })
	s.token = s.reports()[0].Token

	c, err := cfg.connect(t.Context())
	testenv.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	s.successor = campaign(t, newLock(t, c, "successor"), func(c *config) { c.RetryPeriod = 200 * time.Millisecond })
	return s
}

func (s *scenario) reports() (all []report) {
	for line := range strings.Lines(s.child.Output()) {
		if text, ok := strings.CutPrefix(line, "report "); ok && strings.HasSuffix(text, "\n") {
			var r report
			testenv.Must(s.t, json.Unmarshal([]byte(text), &r))
			all = append(all, r)
		}
	}
	return all
}

// takeOver waits for the successor's election and makes its first write.
func (s *scenario) takeOver() {
	s.t.Helper()
	ctx := s.successor.elected()
	if token(ctx) <= s.token {
		s.t.Fatalf("token %d follows token %d", token(ctx), s.token)
	}
	testenv.Must(s.t, write(s.resource, fence.FromContext(ctx)))
}

func TestProcessHandsOverOnSIGTERM(t *testing.T) {
	s := startScenario(t, childConfig{Lease: longLease})
	s.successor.follows("child")
	testenv.Must(t, s.child.Stop())
	s.takeOver()
}

func TestProcessIsReplacedAfterSIGKILL(t *testing.T) {
	s := startScenario(t, childConfig{Lease: shortLease})
	s.child.Kill()
	s.takeOver()
}

// pause lets the successor take over from a stopped leader, resumes that leader, and checks that
// it detects the loss and cannot write. pause returns the time from SIGCONT to the detection.
func pause(t *testing.T, afterPause string) time.Duration {
	s := startScenario(t, childConfig{Lease: shortLease, AfterPause: afterPause})
	s.takeOver()
	resumed := time.Now()
	testenv.Eventually(t, "the child's report", func() bool {
		testenv.Must(t, s.child.Signal(syscall.SIGCONT))
		return len(s.reports()) > 1
	})
	r := s.reports()[1]
	if !r.Lost || !r.RejectedLocal || !r.RejectedRemote || s.writes.Load() != 2 {
		t.Fatalf("the child reports %+v; the resource accepted %d writes, want one from each leader", r, s.writes.Load())
	}
	return r.At.Sub(resumed)
}

func TestProcessReportsLossAtFirstCheckAfterPause(t *testing.T) { pause(t, "Err") }

func TestProcessClosesDoneSoonAfterPause(t *testing.T) {
	// A busy machine can delay one attempt. A context that waits for client-go fails all of them.
	for attempt := range 5 {
		var waited time.Duration
		if !t.Run(fmt.Sprint(attempt), func(t *testing.T) { waited = pause(t, "Done") }) {
			return
		}
		t.Logf("Done was closed %v after SIGCONT", waited)
		if waited <= doneLimit {
			return
		}
	}
	t.Errorf("Done was never closed within %v", doneLimit)
}
