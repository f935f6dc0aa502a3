//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// divergingName is an owner that a node applies in upper case after makeDiverge.
const divergingName = "applied-differently"

// buildHashing returns a binary that hashes its state every second.
func buildHashing(t *testing.T) string {
	t.Helper()
	return buildBinary(t, "-tags=e2e")
}

// makeDiverge takes effect at the node's next start.
func makeDiverge(nd *node) {
	nd.Env = append(nd.Env, "COORDD_E2E_DIVERGE="+divergingName)
	nd.MayDiverge = true
}

func (c *cluster) sendDivergingCommand() {
	c.t.Helper()
	c.must(c.coordd("lock", "run", "x", "--owner", divergingName, "--nats-url", c.NATSURLs(), "--timeout", "60s", "--", "true"))
}

// expectReplicas waits until each node has compared a state that is newer than the current one.
// The nodes must run a binary from buildHashing.
func (c *cluster) expectReplicas(want string, nodes ...*node) {
	c.t.Helper()
	var since uint64
	for _, nd := range nodes {
		testenv.Must(c.t, testenv.Poll("the comparison on "+nd.Name, func() error {
			// An idle cluster appends an entry only once a minute.
			if _, err := c.operate("id", "next", "--format", "uuid"); err != nil {
				return err
			}
			st, err := queryStatus(nd)
			if since == 0 {
				since = st.AppliedIndex
			}
			if err == nil && (st.Replica.Result != want || st.Replica.Index < since) {
				return fmt.Errorf("status returned %+v, want %q at index %d or later", st.Replica, want, since)
			}
			return err
		}))
	}
}

// expectMajorityReads verifies that reads through a diverged follower return the majority's state.
func (c *cluster) expectMajorityReads(mutant *node) {
	c.t.Helper()
	read := func(args ...string) string {
		out, err := c.coordd(append(args, "--nats-url", mutant.NATSURL, "--timeout", "60s")...)
		c.must(out, err)
		return string(out)
	}
	if out := read("status"); !strings.Contains(out, "follower,diverged") {
		c.t.Errorf("status printed\n%s\nwant a diverged follower", out)
	}
	// The diverged member knows this lock under another name.
	for _, flag := range []string{"--stale", "--any-node"} {
		out := read("lock", "run", divergingName, "--nats-url", c.NATSURLs(), "--", mutant.Binary, "lock", "list", flag)
		if strings.Contains(out, strings.ToUpper(divergingName)) {
			c.t.Errorf("lock list %s printed\n%s\nwant the majority's state", flag, out)
		}
	}
}

func TestEndToEndRestartDoesNotHideDivergedReplica(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildHashing(t), 3)
	c.Configure(testenv.ChartTimeouts...)
	for _, nd := range c.Members {
		nd.Env = append(nd.Env, "COORDD_E2E_HASH_INTERVAL=15s") // members keep three hashes
	}
	mutant := c.Members[0]
	makeDiverge(mutant)
	c.start(c.Members...)
	c.lead(c.Members[1])
	c.sendDivergingCommand()
	c.expectReplicas("differs", mutant)
	c.expectReplicas("agrees", c.Others(mutant)...)

	// The restarted member computes no hash, as if its snapshot were newer than the last one.
	mutant.Terminate(t)
	mutant.Env = append(mutant.Env, "COORDD_E2E_HASH_INTERVAL=1000h")
	c.start(mutant)
	testenv.Must(t, testenv.Poll("the comparison after the restart", func() error {
		st, err := queryStatus(mutant)
		if err == nil && st.Replica.Result != "differs" {
			return fmt.Errorf("status returned %+v, want \"differs\"", st.Replica)
		}
		return err
	}))
	c.lead(mutant)
	c.waitLeader(mutant)
}

func TestEndToEndDivergedReplicaIsReported(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, buildHashing(t), 3)
			c.Configure(testenv.ChartTimeouts...)
			mutant := c.Members[0]
			intact := c.Others(mutant)
			makeDiverge(mutant)
			c.start(c.Members...)
			c.expectReplicas("agrees", c.Members...)
			c.lead(map[string]*node{"leader": mutant, "follower": intact[0]}[role])

			c.sendDivergingCommand()
			c.expectReplicas("differs", mutant)
			c.expectReplicas("agrees", intact...)
			c.waitLeader(mutant)
			out, err := c.operate("check", "cluster")
			want := regexp.MustCompile(`(?m)^replicas +fail +the state of n1 differs from the majority's at index \d+$`)
			if err == nil || !want.Match(out) {
				t.Errorf("check cluster returned %v and printed\n%s\nwant a failure that matches %s", err, out, want)
			}
			if got := mutant.Metric(`coordd_replica_comparison{result="differs"}`); got != 1 {
				t.Errorf("the metric of the diverged member is %v, want 1", got)
			}

			c.expectMajorityReads(mutant)

			// The member keeps voting, and hands over whenever it becomes the leader.
			const handover = "transferring leadership to a member with the majority's state"
			before := strings.Count(mutant.Output(), handover)
			c.lead(mutant)
			testenv.Eventually(t, "another handover", func() bool { return strings.Count(mutant.Output(), handover) > before })
			c.waitLeader(mutant)
			if log := mutant.Output(); strings.Contains(log, "leadership transfer failed") && strings.Contains(log, "context canceled") {
				t.Errorf("the handover logged a failure, want none:\n%s", log)
			}

			// The remedy of `check cluster` works.
			mutant.Terminate(t)
			mutant.Env = nil
			c.join(mutant, true)
			c.expectReplicas("agrees", c.Members...)
			c.must(c.operate("check", "cluster"))
		})
	}
}
