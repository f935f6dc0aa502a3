package udp_test

import (
	"bytes"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
	"github.com/coordd/coordd/pkg/transport/udp"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// pair is two peered members with their handlers and observers.
type pair struct {
	network   *fakeNetwork
	ends      [2]*udp.Transport
	recorders [2]*transporttest.Recorder
	watches   [2]*transporttest.Watch
}

// newPair starts members 1 and 2. edit, if not nil, modifies their configuration.
func newPair(t testing.TB, edit func(*udp.Config)) *pair {
	t.Helper()
	p := &pair{network: newFakeNetwork()}
	var peers []transport.Peer
	for i := range p.ends {
		id := raft.MemberID(i + 1)
		p.watches[i] = transporttest.NewWatch()
		// The tests send datagrams to Addr. An ephemeral TCP port can belong to another UDP socket.
		listen := testenv.Addresses(t, 1)[0]
		cfg := udp.Config{Socket: p.network.socket(id), TCP: tcp.Config{Listen: listen, Observer: p.watches[i], Logger: p.watches[i].Logger()}}
		// A stall must neither close a connection nor move messages to TCP.
		cfg.TCP.ConnectTimeout, cfg.TCP.HandshakeTimeout, cfg.TCP.RequestTimeout = time.Hour, time.Hour, time.Hour
		cfg.TCP.IdleTimeout, cfg.TCP.PingInterval = time.Hour, 10*time.Second
		if edit != nil {
			edit(&cfg)
		}
		end, err := udp.New(cfg)
		transporttest.Must(t, err)
		p.recorders[i] = transporttest.Start(t, end, transport.Identity{Cluster: raft.ClusterID{1}, Member: id, Incarnation: raft.Incarnation{byte(id)}})
		p.network.Register(id, end)
		p.ends[i] = end
		peers = append(peers, transport.Peer{ID: id, Name: fmt.Sprintf("n%d", id), Address: end.Addr()})
	}
	for _, end := range p.ends {
		end.SetPeers(peers)
	}
	return p
}

// connected waits until both sides have confirmed the UDP path.
func (p *pair) connected(t testing.TB) {
	t.Helper()
	for i, end := range p.ends {
		testenv.Eventually(t, "the UDP path is confirmed", func() bool { s := end.Stats()[raft.MemberID(2-i)]; return s.Connected && s.BulkConnected })
	}
}

// sentTo closes both members, so that no datagram can follow, and returns how many bytes they sent
// to addr.
func (p *pair) sentTo(t testing.TB, addr net.Addr) int {
	t.Helper()
	for _, end := range p.ends {
		transporttest.Must(t, end.Close(t.Context()))
	}
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	return p.network.sent[addr.(*net.UDPAddr).AddrPort().Port()]
}

// appendOf returns an append with size bytes of entry data.
func appendOf(from raft.MemberID, round uint64, size int) raft.Message {
	return raft.Message{Type: raft.MsgAppend, From: from, To: 3 - from, Round: round, Entries: []raft.Entry{{Index: round, Data: make([]byte, size)}}}
}

// TestDatagramsUnauthenticatedGetNoResponse sends forged and replayed datagrams. The transport must
// count them, send no response, and keep working.
func TestDatagramsUnauthenticatedGetNoResponse(t *testing.T) {
	t.Parallel()
	p := newPair(t, nil)
	p.connected(t)
	heard := p.network.record(2)
	send := func(round uint64) {
		t.Helper()
		before := p.recorders[1].Received()
		p.ends[0].Send([]raft.Message{{Type: raft.MsgHeartbeat, From: 1, To: 2, Round: round}})
		testenv.Eventually(t, "a heartbeat arrives", func() bool { return p.recorders[1].Received() > before })
	}
	for round := range uint64(50) {
		send(round)
	}
	outsider, err := net.Dial("udp", p.ends[1].Addr())
	transporttest.Must(t, err)
	defer outsider.Close()
	recorded := heard()
	counted := func(kind transport.Rejection, datagrams [][]byte) {
		t.Helper()
		before := p.watches[1].Rejections(kind)
		for i, b := range datagrams {
			outsider.Write(b)
			testenv.Eventually(t, "a datagram is counted as "+string(kind), func() bool { return p.watches[1].Rejections(kind) == before+i+1 })
		}
	}
	received := p.recorders[1].Received()
	counted(transport.RejectReplay, recorded)
	var forged, unknown, short [][]byte
	for _, b := range recorded {
		later := bytes.Clone(b)
		later[9] ^= 0x40 // an unused packet number
		forged = append(forged, later)
		other := bytes.Clone(b)
		other[0] ^= 1
		unknown, short = append(unknown, other), append(short, b[:20])
	}
	counted(transport.RejectForged, forged)
	counted(transport.RejectSession, unknown)
	counted(transport.RejectDatagram, append(short, nil))
	if n := p.recorders[1].Received(); n != received {
		t.Errorf("accepted %d messages from an unknown sender", n-received)
	}
	send(99)
	if n := p.sentTo(t, outsider.LocalAddr()); n > 0 {
		t.Errorf("sent %d bytes to an unknown sender", n)
	}
}

// TestDatagramOverhead logs the overhead that a datagram adds to a message.
func TestDatagramOverhead(t *testing.T) {
	t.Parallel()
	p := newPair(t, nil)
	p.connected(t)
	heard := p.network.record(2)
	for _, size := range []int{0, 128, 1000} {
		m := appendOf(1, 1, size)
		message, before, least := len(wire.AppendMessage(nil, &m)), len(heard()), 1<<20
		for range 20 { // some datagrams also carry an acknowledgment
			arrived := p.recorders[1].Received()
			p.ends[0].Send([]raft.Message{m})
			testenv.Eventually(t, "the append arrives", func() bool { return p.recorders[1].Received() > arrived })
		}
		for _, b := range heard()[before:] {
			if added := len(b) - message; added > 0 {
				least = min(least, added)
			}
		}
		t.Logf("a message of %d bytes: %d bytes are added, and 28 by IPv4 and UDP", message, least)
		if least > 40 {
			t.Errorf("%d bytes are added to a message of %d bytes", least, message)
		}
	}
}
