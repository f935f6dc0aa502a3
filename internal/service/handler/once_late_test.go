package handler

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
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

// confirm returns the result of the check under the lock: run, done or an error code.
func (f lateFixture) confirm(key string, elapsed, keep *durationpb.Duration) string {
	op := f.op(verb.LockOnce)
	op.name = "job"
	fence := f.acquire("b", "job", coorddv1.OnceMetadata, key)
	r := &coorddv1.LockOnceRequest{Key: key, Fence: fence, Elapsed: elapsed, Keep: keep}
	switch reply, bad := readOnce(op, f.m.Live(), r); {
	case bad != nil:
		return bad.Code
	case reply.Mark != nil:
		return "done"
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
		f.command("a", machine.KindLockUnmark, "job", &machine.Unmark{})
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
		"displaced run, released client":    {manyRuns, 2 * hour, runKey(0), nil, nil, stale},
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
			if got := f.at(tc.now).confirm(tc.key, tc.elapsed, tc.keep); got != tc.want {
				t.Errorf("lock.once returned %s, want %s", got, tc.want)
			}
		})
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
