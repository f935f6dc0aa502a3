package handler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/idgen"
)

// lockFixture applies lock commands to a machine, with one session for each namespace and owner.
type lockFixture struct {
	Node
	t        testing.TB
	m        machine.Replica
	ns       string
	now      int64
	wall     int64 // of the next entry
	sessions map[string]*machine.Command
}

func newLockFixture(t testing.TB) *lockFixture {
	return &lockFixture{t: t, m: machine.NewReplica(), ns: "ns", sessions: map[string]*machine.Command{}}
}

func (*lockFixture) MaxResponseBytes() int { return 1 << 20 }

func (f *lockFixture) WallClock() (time.Time, idgen.Clock) {
	return twoOClock.Add(time.Duration(f.now)), idgen.Clock{}
}

func (f *lockFixture) op(v *verb.Spec) operation {
	return operation{node: f, verb: v, ns: f.ns, now: f.now}
}

func (f *lockFixture) apply(c machine.Command) machine.Reply {
	data, err := machine.EncodeCommands([]machine.Command{c})
	if err != nil {
		f.t.Fatal(err)
	}
	r := f.m.Apply(machine.Entry{Index: f.m.Live().Index() + 1, Term: 1, Time: f.now, Wall: f.wall, Command: true, Data: data})
	if r.Err != nil || r.Replies[0].Code != machine.OK {
		f.t.Fatalf("%v %s: %+v", c.Kind, c.Name, r)
	}
	return r.Replies[0]
}

func (f *lockFixture) command(owner string, kind machine.Kind, name string, body machine.Body) machine.Reply {
	s := f.sessions[f.ns+" "+owner]
	if s == nil {
		s = &machine.Command{Kind: machine.KindSessionOpen, Namespace: f.ns, Secret: machine.SecretHash{1}, Body: &machine.Open{TTL: int64(time.Hour), Owner: owner}}
		opened := f.apply(*s).Session
		s.Session, s.Generation = opened.ID, opened.Generation
		f.sessions[f.ns+" "+owner] = s
	}
	s.Seq++
	s.Kind, s.Name, s.Body, s.Ack = kind, name, body, s.Seq
	return f.apply(*s)
}

// acquire acquires a lock or joins its queue. metadata is an optional key and value.
func (f *lockFixture) acquire(owner, name string, metadata ...string) (fence uint64) {
	body := &machine.Acquire{Mode: machine.Exclusive, Wait: machine.NoWaitLimit, Metadata: map[string]string{}}
	for pair := range slices.Chunk(metadata, 2) {
		body.Metadata[pair[0]] = pair[1]
	}
	return f.command(owner, machine.KindLockAcquire, name, body).Lock.Fence
}

func (f *lockFixture) complete(owner, name string, keys ...string) {
	for _, key := range keys {
		f.command(owner, machine.KindLockDone, name, &machine.Done{Fence: f.acquire(owner, name, coorddv1.OnceMetadata, key), Key: key, Keep: int64(time.Hour)})
	}
}

// jobs returns a line for each job on all pages.
func (f *lockFixture) jobs(r *coorddv1.JobListRequest) (lines []string) {
	for {
		m, bad := readJobs(f.op(verb.JobList), f.m.View(), r)
		if bad != nil {
			f.t.Fatal(bad)
		}
		for _, j := range m.Jobs {
			line := fmt.Sprintf("%s %d", j.Name, j.Completed)
			for _, k := range j.Runs {
				line += " " + k.Key + "@" + k.Owner
			}
			if j.Running != nil {
				line += fmt.Sprintf(" running %s@%s+%d", j.RunningKey, j.Running.Owner, j.Waiting)
			}
			lines = append(lines, line)
		}
		if r.PageToken = m.NextPageToken; r.PageToken == "" {
			return lines
		}
	}
}

