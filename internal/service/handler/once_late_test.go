package handler

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
)

// lateFixture runs the lock "job" at given times after two o'clock.
type lateFixture struct{ *lockFixture }

// at advances the clocks. Each step uses a new session, because the previous one may have expired.
func (f lateFixture) at(d time.Duration) lateFixture {
	f.now = int64(d)
	f.wall = twoOClock.Add(d).UnixNano()
	clear(f.sessions)
	f.apply(machine.Command{Kind: machine.KindServing, Body: &machine.Serving{}})
	f.apply(machine.Command{Kind: machine.KindTick})
	return f
}

func (f lateFixture) succeed(key string, keep time.Duration) {
	fence := f.acquire("a", "job", coorddv1.OnceMetadata, key)
	f.command("a", machine.KindLockDone, "job", &machine.Done{Fence: fence, Key: key, Keep: int64(keep)})
}

func (f lateFixture) unmark() {
	f.command("a", machine.KindLockUnmark, "job", &machine.Unmark{})
}

// runKey returns the key of the nth run of a job that runs every five minutes from two o'clock.
func runKey(n int) string {
	return twoOClock.Add(time.Duration(n)*5*time.Minute).UTC().Format(time.RFC3339) + "/cron/5m"
}

// succeedRuns completes the runs from first to last on time.
func (f lateFixture) succeedRuns(first, last int, keep time.Duration) {
	for n := first; n <= last; n++ {
		f.at(time.Duration(n)*5*time.Minute).succeed(runKey(n), keep)
	}
}

// confirm returns the result of the check under the lock: run, warn (run with a warning), done or an
// error code.
func (f lateFixture) confirm(r *coorddv1.LockOnceRequest) string {
	op := f.op(verb.LockOnce)
	op.name = "job"
	r.Fence = f.acquire("b", "job", coorddv1.OnceMetadata, r.Key)
	switch reply, bad := readOnce(op, f.m.Live(), r); {
	case bad != nil:
		return bad.Code
	case reply.Mark != nil:
		return "done"
	case reply.Warning != "":
		return "warn"
	}
	return "run"
}

func TestLateStartRepeatsNoRun(t *testing.T) {
	t.Parallel()
	const hour, day, stale = time.Hour, 24 * time.Hour, coorddv1.CodeRequestStale
	d := durationpb.New
	oneRun := func(f lateFixture) { f.succeedRuns(0, 0, hour) }
	manyRuns := func(f lateFixture) { f.succeedRuns(0, 23, hour) }
	plainRun := func(f lateFixture) { f.at(0).succeed("k", hour) }
	unmarked := func(f lateFixture) {
		oneRun(f)
		f.unmark()
	}
	for name, tc := range map[string]struct {
		history       func(lateFixture)
		now           time.Duration
		key           string
		elapsed, keep *durationpb.Duration // nil for a released client
		want          string
	}{
		"completed run":                     {oneRun, 2 * hour, runKey(0), d(2 * hour), nil, "done"},
		"completed run, released client":    {oneRun, 2 * hour, runKey(0), nil, nil, "done"},
		"completed before a late start":     {oneRun, 61 * time.Minute, runKey(0), d(57 * time.Minute), nil, "done"},
		"displaced run":                     {manyRuns, 2 * hour, runKey(0), d(2 * hour), nil, stale},
		"displaced run, released client":    {manyRuns, 2 * hour, runKey(0), nil, nil, "warn"},
		"no record":                         {func(lateFixture) {}, 2 * hour, runKey(0), d(2 * hour), nil, stale},
		"run missed in an outage":           {oneRun, 2 * hour, runKey(1), d(115 * time.Minute), nil, "run"},
		"period selected after an outage":   {oneRun, 2 * hour, "2027-01-04T04:00:00Z/5m", d(2 * hour), nil, "run"},
		"deliberate rerun":                  {manyRuns, 2 * hour, runKey(0), d(0), nil, "run"},
		"deliberate rerun, released client": {manyRuns, 2 * hour, runKey(0), nil, d(day), "run"},
		"rerun after unmark":                {unmarked, time.Minute, runKey(0), d(0), nil, "run"},
		"failed run": {
			func(f lateFixture) { f.at(0).failRun("job", runKey(0)) }, 2 * hour, runKey(0), d(2 * hour), nil, "run"},
		"long retention, released client": {
			func(f lateFixture) { f.succeedRuns(1, 23, day) }, 2 * hour, runKey(0), nil, nil, "run"},
		"attempt of another late start": {func(f lateFixture) {
			manyRuns(f)
			f.failRun("job", runKey(0))
		}, 2 * hour, runKey(0), d(2 * hour), nil, stale},

		"key completed during the wait":    {plainRun, 2 * hour, "k", d(2 * hour), d(hour), "done"},
		"mark expired during a short wait": {plainRun, 70 * time.Minute, "k", d(20 * time.Minute), d(hour), "done"},
		"another caller's short retention": {plainRun, 2 * hour, "k", d(2 * hour), nil, "done"},
		"mark expired before the start":    {plainRun, 4 * hour, "k", d(2 * hour), d(hour), "run"},
		"key without a reported wait":      {plainRun, 2 * hour, "k", nil, d(hour), "run"},
	} {
		t.Run(name, func(t *testing.T) {
			f := lateFixture{newJobFixture(t)}
			tc.history(f)
			request := &coorddv1.LockOnceRequest{Key: tc.key, Elapsed: tc.elapsed, Keep: tc.keep}
			if got := f.at(tc.now).confirm(request); got != tc.want {
				t.Errorf("lock.once returned %s, want %s", got, tc.want)
			}
		})
	}
}

