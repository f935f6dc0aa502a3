package daemon_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

func TestJobAndShardReads(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = nodetest.UsersFile(t, `
users:
  - {user: worker, password: p, namespaces: [a]}
  - {user: reader, password: p, namespaces: [a], read_only: true}
  - {user: narrow, password: p, namespaces: [a], names: [eu/orders, nightly]}
  - {user: other, password: p, namespaces: [b]}
`)
	node := nodetest.Start(t, cfg)
	node.WaitReady()
	as := func(user string) nodetest.Caller {
		return node.As("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user+":p")))
	}
	read := func(t *testing.T, user, path string, m proto.Message) {
		t.Helper()
		body := as(user).Do("GET "+path).Want(t, path, http.StatusOK, "").Body
		testenv.Must(t, protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal([]byte(body), m)) // HTTP adds "text"
	}
	cl := connect(t, "nats://"+cfg.NATSListen, "a", nats.UserInfo("worker", "p"))

	began := time.Now()
	_, err := cl.Once(t.Context(), "nightly", "mon", func(context.Context, *client.Lock) error { return nil })
	testenv.Must(t, err)
	_, err = cl.BeginJob(t.Context(), "first-go", "tue")
	testenv.Must(t, err)
	as("worker").Do("POST /jobs/first-http?namespace=a&key=wed&ttl=10m").Want(t, "a job over HTTP", http.StatusOK, "")

	ctx, cancel := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	for _, name := range []string{"w1", "w2"} {
		workers.Go(func() {
			_ = cl.Shards("eu/orders", 12, client.ShardWorker(name), client.ShardMeta(map[string]string{"addr": name})).Run(ctx, // ends with ctx
				func(ctx context.Context, _ int, _ *client.Lock) error { <-ctx.Done(); return nil })
		})
	}
	var info client.ShardsInfo
	testenv.Must(t, testenv.Poll("the group to settle", func() (err error) {
		if info, err = cl.ShardsInfo(ctx, "eu/orders"); err == nil && (len(info.Workers) != 2 || info.Workers[0].Shards != 6 || info.Workers[1].Shards != 6) {
			err = fmt.Errorf("%+v", info.Workers)
		}
		return err
	}))

	for _, base := range []string{"", "/stale"} {
		stale := base != ""
		var jobs coorddv1.JobListReply
		read(t, "reader", base+"/jobs?namespace=a", &jobs)
		got := ""
		for _, j := range jobs.Jobs {
			got += fmt.Sprintf("%s:%s:%d ", j.Name, j.RunningKey, len(j.Runs))
		}
		if got != "first-go:tue:0 first-http:wed:0 nightly::1 " || (jobs.Age != nil) != stale || jobs.Time.AsTime().Sub(began).Abs() > time.Since(began)+time.Second {
			t.Errorf("%s/jobs: %v", base, &jobs)
		}

		var group coorddv1.ShardGetReply
		read(t, "reader", base+"/shards/eu%2Forders?namespace=a", &group)
		if len(group.Owners) != info.Count || len(group.Workers) != 2 || group.Group.Unowned != 0 || (group.Age != nil) != stale {
			t.Fatalf("%s/shards/eu%%2Forders: %v", base, &group)
		}
		for i, w := range info.Workers {
			if g := group.Workers[i]; g.Name != w.Name || int(g.Shards) != w.Shards || g.Leaving != w.Leaving || !maps.Equal(g.Metadata, w.Metadata) {
				t.Errorf("worker %v, but the client reports %+v", g, w)
			}
		}
		for i, s := range info.Shards {
			if owner := group.Workers[group.Owners[i]].Name; owner != s.Owner {
				t.Errorf("%s owns shard %d, but the client reports %s", owner, i, s.Owner)
			}
		}
		var groups coorddv1.ShardListReply
		read(t, "reader", base+"/shards?namespace=a", &groups)
		if len(groups.Groups) != 1 || !proto.Equal(groups.Groups[0], group.Group) || (groups.Age != nil) != stale {
			t.Errorf("%s/shards: %v", base, &groups)
		}

		for _, path := range []string{"/jobs", "/shards", "/shards/eu%2Forders"} {
			for _, user := range []string{"narrow", "other"} {
				as(user).Do("GET "+base+path+"?namespace=a").Want(t, user+" reads "+base+path, http.StatusForbidden, "DENIED")
			}
		}
		read(t, "other", base+"/jobs?namespace=b", &jobs)
		read(t, "other", base+"/shards?namespace=b", &groups)
		read(t, "other", base+"/shards/eu%2Forders?namespace=b", &group)
		if len(jobs.Jobs)+len(groups.Groups)+len(group.Workers)+len(group.Owners) != 0 {
			t.Errorf("another namespace shows %v, %v and %v", &jobs, &groups, &group)
		}
	}
}
