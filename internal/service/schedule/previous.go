package schedule

import "time"

// Previous returns the scheduled time of the last run before the given time, and the exclusive end
// of that run's interval.
func (s *Schedule) Previous(before time.Time) (due, end time.Time) {
	first, last := s.occurrences(s.latest(before.Add(-time.Nanosecond).Unix()))
	return time.Unix(first, 0).UTC(), time.Unix(s.next(last), 0).UTC()
}
