package transporttest

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// testConcurrentVotes makes all members request votes from each other concurrently, for several
// terms and interleaved with appends. Each member responds from within Receive. All requests and
// responses must arrive.
func testConcurrentVotes(t *testing.T, h Harness, nodes []*node) {
	const terms = 20
	for _, n := range nodes {
		n.Hook(func(m raft.Message) {
			if m.Type == raft.MsgVote {
				n.Send([]raft.Message{{Type: raft.MsgVoteResp, From: n.id, To: m.From, Term: m.Term}})
			}
		})
	}
	var group sync.WaitGroup
	for _, n := range nodes {
		group.Go(func() {
			for term := uint64(1); term <= terms; term++ {
				var ms []raft.Message
				for _, to := range nodes {
					if to != n {
						ms = append(ms, raft.Message{
							Type:    raft.MsgAppend,
							From:    n.id,
							To:      to.id,
							Term:    term,
							Entries: []raft.Entry{{Data: make([]byte, 32<<10)}},
						}, raft.Message{Type: raft.MsgVote, From: n.id, To: to.id, Term: term})
					}
				}
				n.Send(ms)
			}
		})
	}
	group.Wait()
	for _, n := range nodes {
		for _, from := range nodes {
			if from == n {
				continue
			}
			for _, kind := range []raft.MessageType{raft.MsgVote, raft.MsgVoteResp} {
				Await(t, fmt.Sprintf("%s messages from member %s reach %s", kind, from.id, n.id), func() bool {
					return len(n.received(from.id, kind)) == terms
				})
				for i, m := range n.received(from.id, kind) {
					if m.Term != uint64(i)+1 && kind == raft.MsgVote {
						t.Fatalf("vote at position %d has term %d", i, m.Term)
					}
				}
			}
		}
	}
}

// testSlowPeer checks that a member that handles appends slowly receives all of them and does not
// delay the other members.
func testSlowPeer(t *testing.T, h Harness, nodes []*node) {
	const appends = 40
	one := nodes[0]
	slow := nodes[1]
	quick := nodes[2]
	slow.Hook(func(m raft.Message) {
		if m.Type == raft.MsgAppend {
			time.Sleep(10 * time.Millisecond) // simulates a slow disk
		}
	})
	data := pattern(100<<10, 1)
	for i := range uint64(appends) { // 4 MiB in total, which fits in every queue
		for _, to := range []*node{slow, quick} {
			one.Send([]raft.Message{
				{Type: raft.MsgAppend, From: 1, To: to.id, Round: i, Entries: []raft.Entry{{Index: i, Data: data}}},
			})
		}
	}
	Await(t, "the fast peer receives all appends", func() bool {
		return len(quick.received(1, raft.MsgAppend)) == appends
	})
	Await(t, "the slow peer receives all appends", func() bool { return len(slow.received(1, raft.MsgAppend)) == appends })
	for i, m := range slow.received(1, raft.MsgAppend) {
		if m.Round != uint64(i) {
			t.Fatalf("append %d arrived at position %d", m.Round, i)
		}
	}
	if s := one.Stats()[2]; s.Dropped != 0 || one.Told(2) != 0 || !s.BulkConnected {
		t.Errorf("slow peer was treated as dead: %d Unreachable calls, stats %+v", one.Told(2), s)
	}
}

// testSnapshotThenEntries sends snapshot chunks followed by entries, as to a lagging member, and
// checks that the existing connections are reused.
func testSnapshotThenEntries(t *testing.T, h Harness, nodes []*node) {
	one, two := nodes[0], nodes[1]
	// Wait for a message of each class, which ensures that the receiver has recorded both
	// handshakes.
	one.send(2, raft.MsgHeartbeat, 0)
	one.send(2, raft.MsgAppend, 0)
	Await(t, "a message of each class arrives", func() bool { return two.count(1) == 2 })
	before := len(two.seen(1))
	for round := range uint64(3) {
		for i := range byte(8) {
			chunk := pattern(256<<10, i)
			if got := one.request(t, two, chunk); string(got) != string(chunk) {
				t.Fatalf("chunk %d was corrupted in transit", i)
			}
		}
		two.forget()
		sent := raft.Message{Type: raft.MsgAppend, From: 1, To: 2, Term: 1, Index: 100 * round, Entries: []raft.Entry{
			{Index: 100*round + 1, Term: 1, Data: pattern(200<<10, 7)}, {Index: 100*round + 2, Term: 1, Data: []byte{1}}}}
		one.Send([]raft.Message{sent})
		Await(t, "the entries arrive", func() bool { return len(two.received(1, raft.MsgAppend)) == 1 })
		same(t, sent, two.received(1, raft.MsgAppend)[0])
	}
	if s := one.Stats()[2]; s.Dropped != 0 || one.Told(2) != 0 {
		t.Errorf("got stats %+v and %d Unreachable calls, want no failures", s, one.Told(2))
	}
	if n := len(two.seen(1)) - before; n > 1 { // the first chunk opens the Messages connection
		t.Errorf("got %d handshakes for three snapshots, want at most 1", n)
	}
}
