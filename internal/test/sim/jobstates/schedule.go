package jobstates

import (
	"strings"
	"time"
	_ "time/tzdata" // the results must not depend on the host
)

type keyKind int

const (
	cronKeys keyKind = iota
	periodKeys
	dateKeys // the cluster knows no schedule
)

// schedule describes when a job must run. The predicate is independent of the product's parser.
type schedule struct {
	kind       keyKind
	cron, zone string
	step       time.Duration // divides all intervals
	matches    func(time.Time) bool
}

func always(time.Time) bool { return true }

func isWeekday(t time.Time) bool { return t.Weekday() != time.Saturday && t.Weekday() != time.Sunday }

var fastSchedules = []*schedule{
	{cron: "* * * * *", step: time.Minute, matches: always},
	{cron: "*/5 * * * *", step: 5 * time.Minute, matches: always},
	{cron: "*/7 * * * *", step: time.Minute, matches: func(t time.Time) bool { return t.Minute()%7 == 0 }},
	{cron: "0,2,30 * * * *", step: time.Minute, matches: func(t time.Time) bool { return t.Minute()%30 == 0 || t.Minute() == 2 }},
	{cron: "0 * * * *", step: time.Hour, matches: always},
	{kind: periodKeys, step: 10 * time.Minute, matches: always},
	{kind: dateKeys, step: 20 * time.Minute, matches: always},
}

var slowSchedules = []*schedule{
	{cron: "0 * * * *", zone: "Europe/Berlin", step: time.Hour, matches: always},
	{cron: "0 4 * * *", zone: "Europe/Berlin", step: time.Hour, matches: func(t time.Time) bool { return t.Hour() == 4 }},
	{cron: "0 6,9 * * mon-fri", step: time.Hour, matches: func(t time.Time) bool {
		return isWeekday(t) && (t.Hour() == 6 || t.Hour() == 9)
	}},
	{cron: "*/30 9-16 * * mon-fri", zone: "America/New_York", step: 30 * time.Minute, matches: func(t time.Time) bool {
		return isWeekday(t) && t.Hour() >= 9 && t.Hour() <= 16
	}},
	{kind: periodKeys, step: 6 * time.Hour, matches: always},
	{kind: dateKeys, step: 12 * time.Hour, matches: always},
}

// seek returns the first scheduled time that it reaches from t, inclusive, in steps of the given sign.
func (s *schedule) seek(t time.Time, direction time.Duration) time.Time {
	zone, err := time.LoadLocation(s.zone)
	if err != nil {
		panic(err)
	}
	for !s.matches(t.In(zone)) {
		t = t.Add(direction * s.step)
	}
	return t
}

func (s *schedule) latest(t time.Time) time.Time { return s.seek(t.Truncate(s.step), -1) }
func (s *schedule) next(t time.Time) time.Time   { return s.seek(t.Truncate(s.step).Add(s.step), 1) }

func (s *schedule) key(t time.Time) string {
	length := strings.TrimSuffix(s.next(t).Sub(t).String(), "0s")
	if strings.HasSuffix(length, "h0m") {
		length = strings.TrimSuffix(length, "0m")
	}
	switch s.kind {
	case cronKeys:
		return t.Format(time.RFC3339) + "/cron/" + length
	case periodKeys:
		return t.Format(time.RFC3339) + "/" + length
	}
	return "report-" + t.Format("2006-01-02T15:04")
}

// deadline returns when the run at time t must have started, according to docs/reference/jobs.md.
func (s *schedule) deadline(t time.Time) time.Time {
	return s.deadlineAfter(s.latest(t.Add(-time.Second)), t)
}

// deadlineAfter is like deadline, given the last run that the cluster knows.
func (s *schedule) deadlineAfter(last, t time.Time) time.Time {
	interval := s.next(last).Sub(last)
	if s.kind == periodKeys {
		t = t.Add(s.step)
	}
	return t.Add(min(max(interval/10, time.Minute), 15*time.Minute))
}