// Clients up to 0.4.0 send no elapsed, so their backfills look like starts that have waited for long.
func TestStartWithoutElapsedSkipsOnlyExpiredCompletion(t *testing.T) {
	t.Parallel()
	const minute, hour, day = time.Minute, time.Hour, 24 * time.Hour
	type history func(f lateFixture, key string)
	completed := func(f lateFixture, key string) { f.at(day).succeed(key, hour) }
	unmarked := func(f lateFixture, key string) {
		completed(f, key)
		f.unmark()
	}
	thenFailed := func(first history, after time.Duration, reason string) history {
		return func(f lateFixture, key string) {
			first(f, key)
			fence := f.at(day+after).acquire("a", "job", coorddv1.OnceMetadata, key)
			f.command("a", machine.KindLockFail, "job", &machine.Fail{Fence: fence, Reason: reason})
		}
	}
	thenUnmarked := func(after time.Duration) history {
		return func(f lateFixture, key string) {
			completed(f, key)
			f.apply(machine.FinishCommand(version.V060))
			f.at(day + after).unmark()
		}
	}
	shortMark := func(f lateFixture, key string) { f.at(day).succeed(key, 10*minute) }
	cases := map[string]struct {
		history history
		after   time.Duration // the start is this much more than a day late
		keep    *durationpb.Duration
		want    string
	}{
		"no record":              {history: func(lateFixture, string) {}, want: "warn"},
		"backfill":               {history: func(f lateFixture, _ string) { f.succeedRuns(1, 23, hour) }, want: "warn"},
		"unmarked":               {unmarked, minute, nil, "warn"},
		"unmarked, short keep":   {unmarked, minute, durationpb.New(5 * minute), "warn"},
		"unmarked, long keep":    {unmarked, minute, durationpb.New(2 * day), "warn"},
		"unmarked, rerun failed": {thenFailed(unmarked, minute, ""), 2 * hour, nil, "warn"},
		"unmarked long ago":      {thenUnmarked(minute), 2 * hour, nil, "warn"},
		"unmarked after expiry":  {thenUnmarked(2 * hour), 3 * hour, nil, "warn"},
		"unmarked, repeated, expired": {func(f lateFixture, key string) {
			thenUnmarked(minute)(f, key)
			f.succeed(key, hour)
		}, 2 * hour, nil, "done"},
		"expired":                 {completed, hour, nil, "done"},
		"expired, keep above age": {completed, hour, durationpb.New(2 * hour), "warn"},
		"expired, lock released":  {thenFailed(completed, hour, ""), 2 * hour, nil, "done"},
		"expired early, skipped":  {thenFailed(shortMark, 20*minute, verb.JobAlreadyCompleted), hour, nil, "done"},
		"expired, repeated, unmarked": {func(f lateFixture, key string) {
			f.at(0).succeed(key, hour)
			unmarked(f, key)
		}, minute, nil, "warn"},
	}
	scheduled := twoOClock.UTC().Format(time.RFC3339)
	for kind, keys := range map[string]struct{ recorded, started string }{
		"cron":    {"/cron/5m", "/cron/5m"},
		"period":  {"/5m", "/5m"},
		"by time": {"/cron/5m", "/cron/1m"},
	} {
		for name, tc := range cases {
			t.Run(kind+"/"+name, func(t *testing.T) {
				f := lateFixture{newJobFixture(t)}
				tc.history(f, scheduled+keys.recorded)
				byTime := keys.started != keys.recorded
				request := &coorddv1.LockOnceRequest{Key: scheduled + keys.started, Keep: tc.keep, ByTime: &byTime}
				if got := f.at(day + tc.after).confirm(request); got != tc.want {
					t.Errorf("lock.once returned %s, want %s", got, tc.want)
				}
			})
		}
	}
}

// The gateway reads the status before lock.done, however long the job has run.
func TestLateStatusReadSucceeds(t *testing.T) {
	t.Parallel()
	f := lateFixture{newJobFixture(t)}
	f.succeedRuns(0, 23, time.Hour)
	if reply := f.once(&coorddv1.LockOnceRequest{Key: runKey(0)}); reply.Mark != nil {
		t.Errorf("lock.once returned the mark %v, want none after its expiry", reply.Mark)
	}
}
