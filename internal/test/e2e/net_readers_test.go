//go:build net

package e2e

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/encoding/protojson"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/e2e/models"
)

// pollReadsAt reads from one node, leader or follower. Unlike pkg/client, it never falls back to
// the leader, so it keeps querying an impaired node.
func (r *netRun) pollReadsAt(ctx context.Context, nd *node, id int) {
	nc, err := nats.Connect(nd.NATSURL, nats.IgnoreDiscoveredServers(), nats.MaxReconnects(-1), nats.ReconnectWait(netPace), nats.RetryOnFailedConnect(true))
	if err != nil {
		r.t.Error(err)
		return
	}
	defer nc.Close()
	served, rejected := 0, 0
	for ; ctx.Err() == nil; pause(ctx, netPace) {
		name, call := r.pick(), r.hist.Now()
		msg, err := nc.Request(subjects.Client("default", "any.lock.get", name), []byte("{}"), time.Second)
		if err != nil {
			continue
		}
		if msg.Header.Get(coorddv1.ErrorCodeHeader) != "" {
			rejected++
			continue
		}
		var reply coorddv1.LockGetReply
		if err := protojson.Unmarshal(msg.Data, &reply); err != nil {
			r.t.Error(err)
			return
		}
		op := models.Op{Kind: models.Read, Name: name}
		for _, h := range reply.GetLock().GetHolders() {
			op.Holds = append(op.Holds, models.Hold{Name: name, Fence: h.GetFence(), Count: int(h.GetCount())})
		}
		r.hist.Add(name, id, op, call, r.hist.Now())
		served++
	}
	r.t.Logf("local reads through %s: %d served, %d rejected", nd.Name, served, rejected)
	if served == 0 {
		r.t.Errorf("no reads were served at %s", nd.Name)
	}
}
