package idgen

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// Limits on clock skew, in nanoseconds.
const (
	// MaxClockAhead is how far the leader's clock may be ahead of the expected time, which is the
	// highest recorded wall clock time plus the cluster time elapsed since then.
	MaxClockAhead = int64(time.Hour)
	// MaxClockApart is the maximum difference between the operator's clock and the leader's clock
	// that Clock.Accept allows.
	MaxClockApart = int64(time.Minute)
)

// Errors returned, with details, by worker pools and timestamps.
var (
	// ErrClock indicates that the leader's clock is unknown or too far ahead.
	ErrClock = errors.New("wall clock is unknown or too far ahead")
	// ErrClocksDiffer indicates that the operator's clock and the leader's differ by more than
	// MaxClockApart.
	ErrClocksDiffer = errors.New("clocks differ")
	// ErrLower indicates an attempt to lower a floor or a timestamp reservation.
	ErrLower = errors.New("time bound cannot be lowered")
	// ErrUnconfirmed indicates state that was restored from a backup and needs an operator's
	// confirmation.
	ErrUnconfirmed = errors.New("restored from a backup and not confirmed")
)

// Moment is the time at which an entry is applied. Now is the cluster time and Wall is the wall
// clock of the leader that created the entry. Both are in nanoseconds, Wall since the Unix epoch.
type Moment struct {
	Now, Wall int64
}

// Clock records the highest wall clock time used for a grant, and the cluster time of that grant.
// The zero value means that no grant has been recorded. Clock only guards against clocks that run
// ahead. A clock that is hours behind is accepted, because a Rectangle never starts below its
// worker's floor.
type Clock struct {
	Wall, At int64
}

// Seen reports whether a wall clock time has been recorded.
func (c Clock) Seen() bool { return c.Wall != 0 }

// estimate extrapolates the recorded wall clock by the elapsed cluster time. The result is at least
// t.Wall.
func (c Clock) estimate(t Moment) int64 {
	if !c.Seen() {
		return t.Wall
	}
	return max(t.Wall, plus(c.Wall, t.Now-c.At))
}

// check validates the leader's clock. It returns ErrTimeOverflow if a snowflake cannot represent
// the time, and ErrClock if the time is unknown or too far ahead of the recorded clock.
func (c Clock) check(t Moment) error {
	if err := inLayout(t.Wall); err != nil {
		return err
	}
	if !c.Seen() {
		return nil
	}
	expected := plus(c.Wall, t.Now-c.At)
	if t.Wall > plus(expected, MaxClockAhead) {
		return errorf(ErrClock,
			"the leader's clock has jumped: it reads %s, %s ahead of the expected time (limit %s); "+
				"correct the clock, or run `coordd worker accept-clock` if it is correct",
			wallText(t.Wall), time.Duration(t.Wall-expected).Round(time.Second), time.Duration(MaxClockAhead))
	}
	return nil
}

// observe records the clock used for a grant.
func (c *Clock) observe(t Moment) {
	if t.Wall > c.Wall {
		*c = Clock{Wall: t.Wall, At: t.Now}
	}
}

// Accept records t's wall clock time as correct at an operator's request, even if this moves the
// recorded clock backward. The operator's clock, own, must be within MaxClockApart of that time.
func (c *Clock) Accept(t Moment, own int64) error {
	if err := inLayout(t.Wall); err != nil {
		return err
	}
	if own < t.Wall-MaxClockApart || own > t.Wall+MaxClockApart {
		return fmt.Errorf("%w: the leader's clock reads %s and yours reads %s, but they may differ by at most %s",
			ErrClocksDiffer, wallText(t.Wall), wallText(own), time.Duration(MaxClockApart))
	}
	*c = Clock{Wall: t.Wall, At: t.Now}
	return nil
}

// Check validates a Clock restored from a snapshot against the cluster time now.
func (c Clock) Check(now int64) error {
	if c != (Clock{}) && (inLayout(c.Wall) != nil || c.At < 0 || c.At > now) {
		return fmt.Errorf("%w: clock %d recorded at cluster time %d, current time %d", ErrCorrupt, c.Wall, c.At, now)
	}
	return nil
}

// inLayout rejects a wall clock time that does not fit in a 41-bit millisecond timestamp.
func inLayout(wall int64) error {
	switch ms := Millis(wall); {
	case wall == 0:
		return errorf(ErrClock, "wall clock is unknown: no log entry has recorded one yet")
	case ms < Epoch:
		return fmt.Errorf("%w: the leader's clock reads %s, which is before %s",
			ErrTimeOverflow, wallText(wall), milliText(Epoch))
	case ms > LastMilli:
		return fmt.Errorf("%w: the leader's clock reads %s, but 41-bit timestamps end at %s",
			ErrTimeOverflow, wallText(wall), milliText(LastMilli))
	}
	return nil
}

func wallText(nanos int64) string { return time.Unix(0, nanos).UTC().Format(time.RFC3339) }

func milliText(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

// plus returns a + d for d ≥ 0, saturating at math.MaxInt64.
func plus(a, d int64) int64 {
	if a > math.MaxInt64-d {
		return math.MaxInt64
	}
	return a + d
}
