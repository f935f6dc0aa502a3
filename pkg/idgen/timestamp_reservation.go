package idgen

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// Limits of the timestamp oracle, in nanoseconds.
const (
	// MaxStampWindow is how far a reservation may extend beyond the later of the clock and the
	// previous reservation.
	MaxStampWindow = int64(10 * time.Second)
	// MaxStampAhead is how far timestamps may run ahead of the clock when clients request more than
	// one per nanosecond.
	MaxStampAhead = int64(time.Minute)
)

// ErrStampsAhead is wrapped by Stamps.Reserve until the clock catches up with the timestamps.
var ErrStampsAhead = errors.New("timestamps are being consumed too fast")

// Stamps is the replicated state of the timestamp oracle. The zero value has reserved no
// timestamps.
type Stamps struct {
	// Exclusive upper bound of the reserved timestamps, in Unix nanoseconds. The leader that made
	// the reservation may issue timestamps below it.
	Hi int64
	// Lead is the offset between timestamps and cluster time. It equals the wall clock's offset at
	// the last reservation, or is larger if the timestamps were already ahead of the wall clock.
	// Timestamps may exceed this offset by up to MaxStampAhead.
	Lead     int64
	Restored bool // restored from a backup; Reserve fails until Accept
}

// Reserve reserves all remaining timestamps below hi for the requesting leader.
func (s *Stamps) Reserve(hi int64, c *Clock, t Moment) error {
	if s.Restored {
		return errorf(ErrUnconfirmed,
			"timestamps were restored from a backup and are not confirmed; stop the backup's source cluster, "+
				"then run `coordd worker accept-clock`")
	}
	if err := c.check(t); err != nil {
		return err
	}
	if hi <= s.Hi {
		return errorf(ErrLower, "cannot reserve timestamps up to %d: already reserved up to %d", hi, s.Hi)
	}
	if hi > plus(max(t.Wall, s.Hi), MaxStampWindow) {
		return errorf(ErrBadWindow,
			"invalid timestamp window: its end %d is more than %s past both the clock and the reserved timestamps",
			hi, time.Duration(MaxStampWindow))
	}
	lead := max(s.Lead, t.Wall-t.Now)
	if ahead := hi - plus(plus(t.Now, lead), MaxStampAhead); ahead > 0 {
		return fmt.Errorf("%w and are more than %s ahead of the clock; retry in %s",
			ErrStampsAhead, time.Duration(MaxStampAhead), time.Duration(ahead))
	}
	s.Hi = hi
	s.Lead = max(min(s.Lead, hi-t.Now), t.Wall-t.Now, 0)
	c.observe(t)
	return nil
}

// Renew marks the timestamps as restored from a backup into a new cluster.
func (s *Stamps) Renew() { s.Restored = true }

// Accept re-enables timestamps after a restore, starting above the highest timestamp that the
// source cluster could have issued. The operator asserts that the source cluster is stopped and
// that t's wall clock is correct. c is the clock recorded in the backup.
//
// The source cluster's clock may have been ahead by MaxClockApart. Its timestamps may have been
// ahead of that clock by their offset at the time of the backup plus MaxStampAhead.
func (s *Stamps) Accept(c Clock, t Moment) {
	if !s.Restored {
		return
	}
	ahead := int64(0)
	if clockLead := c.Wall - c.At; c.Seen() && s.Lead > clockLead {
		ahead = s.Lead - clockLead
		if ahead < 0 {
			ahead = math.MaxInt64
		}
	}
	s.Restored = false
	s.Hi = max(s.Hi, plus(plus(t.Wall, MaxStampAhead+MaxClockApart), ahead))
	s.Lead = max(s.Hi-t.Now, 0)
}

// Check validates Stamps restored from a snapshot.
func (s *Stamps) Check() error {
	if s.Hi < 0 || s.Lead < 0 {
		return fmt.Errorf("%w: negative timestamp bound %d or lead %d", ErrCorrupt, s.Hi, s.Lead)
	}
	return nil
}
