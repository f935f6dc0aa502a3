package transporttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// limited returns a context that expires after waitLimit.
func limited(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	t.Cleanup(cancel)
	return ctx
}

// request sends a request and fails the test on error.
func (n *node) request(t testing.TB, to *node, body []byte) []byte {
	t.Helper()
	response, err := n.Request(limited(t), to.id, body)
	if err != nil {
		t.Fatalf("request from member %s to %s failed: %v", n.id, to.id, err)
	}
	return response
}

// requestAsync sends a request in the background and delivers the formatted result on the returned
// channel.
func (n *node) requestAsync(t testing.TB, to raft.MemberID, body string) <-chan string {
	ended := make(chan string, 1)
	go func() {
		response, err := n.Request(limited(t), to, []byte(body))
		ended <- fmt.Sprint(string(response), err)
	}()
	return ended
}

// blockUntilCanceled is a handler that blocks until its context is canceled.
func blockUntilCanceled(ctx context.Context, _ raft.MemberID, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// pattern returns a deterministic, position-dependent test body.
func pattern(size int, seed byte) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(i) ^ byte(i>>8) ^ seed
	}
	return b
}

// testRequests sends bodies of various sizes in both directions.
func testRequests(t *testing.T, h Harness, nodes []*node) {
	for i, from := range nodes {
		to := nodes[1-i]
		to.OnRequest(func(_ context.Context, sender raft.MemberID, body []byte) ([]byte, error) {
			if sender != from.id {
				return nil, fmt.Errorf("unexpected request from member %s", sender)
			}
			for i := range body { // the handler owns the body
				body[i] ^= 0xff
			}
			return body, nil
		})
		for _, size := range []int{0, 1, 511, 512, 513, 4 << 10, 64 << 10, 256 << 10, transport.MaxBodyBytes} {
			sent := pattern(size, byte(i))
			got := from.request(t, to, sent)
			for j := range got {
				got[j] ^= 0xff
			}
			if !bytes.Equal(got, sent) || !bytes.Equal(sent, pattern(size, byte(i))) {
				t.Fatalf("a body of %d bytes was corrupted in transit", size)
			}
		}
		if n := len(to.Requests()); n != 9 {
			t.Errorf("the handler of member %s ran %d times for 9 requests", to.id, n)
		}
		if !from.Stats()[to.id].MessagesConnected {
			t.Error("MessagesConnected = false, want true")
		}
		Await(t, "the bytes are counted on both sides", func() (counted bool) {
			for _, n := range nodes {
				n.locked(func() {
					other := fmt.Sprintf("n%d", 3-n.id)
					counted = n.bytesTo[other] > 1<<20 && n.bytesFrom[other] > 1<<20
				})
			}
			return counted
		})
	}
}

// testRequestErrors covers the errors that a request can return.
func testRequestErrors(t *testing.T, h Harness, nodes []*node) {
	one, two := nodes[0], nodes[1]
	two.OnRequest(func(_ context.Context, _ raft.MemberID, body []byte) ([]byte, error) {
		if string(body) == "large" {
			return make([]byte, transport.MaxBodyBytes+1), nil
		}
		return nil, errors.New("no such chunk:\n" + string(body))
	})
	var remote *transport.RemoteError
	if _, err := one.Request(limited(t), 2, []byte("7")); !errors.As(err, &remote) ||
		remote.Text != "no such chunk: 7" && remote.Text != "no such chunk:\n7" {
		t.Errorf("got error %v, want the handler's error", err)
	}
	if _, err := one.Request(limited(t), 2, []byte("large")); !errors.As(err, &remote) ||
		!strings.Contains(remote.Text, "too large") {
		t.Errorf("oversized response: got %v, want a remote size error", err)
	}
	for _, unknown := range []raft.MemberID{1, 9} {
		if _, err := one.Request(limited(t), unknown, nil); !errors.Is(err, transport.ErrUnknownPeer) {
			t.Errorf("request to member %s: got %v, want ErrUnknownPeer", unknown, err)
		}
		if err := one.Notify(unknown, nil); !errors.Is(err, transport.ErrUnknownPeer) {
			t.Errorf("notification to member %s: got %v, want ErrUnknownPeer", unknown, err)
		}
	}
	beyond := make([]byte, transport.MaxBodyBytes+1)
	if _, err := one.Request(limited(t), 2, beyond); !errors.Is(err, transport.ErrTooLarge) {
		t.Errorf("oversized request: got %v, want ErrTooLarge", err)
	}
	if err := one.Notify(2, beyond); !errors.Is(err, transport.ErrTooLarge) {
		t.Errorf("oversized notification: got %v, want ErrTooLarge", err)
	}
	oversized := beyond[:transport.MaxAnnounceBytes+1]
	if _, err := one.Announce(limited(t), two.Addr(), oversized); !errors.Is(err, transport.ErrTooLarge) {
		t.Errorf("oversized announcement: got %v, want ErrTooLarge", err)
	}
	if n := len(two.Requests()); n != 2 {
		t.Errorf("the handler ran %d times for 2 requests", n)
	}
}

