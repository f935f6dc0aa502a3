package transporttest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// promptly is the time limit for a Send, and for a delivery between two healthy members while a
// third is faulty. Both normally take milliseconds, or seconds on a loaded machine. A blocked
// operation would last until the much longer endless timeout.
const promptly = time.Minute

// within fails the test if f takes longer than promptly.
func within(t *testing.T, what string, f func()) {
	t.Helper()
	begin := time.Now()
	f()
	if elapsed := time.Since(begin); elapsed > promptly {
		t.Fatalf("%s took %s", what, elapsed)
	}
}

// stuck makes a member's handler block on the first append until the test ends.
func stuck(t *testing.T, n *node) {
	release := make(chan struct{})
	t.Cleanup(func() { close(release) })
	n.Hook(func(m raft.Message) {
		if m.Type == raft.MsgAppend {
			<-release
		}
	})
}

// testControlPassesBulk stalls the appends to a member and checks that heartbeats still arrive.
func testControlPassesBulk(t *testing.T, h Harness, nodes []*node) {
	stuck(t, nodes[1])
	big := make([]byte, 256<<10)
	for i := range uint64(20) {
		nodes[0].Send([]raft.Message{{Type: raft.MsgAppend, From: 1, To: 2, Entries: []raft.Entry{{Index: i, Data: big}}}})
	}
	Await(t, "an append arrives", func() bool { return len(nodes[1].received(1, raft.MsgAppend)) == 1 })
	for i := range uint64(20) {
		within(t, "a heartbeat while appends are stalled", func() {
			nodes[0].send(2, raft.MsgHeartbeat, i)
			Await(t, "heartbeat arrives", func() bool { return len(nodes[1].received(1, raft.MsgHeartbeat)) == int(i)+1 })
		})
	}
}

// testOverflow sends enough data to overflow the send queue.
func testOverflow(t *testing.T, h Harness, nodes []*node) {
	stuck(t, nodes[1])
	big := make([]byte, 1<<20)
	within(t, "sending 100 MiB to a stalled peer", func() {
		for i := range uint64(100) {
			nodes[0].Send([]raft.Message{{Type: raft.MsgAppend, From: 1, To: 2, Entries: []raft.Entry{{Index: i, Data: big}}}})
		}
	})
	Await(t, "Unreachable is called on the sender", func() bool { return nodes[0].Told(2) > 0 })
	if nodes[0].Stats()[2].Dropped == 0 {
		t.Fatal("no messages were dropped")
	}
	if reported := nodes[0].Told(2); reported > 50 {
		t.Fatalf("got %d Unreachable calls for one failure", reported)
	}
	within(t, "a message to another peer", func() { nodes[0].reaches(t, nodes[2]) })
}

// testBlackHole checks that two members are unaffected by a third whose address is a black hole.
func testBlackHole(t *testing.T, h Harness, _ []*node) {
	for _, hole := range h.Holes(t) {
		one, two := newNode(t, h, 1, "", nil).start(t), newNode(t, h, 2, "", nil).start(t)
		peers := []transport.Peer{one.peer(), two.peer(), {ID: 3, Name: "n3", Address: hole}}
		one.SetPeers(peers)
		two.SetPeers(peers)
		// Pending requests, notifications and announcements to the black hole must not delay the
		// healthy members either.
		ctx, cancel := context.WithCancel(context.Background())
		var group sync.WaitGroup
		for range 8 {
			group.Go(func() { one.Request(ctx, 3, make([]byte, 64<<10)) })
			group.Go(func() { two.Request(ctx, 3, make([]byte, 64<<10)) })
		}
		group.Go(func() { one.Announce(ctx, hole, nil) })
		big := []raft.Entry{{Index: 1, Data: make([]byte, 64<<10)}}
		for round := range uint64(200) {
			for i, n := range []*node{one, two} {
				other := []*node{two, one}[i]
				within(t, "a message despite a black hole at "+hole, func() {
					n.Send([]raft.Message{
						{Type: raft.MsgVote, From: n.id, To: 3, Round: round}, {Type: raft.MsgAppend, From: n.id, To: 3, Entries: big},
					})
					n.Notify(3, big[0].Data)
					n.reaches(t, other)
					if round%20 == 0 {
						n.request(t, other, nil)
					}
				})
			}
		}
		if one.Stats()[3].Connected {
			t.Fatalf("member 1 reports a connection to the black hole at %s", hole)
		}
		cancel()
		group.Wait()
		one.stop(t)
		two.stop(t)
	}
}

