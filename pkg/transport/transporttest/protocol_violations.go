package transporttest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// formerMember is the name of a test that applies only to the tcp transport.
const formerMember = "valid member with protocol version 2"

// addProtocolViolations adds the tests of callers that violate the protocol. In each test, two
// members must keep communicating before, during and after the violation.
func addProtocolViolations(s *schedule, traits Harness) {
	tests := []struct {
		name string
		kind transport.Rejection // expected rejection kind; empty if no rejection is required
		call func(t *testing.T, dial func() net.Conn)
		// silence has the same meaning as in Run.
		silence time.Duration
	}{
		{"garbage", transport.RejectFrame, func(t *testing.T, dial func() net.Conn) {
			source := rand.New(rand.NewPCG(1, 2))
			for range 50 {
				b := make([]byte, 1+source.IntN(4096))
				for i := range b {
					b[i] = byte(source.Uint32())
				}
				b[3] |= 0x80 // the length exceeds all frame size limits
				expectDisconnect(t, dial(), b)
			}
		}, 0},
		{"another protocol", transport.RejectFrame, func(t *testing.T, dial func() net.Conn) {
			for _, text := range []string{
				"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 a TLS hello", "INFO {}\r\n",
			} {
				expectDisconnect(t, dial(), []byte(text))
			}
		}, 0},
		{"oversized first frame", transport.RejectFrame, func(t *testing.T, dial func() net.Conn) {
			expectDisconnect(t, dial(), claim(wire.HandshakeLimit+1))
		}, 0},
		{"oversized frame from a member", transport.RejectFrame, claims(transport.Control, 1<<31), 0},
		{"corrupt frame from a member", transport.RejectFrame, func(t *testing.T, dial func() net.Conn) {
			frame := wire.AppendMessageFrame(nil, &raft.Message{Type: raft.MsgHeartbeat, From: 7, To: 1})
			for _, at := range []int{4, 8, 9, len(frame) - 1} {
				damaged := bytes.Clone(frame)
				damaged[at] ^= 0x40
				expectDisconnect(t, handshake(t, dial), damaged)
			}
		}, 0},
		{"unexpected frame kind", transport.RejectFrame, func(t *testing.T, dial func() net.Conn) {
			expectDisconnect(t, handshake(t, dial), wire.AppendPong(nil, 1))
			expectDisconnect(t, dial(), wire.AppendPing(nil, wire.Ping{}))
		}, 0},
		{formerMember, "", func(t *testing.T, dial func() net.Conn) {
			conn := dial()
			conn.Write(wire.AppendHello(nil, &wire.Hello{MinVersion: 2, MaxVersion: 2, Class: transport.Control, Expected: 1,
				Self: transport.Identity{Cluster: raft.ClusterID{1}, Member: 7, Name: "n7", Incarnation: raft.Incarnation{7}}}))
			if a, err := wire.DecodeAccept(frame(t, conn).Body); err != nil || a.Version != 2 || a.Self.Member != 1 {
				t.Errorf("hello response = %+v, %v, want version 2 from member 1", a, err)
			}
			conn.Write(wire.AppendPing(nil, wire.Ping{Stamp: 5}))
			if f := frame(t, conn); f.Kind != wire.KindPong {
				t.Errorf("ping response = %+v, want a pong", f)
			}
		}, 0},
		{"member with another transport", transport.RejectTransport, func(t *testing.T, dial func() net.Conn) {
			conn := dial()
			conn.Write(wire.AppendHello(nil, &wire.Hello{
				MinVersion: wire.MinVersion,
				MaxVersion: wire.MaxVersion,
				Class:      transport.Control,
				Expected:   1,
				Self: transport.Identity{
					Cluster:     raft.ClusterID{1},
					Member:      7,
					Name:        "n7",
					Incarnation: raft.Incarnation{7},
					Transport:   "pigeons",
				},
			}))
			if r := readRejection(t, conn); r.Kind != transport.RejectTransport ||
				!strings.Contains(r.Text, "pigeons") || !strings.Contains(r.Text, "--peer-transport") {
				t.Errorf("got rejection %+v, want a transport mismatch", r)
			}
			ended(t, conn)
		}, 0},
		{"frame on the wrong connection class", transport.RejectFrame, func(t *testing.T, dial func() net.Conn) {
			request := wire.AppendRequest(nil, &wire.Request{ID: transport.RequestID{1}, Body: []byte("run me")})
			for _, class := range []transport.Class{transport.Control, transport.Bulk} {
				for _, frame := range [][]byte{request, wire.AppendNotify(nil, []byte("hear me"))} {
					expectDisconnect(t, handshakeAs(t, dial, class), frame)
				}
			}
			for _, frame := range [][]byte{
				wire.AppendMessageFrame(nil, &raft.Message{Type: raft.MsgHeartbeat, From: 7, To: 1}),
				wire.AppendReply(nil, &wire.Reply{ID: transport.RequestID{1}}),
				wire.AppendAnnounce(nil, &wire.Announce{MinVersion: wire.MaxVersion, MaxVersion: wire.MaxVersion}),
			} {
				expectDisconnect(t, handshakeAs(t, dial, transport.Messages), frame)
			}
			expectDisconnect(t, dial(), request) // a request before the handshake
		}, 0},
		{"oversized request from a member", transport.RejectFrame, claims(transport.Messages, wire.BodyLimit+1), 0},
		{"oversized notification from a member", transport.RejectFrame, func(t *testing.T, dial func() net.Conn) {
			expectDisconnect(t, handshakeAs(t, dial, transport.Messages),
				wire.AppendNotify(nil, make([]byte, transport.MaxBodyBytes+1)))
		}, 0},
		{"member that retries without reading responses", "", func(t *testing.T, dial func() net.Conn) {
			conn := handshakeAs(t, dial, transport.Messages)
			request := wire.AppendRequest(nil, &wire.Request{ID: transport.RequestID{1}, Body: make([]byte, 256<<10)})
			conn.SetWriteDeadline(time.Now().Add(waitLimit))
			for i := 0; ; i++ {
				if _, err := conn.Write(request); err != nil {
					break
				}
				if i > 4000 {
					t.Fatal("the connection stayed open despite 1 GB of unread responses")
				}
			}
			conn.Close()
		}, brief},
		{"member that exhausts the handler limit", "", func(t *testing.T, dial func() net.Conn) {
			// Each request occupies a handler and keeps its body in memory. Requests from the other
			// member must still succeed.
			conn := handshakeAs(t, dial, transport.Messages)
			conn.SetWriteDeadline(time.Now().Add(waitLimit))
			body := make([]byte, transport.MaxBodyBytes)
			var request []byte
			for i := range byte(100) {
				request = wire.AppendRequest(request[:0], &wire.Request{ID: transport.RequestID{i}, Body: body})
				conn.Write(request)
			}
		}, 0},
		{"control message as large as an append", transport.RejectFrame, claims(transport.Control, 64<<10), 0},
		{"malformed announcements", transport.RejectFrame, func(t *testing.T, dial func() net.Conn) {
			whole := wire.AppendAnnounce(nil, &wire.Announce{
				MinVersion: wire.MaxVersion,
				MaxVersion: wire.MaxVersion,
				Body:       []byte("join"),
			})
			expectDisconnect(t, dial(), wire.EndFrame(bytes.Clone(whole[:len(whole)-2]), 0))
			expectDisconnect(t, dial(), wire.AppendAnnounced(nil, &wire.Announced{Version: wire.MaxVersion}))
			// Only one frame is allowed.
			expectDisconnect(t, dial(), wire.AppendMessageFrame(whole, &raft.Message{Type: raft.MsgHeartbeat, From: 7, To: 1}))
		}, 0},
		{"unsupported future version", transport.RejectProtocol, func(t *testing.T, dial func() net.Conn) {
			conn := dial()
			conn.Write(wire.AppendHello(nil, &wire.Hello{MinVersion: wire.MaxVersion + 1, MaxVersion: wire.MaxVersion + 9}))
			rejection := readRejection(t, conn)
			if rejection.Kind != transport.RejectProtocol || rejection.MinVersion != wire.MinVersion ||
				rejection.MaxVersion != wire.MaxVersion {
				t.Errorf("got rejection %+v, want a protocol version mismatch", rejection)
			}
			ended(t, conn)
		}, 0},
		{"member with a forged sender", transport.RejectMember, func(t *testing.T, dial func() net.Conn) {
			expectDisconnect(t, handshake(t, dial),
				wire.AppendMessageFrame(nil, &raft.Message{Type: raft.MsgVoteResp, From: 2, To: 1}))
		}, 0},
		{"idle member", "", func(t *testing.T, dial func() net.Conn) { ended(t, handshake(t, dial)) }, brief},
		{"truncated hello", transport.RejectTimeout, func(t *testing.T, dial func() net.Conn) {
			expectDisconnect(t, dial(), hello(7, transport.Control)[:20])
		}, brief},
		{"many that say nothing", transport.RejectTimeout, func(t *testing.T, dial func() net.Conn) {
			var conns []net.Conn
			for range 200 {
				conns = append(conns, dial())
			}
			handshake(t, dial) // a legitimate caller is still admitted
			for _, conn := range conns {
				ended(t, conn)
			}
		}, brief},
		{"many short-lived connections", "", func(t *testing.T, dial func() net.Conn) {
			for range 200 {
				dial().Close()
			}
		}, 0},
		{"newer connection from the same member", "", func(t *testing.T, dial func() net.Conn) {
			older := handshake(t, dial)
			newer := handshake(t, dial)
			// The pings prevent an idle timeout, so the older connection closes only if the newer
			// connection replaces it.
			Await(t, "the older connection is closed", func() bool {
				older.SetDeadline(time.Now().Add(waitLimit))
				older.Write(wire.AppendPing(nil, wire.Ping{Stamp: 1}))
				_, err := wire.NewReader(older, wire.HandshakeLimit).Next()
				return err != nil
			})
			newer.Write(wire.AppendPing(nil, wire.Ping{Stamp: 5}))
			if f := frame(t, newer); f.Kind != wire.KindPong {
				t.Errorf("ping response = %+v, want a pong", f)
			}
		}, 0},
	}
	for _, test := range tests {
		if test.name == formerMember && traits.Transport != "" {
			continue
		}
		s.add("hostile/"+test.name, test.silence, test.silence == brief, func(t *testing.T, h Harness) {
			nodes := cluster(t, h, 2)
			seven := transport.Peer{ID: 7, Name: "n7", Address: "127.0.0.1:1"}
			nodes[0].SetPeers([]transport.Peer{nodes[0].peer(), nodes[1].peer(), seven})
			nodes[1].reaches(t, nodes[0])
			release := make(chan struct{})
			nodes[0].OnRequest(func(_ context.Context, from raft.MemberID, body []byte) ([]byte, error) {
				if from == 7 && len(body) == transport.MaxBodyBytes {
					<-release
				}
				return body, nil
			})
			defer close(release)
			test.call(t, func() net.Conn { return h.Raw(t, nodes[0].Addr()) })
			nodes[0].reaches(t, nodes[1])
			nodes[1].reaches(t, nodes[0])
			nodes[1].request(t, nodes[0], make([]byte, 64<<10))
			if test.kind != "" {
				Await(t, "counted as "+string(test.kind), func() bool { return nodes[0].Rejections(test.kind) > 0 })
				Await(t, "logged", func() bool { return nodes[0].Lines("refused", "kind="+string(test.kind)) > 0 })
				if n := nodes[0].Lines("refused", "kind="+string(test.kind)); n > 3 {
					t.Errorf("%d rejections produced %d log lines", nodes[0].Rejections(test.kind), n)
				}
			}
			if n := nodes[0].count(7) + len(nodes[0].received(2, raft.MsgVoteResp)); n != 0 {
				t.Errorf("received %d messages from a misbehaving caller", n)
			}
		})
	}
}

