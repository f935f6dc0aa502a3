package machine

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/protocol/version"
)

// jobEpoch is the wall time at which a job rig starts, and the scheduled time of the keys below.
var jobEpoch = time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)

const (
	hourlyKey = "2026-12-22T00:00:00Z/cron/1h"
	dailyKey  = "2026-12-22T00:00:00Z/cron/24h"
	periodKey = "2026-12-22T00:00:00Z/24h"
	secondKey = "2026-12-22T01:00:00Z/cron/1h" // follows hourlyKey
)

func jobWall(d time.Duration) int64 { return jobEpoch.Add(d).UnixNano() }

// newJobRig returns a rig in which jobs are enabled, and a session with a TTL of one day.
func newJobRig(t tb) (*rig, *peer) {
	r := newRig(t)
	r.born = jobWall(-r.now)
	r.want(r.apply(Command{Kind: KindEnableJobs}), OK)
	return r, r.open("a", 24*time.Hour)
}

// jobCommand waits for a job's lock. metadata lists additional keys and values.
func jobCommand(name, key string, metadata ...string) Command {
	c := acquireCommand(name, noLimit)
	a := c.Body.(*Acquire)
	a.Metadata = map[string]string{JobKeyMetadata: key}
	for i := 0; i < len(metadata); i += 2 {
		a.Metadata[metadata[i]] = metadata[i+1]
	}
	return c
}

func failCommand(name string, fence uint64, reason string) Command {
	return Command{Kind: KindLockFail, Name: name,
		Body: &Fail{Fence: fence, HasExitCode: true, ExitCode: 3, Reason: reason}}
}

// mustDo applies a request that must succeed.
func (p *peer) mustDo(c Command) *LockReply {
	p.r.t.Helper()
	return p.r.want(p.do(c), OK).Lock
}

func (p *peer) completeJob(name, key string, metadata ...string) {
	p.r.t.Helper()
	p.mustDo(doneCommand(name, key, p.mustDo(jobCommand(name, key, metadata...)).Fence, time.Hour))
}

func (p *peer) failJob(name, key string, metadata ...string) {
	p.r.t.Helper()
	p.mustDo(failCommand(name, p.mustDo(jobCommand(name, key, metadata...)).Fence, "error"))
}

func (r *rig) jobRecord(name string) JobRecord {
	record, _ := r.m.Live().JobRecord("ns", name)
	return record
}

// reload replaces the machine with one that is restored from a snapshot.
func (r *rig) reload(t *testing.T) {
	t.Helper()
	r.m = restore(t, save(t, r.m.View()))
}

func wantEqual[T any](t *testing.T, subject string, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(JobRecord{}, jobHeader{})); diff != "" {
		t.Fatalf("%s (-want +got):\n%s", subject, diff)
	}
}

