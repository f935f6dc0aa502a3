package retry

import (
	"context"
	"sync/atomic"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// leastPauses spread a call's requests if the limiter's own pauses are short.
var leastPauses = [...]time.Duration{50 * time.Millisecond, 250 * time.Millisecond, 1250 * time.Millisecond}

// Pause returns the delay before the retry of a request that has been throttled n times. details
// belong to the latest rejection.
func Pause(n int, details *coorddv1.ErrorDetails) time.Duration {
	return max(details.GetExpiresIn().AsDuration(), leastPauses[min(n, len(leastPauses))-1])
}

// longestRelayPause lets a caller wait for its turn at a rate of one request per second. Released
// Python and JavaScript clients abandon an attempt after 1.7 s.
const longestRelayPause = 1500 * time.Millisecond

// Relay is the retry policy of the requests that the gateway sends for one HTTP request. Only one
// layer retries: the gateway for a caller that waits for it, and otherwise the caller. The zero
// value is the policy for a plain HTTP caller.
type Relay struct {
	// CallerRetries is set if the caller handles BUSY itself.
	CallerRetries bool
	// Wait is how long the caller has offered to wait for a lock.
	Wait time.Duration
	// Caller is done when the caller has left. It is nil for work that must finish anyway.
	Caller context.Context

	priority, paused, admitted atomic.Bool
	steps                      atomic.Int32
}

// maxSteps exceeds the steps of any HTTP request, but not the reads of a stream.
const maxSteps = 6

// Prioritize records that the caller has waited for its turn.
func (r *Relay) Prioritize() { r.priority.Store(true) }

// RecordAdmission records that the leader has served a step. A rejection of a later step would waste
// that one, and a retry from the start could do so forever.
func (r *Relay) RecordAdmission() { r.admitted.Store(true) }

// NextHeader returns the value of verb.ThrottledHeader for a request that is about to be sent, or "".
func (r *Relay) NextHeader() string {
	switch {
	case r.admitted.Load() && r.steps.Load() < maxSteps:
		r.steps.Add(1)
		return verb.ThrottledStep
	case r.priority.Load():
		return verb.ThrottledRetry
	}
	return ""
}

// Abandons reports whether the caller has left, and a retry after this class of error would add load.
// A caller that has closed only its sending side looks the same, and must outlast an election.
func (r *Relay) Abandons(class Class) bool {
	return class != Outage && r.Caller != nil && r.Caller.Err() != nil
}

// Retries reports whether the gateway retries after a temporary rejection, or responds with it. The
// request must have had no effect so far.
func (r *Relay) Retries(e *coorddv1.Error) bool {
	switch class := ClassOfResponse(e); {
	case r.Abandons(class):
		return false
	case class == Busy:
		return !r.CallerRetries
	case class == Throttled:
		short := e.GetDetails().GetExpiresIn().AsDuration() <= max(longestRelayPause, r.Wait)
		return !r.CallerRetries && short && !r.paused.Swap(true)
	}
	return true
}
