//go:build e2e

package e2e

import (
	"errors"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestUpgradeRejectsOldNodes replaces a member of a new cluster, which starts finished. The cluster
// must serve HTTP locks meanwhile, and reject each earlier release, with --peers and with --join.
func TestUpgradeRejectsOldNodes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildBinary(t), 3)
	c.configure(testenv.ChartTimeouts...)
	c.start(c.nodes...)
	lost := c.others(c.waitLeader(nil))[0]
	rest := c.others(lost)
	transport := newHTTPTransport(c.profile)
	defer transport.CloseIdleConnections()
	web := &httpClient{http: &http.Client{Transport: transport}, nodes: rest, retries: new(atomic.Int64)}
	acquire := func() (form int32) {
		ctx, cancel := bounded()
		defer cancel()
		h, err := web.lock(ctx, "gate", "holder", upgradeTTL, 0)
		testenv.Must(t, err)
		testenv.Must(t, h.Unlock(ctx))
		return tokenForm(h.token)
	}
	testenv.Eventually(t, "a token of the new form", func() bool { return acquire() == newTokenForm })

	lost.terminate(t)
	testenv.Eventually(t, lost.name+" to be replaced", func() bool {
		// Times out because the node is not running.
		_, _ = c.coordd("member", "replace", lost.name, "--force", "--timeout", "1s", "--nats-url", c.urls())
		out, err := c.operate("member", "ls")
		return err == nil && strings.Contains(string(out), "learner")
	})
	withPeers := slices.Clone(lost.args)
	lost.joinAt(rest[0].peerAddress())
	withJoin := lost.args
	const reason = "is too old for this cluster"
	for _, r := range releasesSince(firstRelease) {
		bin := r.binary(t)
		for _, lost.args = range [][]string{withPeers, withJoin} {
			r.adapt(lost)
			testenv.Must(t, errors.Join(os.RemoveAll(lost.dataDir), lost.start(bin)))
			testenv.Eventually(t, r.Version+" to log the reason", func() bool { return strings.Contains(lost.logOutput(), reason) })
			if form := acquire(); form != newTokenForm {
				t.Errorf("with a rejected %s node, a token has form %d", r.Version, form)
			}
			testenv.Eventually(t, "status to show the reason", func() bool {
				// The exit code reflects the missing member.
				out, _ := c.coordd("status", "--nats-url", c.urls())
				return strings.Contains(string(out), reason)
			})
			lost.terminate(t)
		}
	}
	if !strings.Contains(rest[0].logOutput()+rest[1].logOutput(), reason) {
		t.Error("the leader did not log the reason")
	}

	lost.args = withPeers
	testenv.Must(t, os.RemoveAll(lost.dataDir))
	c.start(lost)
	c.expectVoters("n1", "n2", "n3")
}
