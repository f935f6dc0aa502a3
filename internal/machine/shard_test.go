package machine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

const (
	testGroup      = shard.Group("g")
	shardWorkerTTL = 30 * time.Second
)

func reportCommand(group, worker string, count int, phase shard.Phase) Command {
	report := shard.Report{Count: count, Worker: worker, Origin: worker, Phase: phase}
	return Command{Kind: KindShardReport, Body: &ShardReport{Group: group, Report: report}}
}

func forgetGroupCommand(group string) Command {
	return Command{Kind: KindShardForget, Body: &ShardForget{Group: group}}
}

func memberCommand(group, worker string, count int) Command {
	c := acquireCommand(shard.Group(group).Name(shard.Member, worker), 0)
	c.Body.(*Acquire).Metadata = map[string]string{shard.CountKey: fmt.Sprint(count)}
	return c
}

// report returns the reply without the location of the entry.
func (p *peer) report(count int, phase shard.Phase) ShardReply {
	p.r.t.Helper()
	reply := *p.r.want(p.do(reportCommand("g", p.owner, count, phase)), OK).Shard
	reply.Group = ""
	reply.Session = 0
	return reply
}

// silentWorker starts a worker that owns all shards and sends no reports.
func (r *rig) silentWorker(name string, count int) *peer {
	p := r.open(name, shardWorkerTTL)
	r.want(p.do(memberCommand("g", name, count)), OK)
	for n := range count {
		p.lock(testGroup.Numbered(shard.Shard, n))
	}
	return p
}

func (r *rig) reportingWorker(name string, count int) *peer {
	p := r.silentWorker(name, count)
	p.report(count, shard.Active)
	return p
}

func (p *peer) closeWorker() { p.r.want(p.do(Command{Kind: KindSessionClose}), OK) }

func (p *peer) exitWorker() {
	p.r.want(p.do(Command{Kind: KindShardReport, Body: &ShardReport{Group: "g", Exit: true}}), OK)
	p.closeWorker()
}

func (r *rig) groupSummary() shard.Summary {
	return r.m.Live().ShardStatus("ns", testGroup, int64(r.now)).Summary
}

func (r *rig) groupEntries() []shard.Entry {
	record, _ := r.m.Live().ShardRecord("ns", testGroup)
	return record.Entries
}

func TestShardCountIsDecidedByLiveWorkers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	b := r.open("b", time.Hour)
	mismatch := ShardReply{Result: ShardMismatch, Count: 2, DecidedBy: "a"}
	a := r.silentWorker("a", 2)
	r.want(r.open("0-younger", time.Second).do(memberCommand("g", "0-younger", 3)), OK)
	wantEqual(t, "report against the oldest member", b.report(3, shard.Waiting), mismatch)
	restore(t, save(t, r.m.Live())) // has a cached reply, but no record
	r.pass(time.Second).tick()
	a.closeWorker()

	a = r.open("a", time.Hour)
	a.report(2, shard.Waiting)
	wantEqual(t, "report against an entry", b.report(3, shard.Waiting), mismatch)
	wantEqual(t, "entries after a mismatch", len(r.groupEntries()), 1)
	a.exitWorker()
	wantEqual(t, "report after a clean stop", b.report(3, shard.Waiting), ShardReply{Result: ShardAccepted, Count: 3})
}

func TestShardCountWaitsForCrashedWorkers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.reportingWorker("a", 2)
	r.pass(time.Minute).tick()
	b := r.pass(time.Hour).open("b", time.Hour)
	wait := ShardReply{Result: ShardWait, Count: 2, RetryAfter: ShardCountWait}
	wantEqual(t, "report long after the crash", b.report(3, shard.Waiting), wait)

	a := r.pass(time.Minute).open("a", shardWorkerTTL)
	wantEqual(t, "report with the recorded count", a.report(2, shard.Waiting).Result, ShardAccepted)
	wantEqual(t, "report after the return", b.report(3, shard.Waiting).Result, ShardMismatch)
	r.pass(5 * time.Minute)
	wantEqual(t, "report after a second crash", b.report(3, shard.Waiting), wait)
	r.m = restore(t, save(t, r.m.Live()))
	r.pass(time.Duration(ShardCountWait) - 1)
	wantEqual(t, "remaining wait", b.report(3, shard.Waiting).RetryAfter, 1)
	r.pass(1)
	wantEqual(t, "report after the wait", b.report(3, shard.Waiting).Result, ShardAccepted)
	wantEqual(t, "recorded count", r.groupSummary().RecordedCount, 3)
}