func TestJobAttemptIsRecordedOnceOnEveryPath(t *testing.T) {
	t.Parallel()
	const fence, waiter = 1, 3
	longForce := forceCommand("x", fence, false)
	longForce.Body.(*Force).Reason = "x" + strings.Repeat("é", 100)
	tick := Command{Kind: KindTick}
	for name, c := range map[string]struct {
		end          Command
		ttl, maxHold time.Duration
		want         JobAttempt
	}{
		"done": {end: doneCommand("x", "k", fence, time.Hour), want: JobAttempt{Outcome: OutcomeOK}},
		"fail": {end: failCommand("x", fence, "OSError"),
			want: JobAttempt{Outcome: OutcomeFailed, HasExitCode: true, ExitCode: 3, Reason: "OSError"}},
		"release": {end: releaseCommand("x", fence), want: JobAttempt{Outcome: OutcomeFailed, Reason: "released"}},
		"close": {end: Command{Kind: KindSessionClose},
			want: JobAttempt{Outcome: OutcomeFailed, Reason: "session closed"}},
		"hand-over": {end: handOverCommand("x", fence, waiter),
			want: JobAttempt{Outcome: OutcomeFailed, Reason: "handed over"}},
		"expiry":   {end: tick, ttl: 5 * time.Second, want: JobAttempt{Outcome: OutcomeLost, Reason: "session expired"}},
		"max-hold": {end: tick, maxHold: 5 * time.Second, want: JobAttempt{Outcome: OutcomeLost, Reason: "max_hold"}},
		"force now": {end: forceCommand("x", fence, true),
			want: JobAttempt{Outcome: OutcomeLost, Reason: "forced: ticket 4711"}},
		"force": {end: longForce,
			want: JobAttempt{Outcome: OutcomeLost, Reason: "forced: x" + strings.Repeat("é", 59)}},
	} {
		t.Run(name, func(t *testing.T) {
			r, _ := newJobRig(t)
			if c.ttl == 0 {
				c.ttl = time.Minute
			}
			p := r.open("host", c.ttl)
			acquire := jobCommand("x", "k")
			acquire.Body.(*Acquire).MaxHold = int64(c.maxHold)
			acquire.Body.(*Acquire).Delay = int64(time.Minute)
			p.mustDo(acquire)
			r.open("waiter", time.Hour).queue("x", noLimit)
			r.reload(t)
			end := p.fill(c.end)
			r.want(r.pass(5*time.Second).apply(end), OK)
			r.apply(end)                    // a retry
			r.pass(10 * time.Minute).tick() // the end of the lock-delay

			c.want.Key = "k"
			c.want.Owner = "host"
			c.want.Fence = fence
			c.want.Wall = jobWall(5 * time.Second)
			c.want.Duration = int64(5 * time.Second)
			wantEqual(t, "attempts", r.jobRecord("x").Attempts, []JobAttempt{c.want})
		})
	}
}

func TestJobFailFollowsTheRulesOfRelease(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	fence := p.mustDo(jobCommand("x", "k")).Fence
	r.want(r.open("b", time.Hour).do(failCommand("x", fence, "")), CodeNotHeld)
	r.want(p.do(failCommand("x", fence, strings.Repeat("x", MaxJobReasonBytes+1))), CodeBadRequest)
	p.mustDo(want{reentrant: true, holding: []uint64{fence}}.of("x"))
	wantEqual(t, "remaining entries", p.mustDo(failCommand("x", fence, "")).Entries, 1)
	r.want(r.apply(forceCommand("x", fence, false)), OK)
	p.mustDo(failCommand("x", fence, "")) // ends the lock-delay
	r.wantHolder("x", nil)
	wantEqual(t, "JobTotals", r.m.Live().JobTotals(), JobTotals{Lost: 1})
}

func TestJobRecordIgnoresOtherHolds(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	shared := jobCommand("x", "k")
	shared.Body.(*Acquire).Mode = Shared
	for _, c := range []Command{shared, acquireCommand("x", 0), jobCommand("x", ""), jobCommand("x", "a\x00b")} {
		wantEqual(t, fmt.Sprintf("StartsJob of %+v", c.Body), c.StartsJob(), false)
		p.mustDo(failCommand("x", p.mustDo(c).Fence, ""))
	}
	wantEqual(t, "JobCounts", r.m.Live().JobCounts(r.wall(), 1), JobCounts{})
}

func TestJobRecordingStartsWithEnableJobs(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.open("a", time.Hour)
	p.release("x", p.mustDo(jobCommand("x", "k")).Fence)
	fence := p.mustDo(jobCommand("x", "k")).Fence
	wantEqual(t, "JobCounts before EnableJobs", r.m.Live().JobCounts(0, 1), JobCounts{})
	wantEqual(t, "snapshot version before EnableJobs", r.m.snapshotVersion(), defaultSnapshotVersion)
	r.reload(t)

	r.pass(time.Second).apply(Command{Kind: KindEnableJobs})
	wantEqual(t, "JobState after EnableJobs", r.m.Live().JobState("ns", "x", 0), JobRunning)
	p.release("x", fence)
	r.apply(Command{Kind: KindEnableJobs})
	wantEqual(t, "attempts", r.jobRecord("x").Attempts, []JobAttempt{
		{Key: "k", Owner: "a", Fence: fence, Duration: int64(time.Second), Outcome: OutcomeFailed, Reason: "released"}})
}