func someJobs(t *testing.T) *lockFixture {
	f := newLockFixture(t)
	f.ns = "ns2"
	f.complete("x", "other", "1")
	f.acquire("x", "other-running", coorddv1.OnceMetadata, "1")
	f.ns = "ns"
	f.complete("a", "nightly", "wed", "thu")
	f.complete("b", "nightly", "fri", "sat", "mon")
	f.acquire("a", "nightly", coorddv1.OnceMetadata, "tue")
	f.acquire("b", "nightly", coorddv1.OnceMetadata, "tue")
	f.complete("a", "nightly/EU", "1")
	f.acquire("c", "nightly/EU")
	f.complete("a", "backup", "1")
	f.acquire("c", "first", coorddv1.OnceMetadata, "1")
	f.acquire("c", "zone", coorddv1.OnceMetadata, "2")
	for i := range 10 {
		f.acquire("c", fmt.Sprint("lock-", i))
	}
	return f
}

func TestJobListShowsLatestAndCurrentRuns(t *testing.T) {
	t.Parallel()
	f := someJobs(t)
	all := []string{"backup 1 1@a", "first 0 running 1@c+0", "nightly 5 mon@b sat@b fri@b running tue@a+1", "nightly/EU 1 1@a running @c+0", "zone 0 running 2@c+0"}
	for _, tc := range []struct {
		request *coorddv1.JobListRequest
		want    []string
	}{
		{&coorddv1.JobListRequest{Runs: 3}, all},
		{&coorddv1.JobListRequest{Runs: 3, PageSize: 1}, all},
		{&coorddv1.JobListRequest{Runs: 3, PageSize: 2}, all},
		{&coorddv1.JobListRequest{Runs: 3, Prefix: "nightly"}, all[2:4]},
		{&coorddv1.JobListRequest{Contains: "eu"}, all[3:4]},
		{&coorddv1.JobListRequest{Contains: "IRS"}, all[1:2]},
		{&coorddv1.JobListRequest{Prefix: "n", Contains: "y", PageSize: 1}, []string{"nightly 5 mon@b running tue@a+1", all[3]}},
		{&coorddv1.JobListRequest{Prefix: "lock"}, nil},
	} {
		if got := f.jobs(tc.request); !slices.Equal(got, tc.want) {
			t.Errorf("%v:\ngot  %q\nwant %q", tc.request, got, tc.want)
		}
	}
}

func TestJobListResumesAfterScanLimit(t *testing.T) {
	t.Parallel()
	v := someJobs(t).m.View()
	for maxLocks := 1; maxLocks < 14; maxLocks++ {
		q := jobQuery{ns: "ns", matches: func(string) bool { return true }, limit: 100, runs: 1, maxLocks: maxLocks}
		var names []string
		requests := 0
		for more := true; more; more = q.after != "" {
			var jobs []job
			jobs, q.after = q.find(v)
			for _, j := range jobs {
				names = append(names, j.name)
			}
			requests++
		}
		if got := strings.Join(names, " "); got != "backup first nightly nightly/EU zone" || requests != 14/maxLocks+1 {
			t.Errorf("%d locks per request: %d requests found %s", maxLocks, requests, got)
		}
	}
}

func TestJobListLimitsRuns(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	const runs = 1000
	for i := range runs {
		f.complete("a", "often", fmt.Sprint(i*377%runs)) // not in the order of the keys
	}
	m, bad := readJobs(f.op(verb.JobList), f.m.View(), &coorddv1.JobListRequest{Runs: runs})
	if bad != nil || m.Jobs[0].Completed != runs || len(m.Jobs[0].Runs) != maxJobRuns {
		t.Fatal(m, bad)
	}
	for i, k := range m.Jobs[0].Runs {
		if want := fmt.Sprint((runs - 1 - i) * 377 % runs); k.Key != want {
			t.Errorf("run %d has key %s, want %s", i, k.Key, want)
		}
	}
}

// BenchmarkJobList reads one job that has filled the namespace's quota, among 100,000 held locks.
func BenchmarkJobList(b *testing.B) {
	f := newLockFixture(b)
	for i := range machine.MaxMarksPerNamespace {
		f.complete("a", "often", fmt.Sprintf("%06d", i))
		f.acquire(fmt.Sprint("owner-", i%100), fmt.Sprint("lock-", i))
	}
	v := f.m.View()
	for b.Loop() {
		if m, _ := readJobs(f.op(verb.JobList), v, &coorddv1.JobListRequest{Runs: 50}); len(m.GetJobs()) != 1 {
			b.Fatal(m)
		}
	}
}
