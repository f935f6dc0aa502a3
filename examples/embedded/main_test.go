package main

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// runMain makes the test binary run the service, which saves a second build.
const runMain = "EMBEDDED_RUN_MAIN"

func TestMain(m *testing.M) {
	if os.Getenv(runMain) != "" {
		main()
		return
	}
	m.Run()
}

// replica is one process of the service.
type replica struct {
	*testenv.Process
	name, addr, dir, peers string
}

func (r *replica) start(t *testing.T) {
	t.Helper()
	self, err := os.Executable()
	testenv.Must(t, err)
	// The default election timeout is too short for a busy machine.
	cmd := exec.Command(self, "-name", r.name, "-listen", r.addr, "-peers", r.peers, "-set", "election-timeout-min=500ms")
	cmd.Dir, cmd.Env = r.dir, append(os.Environ(), runMain+"=1")
	r.Process = testenv.Start(t, cmd)
}

// await polls a path until the response is 200 and accepted, and returns its body.
func (r *replica) await(t *testing.T, path string, accept func(body string) bool) (body string) {
	t.Helper()
	testenv.Must(t, testenv.Poll(path+" of "+r.name, func() error {
		var code int
		if code, body = testenv.Get("http://" + r.addr + path); code != http.StatusOK || !accept(strings.TrimSpace(body)) {
			return fmt.Errorf("%d %.500s\n%s", code, body, r.Tail())
		}
		return nil
	}))
	return strings.TrimSpace(body)
}

// lock acquires and releases the lock of an order, and returns the fencing token.
func (r *replica) lock(t *testing.T, order string) (fence uint64) {
	t.Helper()
	testenv.Must(t, testenv.Poll("a lock from "+r.name, func() error {
		resp, err := (&http.Client{Timeout: testenv.Timeout}).Post("http://"+r.addr+"/orders/"+order, "", nil)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		_, err = fmt.Fscanf(resp.Body, "fencing token %d", &fence)
		return err
	}))
	return fence
}

func anything(string) bool { return true }

func TestServiceSurvivesLeaderKill(t *testing.T) {
	addrs := testenv.Addresses(t, 6)
	peers := fmt.Sprintf("a=%s,b=%s,c=%s", addrs[3], addrs[4], addrs[5])
	replicas := make(map[string]*replica)
	for i, name := range []string{"a", "b", "c"} {
		replicas[name] = &replica{name: name, addr: addrs[i], dir: t.TempDir(), peers: peers}
		replicas[name].start(t)
	}
	for _, r := range replicas {
		testenv.Must(t, testenv.WaitReady(r.addr+"/coordd", r.Process))
	}
	// Move the Raft leadership to the elected copy, so that one kill removes both leaders.
	leader := replicas[replicas["a"].await(t, "/leader", anything)]
	leader.await(t, "/metrics", func(body string) bool {
		resp, err := http.Post("http://"+leader.addr+"/coordd/api/v1/leader/transfer", "application/json", strings.NewReader(`{"to":"`+leader.name+`"}`))
		testenv.Must(t, err)
		resp.Body.Close()
		return strings.Contains(body, "\ncoordd_is_leader 1\n")
	})
	before := leader.lock(t, "1")

	leader.Kill()
	var successor string
	for _, r := range replicas {
		if r == leader {
			continue
		}
		after := r.lock(t, "1")
		if after <= before {
			t.Errorf("fencing token %d from %s follows %d", after, r.name, before)
		}
		before = after
		successor = r.await(t, "/leader", func(name string) bool { return name != leader.name })
	}
	testenv.Eventually(t, successor+" to log its election", func() bool { return strings.Contains(replicas[successor].Output(), "elected: fence=") })

	leader.start(t)
	if after := leader.lock(t, "1"); after <= before {
		t.Errorf("fencing token %d after the restart follows %d", after, before)
	}
	if err := replicas[successor].Stop(); err != nil {
		t.Errorf("graceful stop: %v\n%s", err, replicas[successor].Tail())
	}
}