func TestJobCommandsRequireJobsVersion(t *testing.T) {
	t.Parallel()
	for _, c := range []Command{{Kind: KindEnableJobs}, {Kind: KindJobForget}, failCommand("x", 1, ""),
		{Kind: KindLockUnmark, Body: &Unmark{Key: dailyKey, ByTime: true}}} {
		if _, err := EncodeCommandsAs(jobsFormat-1, []Command{c}); !errors.Is(err, ErrVersion) {
			t.Errorf("EncodeCommandsAs returned %v for kind %d and old members, want ErrVersion", err, c.Kind)
		}
	}
}

func TestJobWaiterThatSkipsIsNoAttempt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		waiter Command
		state  JobState
		failed uint64
	}{
		"same key":        {jobCommand("x", hourlyKey), JobOK, 0},
		"edited schedule": {jobCommand("x", dailyKey, JobByTimeMetadata, "true"), JobOK, 0},
		"second schedule": {jobCommand("x", dailyKey), JobRunning, 1},
		"later run":       {jobCommand("x", secondKey, JobByTimeMetadata, "true"), JobRunning, 1},
	} {
		r, a := newJobRig(t)
		b := r.open("b", time.Hour)
		fence := a.mustDo(jobCommand("x", hourlyKey)).Fence
		b.mustDo(c.waiter)
		a.mustDo(doneCommand("x", hourlyKey, fence, time.Hour))
		wantEqual(t, name+": JobState", r.m.Live().JobState("ns", "x", r.wall()), c.state)
		b.release("x", r.wantHolder("x", b))
		wantEqual(t, name+": JobTotals", r.m.Live().JobTotals(), JobTotals{OK: 1, Failed: c.failed})
	}
}

func TestJobCanceledGrantIsNoAttempt(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	canceledGrant := func() uint64 {
		p.mustDo(jobCommand("x", "k"))
		return p.mustDo(cancelCommand("x", p.seq)).Fence
	}
	fence := canceledGrant()
	r.reload(t)
	wantEqual(t, "JobState of a canceled grant", r.m.Live().JobState("ns", "x", r.wall()), JobUnknown)
	p.release("x", fence)
	wantEqual(t, "JobTotals after the release", r.m.Live().JobTotals(), JobTotals{})
	p.mustDo(doneCommand("x", "k", canceledGrant(), time.Hour))
	wantEqual(t, "JobTotals after a completion", r.m.Live().JobTotals(), JobTotals{OK: 1})
}

func TestJobOfCanceledTakeIsRecorded(t *testing.T) {
	t.Parallel()
	r, _ := newJobRig(t)
	take := takeCommand("x", time.Minute, "nonce")
	take.Secret = secretOf("gateway")
	take.Body.(*Take).Metadata = map[string]string{JobKeyMetadata: "k"}
	wantEqual(t, "StartsJob", take.StartsJob(), true)
	p := &peer{r: r, owner: "gateway", id: r.want(r.apply(take), OK).Session.ID, seq: TakeSeq}
	p.mustDo(cancelCommand("x", TakeSeq))
	r.pass(time.Minute).tick()
	wantEqual(t, "JobTotals", r.m.Live().JobTotals(), JobTotals{Lost: 1})
}

func TestJobLastSuccessOutlivesTheHistory(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	p.completeJob("x", "good")
	for i := range 12 {
		p.failJob("x", fmt.Sprint(i))
	}
	record := r.jobRecord("x")
	wantEqual(t, "number of attempts", len(record.Attempts), MaxJobAttempts)
	wantEqual(t, "newest key", record.Attempts[0].Key, "11")
	wantEqual(t, "last success", record.LastSuccess.Key, "good")
	wantEqual(t, "failures", record.Failures, 12)
	p.completeJob("x", "11")
	wantEqual(t, "failures after a success", r.jobRecord("x").Failures, 0)
}

