package session

import "time"

// How long a client waits for the answer to one try of a request, and then until the next one: both grow from the one to the other.
const (
	FirstTimeout, LongestTimeout = 250 * time.Millisecond, time.Second
	FirstBackoff, LongestBackoff = 10 * time.Millisecond, 50 * time.Millisecond
)

// Retry says when a request is sent again that has no final answer.
type Retry struct {
	Wait          time.Duration // for the answer to the next try
	backoff, most time.Duration
}

// NewRetry returns those of a request whose first answer may take as long as patient, where that is longer than usual.
func NewRetry(patient time.Duration) Retry {
	return Retry{max(FirstTimeout, patient), FirstBackoff, max(LongestTimeout, patient)}
}

// TimedOut says that no answer came in time: the next try has longer.
func (t *Retry) TimedOut() { t.Wait = min(t.Wait*3/2, t.most) }

// Rejected returns the pause before the next try, after one that could not be sent or was refused for the moment. Callers spread it, so
// that those who failed together do not come back together.
func (t *Retry) Rejected() (pause time.Duration) {
	pause, t.backoff = t.backoff, min(2*t.backoff, LongestBackoff)
	return pause
}
