//go:build unix

package operator

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/e2e/proxy"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// replica is an operator process.
type replica struct {
	*testenv.Process
	drain io.Closer // Close lets the slow server return
}

func startReplica(t *testing.T, cfg replicaConfig) replica {
	t.Helper()
	text, err := json.Marshal(cfg)
	testenv.Must(t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), replicaVariable+"="+string(text))
	drain, err := cmd.StdinPipe()
	testenv.Must(t, err)
	r := replica{Process: testenv.Start(t, cmd), drain: drain}
	r.await(t, "server started")
	return r
}

func (r replica) await(t *testing.T, output string) {
	t.Helper()
	testenv.Eventually(t, "the output "+output, func() bool { return strings.Contains(r.Output(), output) })
}

type step struct {
	at    int64
	token uint64
}

func (r replica) steps() (all []step) {
	for line := range strings.Lines(r.Output()) {
		var s step
		_, err := fmt.Sscanf(line, stepFormat, new(string), &s.at, &s.token)
		if err == nil {
			all = append(all, s)
		}
	}
	return all
}

// awaitWork waits until both workers run, and returns the reconciler's token.
func (r replica) awaitWork(t *testing.T) (token uint64) {
	t.Helper()
	r.await(t, "step library")
	r.await(t, "step reconciler")
	for _, s := range r.steps() {
		token = max(token, s.token)
	}
	return token
}

// scenario is a real node, a leader that is connected through a proxy, and a waiting successor.
type scenario struct {
	t                 *testing.T
	admin             *client.Client
	link              *proxy.Proxy
	leader, successor replica
	token             uint64 // of the leader
}

func startScenario(t *testing.T, cfg replicaConfig) *scenario {
	t.Helper()
	cfg.Profile = testenv.DefaultProfile(t)
	node := testenv.StartCluster(t, testenv.Binary(t), cfg.Profile, 1).Members[0]
	admin, err := connect(t.Context(), cfg.Profile, cfg.Profile.Operator, node.NATSURL)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = admin.Close() })
	link, err := proxy.Start(proxy.Config{Listen: "127.0.0.1:0", Target: node.NATS})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = link.Close() })
	api := httptest.NewServer(http.NotFoundHandler()) // the controllers watch no Kubernetes resource
	t.Cleanup(api.Close)
	cfg.API = api.URL

	s := &scenario{t: t, admin: admin, link: link}
	cfg.Identity = "leader"
	cfg.NATS = cfg.Profile.NATSURL(link.Addr())
	s.leader = startReplica(t, cfg)
	s.token = s.leader.awaitWork(t)
	cfg.Identity = "successor"
	cfg.NATS = node.NATSURL
	s.successor = startReplica(t, cfg)
	return s
}

func (s *scenario) partition() { s.link.Set(proxy.Fault{Hold: true}) }

func (s *scenario) beginShutdown() {
	s.t.Helper()
	testenv.Must(s.t, s.leader.Signal(syscall.SIGTERM))
	s.leader.await(s.t, "server draining")
}

func (s *scenario) wantExit(want int) {
	s.t.Helper()
	testenv.Eventually(s.t, "the leader to exit", func() bool { return !s.leader.Running() })
	if code := s.leader.ExitCode(); code != want {
		s.t.Errorf("the leader exited with code %d, want %d", code, want)
	}
}

// wantHandover checks that all the leader's work ended before the successor's work started.
func (s *scenario) wantHandover(exitCode int) {
	s.t.Helper()
	s.wantExit(exitCode)
	if token := s.successor.awaitWork(s.t); token <= s.token {
		s.t.Errorf("the successor reconciles with token %d, want more than %d", token, s.token)
	}
	steps := s.leader.steps()
	gap := time.Duration(s.successor.steps()[0].at - steps[len(steps)-1].at)
	if gap <= 0 {
		s.t.Fatalf("both replicas worked for %v, want no overlap", -gap)
	}
	s.t.Logf("the leader's work ended %v before the successor's work started", gap)
}

func TestPartitionedLeaderStopsBeforeSuccessorStarts(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]replicaConfig{"Recipe": {}, "WithoutOnLoss": {WithoutOnLoss: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startScenario(t, cfg)
			s.partition()
			s.wantHandover(1)
		})
	}
}

// A manager that is shutting down ignores client-go's report of the loss.
func TestPartitionDuringShutdownStopsLeader(t *testing.T) {
	t.Parallel()
	s := startScenario(t, replicaConfig{})
	s.beginShutdown()
	s.partition()
	s.wantHandover(1)
}

func TestForcedReleaseStopsLeader(t *testing.T) {
	t.Parallel()
	s := startScenario(t, replicaConfig{})
	request := &coorddv1.LockForceReleaseRequest{Fence: s.token, Reason: "test"}
	_, err := s.admin.Operator().ForceRelease(t.Context(), election, request)
	testenv.Must(t, err)
	s.wantHandover(1)
}

func TestShutdownKeepsLockUntilWorkEnds(t *testing.T) {
	t.Parallel()
	s := startScenario(t, replicaConfig{})
	holder := func() uint64 {
		leader, err := s.admin.Election(election).Leader(t.Context())
		testenv.Must(t, err)
		return leader.Fence
	}
	s.beginShutdown()
	if token := holder(); token != s.token {
		t.Errorf("Leader returned token %d during the shutdown, want %d", token, s.token)
	}
	testenv.Must(t, s.leader.drain.Close())
	s.wantExit(0)
	if token := holder(); token == s.token {
		t.Errorf("Leader returned token %d after the shutdown, want that lock released", token)
	}
	s.wantHandover(0)
}

// Without OnLoss, the resumed process runs until RenewDeadline, so only fenced can stop its work.
func TestPausedLeaderStartsNoReconcile(t *testing.T) {
	t.Parallel()
	s := startScenario(t, replicaConfig{WithoutOnLoss: true})
	testenv.Must(t, s.leader.Signal(syscall.SIGSTOP))
	s.successor.awaitWork(t)
	before := strings.Count(s.leader.Output(), "step reconciler")
	testenv.Must(t, s.leader.Signal(syscall.SIGCONT))
	s.wantExit(1)
	if late := strings.Count(s.leader.Output(), "step reconciler") - before; late > 1 {
		t.Errorf("the leader reconciled %d times after the pause, want at most the call in flight", late)
	}
}
