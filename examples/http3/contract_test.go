package http3

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	h3 "github.com/quic-go/quic-go/http3"
	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestContract(t *testing.T) {
	authority := credentialstest.New(t, "test")
	transporttest.Run(t, func(t testing.TB) transporttest.Harness {
		var links network
		raw := &quic.Transport{Conn: listen(t, "127.0.0.1:0")}
		t.Cleanup(func() { raw.Close() })
		seven := h3.ConfigureTLSConfig(authority.Member(t, "n7").Peers())
		return transporttest.Harness{
			New: func(t testing.TB, o transporttest.Options) transporttest.Tested {
				// Some tests restart a member at its address, so the port must not be ephemeral.
				socket := links.attach(o.Member, listen(t, cmp.Or(o.Address, testenv.Addresses(t, 1)[0])))
				tr, err := New(socket, peerhttp.Config{TCP: tcp.Config{Observer: o.Observer, Logger: o.Logger,
					HandshakeTimeout: o.Silence, IdleTimeout: o.Silence, PingInterval: 100 * time.Millisecond,
					JournalExpiry: time.Hour, MessagesIdle: time.Hour, Credentials: authority.Member(t, fmt.Sprintf("n%d", o.Member))}})
				transporttest.Must(t, err)
				return tr
			},
			Holes: func(t testing.TB) []string { return []string{listen(t, "127.0.0.1:0").LocalAddr().String()} },
			Cut:   func(a, b raft.MemberID) { links.setCut(a, b, true) },
			Heal:  func(a, b raft.MemberID) { links.setCut(a, b, false) },
			Raw: func(t testing.TB, address string) net.Conn {
				remote, err := net.ResolveUDPAddr("udp", address)
				transporttest.Must(t, err)
				conn, err := raw.Dial(t.Context(), remote, seven, nil)
				transporttest.Must(t, err)
				return openRawStream(t, conn)
			},
			BindsEarly: true,
			Transport:  peerhttp.Name,
		}
	})
}

// listen returns a socket that is closed when the test ends.
func listen(t testing.TB, address string) *net.UDPConn {
	t.Helper()
	socket, err := net.ListenPacket("udp", address)
	transporttest.Must(t, err)
	t.Cleanup(func() { socket.Close() })
	return socket.(*net.UDPConn)
}

// network drops the datagrams between partitioned members.
type network struct {
	owners sync.Map // address → raft.MemberID
	cuts   sync.Map // [2]raft.MemberID → bool
}

func (n *network) setCut(a, b raft.MemberID, cut bool) {
	n.cuts.Store([2]raft.MemberID{a, b}, cut)
	n.cuts.Store([2]raft.MemberID{b, a}, cut)
}

func (n *network) attach(id raft.MemberID, socket *net.UDPConn) net.PacketConn {
	n.owners.Store(socket.LocalAddr().String(), id)
	return lossySocket{socket, func(to net.Addr) bool {
		owner, _ := n.owners.Load(to.String())
		peer, _ := owner.(raft.MemberID)
		cut, _ := n.cuts.Load([2]raft.MemberID{id, peer})
		return cut == true
	}}
}

// lossySocket overrides both methods through which quic-go sends.
type lossySocket struct {
	*net.UDPConn
	drops func(to net.Addr) bool
}

func (s lossySocket) WriteTo(b []byte, to net.Addr) (int, error) {
	if s.drops(to) {
		return len(b), nil
	}
	return s.UDPConn.WriteTo(b, to)
}

func (s lossySocket) WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (int, int, error) {
	if s.drops(to) {
		return len(b), len(oob), nil
	}
	return s.UDPConn.WriteMsgUDP(b, oob, to)
}

// rawStream is a peer request as a net.Conn, for the suite's protocol violations. The pipes add
// deadlines to the two bodies.
type rawStream struct {
	net.Conn          // the response body
	body     net.Conn // the request body
	conn     *quic.Conn
}

func openRawStream(t testing.TB, conn *quic.Conn) net.Conn {
	t.Helper()
	body, source := net.Pipe()
	reader, sink := net.Pipe()
	s := rawStream{reader, body, conn}
	t.Cleanup(func() { s.Close() })
	request, err := http.NewRequest(http.MethodPost, "https://"+conn.RemoteAddr().String()+peerhttp.DefaultPath, source)
	transporttest.Must(t, err)
	request.Header.Set("Content-Type", "application/vnd.coordd.peer")
	response, err := new(h3.Transport).NewClientConn(conn).RoundTrip(request)
	transporttest.Must(t, err)
	if response.StatusCode != http.StatusOK || response.ProtoMajor != 3 {
		t.Fatalf("got %s %s", response.Proto, response.Status)
	}
	go func() {
		io.Copy(sink, response.Body)
		response.Body.Close()
		sink.Close()
	}()
	return s
}

func (s rawStream) Write(b []byte) (int, error)         { return s.body.Write(b) }
func (s rawStream) SetWriteDeadline(at time.Time) error { return s.body.SetWriteDeadline(at) }

func (s rawStream) SetDeadline(at time.Time) error {
	return errors.Join(s.SetReadDeadline(at), s.SetWriteDeadline(at))
}

func (s rawStream) Close() error {
	return errors.Join(s.conn.CloseWithError(noError, ""), s.body.Close(), s.Conn.Close())
}
