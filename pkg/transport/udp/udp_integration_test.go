//go:build integration

package udp_test

import (
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/udp"
)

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
		testenv.Eventually(t, "the append arrives", func() bool { return p.recorders[1].Received() == int(round)+1 })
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
		cfg.TCP.ConnectTimeout, cfg.TCP.RequestTimeout = 0, 0 // the defaults, so that loss is detected
	})
	round := uint64(0)
	says := func(what string, until func() bool) {
		t.Helper()
		testenv.Eventually(t, what, func() bool {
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

// swallow has datagrams lost, or not, and connections work on.
func (a *air) swallow(all bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.deaf = all
}
