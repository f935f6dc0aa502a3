//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

var flagOutage = flag.Duration("standby.outage", 5*time.Second, "how long the whole cluster is down")

// Three standbys survive an outage of all nodes and then lead one at a time. Two queue before the
// outage; the third starts while no server is reachable.
func TestEndToEndStandbys(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildBinary(t), 3)
	c.start(c.Members...)
	// The sessions must expire during the outage. A long outage uses the default TTL and timeout.
	ttl, timeout := min(*flagOutage*4/5, 15*time.Second), min(*flagOutage/5, 5*time.Second)
	start := func(owner string, args ...string) *testenv.Process {
		flags := []string{"--owner", owner, "--nats-url", c.NATSURLs(), "--ttl", ttl.String(), "--timeout", timeout.String()}
		cmd := exec.Command(c.bin, slices.Concat(args[:3], flags, args[3:])...)
		return testenv.Start(t, withLogin(cmd, c.Profile, c.Profile.App))
	}
	cl, err := c.connectApp(t.Context())
	testenv.Must(t, err)
	defer cl.Close()
	standbys := map[string]*testenv.Process{}
	// settled waits for one holder and a queue of the given length, and returns the holder.
	settled := func(waiting int, accept func(owner string) bool) (owner string) {
		t.Helper()
		testenv.Must(t, testenv.Poll("one leader", func() error {
			for name, p := range standbys {
				if !p.Running() {
					t.Fatalf("standby %s exited with %d: %s", name, p.ExitCode(), p.Output())
				}
			}
			l, err := cl.LockInfo(t.Context(), "scheduler")
			if err != nil || len(l.Holders) != 1 || l.Waiting != waiting || !accept(l.Holders[0].Owner) {
				return fmt.Errorf("%+v, %v", l, err)
			}
			owner = l.Holders[0].Owner
			return nil
		}))
		return owner
	}
	isFirst := func(owner string) bool { return owner == "first" }
	first := start("first", "election", "campaign", "scheduler")
	settled(0, isFirst)
	work := []string{"--", "sh", "-c", "echo leading; exec sleep 3600"}
	standbys["a"] = start("a", append([]string{"election", "campaign", "scheduler"}, work...)...)
	standbys["b"] = start("b", append([]string{"lock", "run", "scheduler", "--wait", "forever"}, work...)...)
	settled(2, isFirst)

	for _, nd := range c.Members {
		nd.Kill()
	}
	standbys["c"] = start("c", append([]string{"lock", "run", "scheduler", "--wait", "1h"}, work...)...)
	pause(t.Context(), *flagOutage)
	_ = first.Wait() // the exit code is checked next
	if code := first.ExitCode(); code != 4 {
		t.Errorf("the old leader exited with %d, want 4: %s", code, first.Output())
	}
	c.start(c.Members...)

	leads := func(owner string) bool {
		return standbys[owner] != nil && strings.Contains(standbys[owner].Output(), "leading")
	}
	for len(standbys) > 0 {
		owner := settled(len(standbys)-1, leads)
		leader := standbys[owner]
		delete(standbys, owner)
		for other := range standbys {
			if leads(other) {
				t.Fatalf("%s and %s both lead", owner, other)
			}
		}
		if n := strings.Count(leader.Output(), "still waiting"); n != 1 {
			t.Errorf("%s reported the outage %d times, want once: %s", owner, n, leader.Output())
		}
		testenv.Must(t, leader.Signal(syscall.SIGTERM))
		_ = leader.Wait()
		if code := leader.ExitCode(); code != 128+int(syscall.SIGTERM) {
			t.Errorf("%s exited with %d: %s", owner, code, leader.Output())
		}
	}
}
