package udp_test

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
	"github.com/coordd/coordd/pkg/transport/udp"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// pair is two members that know each other, with all that watches them.
type pair struct {
	air       *air
	ends      [2]*udp.Transport
	recorders [2]*transporttest.Recorder
	watches   [2]*transporttest.Watch
}

// newPair starts members 1 and 2. edit may change their configuration.
func newPair(t testing.TB, edit func(*udp.Config)) *pair {
	t.Helper()
	p := &pair{air: newAir()}
	var peers []transport.Peer
	for i := range p.ends {
		id := raft.MemberID(i + 1)
		p.watches[i] = transporttest.NewWatch()
		cfg := udp.Config{Socket: p.air.socket(id), TCP: tcp.Config{Listen: "127.0.0.1:0", Observer: p.watches[i], Logger: p.watches[i].Logger(), IdleTimeout: time.Minute}}
		if edit != nil {
			edit(&cfg)
		}
		end, err := udp.New(cfg)
		transporttest.Must(t, err)
		p.recorders[i] = transporttest.Start(t, end, transport.Identity{Cluster: raft.ClusterID{1}, Member: id, Incarnation: raft.Incarnation{byte(id)}})
		p.air.Enter(id, end)
		p.ends[i] = end
		peers = append(peers, transport.Peer{ID: id, Name: fmt.Sprintf("n%d", id), Address: end.Addr()})
	}
	for _, end := range p.ends {
		end.SetPeers(peers)
	}
	return p
}

// connected waits until both sides know that datagrams get through.
func (p *pair) connected(t testing.TB) {
	t.Helper()
	for i, end := range p.ends {
		transporttest.Await(t, "datagrams get through", func() bool { s := end.Stats()[raft.MemberID(2-i)]; return s.Connected && s.BulkConnected })
	}
}

// append is one with entries of this size in all.
func appendOf(from raft.MemberID, round uint64, size int) raft.Message {
	return raft.Message{Type: raft.MsgAppend, From: from, To: 3 - from, Round: round, Entries: []raft.Entry{{Index: round, Data: make([]byte, size)}}}
}

// TestSmallAppendsGoByDatagrams prints which share of appends of up to 8 KiB goes by UDP when nothing is lost, and how many
// bytes a datagram adds to a heartbeat.
func TestSmallAppendsGoByDatagrams(t *testing.T) {
	t.Parallel()
	p := newPair(t, nil)
	p.connected(t)
	const total = 2000
	var followed []uint64 // small appends by TCP, between two large ones
	before := uint64(0)
	for round := range uint64(total) {
		size := int(round*37) % (8 << 10)
		if round%100 == 99 {
			byTCP := p.ends[0].Paths().SmallAppendsTCP
			followed, before = append(followed, byTCP-before), byTCP
			size = 200 << 10 // too large for datagrams; what follows may have to follow it
		}
		p.ends[0].Send([]raft.Message{appendOf(1, round, size)})
		transporttest.Await(t, "the append arrives", func() bool { return p.recorders[1].Received() == int(round)+1 })
	}
	for i, m := range p.recorders[1].Messages() {
		if m.Round != uint64(i) {
			t.Fatalf("append %d arrived at place %d", m.Round, i)
		}
	}
	paths := p.ends[0].Paths()
	share := 100 * float64(paths.SmallAppendsUDP) / float64(paths.SmallAppendsUDP+paths.SmallAppendsTCP)
	t.Logf("appends of up to 8 KiB: %d by UDP, %d by TCP: %.1f %% by UDP", paths.SmallAppendsUDP, paths.SmallAppendsTCP, share)
	slices.Sort(followed) // the median counts: on a busy machine the word that a large one has come is late now and then
	if followed[len(followed)/2] > 5 || paths.LargeAppendsTCP != total/100 {
		t.Errorf("%+v; by TCP of each 99: %v", paths, followed)
	}
}

