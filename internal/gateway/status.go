package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/pkg/client"
)

// clusterStatus queries all nodes and responds with the document of coordd status. It needs no
// leader.
func clusterStatus(c *call) error {
	nodes, err := c.operator().Nodes(c.ctx)
	if err != nil {
		return err
	}
	body, err := json.Marshal(document.NewStatus(nodes))
	if err != nil {
		return err
	}
	c.wrote = true
	writeJSON(c.w, 200, body)
	return nil
}

// nodeTimeout is the timeout for a status request to one node.
const nodeTimeout = 2 * time.Second

func nodeStatus(op *client.Operator, ctx context.Context, name string, _ *coorddv1.StatusRequest) (*coorddv1.NodeStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	st, err := op.Node(ctx, name)
	if errors.Is(err, client.ErrNoLeader) {
		return nil, reject(coorddv1.CodeNotFound, "no response from node %q", name)
	}
	return st, err
}

// activity responds with the cluster's recent activity. It queries all nodes because, although
// every node counts locks, each node records commit latency only while it is the leader.
func activity(c *call) error {
	own, err := c.operator().Activity(c.ctx, c.g.cfg.Node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.ctx, nodeTimeout) // other nodes may be down
	defer cancel()
	all := make([]*coorddv1.Activity, len(own.GetActive()))
	var wg sync.WaitGroup
	for i, name := range own.GetActive() {
		if name != own.GetName() {
			wg.Go(func() {
				if st, err := c.operator().Activity(ctx, name); err == nil {
					all[i] = st.GetActivity()
				}
			})
		}
	}
	wg.Wait()
	return c.respondMessage(mergeActivity(own.GetActivity(), all))
}

// mergeActivity merges the commit latencies of other nodes into own, keeping the highest.
func mergeActivity(own *coorddv1.Activity, others []*coorddv1.Activity) *coorddv1.Activity {
	if own == nil {
		return new(coorddv1.Activity)
	}
	step := own.GetStep().AsDuration()
	at := make(map[time.Time]*coorddv1.ActivitySample)
	for _, s := range own.GetSamples() {
		at[s.GetAt().AsTime().Truncate(step)] = s
	}
	for _, other := range others {
		for _, s := range other.GetSamples() {
			if mine := at[s.GetAt().AsTime().Truncate(step)]; mine != nil && s.GetCommitP99().AsDuration() > mine.GetCommitP99().AsDuration() {
				mine.CommitP50, mine.CommitP99 = s.GetCommitP50(), s.GetCommitP99()
			}
		}
	}
	return own
}
