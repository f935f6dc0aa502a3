package transport_test

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// TestAdmit covers the admission rules for incoming connections.
func TestAdmit(t *testing.T) {
	t.Parallel()
	type id = transport.Identity
	var (
		x, y   = raft.ClusterID{1}, raft.ClusterID{2}
		h, g   = [16]byte{1}, [16]byte{2}
		inc    = raft.Incarnation{7}
		known  = []transport.Peer{{ID: 1}, {ID: 2}}
		strict = []transport.Peer{{ID: 1}, {ID: 2, Incarnation: inc}}
		given  = []transport.Peer{{ID: 1}, {ID: 2, Former: inc}}
		taken  = []transport.Peer{{ID: 1}, {ID: 2, Former: inc, Incarnation: raft.Incarnation{8}}}
	)
	for name, test := range map[string]struct {
		ours, theirs id
		expected     raft.MemberID
		peers        []transport.Peer
		want         transport.Rejection
	}{
		"member":                            {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 2}, 1, known, ""},
		"other cluster":                     {id{Cluster: x, Member: 1}, id{Cluster: y, Member: 2}, 1, known, transport.RejectCluster},
		"IDs count more than hashes":        {id{Cluster: x, ClusterHash: h, Member: 1}, id{Cluster: x, ClusterHash: g, Member: 2}, 1, known, ""},
		"static start":                      {id{ClusterHash: h, Member: 1}, id{ClusterHash: h, Member: 2}, 1, known, ""},
		"other static start":                {id{ClusterHash: h, Member: 1}, id{ClusterHash: g, Member: 2}, 1, known, transport.RejectCluster},
		"we know the ID":                    {id{Cluster: x, ClusterHash: h, Member: 1}, id{ClusterHash: h, Member: 2}, 1, known, ""},
		"they know the ID":                  {id{ClusterHash: h, Member: 1}, id{Cluster: x, ClusterHash: g, Member: 2}, 1, known, transport.RejectCluster},
		"nothing to compare":                {id{Member: 1}, id{Cluster: x, Member: 2}, 1, known, ""},
		"other name":                        {id{ClusterHash: h, NameHash: h, Member: 1}, id{NameHash: g, Member: 2}, 1, known, transport.RejectCluster},
		"other name in the same cluster":    {id{Cluster: x, NameHash: h, Member: 1}, id{Cluster: x, NameHash: g, Member: 2}, 1, known, transport.RejectCluster},
		"same name":                         {id{ClusterHash: h, NameHash: h, Member: 1}, id{NameHash: h, Member: 2}, 1, known, ""},
		"name not sent":                     {id{Cluster: x, NameHash: h, Member: 1}, id{Cluster: x, Member: 2}, 1, known, ""},
		"joined without a static list":      {id{ClusterHash: h, NameHash: h, Member: 1}, id{Cluster: x, NameHash: h, Member: 2}, 1, known, ""},
		"other member meant":                {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 2}, 3, known, transport.RejectMember},
		"nobody":                            {id{Cluster: x, Member: 1}, id{Cluster: x}, 1, known, transport.RejectMember},
		"ourselves":                         {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 1}, 1, known, transport.RejectMember},
		"stranger":                          {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 9}, 1, known, transport.RejectMember},
		"unknown peer, uninitialized node":  {id{Member: 1}, id{Cluster: x, Member: 9}, 1, nil, ""},
		"unknown peer, node without peers":  {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 9}, 1, nil, transport.RejectMember},
		"unknown peer, newer configuration": {id{Cluster: x, Member: 1, ConfigIndex: 4}, id{Cluster: x, Member: 9, ConfigIndex: 5}, 1, known, ""},
		"unknown peer, same configuration":  {id{Cluster: x, Member: 1, ConfigIndex: 5}, id{Cluster: x, Member: 9, ConfigIndex: 5}, 1, known, transport.RejectMember},
		"ahead in another cluster":          {id{Cluster: x, Member: 1, ConfigIndex: 4}, id{Cluster: y, Member: 9, ConfigIndex: 5}, 1, known, transport.RejectCluster},
		"ahead in none":                     {id{Member: 1}, id{Member: 9, ConfigIndex: 5}, 1, known, transport.RejectMember},
		"replaced and ahead":                {id{Cluster: x, Member: 1, ConfigIndex: 4}, id{Cluster: x, Member: 2, Incarnation: raft.Incarnation{8}, ConfigIndex: 5}, 1, strict, ""},
		"wiped":                             {id{Cluster: x, Member: 1, ConfigIndex: 4}, id{Cluster: x, Member: 2, Incarnation: raft.Incarnation{8}}, 1, strict, transport.RejectIncarnation},
		"recorded incarnation":              {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 2, Incarnation: inc}, 1, strict, ""},
		"other incarnation":                 {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 2, Incarnation: raft.Incarnation{8}}, 1, strict, transport.RejectIncarnation},
		"no incarnation":                    {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 2}, 1, strict, transport.RejectIncarnation},
		"replaced":                          {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 2, Incarnation: inc}, 1, given, transport.RejectIncarnation},
		"replaced, beside its successor":    {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 2, Incarnation: inc}, 1, taken, transport.RejectIncarnation},
		"replaced, and ahead":               {id{Cluster: x, Member: 1, ConfigIndex: 4}, id{Cluster: x, Member: 2, Incarnation: inc, ConfigIndex: 5}, 1, given, ""},
		"successor of the replaced":         {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 2, Incarnation: raft.Incarnation{8}}, 1, given, ""},
		"incarnation that isn't recorded":   {id{Cluster: x, Member: 1}, id{Cluster: x, Member: 2, Incarnation: inc}, 1, known, ""},
	} {
		got := transport.Admit(test.ours, test.theirs, test.expected, test.peers)
		if (got == nil) != (test.want == "") || (got != nil && got.Kind != test.want) {
			t.Errorf("%s: %v, want %q", name, got, test.want)
		}
		advice := "coordd member replace"
		if strings.HasPrefix(name, "replaced") {
			advice = "empty data directory and --join"
		}
		if got != nil && test.want == transport.RejectIncarnation && !strings.Contains(got.Text, advice) {
			t.Errorf("%s: %q does not include the remedy", name, got)
		}
	}
	peer := transport.Peer{ID: 2, Address: "host:1", Incarnation: inc}
	for name, test := range map[string]struct {
		theirs id
		want   transport.Rejection
	}{
		"as expected":       {id{Cluster: x, Member: 2, Incarnation: inc}, ""},
		"other cluster":     {id{Cluster: y, Member: 2, Incarnation: inc}, transport.RejectCluster},
		"other member":      {id{Cluster: x, Member: 3, Incarnation: inc}, transport.RejectMember},
		"other incarnation": {id{Cluster: x, Member: 2}, transport.RejectIncarnation},
	} {
		got := transport.Confirm(id{Cluster: x, Member: 1}, test.theirs, peer)
		if (got == nil) != (test.want == "") || (got != nil && got.Kind != test.want) {
			t.Errorf("Confirm for %s: got %v, want %q", name, got, test.want)
		}
	}
}

