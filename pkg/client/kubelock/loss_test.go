package kubelock_test

import (
	"context"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/kubelock"
)

func losses(lock *kubelock.Lock) <-chan error {
	causes := make(chan error, 8)
	lock.OnLoss(func(cause error) { causes <- cause })
	return causes
}

func TestOnLossIgnoresCanceledRuns(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	c := s.Client()
	lock := newLock(t, c, "a")
	causes := losses(lock)
	a := campaign(t, lock, releaseOnCancel)
	a.elected()
	a.stop()

	a.run()
	a.elected()
	s.ExpireClient(c)
	wantError(t, "first cause passed to OnLoss", receive(t, "OnLoss", causes), client.ErrSessionExpired)
	a.stop()
	if len(causes) > 0 {
		t.Errorf("OnLoss also reported %v, want one call", <-causes)
	}
}

func TestOnLossReportsClosedClient(t *testing.T) {
	t.Parallel()
	c := coorddtest.New(t).Client()
	lock := newLock(t, c, "a")
	causes := losses(lock)
	term := campaign(t, lock).elected()
	testenv.Must(t, c.Close())
	cause := receive(t, "OnLoss", causes)
	wantError(t, "cause passed to OnLoss", cause, context.Cause(term))
}

func TestOnLossReportsRenewDeadline(t *testing.T) {
	t.Parallel()
	for name, release := range map[string]bool{"ReleaseOnCancel": true, "NoRelease": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := coorddtest.New(t)
			c := s.Client()
			lock := newLock(t, c, "a")
			causes := losses(lock)
			a := campaign(t, lock, timing(longLease, 2*time.Second), func(c *config) { c.ReleaseOnCancel = release })
			a.elected()
			resume := s.Pause(c)
			defer resume()
			cause := receive(t, "OnLoss", causes)
			wantError(t, "cause passed to OnLoss", cause, client.ErrLockLost)
			wantError(t, "cause passed to OnLoss", cause, client.ErrReleased)
		})
	}
}

// The client is paused in virtual time, so a call that sends a request never returns.
func TestReleaseAfterRenewDeadlineDoesNotWaitForNetwork(t *testing.T) {
	t.Parallel()
	for name, expired := range map[string]bool{"LiveSession": false, "ExpiredSession": true} {
		t.Run(name, func(t *testing.T) {
			s := coorddtest.New(t)
			c := s.Client()
			lock := newLock(t, c, "a")
			testenv.Must(t, lock.Create(t.Context(), record("a")))
			term, cancelTerm := lock.Context(t.Context())
			defer cancelTerm()
			var wantFromGet error
			if expired {
				s.ExpireClient(c)
				wantEnded(t, term, client.ErrSessionExpired)
				wantFromGet = client.ErrSessionExpired
			}
			resume := s.Pause(c)
			defer resume()
			renewal, cancelRenewal := context.WithTimeout(t.Context(), 0)
			defer cancelRenewal()
			if err := lock.Update(renewal, record("a")); err == nil {
				t.Fatal("Update succeeded after its deadline, want an error")
			}

			ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
			defer cancel()
			_, _, err := lock.Get(ctx)
			wantError(t, "Get before the release", err, wantFromGet)
			wantError(t, "release", lock.Update(ctx, record("")), nil)
			wantError(t, "term after the release", term.Err(), context.Canceled)
		})
	}
}