// testRequestContext cancels requests to a blocked handler and to a stopped peer.
func testRequestContext(t *testing.T, h Harness, nodes []*node) {
	release := make(chan struct{})
	nodes[1].OnRequest(func(context.Context, raft.MemberID, []byte) ([]byte, error) { <-release; return nil, nil })
	why := errors.New("canceled by the operator")
	ctx, cancel := context.WithCancelCause(context.Background())
	ended := make(chan error)
	go func() {
		_, err := nodes[0].Request(ctx, 2, nil)
		ended <- err
	}()
	Await(t, "the handler runs", func() bool { return len(nodes[1].Requests()) == 1 })
	cancel(why)
	if err := <-ended; !errors.Is(err, why) {
		t.Errorf("got error %v, want the cancellation cause", err)
	}
	if _, err := nodes[0].Request(ctx, 2, nil); !errors.Is(err, why) {
		t.Errorf("request with a canceled context: got %v, want the cancellation cause", err)
	}
	close(release)
	nodes[1].OnRequest(nil)
	if got := nodes[0].request(t, nodes[1], []byte("next")); string(got) != "next" {
		t.Errorf("response = %q, want \"next\"", got)
	}
	nodes[1].stop(t)
	short, cancelShort := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancelShort()
	if _, err := nodes[0].Request(short, 2, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("request to a stopped peer: got %v, want context.DeadlineExceeded", err)
	}
}

// testNotifications checks that each notification arrives at most once.
func testNotifications(t *testing.T, h Harness, nodes []*node) {
	for i := range 300 {
		if err := nodes[0].Notify(2, pattern(i*10, byte(i))); err != nil {
			t.Fatal(err)
		}
		if i%30 == 29 { // stay within the handler concurrency limit
			Await(t, "notifications arrive", func() bool { return len(nodes[1].Notices()) == i+1 })
		}
	}
	seen := map[string]int{}
	for _, b := range nodes[1].Notices() {
		seen[string(b)]++
	}
	for i := range 300 {
		if seen[string(pattern(i*10, byte(i)))] != 1 {
			t.Fatalf("notification %d arrived %d times", i, seen[string(pattern(i*10, byte(i)))])
		}
	}
	nodes[1].stop(t)
	Await(t, "notifications to a stopped peer are dropped and counted", func() bool {
		nodes[0].Notify(2, nil)
		return nodes[0].Stats()[2].Dropped > 0
	})
}

// testRequestRunsOnce breaks the connection while the handler is running, so that the response is
// lost. The retry must receive the result of the first run, whether that run is still in progress
// or has completed.
func testRequestRunsOnce(t *testing.T, h Harness, nodes []*node) {
	one, two := nodes[0], nodes[1]
	var runs atomic.Int64
	for _, responded := range []bool{false, true} {
		began := make(chan struct{}, 9)
		release := make(chan struct{})
		left := make(chan struct{}, 9)
		two.OnRequest(func(_ context.Context, _ raft.MemberID, body []byte) ([]byte, error) {
			number := runs.Add(1)
			began <- struct{}{}
			<-release
			defer func() { left <- struct{}{} }()
			return append(body, fmt.Sprint(number)...), nil
		})
		want := fmt.Sprint("run ", runs.Load()+1, "<nil>") // computed before the handler runs
		responses := one.requestAsync(t, 2, "run ")
		<-began
		h.Cut(1, 2)
		Await(t, "the broken connection is detected", func() bool {
			one.send(2, raft.MsgHeartbeat, 0)
			return !one.Stats()[2].Connected
		})
		if responded {
			close(release)
			<-left
		}
		h.Heal(1, 2)
		one.reaches(t, two)
		if !responded {
			close(release)
		}
		if got := <-responses; got != want {
			t.Fatalf("response = %q, want %q", got, want)
		}
	}
	if n := runs.Load(); n != 2 {
		t.Fatalf("the handler ran %d times for 2 requests", n)
	}
}

