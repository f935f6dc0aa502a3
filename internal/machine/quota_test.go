package machine

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/version"
)

func (r *rig) setQuota(ns string, resource Resource, limit int64) {
	r.t.Helper()
	r.want(r.apply(quotaCommand(ns, resource, limit)), OK)
}

func (r *rig) usage(resource Resource) int64 { return r.m.Live().Quota("ns").Usage[resource] }

func (r *rig) wantUsage(resource Resource, want int64) {
	r.t.Helper()
	if got := r.usage(resource); got != want {
		r.t.Fatalf("usage of %s is %d, want %d", resource, got, want)
	}
}

func TestQuotaOfHoldsRejectsOnlyNewHolds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	r.setQuota("ns", ResourceHolds, 2)
	a.lock("x")
	r.want(a.do(allCommand(0, "y", "z")), CodeQuota)
	last := a.fill(acquireCommand("y", 0))
	fence := r.want(r.apply(last), OK).Lock.Fence
	r.want(a.do(acquireCommand("z", 0)), CodeQuota)
	r.want(r.apply(takeCommand("z", time.Hour, "n")), CodeQuota)
	r.openIn("other", "b").lock("z")

	reentry := Command{Kind: KindLockAcquire, Name: "y",
		Body: &Acquire{Mode: Exclusive, Reentrant: true, Holding: []uint64{fence}}}
	for _, c := range []Command{last, a.fill(reentry)} {
		if got := r.want(r.apply(c), OK).Lock.Fence; got != fence {
			t.Errorf("acquire with seq %d returned fence %d, want %d", c.Seq, got, fence)
		}
	}
}

func TestQuotaOfWaitersAppliesOnlyToRequestsThatQueue(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	b := r.open("b", time.Hour)
	r.setQuota("ns", ResourceWaiters, 1)
	a.lock("x")
	r.want(a.do(barrierCommand("gate", 2, noLimit)), OK)
	r.want(b.do(acquireCommand("x", noLimit)), CodeQuota)
	r.want(b.do(barrierCommand("other", 2, noLimit)), CodeQuota)
	r.want(b.do(latchWaitCommand("latch", noLimit)), CodeQuota)
	r.want(b.do(acquireCommand("x", 0)), CodeLocked)
	r.want(b.do(acquireCommand("free", noLimit)), OK)
	r.want(b.do(barrierCommand("gate", 2, noLimit)), OK)
}

func TestQuotaRejectsEveryKindOfGrowth(t *testing.T) {
	t.Parallel()
	retained := takeCommand("new", time.Hour, "n")
	retained.Body.(*Take).Remember = MaxRemember
	abandoned := takeCommand("new", time.Hour, "n")
	abandoned.Body.(*Take).Remember = MaxRemember
	abandoned.Body.(*Take).Abandon = true
	for name, c := range map[string]struct {
		resource Resource
		command  Command
	}{
		"session count": {ResourceSessions, openCommand("b", time.Hour, "")},
		"take session":  {ResourceSessions, retained},
		"take count":    {ResourceTakes, retained},
		"group count":   {ResourceShardGroups, reportCommand("g", "w", 4, shard.Active)},
		"hold":          {ResourceBytes, acquireCommand("new", 0)},
		"waiter":        {ResourceBytes, acquireCommand("x", noLimit)},
		"take":          {ResourceBytes, retained},
		"abandon":       {ResourceBytes, abandoned},
		"proclaim":      {ResourceBytes, proclaimCommand("x", 1, "value")},
		"barrier":       {ResourceBytes, barrierCommand("new", 2, noLimit)},
		"latch":         {ResourceBytes, latchSetCommand("new", 1)},
		"latch wait":    {ResourceBytes, latchWaitCommand("new", noLimit)},
		"sequence":      {ResourceBytes, createCommand("new", SeqCreate{})},
		"number":        {ResourceBytes, reserveCommand("dense")},
		"worker":        {ResourceBytes, workerCommand("new", 4, 0)},
		"group":         {ResourceBytes, reportCommand("g", "w", 4, shard.Active)},
	} {
		t.Run(name, func(t *testing.T) {
			r, a := newJobRig(t)
			r.want(a.do(createCommand("dense", SeqCreate{Dense: true})), OK)
			a.lock("x")
			send := a.do
			if c.command.Secret != (SecretHash{}) {
				send = r.apply
			}
			r.setQuota(DefaultQuota, c.resource, r.usage(c.resource))
			r.want(send(c.command), CodeQuota)
			r.want(r.apply(resetQuotaCommand(DefaultQuota)), OK)
			r.want(send(c.command), OK)
		})
	}
}

