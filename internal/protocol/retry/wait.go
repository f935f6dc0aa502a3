package retry

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"
)

// LoginPeriod is how long waits and loops retry a rejected login. A renewed certificate can arrive
// late, but a program may need a restart to get new credentials.
const LoginPeriod = 30 * time.Second

// ErrLoginPeriod marks a rejected login that has outlasted LoginPeriod, or was never accepted.
var ErrLoginPeriod = errors.New("login is still rejected")

// Continues reports whether a wait or a loop retries after err.
func Continues(err error) bool {
	class := ClassOf(err)
	return class.Temporary() || class == Login && !errors.Is(err, ErrLoginPeriod)
}

// Causes remembers what a wait or a loop has logged since its last success. It is safe for
// concurrent use.
type Causes struct{ logged atomic.Uint32 }

// ownCauses are logged separately. Any other error counts as an outage.
var ownCauses = [...]Class{Busy, Throttled, Quota, Login}

// IsNew records the cause of err, and reports whether to log it.
func (c *Causes) IsNew(err error) bool {
	class := ClassOf(err)
	if class == Lost && c.logged.Load() != 0 {
		return false // the session has expired because of an earlier cause
	}
	bit := uint32(1) << (1 + slices.Index(ownCauses[:], class))
	return c.logged.Or(bit)&bit == 0
}

// Reset records a success.
func (c *Causes) Reset() { c.logged.Store(0) }