// testRequestWaitsForPeer checks that a pending request survives a restart of the peer.
func testRequestWaitsForPeer(t *testing.T, h Harness, nodes []*node) {
	one, two := nodes[0], nodes[1]
	address, peers := two.Addr(), []transport.Peer{one.peer(), two.peer()}
	two.OnRequest(blockUntilCanceled)
	responses := one.requestAsync(t, 2, "hello")
	Await(t, "the handler runs", func() bool { return len(two.Requests()) == 1 })
	two.stop(t) // the canceled handler's error must not be sent as a response
	two = newNode(t, h, 2, address, nil)
	two.SetPeers(peers)
	two.start(t)
	if got := <-responses; got != "hello<nil>" {
		t.Fatalf("result = %q, want the echoed body", got)
	}
}

// testCloseAmidRequests closes both nodes while requests are in flight.
func testCloseAmidRequests(t *testing.T, h Harness, nodes []*node) {
	var running atomic.Int64
	nodes[1].OnRequest(func(ctx context.Context, _ raft.MemberID, _ []byte) ([]byte, error) {
		running.Add(1)
		defer running.Add(-1)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	ended := make(chan error)
	for range 10 {
		go func() {
			_, err := nodes[0].Request(context.Background(), 2, []byte("wait"))
			ended <- err
		}()
	}
	Await(t, "all handlers are running", func() bool { return running.Load() == 10 })
	nodes[0].stop(t)
	for range 10 {
		if err := <-ended; !errors.Is(err, transport.ErrClosed) {
			t.Errorf("in-flight request: got %v, want ErrClosed", err)
		}
	}
	if _, err := nodes[0].Request(limited(t), 2, nil); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("request after Close: got %v, want ErrClosed", err)
	}
	if err := nodes[0].Notify(2, nil); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("notification after Close: got %v, want ErrClosed", err)
	}
	if _, err := nodes[0].Announce(limited(t), nodes[1].Addr(), nil); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("announcement after Close: got %v, want ErrClosed", err)
	}
	within(t, "closing the receiver", func() { nodes[1].stop(t) })
	if n := running.Load(); n != 0 {
		t.Errorf("%d handlers are still running after Close", n)
	}
}

