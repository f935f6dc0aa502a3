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
	c.Configure(testenv.ChartTimeouts...)
	c.start(c.Members...)
	lost := c.Others(c.waitLeader(nil))[0]
	rest := c.Others(lost)
	transport := newHTTPTransport(c.Profile)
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

	lost.Terminate(t)
	testenv.Eventually(t, lost.Name+" to be replaced", func() bool {
		// Times out because the node is not running.
		_, _ = c.coordd("member", "replace", lost.Name, "--force", "--timeout", "1s", "--nats-url", c.NATSURLs())
		out, err := c.operate("member", "ls")
		return err == nil && strings.Contains(string(out), "learner")
	})
	withPeers := slices.Clone(lost.Flags)
	lost.JoinAt(rest[0].PeerAddress())
	withJoin := lost.Flags
	const reason = "is too old for this cluster"
	for _, r := range releasesSince(firstRelease) {
		bin := r.binary(t)
		for _, lost.Flags = range [][]string{withPeers, withJoin} {
			r.adapt(lost)
			testenv.Must(t, errors.Join(os.RemoveAll(lost.DataDir), lost.LaunchBinary(bin)))
			testenv.Eventually(t, r.Version+" to log the reason", func() bool { return strings.Contains(lost.Output(), reason) })
			if form := acquire(); form != newTokenForm {
				t.Errorf("with a rejected %s node, a token has form %d", r.Version, form)
			}
			testenv.Eventually(t, "status to show the reason", func() bool {
				// The exit code reflects the missing member.
				out, _ := c.coordd("status", "--nats-url", c.NATSURLs())
				return strings.Contains(string(out), reason)
			})
			lost.Terminate(t)
		}
	}
	if !strings.Contains(rest[0].Output()+rest[1].Output(), reason) {
		t.Error("the leader did not log the reason")
	}

	lost.Flags = withPeers
	testenv.Must(t, os.RemoveAll(lost.DataDir))
	c.start(lost)
	c.expectVoters("n1", "n2", "n3")
}