// TestWithoutDatagrams has a firewall swallow datagrams and let connections through, from the beginning and for a while in
// between: all messages arrive, which is said once, and datagrams are used again when they can be.
func TestWithoutDatagrams(t *testing.T) {
	t.Parallel()
	p := newPair(t, func(cfg *udp.Config) {
		cfg.TCP.IdleTimeout, cfg.TCP.PingInterval = time.Second, 50*time.Millisecond
	})
	round := uint64(0)
	says := func(what string, until func() bool) {
		t.Helper()
		transporttest.Await(t, what, func() bool {
			round++
			p.ends[0].Send([]raft.Message{{Type: raft.MsgHeartbeat, From: 1, To: 2, Round: round}, appendOf(1, round, 100)})
			p.ends[1].Send([]raft.Message{{Type: raft.MsgHeartbeatResp, From: 2, To: 1, Round: round}})
			return until()
		})
	}
	lines := func(text string) int { return p.watches[0].Lines(text) + p.watches[1].Lines(text) }
	for _, both := range []int{2, 4} { // one line from each member, each time
		p.air.swallow(true)
		says("it is said that datagrams are lost", func() bool { return lines("datagrams do not get through") >= both })
		before, paths := p.recorders[1].Received(), p.ends[0].Paths()
		says("messages arrive without datagrams", func() bool { return p.recorders[1].Received() > before+20 })
		if now := p.ends[0].Paths(); now.ControlUDP != paths.ControlUDP || now.SmallAppendsUDP != paths.SmallAppendsUDP {
			t.Errorf("datagrams are used while they are lost: %+v, before %+v", now, paths)
		}
		if n := lines("datagrams do not get through"); n != both {
			t.Errorf("%d lines say that datagrams are lost", n)
		}
		p.air.swallow(false)
		says("datagrams are used again", func() bool { return p.ends[0].Paths().SmallAppendsUDP > paths.SmallAppendsUDP+20 })
		says("that is said too", func() bool { return lines("datagrams get through again") == both })
	}
}

// TestStrangersGetNoAnswer sends what no member sealed, and what one sealed a second time. Nothing comes back, all of it is
// counted, and the members talk on.
func TestStrangersGetNoAnswer(t *testing.T) {
	t.Parallel()
	p := newPair(t, nil)
	p.connected(t)
	heard := p.air.record(2)
	says := func(round uint64) {
		t.Helper()
		before := p.recorders[1].Received()
		p.ends[0].Send([]raft.Message{{Type: raft.MsgHeartbeat, From: 1, To: 2, Round: round}})
		transporttest.Await(t, "a heartbeat arrives", func() bool { return p.recorders[1].Received() > before })
	}
	for round := range uint64(50) {
		says(round)
	}
	stranger, err := net.Dial("udp", p.ends[1].Addr())
	transporttest.Must(t, err)
	defer stranger.Close()
	recorded := heard()
	counted := func(kind transport.Rejection, datagrams [][]byte) {
		t.Helper()
		before := p.watches[1].Rejections(kind)
		for i, b := range datagrams {
			stranger.Write(b)
			transporttest.Await(t, "a datagram is counted as "+string(kind), func() bool { return p.watches[1].Rejections(kind) == before+i+1 })
		}
	}
	received := p.recorders[1].Received()
	counted(transport.RejectReplay, recorded)
	var forged, unknown, short [][]byte
	for _, b := range recorded {
		later := bytes.Clone(b)
		later[9] ^= 0x40 // a number that has not come yet
		forged = append(forged, later)
		other := bytes.Clone(b)
		other[0] ^= 1
		unknown, short = append(unknown, other), append(short, b[:20])
	}
	counted(transport.RejectForged, forged)
	counted(transport.RejectSession, unknown)
	counted(transport.RejectDatagram, append(short, nil))
	if n := p.recorders[1].Received(); n != received {
		t.Errorf("%d messages of a stranger were taken", n-received)
	}
	says(99)
	stranger.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := stranger.Read(make([]byte, 2000)); err == nil {
		t.Errorf("a stranger was answered with %d bytes", n)
	}
}

// TestBytesAdded prints what a datagram has beside the message that it carries.
func TestBytesAdded(t *testing.T) {
	t.Parallel()
	p := newPair(t, nil)
	p.connected(t)
	heard := p.air.record(2)
	for _, size := range []int{0, 128, 1000} {
		m := appendOf(1, 1, size)
		message, before, least := len(wire.AppendMessage(nil, &m)), len(heard()), 1<<20
		for range 20 { // some have an acknowledgement beside the message
			arrived := p.recorders[1].Received()
			p.ends[0].Send([]raft.Message{m})
			transporttest.Await(t, "the append arrives", func() bool { return p.recorders[1].Received() > arrived })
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
