package client

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The tests of this file run in virtual time.

func (r *Rig) setQuota(t *testing.T, request *coorddv1.QuotaSetRequest) {
	t.Helper()
	request.Namespace = "*"
	body, err := proto.Marshal(request)
	check(t, err)
	response, err := r.in.Request("coord.admin.v1.quota.set", body, testenv.Timeout)
	check(t, err)
	if e := replyError(response); e != nil {
		t.Fatalf("quota.set returned %v, want success", e)
	}
}

func (w *testWorker) requireRunningFor(t *testing.T, d time.Duration) {
	t.Helper()
	select {
	case <-w.done:
		t.Fatalf("Run returned %v, want the worker to keep running", w.err)
	case <-time.After(d):
	}
}

func TestShardsKeepRunningAtSessionQuota(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), worker.ShardsPerSession+1)
		g.rig.setQuota(t, &coorddv1.QuotaSetRequest{Sessions: new(uint64(1))})
		g.start("a", nil).requireRunningFor(t, 8*time.Second)
		if got := g.loads()["a"]; got != worker.ShardsPerSession {
			t.Errorf("the worker runs %d shards at the quota, want %d", got, worker.ShardsPerSession)
		}
		g.rig.setQuota(t, &coorddv1.QuotaSetRequest{Reset_: true})
		g.settle(1, 10*time.Second)
		if got := g.takeGrants(); got != g.count {
			t.Errorf("Run made %d calls, want one for each of the %d shards", got, g.count)
		}
	})
}

func TestShardsRejoinWaitsForQuota(t *testing.T) {
	for resource, full := range map[string]*coorddv1.QuotaSetRequest{
		"sessions": {Sessions: new(uint64)},
		"holds":    {Holds: new(uint64)},
		"bytes":    {Bytes: new(uint64)},
	} {
		t.Run(resource, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				g := newShardGroup(t, newWatchRig(t), 4)
				joined := g.start("a", nil)
				g.settle(1, time.Second)
				g.rig.setQuota(t, full)
				if err := g.start("b", nil).failure(t, time.Second); !errors.Is(err, ErrQuota) {
					t.Errorf("Run of a starting worker returned %v, want ErrQuota", err)
				}

				endOutage := g.rig.outage()
				joined.requireRunningFor(t, 2*shardTTL)
				endOutage()
				joined.requireRunningFor(t, 20*time.Second)
				if loads := g.loads(); len(loads) > 0 {
					t.Errorf("the loads in the full namespace are %v, want none", loads)
				}
				g.rig.setQuota(t, &coorddv1.QuotaSetRequest{Reset_: true})
				g.settle(1, 10*time.Second)
			})
		})
	}
}