// A wiped node knows only the bootstrap members. A member that joined later may hold the only copy
// of the data, so the rejection must not advise an empty data directory.
func TestAdmitOnWipedNodeAdvisesKeepingData(t *testing.T) {
	t.Parallel()
	wiped := transport.Identity{Member: 1, Name: "n1"}
	survivor := transport.Identity{Member: 4, Name: "n4", Cluster: raft.ClusterID{1}, ConfigIndex: 9}
	got := transport.Admit(wiped, survivor, 1, []transport.Peer{{ID: 2}, {ID: 3}})
	if got == nil || got.Kind != transport.RejectMember || got.HasBegun() ||
		!strings.Contains(got.Text, "keep the data directory of n4") || strings.Contains(got.Text, "empty data directory") {
		t.Errorf("got %v, want a rejection that advises keeping the data of n4", got)
	}
}

// TestAdmitUnknownPeer covers the admission rules for announcements.
func TestAdmitUnknownPeer(t *testing.T) {
	t.Parallel()
	type id = transport.Identity
	x, y := raft.ClusterID{1}, raft.ClusterID{2}
	a, b := transport.NameHash("a"), transport.NameHash("b")
	for name, test := range map[string]struct {
		ours, theirs id
		want         string // substring of the rejection; empty if accepted
	}{
		"joins":                      {id{Cluster: x, NameHash: a, ClusterHash: a, Member: 1}, id{NameHash: a, Member: 9}, ""},
		"empty identity":             {id{Cluster: x, NameHash: a, Member: 1}, id{}, ""},
		"comes back":                 {id{Cluster: x, NameHash: a, Member: 1}, id{Cluster: x, NameHash: a, Member: 9}, ""},
		"has the ID of the one here": {id{Cluster: x, Member: 1}, id{Member: 1}, ""},
		"other cluster":              {id{Cluster: x, NameHash: a, Member: 1}, id{Cluster: y, NameHash: a, Member: 9}, "belongs to cluster"},
		"other name":                 {id{Cluster: x, NameHash: a, Member: 1}, id{NameHash: b, Member: 9}, "cluster names"},
		"other static list":          {id{ClusterHash: a, Member: 1}, id{ClusterHash: b, Member: 9}, "member lists"},
	} {
		got := transport.AdmitStranger(test.ours, test.theirs)
		if (got == nil) != (test.want == "") || (got != nil && (got.Kind != transport.RejectCluster || !strings.Contains(got.Text, test.want))) {
			t.Errorf("%s: %v, want %q", name, got, test.want)
		}
	}
	if a == b || a == ([16]byte{}) {
		t.Error("NameHash does not distinguish names")
	}
}

