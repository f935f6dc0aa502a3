package handler

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func newJobFixture(t *testing.T) *lockFixture {
	f := newLockFixture(t)
	f.apply(machine.Command{Kind: machine.KindEnableJobs})
	return f
}

func (*lockFixture) Supports(machine.Kind) bool { return true }

func (f *lockFixture) failRun(name, key string) {
	fence := f.acquire("a", name, coorddv1.OnceMetadata, key)
	f.command("a", machine.KindLockFail, name, &machine.Fail{Fence: fence})
}

// once sends lock.once for the lock "job".
func (f *lockFixture) once(r *coorddv1.LockOnceRequest) *coorddv1.LockOnceReply {
	f.t.Helper()
	op := f.op(verb.LockOnce)
	op.name = "job"
	m, bad := readOnce(op, f.m.Live(), r)
	if bad != nil {
		f.t.Fatalf("lock.once %v returned %v, want success", r, bad)
	}
	return m
}

func TestJobListFiltersAcrossPages(t *testing.T) {
	t.Parallel()
	f := newJobFixture(t)
	f.failRun("a-failed", "1")
	f.complete("a", "b-ok", "1")
	f.failRun("c-retry", "1")
	f.acquire("a", "c-retry", coorddv1.OnceMetadata, "1")
	f.complete("a", "d-overdue", "2020-01-01T00:00:00Z/cron/24h")
	f.acquire("a", "e-first", coorddv1.OnceMetadata, "1")
	f.complete("a", "f-forgotten", "2020-01-01T00:00:00Z/cron/24h")
	f.command("a", machine.KindJobForget, "f-forgotten", nil)
	f.failRun("g-failed", "1")
	for want, request := range map[string]*coorddv1.JobListRequest{
		"abcdefg": {},
		"b":       {State: coorddv1.Job_OK},
		"ce":      {State: coorddv1.Job_RUNNING},
		"ag":      {State: coorddv1.Job_FAILED},
		"d":       {State: coorddv1.Job_OVERDUE},
		"acdg":    {Unhealthy: true},
		"c":       {Unhealthy: true, State: coorddv1.Job_RUNNING},
	} {
		for size := range uint32(4) {
			request.PageSize = size
			got := ""
			for _, line := range f.jobs(request) {
				got += line[:1]
			}
			if got != want {
				t.Errorf("job.list %v returned the jobs %q, want %q", request, got, want)
			}
		}
	}
}

func TestOnceByTimeKeepsFirstKey(t *testing.T) {
	t.Parallel()
	const edited = "0 2,14 * * *"
	f := newJobFixture(t)
	first := f.once(&coorddv1.LockOnceRequest{Cron: "0 2 * * *"}).Key
	second := f.once(&coorddv1.LockOnceRequest{Cron: edited}).Key
	type status struct {
		Key, FirstKey, MarkKey string
		Running, Warns         bool
	}
	check := func(r *coorddv1.LockOnceRequest, want status) {
		t.Helper()
		m := f.once(r)
		got := status{m.Key, m.FirstKey, m.Mark.GetKey(), m.Running != nil, m.Warning != ""}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("lock.once %v (-want +got):\n%s", r, diff)
		}
	}
	resolve := &coorddv1.LockOnceRequest{Cron: edited, ByTime: proto.Bool(true)}
	check(resolve, status{Key: second, FirstKey: second})

	fence := f.acquire("a", "job", coorddv1.OnceMetadata, first)
	check(resolve, status{Key: first, FirstKey: first, Running: true})
	check(&coorddv1.LockOnceRequest{Cron: edited}, status{Key: second})

	f.command("a", machine.KindLockFail, "job", &machine.Fail{Fence: fence})
	check(resolve, status{Key: first, FirstKey: first})

	f.complete("a", "job", first)
	check(resolve, status{Key: first, FirstKey: first, MarkKey: first})
	check(&coorddv1.LockOnceRequest{Key: second, ByTime: proto.Bool(true)},
		status{Key: second, FirstKey: first, MarkKey: second})
	check(&coorddv1.LockOnceRequest{Cron: edited}, status{Key: second, Warns: true})
	check(&coorddv1.LockOnceRequest{Key: second}, status{Key: second, Warns: true})
	check(&coorddv1.LockOnceRequest{Cron: edited, ByTime: proto.Bool(false)}, status{Key: second})
}

func TestOnceWarnsAboutStartOffSchedule(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		cron           string
		delay, elapsed time.Duration
		marked, want   bool
	}{
		{"0 2 * * *", 59 * time.Minute, 0, true, false},
		{"0 2 * * *", time.Hour + time.Millisecond, 0, true, true},
		{"0 2 * * *", 3 * time.Hour, 0, false, true},
		{"0 2 * * *", 3 * time.Hour, 3 * time.Hour, false, false},
		{"0 2 * * *", 3 * time.Hour, 3 * time.Hour, true, false},
		{"*/10 * * * *", 4 * time.Minute, 0, true, false},
		{"*/10 * * * *", 6 * time.Minute, 0, true, true},
	} {
		f := newJobFixture(t)
		if tc.marked {
			f.complete("a", "job", f.once(&coorddv1.LockOnceRequest{Cron: tc.cron}).Key)
		}
		f.now = int64(tc.delay)
		m := f.once(&coorddv1.LockOnceRequest{Cron: tc.cron, Elapsed: durationpb.New(tc.elapsed)})
		if got := strings.Contains(m.Warning, "time zone"); got != tc.want {
			t.Errorf("lock.once %+v returned the warning %q, want a warning: %t", tc, m.Warning, tc.want)
		}
		if got := m.ScheduledAt.AsTime(); !got.Equal(twoOClock) {
			t.Errorf("lock.once %+v returned scheduled_at %v, want %v", tc, got, twoOClock)
		}
	}
}

func TestOnceWarnsAboutStartOffScheduleDuringRun(t *testing.T) {
	t.Parallel()
	const cron = "*/10 * * * *"
	f := newJobFixture(t)
	f.now = int64(6 * time.Minute)
	fence := f.acquire("a", "job", coorddv1.OnceMetadata, f.once(&coorddv1.LockOnceRequest{Cron: cron}).Key)
	if got := f.once(&coorddv1.LockOnceRequest{Cron: cron}).Warning; !strings.Contains(got, "time zone") {
		t.Errorf("a late start during the run got the warning %q, want one about the time zone", got)
	}
	if got := f.once(&coorddv1.LockOnceRequest{Cron: cron, Fence: fence}).Warning; got != "" {
		t.Errorf("the holder got the warning %q, want none", got)
	}
}

func TestOnceWarnsAboutUnexpandedKey(t *testing.T) {
	t.Parallel()
	const key = "$(date +%F)"
	got := newJobFixture(t).once(&coorddv1.LockOnceRequest{Key: key})
	if got.Key != key || !strings.Contains(got.Warning, "unexpanded") {
		t.Errorf("lock.once returned the key %q and the warning %q, want %q and a warning", got.Key, got.Warning, key)
	}
}