// testManyRequests sends more concurrent requests than the handler limit allows.
func testManyRequests(t *testing.T, h Harness, nodes []*node) {
	var running, most atomic.Int64
	several := make(chan struct{})
	together := sync.OnceFunc(func() { close(several) })
	nodes[1].OnRequest(func(ctx context.Context, _ raft.MemberID, body []byte) ([]byte, error) {
		now := running.Add(1)
		defer running.Add(-1)
		for old := most.Load(); now > old && !most.CompareAndSwap(old, now); old = most.Load() {
		}
		if now >= 8 {
			together()
		}
		select { // block the first handlers until several run concurrently
		case <-several:
			return body, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})
	const askers = 500
	var group sync.WaitGroup
	for i := range askers {
		group.Go(func() {
			sent := []byte(fmt.Sprint("request ", i))
			if got, err := nodes[0].Request(limited(t), 2, sent); err != nil || !bytes.Equal(got, sent) {
				t.Errorf("request %d: %q, %v", i, got, err)
			}
		})
	}
	group.Wait()
	if n := len(nodes[1].Requests()); n != askers {
		t.Errorf("sent %d requests, but the handler ran %d times", askers, n)
	}
	if most.Load() > 64 {
		t.Errorf("%d handlers ran concurrently, want at most 64", most.Load())
	}
}

// testRequestFollowsPeer moves a peer, and then removes it, while a request is pending.
func testRequestFollowsPeer(t *testing.T, h Harness, nodes []*node) {
	one, old := nodes[0], nodes[1]
	old.OnRequest(blockUntilCanceled)
	ended := one.requestAsync(t, 2, "where are you")
	Await(t, "the old node handles the request", func() bool { return len(old.Requests()) == 1 })
	two := newNode(t, h, 2, "", func(id *transport.Identity) { id.Incarnation = raft.Incarnation{77} }).start(t)
	moved := two.peer()
	moved.Incarnation = raft.Incarnation{77}
	one.SetPeers([]transport.Peer{one.peer(), moved})
	two.SetPeers([]transport.Peer{one.peer(), moved})
	if got := <-ended; got != "where are you<nil>" {
		t.Fatalf("result = %q, want the echoed body", got)
	}
	two.OnRequest(blockUntilCanceled)
	ended = one.requestAsync(t, 2, "where are you")
	Await(t, "the new node handles the request", func() bool { return len(two.Requests()) == 2 })
	one.SetPeers([]transport.Peer{one.peer()})
	if got := <-ended; !strings.Contains(got, transport.ErrUnknownPeer.Error()) {
		t.Fatalf("request to a removed peer: got %q, want ErrUnknownPeer", got)
	}
}

// testMessagesDoNotBlockRaft stalls a member's request and notification handlers and checks that
// heartbeats and appends still arrive.
func testMessagesDoNotBlockRaft(t *testing.T, h Harness, nodes []*node) {
	release := make(chan struct{})
	t.Cleanup(func() { close(release) })
	nodes[1].OnRequest(func(context.Context, raft.MemberID, []byte) ([]byte, error) { <-release; return nil, nil })
	nodes[1].OnNotice(func(raft.MemberID, []byte) { <-release })
	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	t.Cleanup(group.Wait)
	t.Cleanup(cancel)
	// Each request copies its body. Hundreds of such goroutines at once would delay all other
	// goroutines of the process, for seconds with the race detector. These few exceed the byte limits
	// and the socket buffers, and the small requests exceed the handler limit.
	large := make([]byte, transport.MaxBodyBytes)
	for range 24 {
		group.Go(func() { nodes[0].Request(ctx, 2, large) })
	}
	Await(t, "request handlers are running", func() bool { return len(nodes[1].Requests()) > 0 })
	for range 176 {
		group.Go(func() { nodes[0].Request(ctx, 2, nil) })
	}
	for range 200 {
		// This notification is usually dropped, because the requests occupy all handler slots.
		nodes[0].Notify(2, large[:16<<10])
	}
	for i := range uint64(20) {
		within(t, "a heartbeat and an append while requests are stalled", func() {
			nodes[0].send(2, raft.MsgHeartbeat, i)
			nodes[0].send(2, raft.MsgAppend, i)
			Await(t, "both arrive", func() bool {
				return len(nodes[1].received(1, raft.MsgHeartbeat)) == int(i)+1 &&
					len(nodes[1].received(1, raft.MsgAppend)) == int(i)+1
			})
		})
	}
}

// testChunksAndEntries sends snapshot chunks and entries to one peer concurrently.
func testChunksAndEntries(t *testing.T, h Harness, nodes []*node) {
	// All responses must fit into the deduplication cache (transport.DefaultJournalBytes), and must
	// not expire (see Harness.New). Otherwise a late retry may run twice.
	const chunks, size = 32, 256 << 10
	var group sync.WaitGroup
	var next atomic.Int64
	for range 4 { // number of chunks in flight
		group.Go(func() {
			for i := int(next.Add(1)) - 1; i < chunks; i = int(next.Add(1)) - 1 {
				sent := pattern(size, byte(i))
				if got, err := nodes[0].Request(limited(t), 2, sent); err != nil || !bytes.Equal(got, sent) {
					t.Errorf("chunk %d: %d bytes, %v", i, len(got), err)
				}
			}
		})
	}
	sent := 0
	done := make(chan struct{})
	go func() { group.Wait(); close(done) }()
	tick := time.NewTicker(time.Millisecond) // leave CPU time for the chunks
	defer tick.Stop()
	for open := true; open; sent++ {
		nodes[0].Send([]raft.Message{{Type: raft.MsgAppend, From: 1, To: 2, Round: uint64(sent),
			Entries: []raft.Entry{{Index: uint64(sent), Data: pattern(4<<10, byte(sent))}}}})
		Await(t, "append arrives", func() bool { return nodes[1].count(1) > sent-16 })
		select {
		case <-done:
			open = false
		case <-tick.C:
		}
	}
	Await(t, "all appends arrive", func() bool { return nodes[1].count(1) == sent })
	for i, m := range nodes[1].received(1, raft.MsgAppend) {
		if m.Round != uint64(i) || !bytes.Equal(m.Entries[0].Data, pattern(4<<10, byte(i))) {
			t.Fatalf("append %d at position %d is out of order or corrupt", m.Round, i)
		}
	}
	if n := len(nodes[1].Requests()); n != chunks {
		t.Errorf("sent %d chunks, but received %d", chunks, n)
	}
}

// testSnapshotIsNotSent checks that a transport drops raft.MsgSnapshot.
func testSnapshotIsNotSent(t *testing.T, h Harness, nodes []*node) {
	nodes[0].Send([]raft.Message{
		{Type: raft.MsgSnapshot, From: 1, To: 2, Term: 1, Snapshot: &raft.SnapshotMeta{Index: 7}},
	})
	nodes[0].reaches(t, nodes[1])
	if s := nodes[0].Stats()[2]; s.Dropped != 1 || !s.Connected || !s.BulkConnected {
		t.Errorf("%+v", s)
	}
	if got := nodes[1].received(1, raft.MsgSnapshot); len(got) != 0 {
		t.Errorf("MsgSnapshot was delivered: %+v", got)
	}
}
