package transporttest

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// awaitRejected waits until a node has recorded several rejections of the given kind. The function
// then checks that no message was delivered and that the rejection was not logged repeatedly.
func awaitRejected(t *testing.T, kind transport.Rejection, by *node, others ...*node) {
	t.Helper()
	Await(t, "rejections of kind "+string(kind), func() bool {
		for _, o := range others {
			o.send(by.id, raft.MsgHeartbeat, 0)
			by.send(o.id, raft.MsgHeartbeat, 0)
		}
		return by.Rejections(kind) >= 4
	})
	for _, o := range others {
		if n := by.count(o.id); n != 0 {
			t.Errorf("received %d messages from a rejected peer", n)
		}
	}
	// A transport counts a rejection before it logs it.
	Await(t, "the rejection is logged", func() bool { return by.Lines("refused", "kind="+string(kind)) > 0 })
	// A caller can be logged once before SetPeers lists it, and once as a member.
	if n := by.Lines("refused", "kind="+string(kind)); n > 2*len(others)+1 {
		t.Errorf("%d rejections of kind %s produced %d log lines", by.Rejections(kind), kind, n)
	}
}

// pair starts members 1 and 2 as peers of each other.
func pair(t *testing.T, h Harness, first, second func(*transport.Identity)) (one, two *node) {
	t.Helper()
	one, two = newNode(t, h, 1, "", first).start(t), newNode(t, h, 2, "", second).start(t)
	join(one, two)
	return one, two
}

func testWrongCluster(t *testing.T, h Harness, _ []*node) {
	one, two := pair(t, h, nil, func(id *transport.Identity) { id.Cluster = raft.ClusterID{2} })
	awaitRejected(t, transport.RejectCluster, one, two)
	awaitRejected(t, transport.RejectCluster, two, one)
	Await(t, "TurnedAway is called on both nodes", func() bool {
		return one.TurnedAwayFor(2) == transport.RejectCluster && two.TurnedAwayFor(1) == transport.RejectCluster
	})
	if one.Stats()[2].Connected || one.Stats()[2].LastError == "" {
		t.Fatalf("stats of a rejected peer = %+v, want disconnected with an error", one.Stats()[2])
	}
}

func testWrongHash(t *testing.T, h Harness, _ []*node) {
	uninitialized := func(hash byte) func(*transport.Identity) {
		return func(id *transport.Identity) {
			id.Cluster = raft.ClusterID{}
			id.ClusterHash = [16]byte{hash}
		}
	}
	one, two := pair(t, h, uninitialized(1), uninitialized(2))
	awaitRejected(t, transport.RejectCluster, one, two)
	awaitRejected(t, transport.RejectCluster, two, one)
}

func testHalfKnownCluster(t *testing.T, h Harness, _ []*node) {
	one, two := pair(t, h, func(id *transport.Identity) { id.ClusterHash = [16]byte{7} },
		func(id *transport.Identity) {
			id.Cluster = raft.ClusterID{}
			id.ClusterHash = [16]byte{7}
		})
	one.reaches(t, two)
	two.reaches(t, one)
}

// testUninitializedNode connects to a node that has no cluster ID or peers yet.
func testUninitializedNode(t *testing.T, h Harness, _ []*node) {
	one := newNode(t, h, 1, "", nil).start(t)
	two := newNode(t, h, 2, "", func(id *transport.Identity) { id.Cluster = raft.ClusterID{} }).start(t)
	one.SetPeers([]transport.Peer{one.peer(), two.peer()})
	one.reaches(t, two)
	two.SetPeers([]transport.Peer{one.peer(), two.peer()})
	two.reaches(t, one)
}

func testWrongMember(t *testing.T, h Harness, _ []*node) {
	one, two := newNode(t, h, 1, "", nil).start(t), newNode(t, h, 2, "", nil).start(t)
	three := newNode(t, h, 3, "", nil).start(t)
	swapped := two.peer()
	swapped.Address = three.Addr()
	one.SetPeers([]transport.Peer{one.peer(), swapped, {ID: 3, Name: "n3", Address: two.Addr()}})
	two.SetPeers([]transport.Peer{one.peer()})
	three.SetPeers([]transport.Peer{one.peer()})
	awaitRejected(t, transport.RejectMember, two, one)
	awaitRejected(t, transport.RejectMember, three, one)
}

func testUnknownPeer(t *testing.T, h Harness, nodes []*node) {
	unknown := newNode(t, h, 9, "", nil).start(t)
	unknown.SetPeers([]transport.Peer{nodes[0].peer(), nodes[1].peer(), unknown.peer()})
	awaitRejected(t, transport.RejectMember, nodes[0], unknown)
	nodes[0].reaches(t, nodes[1])
}