// hello returns a hello frame from the given member to member 1.
func hello(from raft.MemberID, class transport.Class) []byte {
	return wire.AppendHello(nil, &wire.Hello{
		MinVersion: wire.MinVersion,
		MaxVersion: wire.MaxVersion,
		Class:      class,
		Expected:   1,
		Self: transport.Identity{
			Cluster:     raft.ClusterID{1},
			Member:      from,
			Name:        fmt.Sprintf("n%d", from),
			Incarnation: raft.Incarnation{7},
		},
	})
}

// handshake opens a control connection as member 7 and completes the handshake.
func handshake(t *testing.T, dial func() net.Conn) net.Conn {
	t.Helper()
	return handshakeAs(t, dial, transport.Control)
}

// handshakeAs is like handshake, but uses the given class. The function redials if the handshake
// times out, which can happen with the short idle timeout (brief).
func handshakeAs(t *testing.T, dial func() net.Conn, class transport.Class) (conn net.Conn) {
	t.Helper()
	var f wire.Frame
	Await(t, "the hello receives a response", func() bool {
		var err error
		conn = dial()
		conn.Write(hello(7, class))
		conn.SetReadDeadline(time.Now().Add(waitLimit))
		if f, err = wire.NewReader(conn, wire.HandshakeLimit).Next(); err != nil {
			conn.Close()
		}
		return err == nil
	})
	if f.Kind != wire.KindAccept {
		t.Fatalf("hello response = %+v, want an accept", f)
	}
	accept, err := wire.DecodeAccept(f.Body)
	if err != nil || accept.Self.Member != 1 {
		t.Fatalf("hello response = %+v, %v, want an accept from member 1", accept, err)
	}
	return conn
}

