package handler

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/idgen"
)

var twoOClock = time.Date(2027, 1, 4, 2, 0, 0, 0, time.UTC)

func TestJobCronKeyFollowsCallerClock(t *testing.T) {
	t.Parallel()
	const today, yesterday = "2027-01-04T02:00:00Z/cron/24h", "2027-01-03T02:00:00Z/cron/24h"
	for _, c := range []struct {
		name                    string
		caller, leader, elapsed time.Duration // clocks are relative to 02:00
		want                    string        // empty if rejected
	}{
		{"leader behind", 0, -maxCallerSkew, 0, today},
		{"leader ahead", 0, maxCallerSkew, 0, today},
		{"caller has not reached the run", -time.Minute, time.Minute, 0, yesterday},
		{"start before an outage", 25 * time.Hour, 25 * time.Hour, 25 * time.Hour, today},
		{"leader too far behind", 0, -maxCallerSkew - time.Second, 0, ""},
		{"caller a day ahead", 24 * time.Hour, 0, 0, ""},
	} {
		caller, leader := twoOClock.Add(c.caller), twoOClock.Add(c.leader)
		key, _, bad := jobKey(&coorddv1.LockOnceRequest{Cron: "0 2 * * *", Time: timestamppb.New(caller), Elapsed: durationpb.New(c.elapsed)}, leaderClock{wall: leader})
		if key != c.want {
			t.Errorf("%s: got %q, %v; want %q", c.name, key, bad, c.want)
		}
		if text := bad.GetMessage(); c.want == "" && (bad.GetCode() != coorddv1.CodeTimeOverflow || !strings.Contains(text, clockText(caller)) || !strings.Contains(text, clockText(leader))) {
			t.Errorf("%s: the error does not name both clocks: %v", c.name, bad)
		}
	}
	if key, _, bad := jobKey(&coorddv1.LockOnceRequest{Cron: "0 2 * * *"}, leaderClock{wall: twoOClock}); key != today {
		t.Errorf("without the caller's time: %q, %v", key, bad)
	}
}

func TestJobMarkOutlastsScheduleInterval(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for expr, interval := range map[string]time.Duration{"* * * * * *": time.Second, "0 2 * * *": day, "0 0 1 * *": 31 * day, "0 0 1 */3 *": 90 * day, "@yearly": 365 * day, "0 0 29 2 *": 1461 * day} {
		key, _, _ := jobKey(&coorddv1.LockOnceRequest{Cron: expr}, leaderClock{wall: twoOClock})
		for _, given := range []*durationpb.Duration{nil, durationpb.New(time.Second)} {
			if keep, bad := keepOf(key, given); bad != nil || time.Duration(keep) <= interval+2*maxCallerSkew {
				t.Errorf("%s with keep %v is kept for %v (%v)", key, given, time.Duration(keep), bad)
			}
		}
	}
	if keep, _ := keepOf("2027-01-04T02:00:00Z/cron/1m", nil); time.Duration(keep) != minRetention {
		t.Errorf("the mark of a frequent job is kept for %v", time.Duration(keep))
	}
}