func TestShardStateFollowsTheLastWorker(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var p *peer
	for _, step := range []struct {
		name string
		do   func()
		want shard.Health
	}{
		{"an unrecorded group", func() { r.silentWorker("a", 2).closeWorker() }, 0},
		{"a start", func() { r.reportingWorker("a", 2) }, shard.OK},
		{"a missed renewal", func() { r.pass(shardWorkerTTL/2 + 1) }, shard.Degraded},
		{"an expiry", func() { r.pass(shardWorkerTTL).tick() }, shard.Down},
		{"the exit of a worker that never joined", func() {
			p = r.open("b", time.Hour)
			p.report(2, shard.Waiting)
			p.exitWorker()
		}, shard.Down},
		{"a start without reports", func() { p = r.silentWorker("a", 3) }, shard.OK},
		{"a stop without reports", func() { p.closeWorker() }, shard.Stopped},
		{"a crash without reports", func() {
			r.silentWorker("a", 3)
			r.pass(shardWorkerTTL).tick()
		}, shard.Down},
		{"a clean exit", func() { r.reportingWorker("a", 3).exitWorker() }, shard.Stopped},
		{"a close without an exit", func() { r.reportingWorker("a", 3).closeWorker() }, shard.Down},
		{"a start after two crashes", func() { p = r.reportingWorker("a", 3) }, shard.Degraded},
		{"a minute without a crash", func() {
			for range 6 {
				r.pass(10 * time.Second)
				p.keepalive()
			}
		}, shard.OK},
	} {
		step.do()
		wantEqual(t, "state after "+step.name, r.groupSummary().Health, step.want)
	}
}

func TestShardReportAffectsFailingAndStuckShards(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.silentWorker("a", 2)
	c := reportCommand("g", "a", 2, shard.Active)
	report := c.Body.(*ShardReport)
	report.Drain = 6 * time.Second
	report.Broken = true
	report.Failing = 2
	r.want(a.do(c), OK)
	want := shard.Summary{Health: shard.Degraded, Count: 2, RecordedCount: 2, Members: 1, Broken: 1, Failing: 2}
	wantEqual(t, "summary with failures", r.groupSummary(), want)

	report.Phase = shard.Waiting
	r.want(a.do(c), OK)
	r.open("b", time.Hour).queue(testGroup.Numbered(shard.Shard, 0), time.Hour)
	wantEqual(t, "failing shards early in the handover", r.pass(9*time.Second).groupSummary().Failing, 2)
	want = shard.Summary{Health: shard.OK, Count: 2, RecordedCount: 2, Members: 1, Broken: 1, Moving: 1}
	wantEqual(t, "summary later in the drain", r.pass(time.Second).groupSummary(), want)
	wantEqual(t, "stuck shards after the drain", r.pass(time.Second).groupSummary().Stuck, 1)
}

func TestShardRecordExpiresOnlyWithoutWorkers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.reportingWorker("a", 2).closeWorker()
	p := r.open("b", 24*time.Hour)
	r.want(p.do(memberCommand("g", "b", 3)), OK)
	for range 20 {
		r.pass(12 * time.Hour)
		p.keepalive()
	}
	wantEqual(t, "crashes after ten days", len(r.groupEntries()), 0)
	r.pass(2 * time.Duration(ShardRetention)).tick() // the session and the record are due together
	r.pass(time.Duration(ShardRetention) - 1).tick()
	wantEqual(t, "summary before expiry", r.groupSummary(), shard.Summary{Health: shard.Down, RecordedCount: 3})
	wantEqual(t, "namespaces", r.m.Live().Namespaces("", 10), []string{"ns"})
	r.pass(1).tick()
	wantEqual(t, "summary after expiry", r.groupSummary(), shard.Summary{})
}

func TestShardForgetRequiresGroupWithoutWorkers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	operator := r.open("operator", time.Hour)
	forget := forgetGroupCommand("g")
	a := r.open("a", time.Hour)
	a.report(2, shard.Waiting)
	r.want(operator.do(forget), CodeLocked)
	a.closeWorker()
	r.silentWorker("b", 2)
	r.want(operator.do(forget), CodeLocked)
	r.pass(shardWorkerTTL)
	wantEqual(t, "records deleted in another namespace", r.openIn("other", "x").do(forget).Lock.Entries, 0)
	wantEqual(t, "records deleted", operator.do(forget).Lock.Entries, 1)
	wantEqual(t, "report of a new count", operator.report(3, shard.Waiting).Result, ShardAccepted)
}