func TestJobForgetKeepsMarks(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	p.completeJob("x", hourlyKey)
	forget := Command{Kind: KindJobForget, Name: "x"}
	wantEqual(t, "records deleted", p.mustDo(forget).Entries, 1)
	wantEqual(t, "records deleted by a second request", p.mustDo(forget).Entries, 0)
	wantEqual(t, "JobCounts", r.m.Live().JobCounts(jobWall(5*time.Hour), 1), JobCounts{Totals: JobTotals{OK: 1}})
	r.wantMarks("x:" + hourlyKey)
}

func TestJobRecordShowsUnmarkOnlyAfterTheFinish(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	p.completeJob("x", "other")
	p.completeJob("x", hourlyKey)
	unmarked := func(m *Machine) (keys []string) {
		record, _ := m.Live().JobRecord("ns", "x")
		record.eachAttempt(func(a *JobAttempt) {
			if a.Unmarked {
				keys = append(keys, a.Key)
			}
		})
		return keys
	}
	unmark := Command{Kind: KindLockUnmark, Name: "x", Body: &Unmark{Key: hourlyKey}}
	r.entry(FinishCommand(version.V050), secretCommand(1))
	p.mustDo(unmark)
	wantEqual(t, "unmarked attempts before the finish", unmarked(r.m), nil)

	r.entry(FinishCommand(version.V060))
	p.mustDo(unmark)
	snapshot := save(t, r.m.Live())
	wantEqual(t, "unmarked attempt and last success", unmarked(restore(t, snapshot)), []string{hourlyKey, hourlyKey})
	wantEqual(t, "unmarked attempts in a backup for 0.4.0", unmarked(restore(t, downgraded(t, snapshot))), nil)
}

func TestJobRecordsSurviveRestoreFromBackup(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	p.failJob("x", hourlyKey, JobCronMetadata, "@hourly")
	p.mustDo(jobCommand("x", hourlyKey))
	before := r.jobRecord("x")
	r.reload(t)
	if err := r.m.Renew(Renewal{Domain: 8}); err != nil {
		t.Fatalf("Renew returned %v, want no error", err)
	}
	r.reload(t)
	wantEqual(t, "restored record", r.jobRecord("x"), before)
	r.serve()
	r.pass(48 * time.Hour).tick()
	wantEqual(t, "JobTotals", r.m.Live().JobTotals(), JobTotals{Failed: 1, Lost: 1})
	wantEqual(t, "Namespaces", r.m.Live().Namespaces("", 10), []string{"ns"})
}

func TestRestoreRejectsInvalidJobs(t *testing.T) {
	t.Parallel()
	for name, corrupt := range map[string]func(*Machine, *JobRecord){
		"unknown outcome":   func(_ *Machine, r *JobRecord) { r.Attempts[0].Outcome = 9 },
		"duplicate attempt": func(_ *Machine, r *JobRecord) { r.Attempts[1] = r.Attempts[0] },
		"wrong failures":    func(_ *Machine, r *JobRecord) { r.Failures = 0 },
		"failed success":    func(_ *Machine, r *JobRecord) { r.LastSuccess = &r.Attempts[0] },
		"unissued fence":    func(_ *Machine, r *JobRecord) { r.fence = 99 },
		"wrong first key":   func(_ *Machine, r *JobRecord) { r.FirstKey = secondKey },
		"expired":           func(_ *Machine, r *JobRecord) { r.Until = 1 },
		"canceled, no hold": func(m *Machine, _ *JobRecord) { m.jobs.held.Set(keyOf("ns", "x"), true) },
	} {
		r, p := newJobRig(t)
		p.failJob("x", hourlyKey)
		p.failJob("x", hourlyKey)
		record := r.jobRecord("x")
		corrupt(r.m, &record)
		r.m.storeJob(keyOf("ns", "x"), &record)
		if _, err := Restore(bytes.NewReader(save(t, r.m.Live()))); !errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: Restore returned %v, want ErrSnapshot", name, err)
		}
	}
}