// frame reads one frame.
func frame(t *testing.T, conn net.Conn) wire.Frame {
	t.Helper()
	conn.SetReadDeadline(time.Now().Add(waitLimit))
	f, err := wire.NewReader(conn, wire.HandshakeLimit).Next()
	if err != nil {
		t.Fatalf("failed to read response: %v", err)
	}
	return f
}

// readRejection reads a frame, which must be a rejection.
func readRejection(t *testing.T, conn net.Conn) wire.Refuse {
	t.Helper()
	rejection, err := wire.DecodeRefuse(frame(t, conn).Body)
	if err != nil {
		t.Fatal(err)
	}
	return rejection
}

// expectDisconnect writes sent and waits for the remote side to close the connection.
func expectDisconnect(t *testing.T, conn net.Conn, sent []byte) {
	t.Helper()
	conn.Write(sent)
	ended(t, conn)
}

// claims returns a test that completes a handshake for class and then sends a frame header with the
// given size.
func claims(class transport.Class, size uint32) func(*testing.T, func() net.Conn) {
	return func(t *testing.T, dial func() net.Conn) {
		expectDisconnect(t, handshakeAs(t, dial, class), claim(size))
	}
}

// claim returns a frame header with the given payload size.
func claim(size uint32) []byte {
	return append(binary.LittleEndian.AppendUint32(nil, size), 0, 0, 0, 0)
}

// ended waits until the remote side closes the connection.
func ended(t *testing.T, conn net.Conn) {
	t.Helper()
	conn.SetReadDeadline(time.Now().Add(waitLimit))
	_, err := io.Copy(io.Discard, conn)
	if timeout := net.Error(nil); errors.As(err, &timeout) && timeout.Timeout() {
		t.Fatal(fmt.Errorf("the connection was not closed: %w", err))
	}
	conn.Close()
}