func TestJobPeriodKeyRejectsClockJump(t *testing.T) {
	t.Parallel()
	const now = int64(10 * time.Hour)
	// reading returns an earlier clock reading, relative to which the leader's clock is ahead by
	// the given amount.
	reading := func(age, ahead time.Duration) idgen.Clock {
		return idgen.Clock{Wall: twoOClock.Add(-age - ahead).UnixNano(), At: now - int64(age)}
	}
	for name, c := range map[string]struct {
		clock  leaderClock
		per    time.Duration
		caller *timestamppb.Timestamp
		ok     bool
	}{
		"steady":                        {clock: leaderClock{seen: reading(9*time.Hour, 0), base: reading(5*time.Hour, 0)}, per: time.Minute, ok: true},
		"small step":                    {clock: leaderClock{base: reading(time.Hour, time.Minute)}, per: time.Minute, ok: true},
		"forward in this leadership":    {clock: leaderClock{base: reading(time.Hour, 10*time.Minute)}, per: 10 * time.Minute},
		"backward in this leadership":   {clock: leaderClock{base: reading(time.Hour, -2*time.Hour)}, per: 24 * time.Hour},
		"new leader ahead":              {clock: leaderClock{seen: reading(time.Hour, 24*time.Hour), base: reading(0, 0)}, per: 24 * time.Hour},
		"new leader behind":             {clock: leaderClock{seen: reading(time.Hour, -24*time.Hour), base: reading(0, 0)}, per: 24 * time.Hour},
		"accepted by an operator":       {clock: leaderClock{seen: reading(time.Minute, 0), base: reading(time.Hour, 24*time.Hour)}, per: time.Hour, ok: true},
		"outage, and the caller agrees": {clock: leaderClock{seen: reading(time.Hour, 24*time.Hour), base: reading(0, 0)}, per: time.Hour, caller: timestamppb.New(twoOClock), ok: true},
		"only the caller disagrees":     {clock: leaderClock{base: reading(0, 0)}, per: time.Hour, caller: timestamppb.New(twoOClock.Add(-24 * time.Hour))},
		"the cluster outvotes callers":  {clock: leaderClock{seen: reading(time.Hour, 0)}, per: time.Hour, caller: timestamppb.New(twoOClock.Add(-24 * time.Hour)), ok: true},
	} {
		c.clock.wall, c.clock.now = twoOClock, now
		key, _, bad := jobKey(&coorddv1.LockOnceRequest{Per: durationpb.New(c.per), Time: c.caller}, c.clock)
		if c.ok && key != periodKey(twoOClock, c.per) || !c.ok && bad.GetCode() != coorddv1.CodeTimeOverflow {
			t.Errorf("%s: %q, %v", name, key, bad)
		}
	}
}

func TestJobPeriodKeyWarnsNearBoundary(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		per, after time.Duration // time after 02:00
		warns      bool
	}{
		{8 * time.Second, 0, false}, {8 * time.Second, 3 * time.Second, true}, {8 * time.Second, 4500 * time.Millisecond, true},
		{time.Minute, 10 * time.Second, false}, {time.Minute, 30 * time.Second, true}, {2 * time.Minute, time.Minute, true},
		{time.Hour, 0, false}, {time.Hour, 55 * time.Minute, false}, {time.Hour, 57 * time.Minute, true}, {time.Hour, 58 * time.Minute, true},
	} {
		_, warning, bad := jobKey(&coorddv1.LockOnceRequest{Per: durationpb.New(c.per)}, leaderClock{wall: twoOClock.Add(c.after)})
		if bad != nil || strings.Contains(warning, "period boundary") != c.warns {
			t.Errorf("%+v: %q, %v", c, warning, bad)
		}
	}
}

func TestJobStartsNearBoundarySharePeriod(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	monday := time.Date(2026, 12, 21, 0, 0, 0, 0, time.UTC).In(time.FixedZone("", 19800))
	for _, per := range []time.Duration{5 * time.Minute, time.Hour, day, 7 * day} {
		for at := monday; at.Sub(monday) <= day; at = at.Add(5 * time.Minute) {
			early, late := periodKey(at.Add(-2*time.Minute), per), periodKey(at.Add(2*time.Minute), per)
			if next := periodKey(at.Add(per-2*time.Minute), per); early != late || next == late {
				t.Fatalf("at %v: %s, %s, then %s", at, early, late, next)
			}
		}
	}
	for length, kept := range map[string]time.Duration{"10s": time.Hour, "10m": 100 * time.Minute, "1h30m": 15 * time.Hour, "24h": 10 * day, "168h": 70 * day} {
		per, _ := time.ParseDuration(length)
		key := periodKey(monday, per)
		if keep, bad := keepOf(key, nil); key != "2026-12-21T00:00:00Z/"+length || bad != nil || keep != int64(kept) {
			t.Errorf("%s: %s is kept for %v (%v)", length, key, time.Duration(keep), bad)
		}
	}
	if keep, bad := keepOf(periodKey(monday, verb.MaxPeriod), nil); bad != nil || keep != machine.MaxKeep {
		t.Errorf("the longest period is kept for %v (%v)", time.Duration(keep), bad)
	}
}
