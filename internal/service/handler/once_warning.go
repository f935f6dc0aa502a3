package handler

import (
	"cmp"
	"fmt"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

// offScheduleDelay is how long after its scheduled time a start causes a warning. For a short
// interval, the threshold is half the interval.
const offScheduleDelay = time.Hour

// offScheduleWarning returns a warning if a start was probably meant to be a different run. The
// time that the start has waited does not count.
func offScheduleWarning(r *coorddv1.LockOnceRequest, run machine.ScheduledRun, clock leaderClock) string {
	if r.Cron == "" || r.Fence != 0 { // a holder was warned when it selected the run
		return ""
	}
	scheduled := time.Unix(0, run.Time)
	delay := startTime(r, clock).Sub(scheduled)
	if delay <= min(offScheduleDelay, time.Duration(run.Length)/2) {
		return ""
	}
	return fmt.Sprintf("this caller started %v after the last scheduled time (%s) of %q in %s: "+
		"check that the scheduler uses the same time zone and cron dialect",
		delay.Round(time.Second), clockText(scheduled), r.Cron, cmp.Or(r.Timezone, "UTC"))
}

// repeatedTimeWarning describes a run whose scheduled time has a mark under another key.
func repeatedTimeWarning(markedKey string) string {
	return fmt.Sprintf("another schedule already completed this scheduled time with key %s, and the job runs again: "+
		"set by_time (--once-by-time) to true if the schedule was edited, or to false if both schedules must run",
		markedKey)
}

func joinWarnings(first, second string) string {
	if first == "" || second == "" {
		return first + second
	}
	return first + "; " + second
}
