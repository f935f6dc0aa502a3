package tcp_test

import (
	"context"
	"encoding/binary"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// host is a handler that retains nothing, so that all heap growth is due to the transport.
type host struct {
	*transporttest.Recorder
	release chan struct{}
}

func (h *host) Receive(raft.Message) {}

// Requested returns a maximum-size response. For a large request, Requested first blocks until
// released.
func (h *host) Requested(_ context.Context, _ raft.MemberID, body []byte) ([]byte, error) {
	if len(body) > 1 {
		<-h.release
	}
	return make([]byte, transport.MaxBodyBytes), nil
}

func (h *host) Notified(raft.MemberID, []byte) { <-h.release }

// heapBytes returns the size of the live heap.
func heapBytes() int {
	var s runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&s)
	return int(s.HeapAlloc)
}

// TestMemoryPerPeer checks the transport's part of the bound in docs/internals/raft.md. An admitted
// peer can fill these buffers:
//
//   - the message being read: twice MaxFrameBytes; the daemon sets that field to 1 MiB
//   - its decoded entries: 65,536, about 5 MiB plus their data
//   - the node's queue for the core: 8 MiB, and 2,048 messages per class
//   - the requests being handled: 8 MiB and 64 requests
//   - unread responses: 16 MiB, and then the connection closes
//   - the deduplication cache: JournalBytes, shared by all peers
//
// The peer in this test causes blocked requests and notifications, unread responses, and an
// incomplete frame simultaneously. The test is not parallel, because all tests share the heap.
func TestMemoryPerPeer(t *testing.T) {
	const bound = 64 << 20 // 8 + 16 + 10 + 16 MiB, plus headroom
	h := &host{transporttest.NewRecorder(transport.Identity{Member: 1}), make(chan struct{})}
	tr, err := tcp.New(tcp.Config{Listen: "127.0.0.1:0", HandshakeTimeout: time.Hour, IdleTimeout: time.Hour, RequestTimeout: time.Hour})
	transporttest.Must(t, err)
	transporttest.Must(t, tr.Start(h))
	defer tr.Close(context.Background())
	defer close(h.release)
	before := heapBytes()

	call := func(class transport.Class) net.Conn {
		conn, err := net.Dial("tcp", tr.Addr())
		transporttest.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		conn.Write(wire.AppendHello(nil, &wire.Hello{MinVersion: 3, MaxVersion: 3, Class: class, Expected: 1,
			Self: transport.Identity{Member: 7, Incarnation: raft.Incarnation{7}}}))
		if f, err := wire.NewReader(conn, wire.HandshakeLimit).Next(); err != nil || f.Kind != wire.KindAccept {
			t.Fatalf("hello response = %+v, %v, want an accept", f, err)
		}
		return conn
	}
	endless := binary.LittleEndian.AppendUint32(nil, 16<<20)
	endless = append(append(endless, 0, 0, 0, 0), make([]byte, 16<<20-1)...)
	if _, err := call(transport.Bulk).Write(endless); err != nil {
		t.Fatal(err)
	}
	endless = nil
	large, id := make([]byte, transport.MaxBodyBytes), uint64(0)
	for range 4 { // A connection with unread responses is closed, but its requests remain.
		conn := call(transport.Messages)
		for range 64 {
			id++
			request := wire.Request{Body: large}
			binary.LittleEndian.PutUint64(request.ID[:], id)
			conn.Write(wire.AppendRequest(nil, &request))
			conn.Write(wire.AppendNotify(nil, large))
			request.Body, request.ID[15] = nil, 1
			conn.Write(wire.AppendRequest(nil, &request))
		}
	}
	grown := heapBytes() - before
	t.Logf("one peer makes this node hold %.1f MiB", float64(grown)/(1<<20))
	if grown > bound {
		t.Errorf("more than %d MiB", bound>>20)
	}
	if grown < 16<<20 {
		t.Error("heap grew by less than the incomplete frame; the test is ineffective")
	}
	runtime.KeepAlive(large)
}
