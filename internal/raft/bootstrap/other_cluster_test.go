package bootstrap

import (
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

func TestEncounterStopsOnlyAccidentalCluster(t *testing.T) {
	t.Parallel()
	const month = 30 * 24 * time.Hour
	own := Cluster{Age: time.Hour, Entries: 500}
	established := Cluster{Age: month, Entries: 500}
	older := Cluster{Detailed: true, Age: 2 * month, Voters: 1, HasLeader: true}
	younger := Cluster{Detailed: true, Age: time.Minute, Voters: 1, HasLeader: true, Entries: 1e6}
	larger := Cluster{Detailed: true, Age: time.Minute, Voters: 3, HasLeader: true}
	leaderless := Cluster{Detailed: true, Age: time.Minute, Voters: 3, ListsSole: true}
	listing := Cluster{Detailed: true, Age: time.Minute, Voters: 3, HasLeader: true, ListsSole: true}
	released := func(entries uint64, voters int) Cluster { return Cluster{Entries: entries, Voters: voters} }
	for _, tc := range []struct {
		name string
		e    Encounter
		want [3]bool // at the start, while serving, when called
	}{
		{"older sole member", Encounter{Own: own, Other: older}, [3]bool{true, true, true}},
		{"younger sole member", Encounter{Own: own, Other: younger}, [3]bool{}},
		{"younger cluster", Encounter{Own: own, Other: larger}, [3]bool{true, true, false}},
		{"younger cluster with this voter", Encounter{Own: own, Other: listing}, [3]bool{true, true, true}},
		{"younger cluster without a leader", Encounter{Own: own, Other: leaderless}, [3]bool{}},
		{"restored", Encounter{Own: own, Other: older, Restored: true}, [3]bool{}},
		{"established, younger cluster", Encounter{Own: established, Other: listing}, [3]bool{true, false, false}},
		{"established, older cluster", Encounter{Own: established, Other: older}, [3]bool{true, true, true}},
		{"established, release", Encounter{Own: established, Other: released(1e6, 1)}, [3]bool{true, false, false}},
		{"release with a longer log", Encounter{Own: own, Other: released(601, 1)}, [3]bool{true, true, true}},
		{"release with a similar log", Encounter{Own: own, Other: released(400, 1)}, [3]bool{true, false, true}},
		{"release with a shorter log", Encounter{Own: own, Other: released(399, 1)}, [3]bool{}},
		{"release with two members", Encounter{Own: own, Other: released(9, 2)}, [3]bool{true, true, true}},
		{"other name", Encounter{Own: own, Other: older, OtherName: true}, [3]bool{}},
		{"other name, only joins", Encounter{Own: own, Other: older, OtherName: true, OnlyJoins: true}, [3]bool{true}},
		{"other name, younger", Encounter{Own: own, Other: larger, OtherName: true, OnlyJoins: true}, [3]bool{}},
	} {
		for occasion, want := range tc.want {
			tc.e.Occasion = Occasion(occasion)
			if got := tc.e.MustStop(); got != want {
				t.Errorf("%s: MustStop on occasion %d returned %t, want %t", tc.name, occasion, got, want)
			}
		}
	}
}

func TestEncounterNeverStopsBothSoleMembers(t *testing.T) {
	t.Parallel()
	stops := func(own, other Cluster, delay time.Duration) bool {
		own.Age += delay
		e := Encounter{Own: own, Other: other}
		return e.MustStop()
	}
	for lead := time.Duration(-3); lead <= 3; lead++ {
		a := Cluster{ID: raft.ClusterID{1}, Detailed: true, Voters: 1, HasLeader: true, Age: 10 + lead}
		b := Cluster{ID: raft.ClusterID{2}, Detailed: true, Voters: 1, HasLeader: true, Age: 10}
		if stops(a, b, 0) == stops(b, a, 0) {
			t.Errorf("MustStop with a lead of %v returned the same result for both members, want one to stop", lead)
		}
		for delay := range time.Duration(5) {
			if stops(a, b, delay) && stops(b, a, 0) {
				t.Errorf("MustStop with a lead of %v and a delay of %v stopped both members, want at most one", lead, delay)
			}
		}
	}
}
