package inmem_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/inmem"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// TestControlsInVirtualTime exercises every kind of fault injection in virtual time.
func TestControlsInVirtualTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := inmem.NewNetwork()
		a, b := network.New(inmem.Config{Address: "a"}), network.New(inmem.Config{Address: "b"})
		one, two := transporttest.Start(t, a, transport.Identity{Member: 1}), transporttest.Start(t, b, transport.Identity{Member: 2})
		for _, tr := range []*inmem.Transport{a, b} {
			tr.SetPeers([]transport.Peer{{ID: 1, Address: "a"}, {ID: 2, Address: "b"}})
		}
		settle := func() { time.Sleep(50 * time.Millisecond); synctest.Wait() }
		settle()
		to2 := []raft.Message{{Type: raft.MsgHeartbeat, From: 1, To: 2, Term: 1}}
		to1 := []raft.Message{{Type: raft.MsgHeartbeatResp, From: 2, To: 1, Term: 1}}
		step := func(what string, want1, want2 int) {
			t.Helper()
			before1, before2 := one.Received(), two.Received()
			a.Send(to2)
			b.Send(to1)
			settle()
			if got1, got2 := one.Received()-before1, two.Received()-before2; got1 != want1 || got2 != want2 {
				t.Fatalf("%s: member 1 got %d, want %d; member 2 got %d, want %d", what, got1, want1, got2, want2)
			}
		}
		step("healthy", 1, 1)
		network.CutOneWay(1, 2)
		step("cut 1 to 2", 1, 0)
		network.Heal(1, 2)
		settle()
		step("healed", 1, 1)
		network.Cut(1, 2)
		step("cut", 0, 0)
		network.HealAll()
		settle()
		network.Isolate(2)
		step("isolated", 0, 0)
		network.Rejoin(2)
		settle()
		step("rejoined", 1, 1)
		network.SetDrop(2, 1, func(m raft.Message) bool { return m.Type == raft.MsgHeartbeatResp })
		step("dropped", 0, 1)
		network.SetDrop(2, 1, nil)
		network.SetDelay(1, 2, time.Minute)
		step("delayed", 1, 0)
		time.Sleep(time.Minute)
		synctest.Wait()
		if two.Received() != 5 {
			t.Fatalf("member 2 got %d messages after the delay, want 5", two.Received())
		}
	})
}

// A retry runs the handler again once the cached response has expired. The conformance suite counts
// the runs, so its configuration must outlast a stall.
func TestRetryRunsHandlerAgainOnlyAfterExpiry(t *testing.T) {
	t.Parallel()
	const stall = transport.DefaultJournalExpiry * 3 / 2
	for name, c := range map[string]struct {
		cfg  inmem.Config
		runs int
	}{
		"default":           {inmem.Config{}, 2},
		"conformance suite": {contractConfig(transporttest.Options{}), 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := inmem.NewNetwork()
			sender := network.New(c.cfg)
			receiver := network.New(c.cfg)
			transporttest.Start(t, sender, transport.Identity{Member: 1})
			handler := transporttest.Start(t, receiver, transport.Identity{Member: 2})
			peers := []transport.Peer{{ID: 1, Address: sender.Addr()}, {ID: 2, Address: receiver.Addr()}}
			sender.SetPeers(peers)
			receiver.SetPeers(peers)
			network.SetDelay(2, 1, stall)
			_, err := sender.Request(t.Context(), 2, nil)
			transporttest.Must(t, err)
			if runs := len(handler.Requests()); runs != c.runs {
				t.Errorf("%s: the handler ran %d times for a response that took %s, want %d", name, runs, stall, c.runs)
			}
		})
	}
}
