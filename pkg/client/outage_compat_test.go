package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/compat"
)

func wantEnded(t *testing.T, call string, result <-chan error, want error) {
	t.Helper()
	select {
	case err := <-result:
		if !errors.Is(err, want) {
			t.Errorf("%s returned %v, want %v", call, err, want)
		}
	default:
		t.Errorf("%s still waits, want %v", call, want)
	}
}

func TestCompatWaitTimeoutEndsWaitsAtTheirStart(t *testing.T) {
	t.Setenv(compat.Variable, "job-orphans, wait-timeout")
	for _, withSession := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			r := newRig(t)
			results := startWaitingCalls(t.Context(), t, r, withSession, func() { r.outage() })
			time.Sleep(3 * time.Second)
			for name, result := range results {
				wantEnded(t, name, result, ErrNoLeader)
			}
			r.Script(nil)
		})
	}
}

func TestCompatWaitTimeoutEndsQueuedWaitWithItsSession(t *testing.T) {
	t.Setenv(compat.Variable, "wait-timeout")
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		check(t, waitingCalls["Campaign"](t.Context(), r.connect(t)))
		c := r.connect(t, shortTimeout)
		campaign := inBackground(func() error { return waitingCalls["Campaign"](t.Context(), c) })
		run := inBackground(func() error {
			return c.Election("e").Run(t.Context(), nil, func(context.Context, *Leadership) error { return nil })
		})
		time.Sleep(time.Minute)
		stillWaiting(t, campaign)
		end := r.outage()
		time.Sleep(2 * time.Minute)
		wantEnded(t, "Campaign", campaign, ErrSessionExpired)
		stillWaiting(t, run)
		end()
		check(t, <-run)
	})
}

func TestCompatSettingIsNamedByInterruptedWaits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		for name, result := range startWaitingCalls(ctx, t, r, false, func() { r.outage() }) {
			err := <-result
			if err == nil || strings.Count(err.Error(), "COORDD_COMPAT=wait-timeout") != 1 {
				t.Errorf("%s returned %v, want an error that names the setting once", name, err)
			}
		}
	})
}
