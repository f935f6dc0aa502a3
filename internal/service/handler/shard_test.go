package handler

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// join adds a worker that accepts shards, unless slot is negative.
func (f *lockFixture) join(g shard.Group, count int, worker string, slot int, metadata ...string) {
	f.acquire(worker, g.Name(shard.Member, worker), append(metadata, shard.CountKey, fmt.Sprint(count))...)
	if slot >= 0 {
		f.acquire(worker, g.Numbered(shard.Slot, slot))
	}
}

func (f *lockFixture) group(name string) *coorddv1.ShardGetReply {
	m, bad := readShardGroup(f.op(verb.ShardGet), f.m.View(), &coorddv1.ShardGetRequest{Group: name})
	if bad != nil {
		f.t.Fatal(bad)
	}
	return m
}

func TestShardGetReportsOwnersAndHandovers(t *testing.T) {
	t.Parallel()
	f, g := newLockFixture(t), shard.Group("eu/orders")
	f.join(g, 12, "b", 0, "zone", "1")
	f.join(g, 12, "a", -1)
	f.join(g, 99, "0-mismatch", -1)
	f.join(g+"/s", 4, "nested", 0)
	f.join(g+"/m", 4, "nested", 0)
	for number, owner := range map[int]string{0: "a", 1: "b", 2: "a", 3: "gone", 10: "a", 12: "b"} {
		f.acquire(owner, g.Numbered(shard.Shard, number))
	}
	f.acquire("b", g.Name(shard.Shard, "04"))
	f.acquire("b", g.Numbered(shard.Shard, 10))
	f.acquire("b", g.Numbered(shard.Shard, 2))
	f.now += int64(shard.StuckAfter)
	f.acquire("b", g.Numbered(shard.Shard, 0))

	got := f.group(string(g))
	want := &coorddv1.ShardGetReply{Index: got.Index, Now: got.Now,
		Group: &coorddv1.ShardGroup{Name: "eu/orders", Count: 12, Workers: 2, Unowned: 7, Moving: 1, Stuck: 2,
			State: coorddv1.ShardGroup_DEGRADED},
		Workers: []*coorddv1.ShardWorker{
			{Name: "a", Session: f.sessions["ns a"].Session, Shards: 3, Leaving: true},
			{Name: "b", Session: f.sessions["ns b"].Session, Shards: 1, Metadata: map[string]string{"zone": "1"}},
			{Name: "gone", Session: f.sessions["ns gone"].Session, Shards: 1, Absent: true}},
		Owners: []int32{0, 1, 0, 2, -1, -1, -1, -1, -1, -1, 0, -1}, Moving: []uint32{0}, Stuck: []uint32{2, 10}}
	if !proto.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	if m := f.group("eu"); m.Group.Count != 0 || len(m.Workers)+len(m.Owners) != 0 {
		t.Errorf("a group without workers: %v", m)
	}
	for _, name := range []string{"", strings.Repeat("x", shard.MaxGroupBytes+1)} {
		if _, bad := readShardGroup(f.op(verb.ShardGet), f.m.View(), &coorddv1.ShardGetRequest{Group: name}); bad.GetCode() != coorddv1.CodeBadName {
			t.Errorf("group %q: %v", name, bad)
		}
	}
}

