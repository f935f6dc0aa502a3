package admit

import (
	"math"
	"time"

	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// turnHorizon is how far ahead a bucket assigns turns. Calls with the default timeout cannot use
	// a later turn.
	turnHorizon = 5 * time.Second
	// longestPause caps the pause at very low rates.
	longestPause = time.Minute
	// minOverdraft lets a few retries overtake new requests at a rate of one request per second.
	minOverdraft = 4
)

// bucket is a token bucket with a one-second burst. Each rejected request is assigned its own turn,
// so that one retry suffices. That retry may overdraw the bucket by another burst, which later
// requests repay. Reserving the turn instead would need an identity for each request. The zero
// value is full.
type bucket struct {
	tokens float64
	at     time.Time
	turn   time.Time // the earliest turn that is not assigned
}

// charge admits a request and returns 0, or returns the pause until the request's turn. throttled
// is the value of verb.ThrottledHeader.
func (b *bucket) charge(cost int, perSecond float64, throttled string, now time.Time) (pause time.Duration) {
	b.refill(perSecond, now)
	available := b.tokens
	if throttled != "" {
		available += max(minOverdraft, perSecond)
	}
	// One token suffices, so that a batch larger than the burst can pass.
	if available >= 1 || throttled == verb.ThrottledStep {
		b.tokens -= float64(cost)
		return 0
	}
	pause = max(refillTime(1-b.tokens, perSecond), b.turn.Sub(now))
	if pause <= turnHorizon {
		b.turn = now.Add(pause + refillTime(float64(cost), perSecond))
	}
	return pause
}

func refillTime(tokens, perSecond float64) time.Duration {
	return time.Duration(math.Ceil(min(tokens/perSecond, longestPause.Seconds()) * float64(time.Second)))
}

func (b *bucket) refill(perSecond float64, now time.Time) {
	switch burst := max(1, perSecond); {
	case b.at.IsZero():
		b.tokens = burst
	case now.After(b.at):
		b.tokens = min(burst, b.tokens+now.Sub(b.at).Seconds()*perSecond)
	default: // concurrent requests can arrive out of order
		return
	}
	b.at = now
}