// testPartition isolates one member and then heals the partition.
func testPartition(t *testing.T, h Harness, nodes []*node) {
	h.Cut(1, 3)
	h.Cut(2, 3)
	Await(t, "members 1 and 3 notice", func() bool {
		// Some transports detect a partition only when they send.
		nodes[0].send(3, raft.MsgHeartbeat, 0)
		nodes[2].send(1, raft.MsgHeartbeat, 0)
		return !nodes[0].Stats()[3].Connected && !nodes[2].Stats()[1].Connected
	})
	before := nodes[2].count(1)
	for range 20 {
		nodes[0].send(3, raft.MsgHeartbeat, 0)
		within(t, "a message within the majority", func() { nodes[0].reaches(t, nodes[1]) })
	}
	if nodes[2].count(1) != before {
		t.Fatal("a message crossed the partition")
	}
	h.Heal(1, 3)
	h.Heal(2, 3)
	begin := time.Now()
	nodes[0].reaches(t, nodes[2])
	nodes[2].reaches(t, nodes[1])
	if elapsed := time.Since(begin); elapsed > promptly {
		t.Fatalf("recovery from the partition took %s", elapsed)
	}
}

// testRestart restarts a member at the same address.
func testRestart(t *testing.T, h Harness, nodes []*node) {
	one, two := nodes[0], nodes[1]
	for range 3 {
		reported := one.Told(2)
		address, peers := two.Addr(), []transport.Peer{one.peer(), two.peer()}
		two.stop(t)
		Await(t, "member 1 detects that member 2 is down", func() bool {
			one.send(2, raft.MsgHeartbeat, 0)
			return one.Told(2) > reported && !one.Stats()[2].Connected
		})
		two = newNode(t, h, 2, address, nil)
		two.SetPeers(peers)
		two.start(t)
		begin := time.Now()
		one.reaches(t, two)
		two.reaches(t, one)
		one.connected(t, 2)
		if elapsed := time.Since(begin); elapsed > promptly {
			t.Fatalf("reconnecting took %s", elapsed)
		}
		if s := one.Stats()[2]; s.LastError != "" {
			t.Fatalf("LastError = %q while connected, want empty", s.LastError)
		}
	}
}

// testMove restarts a member at another address.
func testMove(t *testing.T, h Harness, nodes []*node) {
	one, old := nodes[0], nodes[1]
	two := newNode(t, h, 2, "", nil).start(t)
	if old.Addr() == two.Addr() {
		t.Fatalf("two transports listen at %s", two.Addr())
	}
	join(one, two)
	one.reaches(t, two)
	two.reaches(t, one)
	Await(t, "both directions are connected", func() bool { return one.Stats()[2].Connected && two.Stats()[1].Connected })
	// Early messages may have reached the old address.
	moved, before := one.Stats()[2].Address, old.count(1)
	one.reaches(t, two)
	if moved != two.Addr() || old.count(1) != before {
		t.Fatalf("member 1 sends to %s, want %s; the old address received %d messages",
			moved, two.Addr(), old.count(1)-before)
	}
}

// testObservedAddress checks that members are reached through Peer.Elsewhere when their recorded
// address is unused or belongs to another member.
func testObservedAddress(t *testing.T, h Harness, _ []*node) {
	one := newNode(t, h, 1, "", nil).start(t)
	two := newNode(t, h, 2, "", nil).start(t)
	three := newNode(t, h, 3, "", nil).start(t)
	moved := func(n *node, record string) transport.Peer {
		return transport.Peer{ID: n.id, Name: n.peer().Name, Address: record, Elsewhere: n.Addr()}
	}
	one.SetPeers([]transport.Peer{one.peer(), moved(two, "127.0.0.1:1"), moved(three, two.Addr())})
	two.SetPeers([]transport.Peer{moved(one, three.Addr()), two.peer(), three.peer()})
	three.SetPeers([]transport.Peer{one.peer(), two.peer(), three.peer()})
	for _, to := range []*node{two, three} {
		one.reaches(t, to)
		to.reaches(t, one)
	}
	join(one, two, three) // update the recorded addresses
	one.reaches(t, two)
	two.reaches(t, one)
}

// testRemoved removes a connected member from the other members' peer lists.
func testRemoved(t *testing.T, h Harness, nodes []*node) {
	for _, n := range nodes[:2] {
		n.SetPeers([]transport.Peer{nodes[0].peer(), nodes[1].peer()})
	}
	Await(t, "member 3 is rejected", func() bool {
		nodes[2].send(1, raft.MsgHeartbeat, 0)
		return nodes[0].Rejections(transport.RejectMember) > 0 && !nodes[2].Stats()[1].Connected
	})
	for range 20 {
		nodes[2].send(1, raft.MsgVote, 0)
		nodes[0].send(3, raft.MsgHeartbeat, 0)
		nodes[0].reaches(t, nodes[1])
	}
	if len(nodes[0].received(3, raft.MsgVote)) != 0 {
		t.Fatal("received a message from a removed member")
	}
	if _, listed := nodes[0].Stats()[3]; listed {
		t.Fatal("Stats includes a removed member")
	}
	nodes[0].locked(func() {
		for label := range nodes[0].failures {
			if label != "n2" && label != "n3" {
				t.Errorf("messages to a removed member are counted under %q", label)
			}
		}
	})
	join(nodes...) // a removed member can be added again
	nodes[2].reaches(t, nodes[0])
	nodes[0].reaches(t, nodes[2])
}
