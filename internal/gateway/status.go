package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/pkg/client"
)

// clusterStatus queries all nodes and responds with the document of coordd status. It needs no
// leader.
func clusterStatus(c *call) error {
	nodes, err := c.operator().Nodes(c.ctx)
	if err != nil {
		return err
	}
	st := document.NewStatus(nodes)
	st.LastSeen = c.g.cfg.LastSeen
	body, err := json.Marshal(st)
	if err != nil {
		return err
	}
	c.wrote = true
	writeJSON(c.w, 200, body)
	return nil
}

// healthExample describes health.Document for OpenAPI.
var healthExample = object{
	"state": "", "summary": "", "leader": "", "voters": 0, "usable_voters": 0, "quorum": 0,
	"failure_tolerance": nullable{0},
	"unhealthy":         []any{""},
	"problems":          []any{object{"member": "", "code": "", "text": "", "advice": "", "command": ""}},
}

// nodeTimeout is the timeout for a status request to one node.
const nodeTimeout = 2 * time.Second

func nodeStatus(
	op *client.Operator, ctx context.Context, name string, _ *coorddv1.StatusRequest,
) (*coorddv1.NodeStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	st, err := op.Node(ctx, name)
	if errors.Is(err, client.ErrNoLeader) {
		return nil, reject(coorddv1.CodeNotFound, "no response from node %q", name)
	}
	return st, err
}

// activityTimeout limits the wait for other nodes, which may be down.
const activityTimeout = time.Second

// activity responds with the cluster's recent activity. It queries all nodes, because a node has
// gaps for the time during which it was stopped or partitioned.
func activity(c *call) error {
	own, err := c.operator().Activity(c.ctx, c.g.cfg.Node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.ctx, activityTimeout)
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

// mergeActivity combines the samples of all nodes, up to this node's latest sample.
func mergeActivity(own *coorddv1.Activity, others []*coorddv1.Activity) *coorddv1.Activity {
	merged := &coorddv1.Activity{Step: own.GetStep()}
	step := own.GetStep().AsDuration()
	if step <= 0 {
		return merged
	}
	steps, maxSamples := make(map[int64][]*coorddv1.ActivitySample), 0
	for _, node := range append([]*coorddv1.Activity{own}, others...) {
		maxSamples = max(maxSamples, len(node.GetSamples()))
		for _, s := range node.GetSamples() {
			n := s.GetAt().AsTime().UnixNano() / int64(step)
			steps[n] = append(steps[n], s)
		}
	}
	order := slices.Sorted(maps.Keys(steps))
	if local := own.GetSamples(); len(local) > 0 { // another node's clock may be ahead
		last, _ := slices.BinarySearch(order, local[len(local)-1].GetAt().AsTime().UnixNano()/int64(step))
		order = order[:last+1]
	}
	for _, n := range order[max(0, len(order)-maxSamples):] {
		merged.Samples = append(merged.Samples, mergeSamples(steps[n]))
	}
	return merged
}

// mergeSamples combines the nodes' samples of one step. It keeps the highest latency and the median
// rate, because a node counts nothing while it is disconnected, and too much while it catches up.
func mergeSamples(all []*coorddv1.ActivitySample) *coorddv1.ActivitySample {
	slowest := slices.MaxFunc(all, func(a, b *coorddv1.ActivitySample) int {
		return cmp.Compare(a.GetCommitP99().AsDuration(), b.GetCommitP99().AsDuration())
	})
	var rates []float64
	for _, s := range all {
		missed := s.GetLocksPerS() == 0 && s.GetCommitP99().AsDuration() == 0 && slowest.GetCommitP99().AsDuration() > 0
		if !missed {
			rates = append(rates, s.GetLocksPerS())
		}
	}
	slices.Sort(rates)
	return &coorddv1.ActivitySample{At: all[0].GetAt(), LocksPerS: rates[(len(rates)-1)/2],
		CommitP50: slowest.GetCommitP50(), CommitP99: slowest.GetCommitP99()}
}
