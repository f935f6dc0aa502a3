package session

import (
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client/lease"
)

// A hypervisor pause stops the client's clocks, so the cluster's time gains the length of the pause.
func TestRenewalCorrectsMaxHoldAfterAnyPause(t *testing.T) {
	t.Parallel()
	const until, sent, latency = 20 * time.Second, 5 * time.Second, 100 * time.Millisecond
	for pause := time.Duration(0); pause <= until; pause += 100 * time.Millisecond {
		s := New(1, 0, lease.Drift)
		h := &Hold{Grant: Grant{Fence: 5, Until: int64(until)}}
		s.AddHold(h, 1, &Lease{}, at(0))
		now := sent + pause
		s.Reconcile(&coorddv1.SessionReply{Index: 2, Now: int64(now), Incomplete: true, Unchanged: new(true)}, at(sent), at(sent+latency))
		got, _ := MaxHoldLeft(h.Term, at(sent+latency))
		if want := max(0, until-now-latency); got > want {
			t.Errorf("after a pause of %v, a renewal left %v of the max-hold, want at most %v", pause, got, want)
		}
	}
}
