package handler

import (
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/idgen"
)

const (
	// maxCallerSkew is the maximum clock skew between the leader and the caller of a scheduled job.
	maxCallerSkew = 2 * time.Minute
	// maxClockJump matches the limit for timestamps and snowflake IDs.
	maxClockJump = time.Hour
)

// leaderClock holds the leader's wall clock time and the earlier samples used to detect clock
// jumps.
type leaderClock struct {
	wall time.Time
	now  int64       // cluster time
	seen idgen.Clock // wall clock sample from the replicated state, if any
	base idgen.Clock // wall clock sample taken when this node became leader, if any
}

func readClock(n Node, now int64, seen idgen.Clock) leaderClock {
	wall, base := n.WallClock()
	return leaderClock{wall: wall, now: now, seen: seen, base: base}
}

// checkJump returns an error if the wall clock has jumped in either direction relative to cluster
// time: by more than tolerance since this node became leader, or by more than maxClockJump since
// the replicated sample. `worker accept-clock` records a new replicated sample, which supersedes
// base.
func (c leaderClock) checkJump(tolerance time.Duration) *coorddv1.Error {
	if bad := c.checkAgainst(c.seen, maxClockJump); bad != nil || c.seen.Seen() && c.seen.At >= c.base.At {
		return bad
	}
	return c.checkAgainst(c.base, tolerance)
}

func (c leaderClock) checkAgainst(earlier idgen.Clock, tolerance time.Duration) *coorddv1.Error {
	expected := time.Unix(0, earlier.Wall).Add(time.Duration(c.now - earlier.At))
	if !earlier.Seen() || c.wall.Sub(expected).Abs() <= tolerance {
		return nil
	}
	return Errorf(coorddv1.CodeTimeOverflow,
		"the leader's clock has jumped: it reads %s, but should read %s, give or take %v; "+
			"correct the clock, or run `coordd worker accept-clock` if it is correct",
		clockText(c.wall), clockText(expected), tolerance)
}

func (c leaderClock) checkCaller(caller time.Time, tolerance time.Duration) *coorddv1.Error {
	if c.wall.Sub(caller).Abs() <= tolerance {
		return nil
	}
	return Errorf(coorddv1.CodeTimeOverflow,
		"the caller's clock reads %s and the leader's clock reads %s, but they may differ by at most %v; "+
			"correct the wrong clock", clockText(caller), clockText(c.wall), tolerance)
}

func clockText(t time.Time) string { return t.UTC().Format(time.RFC3339) }
