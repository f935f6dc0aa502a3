package handler

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/schedule"
	"github.com/coordd/coordd/pkg/idgen"
)

const (
	// defaultKeep is the default retention time, which is long enough for monthly keys.
	defaultKeep = 35 * 24 * time.Hour
	// A period's mark is kept for keptPeriods periods or minRetention, whichever is
	// longer. Scaling with the period keeps a job that runs every minute from exhausting the quota.
	keptPeriods  = 10
	minRetention = verb.MinScheduledKeep

	// periodLead is how long before its nominal time a period starts. Jobs are typically scheduled
	// at round times, and hosts with slightly fast or slow clocks must still agree on the period.
	// The offset keeps period boundaries as far as possible from multiples of five minutes.
	periodLead = time.Duration(machine.PeriodLead)
	// A request triggers a warning if it is within nearBoundary of a period boundary. For short
	// periods, the threshold is a quarter of the period.
	nearBoundary = time.Minute

	// cronKeyPrefix precedes the interval length in a scheduled run's key.
	cronKeyPrefix = "cron/"
)

// jobKey returns the request's explicit key, or the key of its period or scheduled run.
func jobKey(r *coorddv1.LockOnceRequest, clock leaderClock) (key, warning string, bad *coorddv1.Error) {
	switch {
	case r.Key != "" && r.Per != nil:
		bad = BadRequest("key and per are mutually exclusive")
	case r.Cron != "" && (r.Key != "" || r.Per != nil):
		bad = BadRequest("cron cannot be combined with key or per")
	case r.Cron == "" && r.Timezone != "":
		bad = BadRequest("timezone requires cron")
	case r.Per != nil && r.Elapsed != nil:
		bad = BadRequest("elapsed requires cron or key")
	case r.Key != "" && r.Elapsed.AsDuration() < 0:
		bad = BadRequest("invalid elapsed %v: must not be negative", r.Elapsed.AsDuration())
	case r.Time != nil && r.Cron == "" && r.Per == nil:
		bad = BadRequest("time requires cron or per")
	case r.Time != nil && !r.Time.IsValid():
		bad = BadRequest("time is out of range")
	case r.Cron != "":
		return cronKey(r, clock)
	case r.Per != nil:
		return perKey(r, clock)
	default:
		key, bad = r.Key, badRequestIf(machine.CheckKey(r.Key))
	}
	return key, scalar.JobKeyWarning(key), bad
}

// cronKey returns the key for a scheduled run, made up of its scheduled time and interval length:
// 2026-12-22T01:00:00Z/cron/24h. Any job started within the interval counts as that run. The key
// includes the length because lock.done receives only the key.
func cronKey(r *coorddv1.LockOnceRequest, clock leaderClock) (key, warning string, bad *coorddv1.Error) {
	s, err := schedule.Parse(r.Cron, r.Timezone)
	if errors.Is(err, schedule.ErrLibrary) {
		return "", "", Errorf(coorddv1.CodeInternal, "%v", err)
	}
	if err != nil {
		return "", "", BadRequest("%v", err)
	}
	elapsed, bad := Duration("elapsed", r.Elapsed, 0)
	if bad != nil {
		return "", "", bad
	}
	if elapsed < 0 || elapsed > verb.MaxPeriod {
		return "", "", BadRequest("invalid elapsed %v: must be between 0s and %v", elapsed, verb.MaxPeriod)
	}
	if r.Time != nil {
		bad = clock.checkCaller(r.Time.AsTime(), maxCallerSkew)
	} else {
		bad = clock.checkJump(maxCallerSkew)
	}
	if bad != nil {
		return "", "", bad
	}
	due, end := s.Run(startTime(r, clock))
	return keyOfRun(machine.ScheduledRun{Time: due.UnixNano(), Length: int64(end.Sub(due)), Cron: true}), s.Warning(), nil
}

// keyOfRun is the inverse of [machine.ParseRun].
func keyOfRun(run machine.ScheduledRun) string {
	length := lengthText(time.Duration(run.Length))
	if run.Cron {
		length = cronKeyPrefix + length
	}
	return clockText(time.Unix(0, run.Time)) + "/" + length
}

