package transporttest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// testAnnounce sends announcements from nodes that are not in the receiver's peer list.
func testAnnounce(t *testing.T, h Harness, _ []*node) {
	name, other := transport.NameHash("x"), transport.NameHash("y")
	one := newNode(t, h, 1, "", func(id *transport.Identity) {
		id.NameHash = name
		id.ClusterHash = [16]byte{1}
	}).start(t)
	one.SetPeers([]transport.Peer{one.peer()})
	one.OnAnnounce(func(_ context.Context, from transport.Identity, body []byte) ([]byte, error) {
		if from.Member == 8 {
			return nil, errors.New("a membership change is in progress")
		}
		return append([]byte("welcome "), body...), nil
	})
	uninitialized := func(hash [16]byte) func(*transport.Identity) {
		return func(id *transport.Identity) {
			id.Cluster = raft.ClusterID{}
			id.NameHash = hash
		}
	}
	joining := newNode(t, h, 7, "", uninitialized(name)).start(t)
	if got, err := joining.Announce(limited(t), one.Addr(), []byte("n7")); err != nil || string(got) != "welcome n7" {
		t.Errorf("Announce = %q, %v, want the handler's response", got, err)
	}
	if s := one.Strangers(); len(s) != 1 || s[0].Member != 7 || s[0].Name != "n7" ||
		s[0].Incarnation != (raft.Incarnation{7}) || s[0].NameHash != name {
		t.Errorf("announcers = %+v, want only member 7", s)
	}
	if s := joining.seen(1); len(s) != 1 || s[0].Peer.Address != one.Addr() ||
		s[0].Peer.Incarnation != (raft.Incarnation{1}) {
		t.Errorf("joining node saw %+v, want member 1", s)
	}
	// A node that already has the cluster ID may announce itself too.
	if got, err := newNode(t, h, 2, "", nil).start(t).Announce(limited(t), one.Addr(), []byte("n2")); err != nil ||
		string(got) != "welcome n2" {
		t.Errorf("Announce with the same cluster ID = %q, %v, want the handler's response", got, err)
	}
	var remote *transport.RemoteError
	eight := newNode(t, h, 8, "", uninitialized(name)).start(t)
	if _, err := eight.Announce(limited(t), one.Addr(), nil); !errors.As(err, &remote) ||
		remote.Text != "a membership change is in progress" {
		t.Errorf("got error %v, want the handler's error", err)
	}
	heard := len(one.Strangers())
	for what, unknown := range map[string]*node{
		"cluster": newNode(t, h, 9, "", func(id *transport.Identity) {
			id.Cluster = raft.ClusterID{9}
			id.NameHash = name
		}),
		"name": newNode(t, h, 10, "", uninitialized(other)),
	} {
		var refusal *transport.Refusal
		_, err := unknown.start(t).Announce(limited(t), one.Addr(), nil)
		if !errors.As(err, &refusal) || refusal.Kind != transport.RejectCluster || !strings.Contains(refusal.Text, what) {
			t.Errorf("Announce with a different %s: got %v, want a cluster rejection", what, err)
		}
	}
	if n := len(one.Strangers()); n != heard || one.Rejections(transport.RejectCluster) < 2 {
		t.Errorf("handled %d announcements, want %d; counted %d rejections, want at least 2",
			n, heard, one.Rejections(transport.RejectCluster))
	}
	// An announcement does not make the caller a member.
	joining.SetPeers([]transport.Peer{one.peer()})
	awaitRejected(t, transport.RejectMember, one, joining)
	if _, err := joining.Announce(limited(t), "127.0.0.1:1", nil); err == nil {
		t.Error("Announce to an address without a listener succeeded")
	}
}