func TestShardReportRejectsInvalidInput(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.reportingWorker("a", 2)
	for name, change := range map[string]func(*ShardReport){
		"second group":  func(b *ShardReport) { b.Group = "h" },
		"second count":  func(b *ShardReport) { b.Count = 3 },
		"no worker":     func(b *ShardReport) { b.Worker = "" },
		"long origin":   func(b *ShardReport) { b.Origin = strings.Repeat("x", MaxOwnerBytes+1) },
		"no phase":      func(b *ShardReport) { b.Phase = 0 },
		"long drain":    func(b *ShardReport) { b.Drain = shard.MaxDrain + 1 },
		"many failing":  func(b *ShardReport) { b.Failing = 3 },
		"many examples": func(b *ShardReport) { b.Failures = make([]shard.Failure, shard.MaxFailures+1) },
		"unknown shard": func(b *ShardReport) { b.Failures = []shard.Failure{{Shard: 2}} },
		"invalid UTF-8": func(b *ShardReport) { b.Failures = []shard.Failure{{Error: "\xff"}} },
	} {
		c := reportCommand("g", "a", 2, shard.Active)
		change(c.Body.(*ShardReport))
		wantEqual(t, "code of a report with "+name, p.do(c).Code, CodeBadRequest)
	}
}

func TestShardRecordLimitsItsEntries(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	first := r.newcomer("first")
	first.report(2, shard.Active)
	c := reportCommand("g", "w", 2, shard.Active)
	for range shard.MaxWorkers - 1 {
		r.want(r.quiet(r.newcomer("w").fill(c)).Replies[0], OK)
	}
	r.want(r.newcomer("w").do(c), CodeQuota)
	r.pass(time.Hour)
	first.keepalive()
	r.pass(23 * time.Hour).tick()
	r.pass(time.Hour).tick()
	r.reportingWorker("last", 2).closeWorker()
	wantEqual(t, "crashed entries", len(r.groupEntries()), MaxShardCrashes)
	wantEqual(t, "oldest session among the latest crashes", r.groupEntries()[0].Worker, "first")
}

func TestShardQuotaStillAcceptsHealthOfExistingWorkers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.reportingWorker("a", 2)
	r.m.shards.budget.namespaceLimit = r.m.shards.budget.total
	c := reportCommand("g", "a", 2, shard.Active)
	r.want(r.open("b", time.Hour).do(c), CodeQuota)
	c.Body.(*ShardReport).Failing = 1
	c.Body.(*ShardReport).Failures = []shard.Failure{{Error: "error"}}
	r.want(a.do(c), OK)
	wantEqual(t, "failing shards", r.groupSummary().Failing, 1)
	a.closeWorker()
	wantEqual(t, "crashes", r.groupSummary().Crashes, 1)
	r.want(r.openIn("n2", "a").do(c), OK)
}

func TestShardRecordSurvivesRestoreFromBackup(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.silentWorker("a", 2)
	wantEqual(t, "snapshot version without reports", r.m.snapshotVersion(), defaultSnapshotVersion)
	a.report(2, shard.Active)
	backup := r.m.View()
	a.report(2, shard.Leaving) // must not change the view
	r.index--
	r.m = restore(t, save(t, backup))
	if err := r.m.Renew(Renewal{Domain: 8}); err != nil {
		t.Fatalf("Renew returned %v, want success", err)
	}
	wantEqual(t, "restored phase", r.groupEntries()[0].Phase, shard.Active)
	r.serve()
	r.pass(2 * shardWorkerTTL).tick()
	wantEqual(t, "summary", r.groupSummary(), shard.Summary{Health: shard.Down, RecordedCount: 2, Crashes: 1})
}

func TestShardScanMergesRecordsAndLocks(t *testing.T) {
	t.Parallel()
	all := []string{"/", "a-b", "a", "a/b", "a/m", "a/m/x", "a/s/1", "b"}
	for offset := range 3 {
		r := newRig(t)
		for i, name := range all {
			p := r.open("w", time.Hour)
			if (i+offset)%3 != 0 {
				r.want(p.do(reportCommand(name, "w", 2, shard.Active)), OK)
			}
			if (i+offset)%3 != 1 {
				r.want(p.do(memberCommand(name, "w", 2)), OK)
			}
		}
		r.want(r.openIn("ns2", "w").do(reportCommand("c", "w", 2, shard.Active)), OK)
		r.want(r.openIn("ns3", "w").do(memberCommand("c", "w", 2)), OK)
		total := 0
		for _, ns := range r.m.View().ShardNamespaces() {
			total += len(r.m.View().ShardGroups(ns, 0))
		}
		wantEqual(t, "groups in all namespaces", total, len(all)+2)
		for prefix, want := range map[string][]string{"": all, "a": all[1:7], "a/": all[3:7], "c": nil} {
			for limit := 1; limit < 60; limit++ {
				var got []string
				for after, more := "", true; more; more = after != "" {
					reader := ShardReader{View: r.m.Live(), Namespace: "ns"}
					after = reader.Scan(prefix, after, nil, limit, func(g ShardGroupInfo) bool {
						got = append(got, string(g.Name))
						return true
					})
				}
				if !slices.Equal(got, want) {
					t.Fatalf("Scan of %q with limit %d returned %q, want %q", prefix, limit, got, want)
				}
			}
		}
	}
}
