package peers

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/raft"
)

// A late response proves the route only if its probe followed the leader's subscriptions and is
// younger than NATSLost.
func TestProberIgnoresStaleResponses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := offlineMonitor(t, n2)
		respond := func(round uint64) {
			m.receiveProbeResponse(&nats.Msg{Subject: fmt.Sprint(m.inbox, ".", round), Data: encode(t, &coorddv1.ProbeReply{Name: "n2"})})
		}
		early := m.sendProbes()
		m.NoteSubscribed()
		respond(early)
		if m.AwaitReachable(t.Context()) {
			t.Error("a probe from before the subscriptions proved the route")
		}
		respond(early + 1)
		if !m.AwaitReachable(t.Context()) {
			t.Error("a late response did not prove the route")
		}
		time.Sleep(m.cfg.NATSLost)
		if m.AwaitReachable(t.Context()) {
			t.Error("a probe older than NATSLost proved the route")
		}
	})
}

func TestProberDistinguishesSlowRoutesFromBrokenOnes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := offlineMonitor(t, n2)
		round := m.sendProbes()
		time.Sleep(2 * m.cfg.NATSLost)
		if m.sendProbes(); m.HasLateResponses() {
			t.Error("a silent route counts as slow")
		}
		m.receiveProbeResponse(&nats.Msg{Subject: fmt.Sprint(m.inbox, ".", round), Data: encode(t, &coorddv1.ProbeReply{Name: "n2"})})
		if !m.CutOff() || !m.HasLateResponses() {
			t.Errorf("after a late response: lost %v, slow %v; want both", m.CutOff(), m.HasLateResponses())
		}
		if time.Sleep(m.cfg.NATSLost); m.HasLateResponses() {
			t.Error("the route still counts as slow after NATSLost")
		}
	})
}

func TestProberGivesNewMembersTimeToRespond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := offlineMonitor(t, n2, n3)
		time.Sleep(time.Hour)
		if m.CutOff() {
			t.Error("members are lost before the first probe")
		}
		m.sendProbes()
		time.Sleep(m.cfg.NATSLost - 1)
		if m.CutOff() {
			t.Error("members are lost before NATSLost has passed")
		}
		time.Sleep(time.Nanosecond)
		if !m.CutOff() {
			t.Error("members are not lost after NATSLost")
		}
	})
}

// A node's connection to its own server stays up even when the routes are down.
func TestProbesTravelThroughPeers(t *testing.T) {
	t.Parallel()
	if names, need := offlineMonitor(t, n2, n3).probeTargets(); !slices.Equal(names, []string{"n2", "n3"}) || need != 1 {
		t.Errorf("got targets %v with %d required, want [n2 n3] with 1", names, need)
	}
}

func TestLeaderTransfersToHealthyMember(t *testing.T) {
	t.Parallel()
	m := offlineMonitor(t, n2, n3)
	anyMember := func(raft.MemberID) bool { return true }
	if to := m.HealthyMember(t.Context(), anyMember); to != 0 {
		t.Errorf("got member %d, whose health is unknown", to)
	}
	m.mu.Lock()
	m.responses["n2"] = probeResponse{at: time.Now().Add(time.Hour)}
	m.responses["n3"] = probeResponse{at: time.Now().Add(time.Hour), healthy: true}
	m.mu.Unlock()
	if to := m.HealthyMember(t.Context(), anyMember); to != 3 {
		t.Errorf("got member %d, want the healthy member 3", to)
	}
}