// TestAdmitNamesUnexpectedPeerAtAddress checks that the rejection names both members and the
// remedy. A running cluster learns new addresses automatically, whereas bootstrap relies on
// --peers.
func TestAdmitNamesUnexpectedPeerAtAddress(t *testing.T) {
	t.Parallel()
	peers := []transport.Peer{{ID: 2, Name: "n2"}, {ID: 3, Name: "n3"}}
	ours, theirs := transport.Identity{Member: 1, Name: "n1"}, transport.Identity{Member: 3, Name: "n3"}
	met := "n3 expected n2 at this address but reached n1: "
	for cluster, want := range map[raft.ClusterID]string{{}: met + "correct the address in --peers on all members", {1}: met + "the address is updated automatically"} {
		ours.Cluster, theirs.Cluster = cluster, cluster
		if got := transport.Admit(ours, theirs, 2, peers); got == nil || !strings.HasPrefix(got.Text, want) {
			t.Errorf("%v, want %q", got, want)
		}
	}
}

// On both sides, the error explains how to add the extra member of --peers to the running cluster.
func TestAdmitRejectsLongerPeerList(t *testing.T) {
	t.Parallel()
	runs := transport.Identity{Member: 1, Name: "n1", Cluster: raft.ClusterID{1}, ClusterHash: [16]byte{1}}
	further := transport.Identity{Member: 4, Name: "n4", ClusterHash: [16]byte{2}}
	for _, got := range []*transport.Refusal{transport.Admit(runs, further, 1, nil), transport.Admit(further, runs, 4, nil)} {
		if got == nil || !got.HasBegun() || !strings.Contains(got.Text, "than those of n4; to add n4 to that cluster, start it with --join") {
			t.Errorf("%v", got)
		}
	}
	runs.Cluster = raft.ClusterID{}
	if got := transport.Admit(runs, further, 1, nil); got == nil || got.HasBegun() {
		t.Errorf("before bootstrap: got %v, want a rejection without HasBegun", got)
	}
}