// testAnnounceContext cancels an announcement while its handler is running.
func testAnnounceContext(t *testing.T, h Harness, _ []*node) {
	one, two := newNode(t, h, 1, "", nil).start(t), newNode(t, h, 2, "", nil).start(t)
	gone := make(chan struct{})
	one.OnAnnounce(func(ctx context.Context, _ transport.Identity, _ []byte) ([]byte, error) {
		<-ctx.Done()
		close(gone)
		return nil, ctx.Err()
	})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() {
		_, err := two.Announce(ctx, one.Addr(), nil)
		ended <- err
	}()
	Await(t, "the handler runs", func() bool { return len(one.Strangers()) == 1 })
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("got error %v, want context.Canceled", err)
	}
	select {
	case <-gone:
	case <-time.After(waitLimit):
		t.Error("the handler's context was not canceled")
	}
}

// testAnnounceFlood floods a slow handler with announcements. Member traffic must be unaffected,
// concurrency must stay limited, and a legitimate caller must get through.
func testAnnounceFlood(t *testing.T, h Harness, nodes []*node) {
	var mu sync.Mutex
	running, most := 0, 0
	nodes[0].OnAnnounce(func(_ context.Context, _ transport.Identity, body []byte) ([]byte, error) {
		mu.Lock()
		running++
		most = max(most, running)
		mu.Unlock()
		time.Sleep(5 * time.Millisecond) // simulates a proposal
		mu.Lock()
		running--
		mu.Unlock()
		return body, nil
	})
	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	t.Cleanup(group.Wait)
	t.Cleanup(cancel)
	for id := range raft.MemberID(20) {
		unknown := newNode(t, h, 100+id, "", nil).start(t)
		for range 2 {
			group.Go(func() {
				for ctx.Err() == nil {
					unknown.Announce(ctx, nodes[0].Addr(), make([]byte, transport.MaxAnnounceBytes))
				}
			})
		}
	}
	Await(t, "the flood reaches the handler", func() bool { return len(nodes[0].Strangers()) >= 20 })
	for range 50 {
		within(t, "a message during the flood", func() {
			nodes[0].reaches(t, nodes[1])
			nodes[1].reaches(t, nodes[0])
		})
	}
	honest := newNode(t, h, 50, "", nil).start(t)
	// Connecting may take several attempts.
	Await(t, "a legitimate announcement succeeds during the flood", func() bool {
		got, err := honest.Announce(limited(t), nodes[0].Addr(), []byte("let me in"))
		return err == nil && string(got) == "let me in"
	})
	mu.Lock()
	defer mu.Unlock()
	if most > 8 {
		t.Errorf("handled %d announcements concurrently, want at most 8", most)
	}
}

// testRejectionIsReported checks that a rejected member receives the reason.
func testRejectionIsReported(t *testing.T, h Harness, nodes []*node) {
	// Exclude the rejections that occurred before SetPeers.
	before := len(nodes[0].Refusals(3)) + len(nodes[1].Refusals(1))
	for _, n := range nodes[:2] {
		n.SetPeers([]transport.Peer{nodes[0].peer(), nodes[1].peer()})
	}
	for _, by := range nodes[:2] {
		Await(t, "member 3 is notified of its removal", func() bool {
			nodes[2].send(by.id, raft.MsgHeartbeat, 0)
			return len(nodes[2].Refusals(by.id)) > 0
		})
		r := nodes[2].Refusals(by.id)[0]
		if r.Kind != transport.RejectMember || !strings.Contains(r.Text, "removed") || !strings.Contains(r.Text, "--join") {
			t.Errorf("member %s rejected with %+v, want a member rejection that mentions the removal and --join", by.id, r)
		}
	}
	recorded := nodes[2].peer()
	recorded.Incarnation = raft.Incarnation{99}
	nodes[0].SetPeers([]transport.Peer{nodes[0].peer(), nodes[1].peer(), recorded})
	Await(t, "member 3 is notified of the incarnation mismatch", func() bool {
		nodes[2].send(1, raft.MsgHeartbeat, 0)
		rs := nodes[2].Refusals(1)
		return rs[len(rs)-1].Kind == transport.RejectIncarnation && strings.Contains(rs[len(rs)-1].Text, "member replace")
	})
	if len(nodes[0].Refusals(3))+len(nodes[1].Refusals(1)) != before {
		t.Error("Refused was called on the rejecting node")
	}
}