func testWrongIncarnation(t *testing.T, h Harness, _ []*node) {
	one, two := newNode(t, h, 1, "", nil).start(t), newNode(t, h, 2, "", nil).start(t)
	recorded := two.peer()
	recorded.Incarnation = raft.Incarnation{99}
	one.SetPeers([]transport.Peer{one.peer(), recorded})
	two.SetPeers([]transport.Peer{one.peer(), two.peer()})
	awaitRejected(t, transport.RejectIncarnation, one, two)
	if one.Lines("coordd member replace")+one.Lines("Node.ReplaceMember") == 0 {
		t.Fatal("the log does not mention the remedy")
	}
	if two.count(1) != 0 {
		t.Fatal("a rejected incarnation received messages")
	}
	// Simulate a member replacement, which records the new incarnation in the configuration.
	recorded.Incarnation = raft.Incarnation{2}
	one.SetPeers([]transport.Peer{one.peer(), recorded})
	one.reaches(t, two)
	two.reaches(t, one)
}

// testReplacedIncarnation retires a connected member's incarnation before a new one is recorded.
func testReplacedIncarnation(t *testing.T, h Harness, nodes []*node) {
	one, two := nodes[0], nodes[1]
	one.reaches(t, two)
	two.reaches(t, one)
	replaced := two.peer()
	replaced.Former = raft.Incarnation{2}
	one.SetPeers([]transport.Peer{one.peer(), replaced})
	Await(t, "the old incarnation is disconnected and receives the remedy", func() bool {
		rs := two.Refusals(1)
		return len(rs) > 0 && rs[len(rs)-1].Kind == transport.RejectIncarnation &&
			strings.Contains(rs[len(rs)-1].Text, "empty data directory and --join") &&
			one.Rejections(transport.RejectIncarnation) > 0 && !one.Stats()[2].Connected && !two.Stats()[1].Connected
	})
	if one.Lines("coordd member replace")+one.Lines("Node.ReplaceMember") != 0 {
		t.Error("the log recommends another replacement")
	}
	replaced.Former = raft.Incarnation{3}
	one.SetPeers([]transport.Peer{one.peer(), replaced})
	one.reaches(t, two)
	two.reaches(t, one)
}

// testDuplicateMember starts a second node with the ID of a reachable member. The rejection must
// not recommend replacing that member.
func testDuplicateMember(t *testing.T, h Harness, nodes []*node) {
	one, two := nodes[0], nodes[1]
	recorded := two.peer()
	recorded.Incarnation = raft.Incarnation{2}
	one.SetPeers([]transport.Peer{one.peer(), recorded})
	one.reaches(t, two)
	second := newNode(t, h, 2, "", func(id *transport.Identity) { id.Incarnation = raft.Incarnation{9} }).start(t)
	second.SetPeers([]transport.Peer{one.peer()})
	Await(t, "the duplicate is rejected", func() bool { return len(second.Refusals(1)) > 0 })
	if r := second.Refusals(1)[0]; r.Kind != transport.RejectIncarnation ||
		!strings.Contains(r.Text,
			"n2 is already running on another machine at "+two.Addr()+": start this node with a unique name") {
		t.Errorf("got rejection %+v, want a duplicate member rejection", r)
	}
	if one.Lines("coordd member replace")+one.Lines("Node.ReplaceMember") != 0 {
		t.Error("the log recommends replacing a reachable member")
	}
	one.reaches(t, two)
	two.reaches(t, one)
}

// testLateIncarnation records an incarnation while the peer is connected with a different one.
func testLateIncarnation(t *testing.T, h Harness, nodes []*node) {
	one, two := nodes[0], nodes[1]
	if got := one.Stats()[2].Incarnation; got != (raft.Incarnation{2}) {
		t.Fatalf("Stats reports the wrong incarnation %s", got)
	}
	right, wrong := two.peer(), two.peer()
	right.Incarnation = raft.Incarnation{2}
	wrong.Incarnation = raft.Incarnation{99}
	one.SetPeers([]transport.Peer{one.peer(), right})
	one.reaches(t, two)
	one.SetPeers([]transport.Peer{one.peer(), wrong})
	Await(t, "the wrong incarnation is disconnected", func() bool {
		two.send(1, raft.MsgHeartbeat, 0)
		return one.Rejections(transport.RejectIncarnation) > 0 && !one.Stats()[2].Connected && !two.Stats()[1].Connected
	})
	before := one.count(2)
	for range 20 {
		two.send(1, raft.MsgVoteResp, 0)
		two.Stats()
	}
	one.SetPeers([]transport.Peer{one.peer(), right})
	one.reaches(t, two)
	if n := len(one.received(2, raft.MsgVoteResp)); n > 20 || one.count(2) < before {
		t.Fatalf("member 1 received %d votes", n)
	}
}