func TestQuotaBelowUsageEvictsNothing(t *testing.T) {
	t.Parallel()
	r, a := newJobRig(t)
	b := r.open("b", time.Hour)
	x := a.lock("x")
	y := a.lock("y")
	b.queue("x", noLimit)
	r.want(r.apply(Command{Kind: KindQuotaSet, Body: &QuotaSet{Namespace: "ns"}}), OK) // all limits are 0
	r.m = restore(t, save(t, r.m.Live()))
	a.keepalive()
	a.release("x", x)
	fence := r.wantHolder("x", b)
	r.want(a.do(doneCommand("y", "k", y, time.Hour)), OK)
	if code, _ := r.m.Live().CheckJobStart("ns", "x", fence); code != CodeQuota {
		t.Errorf("CheckJobStart returned %s, want QUOTA", code)
	}
	if got := r.m.Live().MarkQuotaUsed(); got < 1 {
		t.Errorf("MarkQuotaUsed returned %v, want at least 1", got)
	}
}

func TestQuotaFarBelowMarksLetsRunningJobsComplete(t *testing.T) {
	t.Parallel()
	r, a := newJobRig(t)
	running := a.lock("running")
	r.pass(time.Second).setQuota("ns", ResourceMarks, 1)
	r.pass(time.Second)
	late := a.lock("late")
	r.m = restore(t, save(t, r.m.Live()))
	r.m.countMarks("ns", 2*SpareMarks)
	r.want(r.quiet(a.fill(doneCommand("running", "k", running, time.Hour))).Replies[0], OK)
	r.want(r.quiet(a.fill(doneCommand("late", "k", late, time.Hour))).Replies[0], CodeQuota)
}

func TestQuotaBoundsJobRecords(t *testing.T) {
	t.Parallel()
	for resource, limit := range map[Resource]int64{ResourceJobs: 5, ResourceBytes: 16 << 10} {
		r, a := newJobRig(t)
		fail := func(name string) { a.release(name, r.want(a.do(jobCommand(name, "k")), OK).Lock.Fence) }
		r.setQuota("ns", resource, limit)
		for i := range 50 {
			fail(fmt.Sprint("job-", i))
		}
		records := r.usage(ResourceJobs)
		if records < 5 || r.usage(resource) > limit {
			t.Fatalf("%d records use %d %s, want at least 5 within %d", records, r.usage(resource), resource, limit)
		}
		r.setQuota("ns", ResourceJobs, 1)
		fail("job-50")
		r.wantUsage(ResourceJobs, records)
	}
}

func TestQuotaBoundsUnacknowledgedReplies(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	peers := []*peer{r.open("a", time.Hour), r.open("b", time.Hour), r.open("c", time.Hour)}
	a := peers[0]
	fence := a.lock("x")
	r.setQuota("ns", ResourceBytes, minReplyBytes)
	for range Window - 10 {
		for _, p := range peers {
			p.ack = 1
			r.quiet(p.fill(releaseCommand("unknown", 1)))
		}
	}
	if got, most := r.usage(ResourceBytes), int64(minReplyBytes+16<<10); got > most {
		t.Errorf("unacknowledged replies use %d bytes, want at most %d", got, most)
	}
	a.release("x", fence)
	deferred := a.fill(acquireCommand("y", 0))
	r.want(r.apply(deferred), CodeWindowFull)
	deferred.Ack = deferred.Seq
	r.want(r.apply(deferred), OK)
}

func TestQuotaOfBytesLeavesRoomForCleanup(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.setQuota("ns", ResourceBytes, 0)
	for range 100 {
		r.apply(openCommand("a", time.Minute, ""))
	}
	r.wantUsage(ResourceSessions, spareSessionBytes/sessionCharge("a", nil))
	r.pass(time.Hour).tick()
	r.wantUsage(ResourceBytes, 0)
}

