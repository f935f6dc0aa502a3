package cli

import (
	"context"
	"fmt"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// leaderProbeTimeout outlasts a normal election.
const leaderProbeTimeout = 3 * time.Second

// probeLeader describes the cluster's availability to a user that may not read node status. The
// probe uses only reads in the user's namespace.
func (c *clientFlags) probeLeader(ctx context.Context, cl *client.Client) string {
	timeout := min(c.timeout/2, leaderProbeTimeout)
	var reply coorddv1.LockListReply
	list := func(v *verb.Spec) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return cl.Operator().Ask(ctx, v.Name, "", &coorddv1.LockListRequest{PageSize: 1}, &reply)
	}
	err := list(verb.LockList)
	if err == nil {
		return "the cluster has a leader and a quorum"
	}
	if !noLeaderResponded(err) {
		return "`coordd check --http-url URL` needs no permission, and shows whether a node has a leader"
	}
	timeoutText := fmt.Sprintf("no leader responded within %v", timeout)
	err = list(verb.StaleLockList)
	age := reply.GetAge().AsDuration()
	if err != nil || age < timeout {
		return timeoutText
	}
	return fmt.Sprintf(
		"%s, and a node has had no leader for at least %v: the cluster has no quorum, or that node is partitioned",
		timeoutText, age.Truncate(100*time.Millisecond))
}
