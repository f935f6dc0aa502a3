package client

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/internal/clock"
	terms "github.com/coordd/coordd/pkg/client/lease"
)

// instant holds a monotonic time and a wall time, relative to the clock's origin.
type instant = terms.Instant

// lease tracks, on the client's clock, how long the session is guaranteed to be alive.
type lease struct {
	clock clock.Clock
	drift float64
	known atomic.Pointer[session.Lease]
}

// renew extends the lease from the response to a request sent at the given time. now and deadline
// are in cluster time. If the lease has already expired, renew changes nothing and returns false.
func (l *lease) renew(sent instant, now, deadline int64) bool {
	for {
		old := l.known.Load()
		next := old.Renewed(sent, l.clock.Now(), now, deadline, l.drift)
		if l.known.CompareAndSwap(old, &next) {
			return l.remaining() > 0
		}
	}
}

// remaining returns how long the session is still guaranteed to be alive. Once it returns 0, all
// later calls also return 0.
func (l *lease) remaining() time.Duration {
	for {
		old, at := l.known.Load(), l.clock.Now()
		if left := old.Left(at); left > 0 || old.Lost != nil {
			return left
		}
		if lost := old.Lose(at); l.known.CompareAndSwap(old, &lost) {
			return 0
		}
	}
}

// reason returns why the lease expired, or nil if it has not.
func (l *lease) reason() error {
	x := l.known.Load()
	if x.Lost == nil {
		return nil
	}
	mono, wall := x.Passed(*x.Lost)
	if _, jumped := x.Term.Left(*x.Lost); jumped {
		return fmt.Errorf("system was suspended or its clock was stepped (wall clock advanced %v, monotonic clock %v): %w",
			wall, mono, ErrSessionExpired)
	}
	return fmt.Errorf("no successful renewal for %v: %w", max(mono, wall).Round(time.Millisecond), ErrSessionExpired)
}
