package handler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func (f *lockFixture) report(r *coorddv1.ShardReportRequest) machine.Reply {
	r.Group = "large"
	r.Count = shard.MaxCount
	r.Phase = coorddv1.ShardEntry_ACTIVE
	body, bad := buildShardReport(f.op(verb.ShardReport), r)
	if bad != nil {
		f.t.Fatalf("buildShardReport returned %v, want success", bad)
	}
	return f.command(r.Worker, machine.KindShardReport, "", body)
}

func TestShardReportReturnsRelevantEntries(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	f.report(&coorddv1.ShardReportRequest{Worker: "healthy"})
	f.report(&coorddv1.ShardReportRequest{Worker: "broken", Broken: true})
	f.report(&coorddv1.ShardReportRequest{Worker: "host:1", Origin: "host"})
	f.command("host:1", machine.KindSessionClose, "", nil)
	reply := f.report(&coorddv1.ShardReportRequest{Worker: "host:2", Origin: "host"})
	op := f.op(verb.ShardReport)
	op.view = f.m.View()
	var got []string
	for _, e := range replyShardReport(op, &reply).Entries {
		got = append(got, fmt.Sprint(e.Worker, " ", e.Crashed))
	}
	if want := []string{"broken false", "host:1 true", "host:2 false"}; !slices.Equal(got, want) {
		t.Errorf("shard.report returned the entries %q, want %q", got, want)
	}
}

func TestShardGetOfLargestRecordFitsResponse(t *testing.T) {
	t.Parallel()
	f := largestGroup(t, "")
	failure := &coorddv1.ShardFailure{Shard: shard.MaxCount - 1, Error: "a\r\n" + strings.Repeat("ä", 100)}
	for i := range shard.MaxWorkers {
		f.report(&coorddv1.ShardReportRequest{
			Worker: fmt.Sprintf("%0100d", i), Drain: durationpb.New(time.Hour - 1), Failing: 10,
			Failures: slices.Repeat([]*coorddv1.ShardFailure{failure}, 10),
		})
	}
	m := f.group("large")
	body, err := document.From(m)
	if err != nil || len(body) > f.MaxResponseBytes() {
		t.Errorf("encoding returned %d bytes and %v, want at most %d bytes", len(body), err, f.MaxResponseBytes())
	}
	if len(m.Entries) != shard.MaxWorkers || m.Group.Failing != 10*shard.MaxWorkers {
		t.Fatalf("shard.get returned %d entries and %v, want all entries and failures", len(m.Entries), m.Group)
	}
	want := "a " + strings.Repeat("ä", 62)
	if got := m.Entries[0].Failures; len(got) != shard.MaxFailures || got[0].Error != want {
		t.Errorf("shard.get returned the examples %v, want %d times %q", got, shard.MaxFailures, want)
	}
}

type upgradingNode struct {
	Node
	mixed bool // the cluster has an older member
}

func (n upgradingNode) Supports(machine.Kind) bool { return !n.mixed }

func TestLockListAnnouncesShardRecords(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	for _, tc := range []struct {
		prefix      string
		mixed, want bool
	}{{"shards/g/", false, true}, {"shards/g/", true, false}, {"", false, false}} {
		op := f.op(verb.LockList)
		op.node = upgradingNode{op.node, tc.mixed}
		m, bad := readLocks(op, f.m.View(), &coorddv1.LockListRequest{Prefix: tc.prefix})
		if bad != nil || m.GetShardRecords() != tc.want {
			t.Errorf("lock.list for %+v returned %v and %v, want shard_records = %t", tc, m, bad, tc.want)
		}
	}
}

func TestLockListOmitsUnchangedHolds(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	list := func(digest string, size uint32, want int) string {
		t.Helper()
		r := &coorddv1.LockListRequest{Prefix: "shards/g/", UnlessDigest: digest, PageSize: size}
		op := f.op(verb.LockList)
		op.node = upgradingNode{op.node, false}
		m, bad := readLocks(op, f.m.View(), r)
		if bad != nil || len(m.GetLocks()) != want {
			t.Fatalf("lock.list for %v returned %v and %v, want %d locks", r, m, bad, want)
		}
		return m.GetDigest()
	}
	f.acquire("a", "shards/g/slot/0")
	digest := list("", 0, 1)
	f.acquire("b", "shards/g/slot/0") // waits
	list(digest, 0, 0)
	f.command("a", machine.KindSessionClose, "", nil)
	digest = list(digest, 0, 1)
	f.acquire("c", "shards/g/slot/1")
	digest = list(digest, 0, 2)
	if partial := list(digest, 1, 1); partial != "" {
		t.Errorf("lock.list returned digest %q for a partial list, want none", partial)
	}
}
