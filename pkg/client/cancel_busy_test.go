package client

import (
	"errors"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// A rate limit rejects the acquire, but admits its cancellation.
func TestThrottledAcquireReportsBusy(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTimeout(2*time.Second))
		r.Script(func(m Message) Fate {
			if m.Verb == "lock.acquire" {
				return Fate{Refuse: coorddv1.CodeBusy}
			}
			return Fate{}
		})
		_, err := c.TryLock(t.Context(), "a")
		if !errors.Is(err, ErrBusy) || !errors.Is(err, ErrTimeout) || isUnknown(err) {
			t.Errorf("TryLock returned %v, want ErrBusy and ErrTimeout with a known outcome", err)
		}
	})
}
