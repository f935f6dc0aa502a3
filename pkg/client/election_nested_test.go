package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

// leadWithCandidate elects c, and returns the session of a queued candidate and its result.
func leadWithCandidate(t *testing.T, r *Rig, c *Client) (*Leadership, string, <-chan error) {
	t.Helper()
	lead, err := c.Election("e").Campaign(t.Context(), nil)
	check(t, err)
	s, err := r.connect(t).NewSession(t.Context())
	check(t, err)
	elected := make(chan error, 1)
	go func() {
		_, err := s.Election("e").Campaign(t.Context(), nil)
		elected <- err
	}()
	testenv.Eventually(t, "a candidate", func() bool { return queueLength(t, c, "e") == 1 })
	return lead, idText(s.id), elected
}

func TestHandOverIsRejectedWhileNestedLockIsHeld(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		lead, candidate, elected := leadWithCandidate(t, r, c)
		nested, err := c.Lock(lead.Context(), "e", Reentrant())
		check(t, err)
		for _, level := range []*Leadership{lead, {Lock: nested}} {
			if err := level.HandOver(t.Context(), candidate); !errors.Is(err, ErrBadRequest) {
				t.Fatalf("HandOver with two levels returned %v, want ErrBadRequest", err)
			}
		}
		check(t, errors.Join(lead.Verify(t.Context()), nested.Unlock(t.Context())))
		check(t, lead.HandOver(t.Context(), candidate))
		check(t, <-elected)
	})
}

func TestHandOverFailsNestedAcquireInFlight(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		lead, candidate, elected := leadWithCandidate(t, r, c)
		respond := make(chan struct{})
		r.Script(func(m Message) Fate {
			if m.Verb == "lock.acquire" {
				return Fate{Hold: respond}
			}
			return Fate{}
		})
		nested := make(chan error, 1)
		go func() {
			_, err := c.Lock(context.WithoutCancel(lead.Context()), "e", Reentrant())
			nested <- err
		}()
		synctest.Wait()
		handedOver := make(chan error, 1)
		go func() { handedOver <- lead.HandOver(t.Context(), candidate) }()
		<-lead.Context().Done()
		close(respond)
		if err := <-nested; !errors.Is(err, ErrReleased) {
			t.Errorf("the nested Lock returned %v, want ErrReleased", err)
		}
		// A cluster that has finished its upgrade rejects the handover, and elects the next candidate.
		if err := <-handedOver; err != nil && !errors.Is(err, ErrBadRequest) {
			t.Errorf("HandOver returned %v, want nil or ErrBadRequest", err)
		}
		check(t, <-elected)
	})
}

func TestJobFailWithUnknownOutcomeReleasesOneLevel(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		job, err := c.BeginJob(t.Context(), "job", "k")
		check(t, err)
		nested, err := c.Lock(job.Context(), "job", Reentrant())
		check(t, err)
		r.Script(func(m Message) Fate {
			switch {
			case m.Verb != "lock.fail":
				return Fate{}
			case job.s.attempts(job.release) > 1:
				return Fate{Refuse: coorddv1.CodeRequestStale}
			}
			return Fate{DropReply: true}
		})
		if err := job.Fail(t.Context(), nil); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("Fail returned %v, want ErrOutcomeUnknown", err)
		}
		if err := nested.Verify(t.Context()); err != nil {
			t.Errorf("Verify of the nested lock returned %v, want nil", err)
		}
	})
}