// startTime returns when the scheduler started the caller.
func startTime(r *coorddv1.LockOnceRequest, clock leaderClock) time.Time {
	now := clock.wall
	if r.Time != nil {
		now = r.Time.AsTime()
	}
	return now.Add(-r.Elapsed.AsDuration())
}

func perKey(r *coorddv1.LockOnceRequest, clock leaderClock) (key, warning string, bad *coorddv1.Error) {
	per, bad := Duration("per", r.Per, 0)
	if bad != nil {
		return "", "", bad
	}
	if per < time.Second || per > verb.MaxPeriod || per%time.Second != 0 {
		return "", "", BadRequest("invalid per %v: must be a whole number of seconds between 1s and %v",
			per, verb.MaxPeriod)
	}
	if r.Time != nil && clock.seen.At < clock.base.At && clock.checkCaller(r.Time.AsTime(), maxCallerSkew) == nil {
		// The caller's clock agrees with the leader's, so the time gap since the previous leader
		// was an outage, not a clock jump.
		clock.seen = idgen.Clock{}
	}
	bad = clock.checkJump(min(max(per/2, maxCallerSkew), maxClockJump))
	// Without an earlier sample, a wrong leader clock can be detected only by comparing it with the
	// caller's.
	if bad == nil && r.Time != nil && !clock.seen.Seen() {
		bad = clock.checkCaller(r.Time.AsTime(), maxClockJump)
	}
	if bad != nil {
		return "", "", bad
	}
	return periodKey(clock.wall, per), boundaryWarning(clock.wall, per), nil
}

// periodKey identifies the period that contains now by its nominal time and length:
// 2026-12-22T00:00:00Z/24h. Days are in UTC, and weeks start on Monday.
func periodKey(now time.Time, per time.Duration) string {
	return keyOfRun(machine.ScheduledRun{Time: now.Add(leadOf(per)).Truncate(per).UnixNano(), Length: int64(per)})
}

func leadOf(per time.Duration) time.Duration { return min(periodLead, per/2) }

func lengthText(d time.Duration) string {
	text := strings.Replace(d.String(), "m0s", "m", 1)
	if d%time.Hour == 0 {
		return strings.TrimSuffix(text, "0m")
	}
	return text
}

// boundaryWarning returns a warning if a slightly earlier or later request would get another
// period's key.
func boundaryWarning(now time.Time, per time.Duration) string {
	boundary := now.Add(leadOf(per)).Round(per).Add(-leadOf(per))
	distance := now.Sub(boundary).Abs()
	if distance >= min(nearBoundary, per/4) {
		return ""
	}
	return fmt.Sprintf("start time is %v from the period boundary at %s, so the job may run twice or be skipped",
		distance.Round(time.Millisecond), boundary.UTC().Format(time.RFC3339Nano))
}

// lengthOf returns the duration encoded in a period or scheduled-run key, or 0 for any other key.
func lengthOf(key string) (length time.Duration, scheduled bool) {
	begin, text, _ := strings.Cut(key, "/")
	if _, err := time.Parse(time.RFC3339, begin); err != nil {
		return 0, false
	}
	text, scheduled = strings.CutPrefix(text, cronKeyPrefix)
	if length, err := time.ParseDuration(text); err == nil && length > 0 {
		return min(length, time.Duration(machine.MaxKeep)), scheduled
	}
	return 0, false
}

// keepOf returns the retention time for a key's mark.
func keepOf(key string, d *durationpb.Duration) (int64, *coorddv1.Error) {
	length, scheduled := lengthOf(key)
	usual, period := defaultKeep, min(length, verb.MaxPeriod)
	if period != 0 {
		usual = max(keptPeriods*period, minRetention)
	}
	keep, bad := Duration("keep", d, usual)
	if bad != nil {
		return 0, bad
	}
	if !scheduled && period != 0 && keep < period {
		return 0, BadRequest("keep %v is shorter than the period %v, so the job could run twice in one period",
			keep, period)
	}
	if bad := badRequestIf(machine.CheckKeep(int64(keep))); bad != nil {
		return 0, bad
	}
	if scheduled {
		// Raise keep instead of rejecting it: intervals vary, so a rejection would affect only some
		// runs. The margin allows for one caller's clock being ahead and another's behind.
		keep = max(keep, length+2*maxCallerSkew+schedule.MaxEarly)
	}
	return min(int64(keep), machine.MaxKeep), nil
}