func TestShardListPagesThroughNestedGroups(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	all := []string{"/", "a-b", "a", "a/b", "a/m", "a/m/x", "a/s/1", "b/c/D"}
	for _, name := range all {
		g := shard.Group(name)
		f.join(g, 2, "z", 0)
		f.acquire("z", g.Numbered(shard.Shard, 1))
	}
	for _, name := range []string{"shards/", "shards/a/", "shards/no-workers/s/0", "shards/no-count/m/z", "shardsx/m/z"} {
		f.acquire("z", name)
	}
	f.ns = "ns2"
	f.join("other", 2, "z", 0)
	f.ns = "ns"

	for _, tc := range []struct {
		prefix, contains string
		want             []string
	}{{"", "", all}, {"a", "", all[1:7]}, {"a/", "", all[3:7]}, {"", "/M", all[4:6]}, {"b", "d", all[7:]}, {"no", "", nil}} {
		for _, size := range []uint32{1, 2, 100} {
			r := &coorddv1.ShardListRequest{Prefix: tc.prefix, Contains: tc.contains, PageSize: size}
			var got []string
			for more := true; more; more = r.PageToken != "" {
				m, bad := readShardGroups(f.op(verb.ShardList), f.m.View(), r)
				if bad != nil {
					t.Fatal(bad)
				}
				for _, g := range m.Groups {
					if got = append(got, g.Name); g.Count != 2 || g.Workers != 1 || g.Unowned != 1 {
						t.Errorf("wrong summary: %v", g)
					}
				}
				r.PageToken = m.NextPageToken
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("%v: got %q, want %q", r, got, tc.want)
			}
		}
	}
	for maxLocks := 1; maxLocks < 40; maxLocks++ {
		var got []string
		for after, more := "", true; more; more = after != "" {
			s := machine.ShardReader{View: f.m.View(), Namespace: f.ns}
			after = s.Scan("", after, nil, maxLocks, func(g machine.ShardGroupInfo) bool {
				got = append(got, string(g.Name))
				return true
			})
			if s.Examined > maxLocks+15 { // a group that was started is finished
				t.Errorf("examined %d locks with a limit of %d", s.Examined, maxLocks)
			}
		}
		if !slices.Equal(got, all) {
			t.Errorf("%d locks per request: got %q", maxLocks, got)
		}
	}
}

func largestGroup(t testing.TB, metadata string) *lockFixture {
	f, g := newLockFixture(t), shard.Group("large")
	worker := func(i int) string { return fmt.Sprintf("%0100d", i%shard.MaxWorkers) }
	for i := range shard.MaxWorkers {
		f.join(g, shard.MaxCount, worker(i), i, "note", metadata)
	}
	for i := range shard.MaxCount {
		f.acquire(worker(i), g.Numbered(shard.Shard, i))
		f.acquire(worker(i+1), g.Numbered(shard.Shard, i))
	}
	return f
}

func TestShardGetOfLargestGroupFitsResponse(t *testing.T) {
	t.Parallel()
	for size, wantMetadata := range map[int]int{50: 1, 4000: 0} {
		f := largestGroup(t, strings.Repeat("x", size))
		m := f.group("large")
		body, err := document.From(m)
		if err != nil || len(body) > f.MaxResponseBytes() || len(m.Workers) != shard.MaxWorkers || len(m.Moving) != shard.MaxCount || len(m.Workers[0].Metadata) != wantMetadata {
			t.Errorf("metadata of %d bytes: response of %d bytes for %v: %v", size, len(body), m.Group, err)
		}
	}
}

func BenchmarkShardGet(b *testing.B) {
	f := largestGroup(b, "")
	for b.Loop() {
		f.group("large")
	}
}

// BenchmarkShardHealth scans 100,000 shard locks, as a health request or a metrics scrape does.
func BenchmarkShardHealth(b *testing.B) {
	for _, count := range []int{20, 1000} {
		b.Run(fmt.Sprintf("shards=%d", count), func(b *testing.B) {
			const workers = 4
			groups := 100_000 / count
			f := newLockFixture(b)
			for i := range groups {
				g := shard.Group(fmt.Sprint("group-", i))
				for n := range count {
					worker := fmt.Sprint("worker-", i%100, "-", n%workers)
					if n < workers {
						f.join(g, count, worker, n)
					}
					f.acquire(worker, g.Numbered(shard.Shard, n))
				}
			}
			v := f.m.View()
			for b.Loop() {
				if got := len(v.ShardGroups(f.ns, f.now)); got != groups {
					b.Fatalf("ShardGroups returned %d groups, want %d", got, groups)
				}
			}
		})
	}
}
