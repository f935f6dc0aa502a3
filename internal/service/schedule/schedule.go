package schedule

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	cron "github.com/netresearch/go-cron"
)

const (
	// MaxEarly limits how early a job may start. The effective limit is at most a tenth of the
	// interval.
	MaxEarly = 5 * time.Second

	allHours = 1<<24 - 1
)

// Schedule is a cron expression in a time zone.
type Schedule struct {
	wallSchedule *cron.SpecSchedule
	zone         *time.Location
	hourly       bool
	warning      string
}

// Parse parses five fields, six with seconds first, or a macro such as @daily. An empty zone means
// UTC. With an incompatible cron library, Parse returns ErrLibrary for every expression.
func Parse(expr, zone string) (*Schedule, error) {
	if err := libraryError(); err != nil {
		return nil, err
	}
	walls, warning, err := parseExpression(strings.TrimSpace(expr))
	if err != nil {
		return nil, fmt.Errorf("invalid cron expression %.200q: %.200s", expr, err)
	}
	location, ok := loadZone(zone)
	if !ok {
		return nil, fmt.Errorf("unknown time zone %.100q: use an IANA name such as Europe/Berlin", zone)
	}
	return &Schedule{wallSchedule: walls, zone: location, hourly: walls.Hour&allHours == allHours, warning: warning}, nil
}

// Warning returns a message if a field has a stray comma, or if Debian's cron accepts the expression
// but matches other wall times. Otherwise Warning returns "".
func (s *Schedule) Warning() string { return s.warning }

// zoneName excludes files such as localtime, whose meaning depends on the host.
var zoneName = regexp.MustCompile(`^[A-Z][\w+-]*(/[\w+-]+)*$`)

// zones caches loaded time zones so that requests do not wait for the disk.
var zones sync.Map

func loadZone(name string) (*time.Location, bool) {
	if name == "" {
		return time.UTC, true
	}
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location), true
	}
	if name == "Local" || !zoneName.MatchString(name) {
		return nil, false
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, false
	}
	zones.Store(name, zone)
	return zone, true
}

// Run returns the scheduled time of the run that start belongs to, and the exclusive end of that
// run's interval.
func (s *Schedule) Run(start time.Time) (due, end time.Time) {
	at, next := s.latest(start.Unix()), s.next(start.Unix())
	if time.Unix(next, 0).Sub(start) <= min(MaxEarly, time.Duration(next-at)*time.Second/10) {
		at = next
	}
	first, last := s.occurrences(at)
	return time.Unix(first, 0).UTC(), time.Unix(s.next(last), 0).UTC()
}

// Next returns the scheduled time of the first run after the given time, in the schedule's zone.
func (s *Schedule) Next(after time.Time) time.Time {
	for at := s.next(after.Unix()); ; at = s.next(at) {
		if first, _ := s.occurrences(at); first == at {
			return time.Unix(at, 0).In(s.zone)
		}
	}
}

// Below, instants are Unix seconds. A wall time is an instant plus the zone's offset.

// wallUpTo returns the latest matching wall time that is not after wall.
func (s *Schedule) wallUpTo(wall int64) int64 {
	return s.wallSchedule.Prev(time.Unix(wall+1, 0)).Unix()
}

// wallFrom returns the earliest matching wall time that is not before wall.
func (s *Schedule) wallFrom(wall int64) int64 {
	return s.wallSchedule.Next(time.Unix(wall-1, 0)).Unix()
}

// latest returns the latest instant at or before t at which the job is due.
func (s *Schedule) latest(t int64) int64 {
	for {
		p := s.spanOf(t)
		at := s.wallUpTo(t+p.offset) - p.offset
		if first, ok := s.firstSkipped(p); ok {
			at = max(at, p.start)
			if wall := s.wallUpTo(min(t+p.prevOffset, p.start+p.offset-1)); wall > first {
				at = max(at, wall-p.prevOffset)
			}
		}
		if at >= p.start {
			return at
		}
		t = p.start - 1
	}
}

// next returns the earliest instant after t at which the job is due.
func (s *Schedule) next(t int64) int64 {
	for t++; ; {
		p := s.spanOf(t)
		at := s.wallFrom(t+p.offset) - p.offset
		if first, ok := s.firstSkipped(p); ok {
			if t == p.start {
				return t
			}
			if wall := s.wallFrom(max(first+1, t+p.prevOffset)); wall < p.start+p.offset {
				at = min(at, wall-p.prevOffset)
			}
		}
		if at < p.end {
			return at
		}
		t = p.end
	}
}

// firstSkipped returns the first matching wall time skipped by the offset change at the start of p.
func (s *Schedule) firstSkipped(p span) (int64, bool) {
	if s.hourly || p.offset <= p.prevOffset {
		return 0, false
	}
	wall := s.wallFrom(p.start + p.prevOffset)
	return wall, wall < p.start+p.offset
}

// occurrences returns the first and last occurrence of the run that is due at the given instant.
func (s *Schedule) occurrences(at int64) (first, last int64) {
	if s.hourly {
		return at, at
	}
	p := s.spanOf(at)
	if setback := p.prevOffset - p.offset; at < p.start+setback {
		return at - setback, at
	}
	if setback := p.offset - s.offsetAt(p.end); at >= p.end-setback {
		return at, at + setback
	}
	return at, at
}

// span is a range of instants in which the zone's offset is constant.
type span struct {
	start, end         int64 // end is exclusive
	offset, prevOffset int64 // UTC offset within the span and just before it
}

func (s *Schedule) spanOf(t int64) span {
	const forever, day = 1 << 40, 24 * 60 * 60
	p := span{start: -forever, end: forever, offset: s.offsetAt(t)}
	start, end := time.Unix(t, 0).In(s.zone).ZoneBounds()
	p.prevOffset = p.offset
	if !start.IsZero() {
		p.start = start.Unix()
		p.prevOffset = s.offsetAt(start.Unix() - 1)
	}
	if !end.IsZero() {
		p.end = end.Unix()
	}
	if p.end <= t { // ZoneBounds ends a leap year one day early
		p.end += day
	}
	return p
}

func (s *Schedule) offsetAt(t int64) int64 {
	_, offset := time.Unix(t, 0).In(s.zone).Zone()
	return int64(offset)
}