func TestQuotaSurvivesSnapshotsUntilReset(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	wantVersion := func(want uint32) {
		t.Helper()
		if got, err := SnapshotNeeds(bytes.NewReader(save(t, r.m.Live()))); got != want || err != nil {
			t.Errorf("SnapshotNeeds returned %d, %v, want %d", got, err, want)
		}
	}
	r.setQuota("ns", ResourceHolds, 5)
	r.setQuota("ns", ResourceWaiters, 6)
	r.setQuota(DefaultQuota, ResourceHolds, 1)
	r.setQuota(DefaultQuota, ResourceMarks, 7)
	r.want(r.open("a", time.Hour).do(Command{Kind: KindSessionClose}), OK)
	view := r.m.View()
	r.want(r.apply(resetQuotaCommand("ns")), OK)
	wantVersion(version.V040)
	r.want(r.apply(resetQuotaCommand(DefaultQuota)), OK)
	wantVersion(defaultCommandVersion)

	want := NoQuotas()
	want[ResourceHolds] = 5
	want[ResourceWaiters] = 6
	want[ResourceMarks] = 7
	if got := restore(t, save(t, view)).Live().Quota("ns").Quota; got != want {
		t.Errorf("Quota returned %v after a restore, want %v", got, want)
	}
}

func TestQuotaSetRejectsInvalidRecords(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.want(r.apply(quotaCommand("a.b", ResourceHolds, 1)), CodeBadName)
	for _, limit := range []int64{-1, MaxHoldsPerNamespace + 1, NoQuota} {
		r.want(r.apply(quotaCommand("ns", ResourceHolds, limit)), CodeBadRequest)
	}
	for i := range MaxQuotas {
		r.want(r.quiet(quotaCommand(fmt.Sprint("ns", i), ResourceHolds, 1)).Replies[0], OK)
	}
	r.want(r.apply(quotaCommand("ns", ResourceHolds, 1)), CodeQuota)
	r.setQuota("ns0", ResourceHolds, 2)
}

var raceEnabled bool

// The test is not parallel, because it measures the heap of the process.
func TestQuotaOfBytesBoundsTheHeap(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector pads small allocations")
	}
	const quota = 2 << 20
	manyKeys := map[string]string{}
	for i := range 900 {
		manyKeys[fmt.Sprint(i)] = "v"
	}
	large := map[string]string{"k": strings.Repeat("v", MaxMetadataBytes-1)}
	acquire := func(name string, md map[string]string) Command {
		return Command{Kind: KindLockAcquire, Name: name, Body: &Acquire{Mode: Exclusive, Wait: NoWaitLimit, Metadata: md}}
	}
	for leak, command := range map[string]func(p *peer, name string) Command{
		"holds":     func(p *peer, name string) Command { return p.fill(acquire(name, nil)) },
		"names":     func(p *peer, name string) Command { return p.fill(acquire(name+strings.Repeat("n", 500), nil)) },
		"metadata":  func(p *peer, name string) Command { return p.fill(acquire(name, large)) },
		"many keys": func(p *peer, name string) Command { return p.fill(acquire(name, manyKeys)) },
		"waiters":   func(p *peer, _ string) Command { return p.fill(acquire("x", large)) },
		"sequences": func(p *peer, name string) Command { return p.fill(createCommand(name, SeqCreate{})) },
		"sessions":  func(_ *peer, name string) Command { return openCommand(name, time.Hour, name) },
		"takes":     func(_ *peer, name string) Command { return takeCommand(name, time.Hour, name) },
	} {
		_, heap := heapOf(func() *Machine {
			r := newRig(t)
			r.setQuota("ns", ResourceBytes, quota)
			p := r.open("a", time.Hour)
			for i := range MaxTicketsPerSession {
				if reply := r.quiet(command(p, fmt.Sprint(i))).Replies[0]; reply.Code != OK {
					break
				}
			}
			r.want(r.last.Replies[0], CodeQuota)
			return r.m
		})
		t.Logf("%s: the heap is %d%% of the quota", leak, 100*heap/quota)
		if most := quota + quota/10; heap > most {
			t.Errorf("leaking %s retains %d bytes, want at most %d", leak, heap, most)
		}
	}
}

func BenchmarkApplyLockUnlockWithQuota(b *testing.B) {
	for _, ns := range []string{"other", "ns"} {
		b.Run("quota="+ns, func(b *testing.B) {
			p := newBench(b, 1000)
			p.r.quiet(quotaCommand(ns, ResourceBytes, 1<<30))
			b.ReportAllocs()
			for b.Loop() {
				p.lockUnlock("x")
			}
		})
	}
}
