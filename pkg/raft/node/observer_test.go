package node

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/inmem"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// watcher is an Observer that counts its calls.
type watcher struct {
	NoObserver
	mu                                          sync.Mutex
	roles, appends, contacts, rounds, unreached int
	entries, bytes, applied                     int
	longest                                     float64
	outcomes                                    map[Outcome]int
	stalled, dropped                            int
}

func (w *watcher) do(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *watcher) RoleChanged(raft.Role, uint64) { w.do(func() { w.roles++ }) }
func (w *watcher) Proposals(o Outcome, n int)    { w.do(func() { w.outcomes[o] += n }) }
func (w *watcher) Appended(_ float64, entries, bytes int) {
	w.do(func() { w.appends, w.entries, w.bytes = w.appends+1, w.entries+entries, w.bytes+bytes })
}
func (w *watcher) Applied(_ uint64, n int) { w.do(func() { w.applied += n }) }
func (w *watcher) LeaderContact(_ raft.MemberID, s float64) {
	w.do(func() { w.contacts, w.longest = w.contacts+1, max(w.longest, s) })
}
func (w *watcher) SendFailed(raft.MemberID)         { w.do(func() { w.unreached++ }) }
func (w *watcher) RoundTrip(raft.MemberID, float64) { w.do(func() { w.rounds++ }) }
func (w *watcher) Dropped(n int)                    { w.do(func() { w.dropped += n }) }
func (w *watcher) DiskStalled(bool)                 { w.do(func() { w.stalled++ }) }

func TestObserverReceivesEvents(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		watchers := make(map[raft.MemberID]*watcher)
		c.change = func(cfg *Config) {
			watchers[cfg.ID] = &watcher{outcomes: make(map[Outcome]int)}
			cfg.Observer = watchers[cfg.ID]
		}
		c.start()
		l := c.leader()
		f := c.others(l)[0]
		for range 10 {
			c.propose(l, "1234")
			_, _ = f.Propose(c.ctx(), []byte("refused"))
		}
		time.Sleep(time.Second) // virtual time: a few heartbeats
		c.stop()
		lw, fw := watchers[l.id], watchers[f.id]
		if lw.roles == 0 || lw.appends == 0 || lw.entries < 12 || lw.bytes < 12*48 || lw.applied < 12 || lw.outcomes[OutcomeApplied] != 10 || lw.rounds < 20 {
			t.Errorf("leader: %+v", lw)
		}
		if fw.contacts < 10 || fw.outcomes[OutcomeNotLeader] != 10 || fw.applied < 12 || fw.longest > 0.1 {
			t.Errorf("follower: %+v", fw)
		}
	})
}

// marked is a log that reports a fixed mark.
type marked struct {
	storage.Log
	slot uint64
	mark raft.Mark
}

func (m marked) Mark() (uint64, raft.Mark) { return m.slot, m.mark }

func TestWitnessMarkBeyondLogTriggersRecovery(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name       string
		slot       uint64
		mark       raft.Mark
		other      byte // if nonzero, changes the incarnation
		recovering bool
	}{
		{"an older slot", 4, raft.Mark{LastTerm: 1, Last: 3}, 0, false},
		{"the same", 5, raft.Mark{LastTerm: 1, Last: 2}, 0, false},
		{"the same slot with a later mark", 5, raft.Mark{LastTerm: 7, Last: 900}, 0, true},
		{"a later slot", 6, raft.Mark{LastTerm: 7, Last: 900}, 0, true},
		{"a later slot of another incarnation", 6, raft.Mark{LastTerm: 7, Last: 900}, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, l := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.Log = marked{cfg.Log, 5, raft.Mark{LastTerm: 1, Last: 2}} })
			f := c.others(l)[0]
			c.barrier(f)
			c.net.Isolate(f.id) // prevent the log from being replicated again
			seen := transport.Witnessed{Incarnation: f.Status().Incarnation, Slot: tt.slot, Mark: tt.mark}
			seen.Incarnation[0] ^= tt.other
			handler{f.Node}.Seen(transport.Identity{Member: l.id, Incarnation: l.Status().Incarnation}, seen)
			synctest.Wait()
			if got := f.Status().Recovering; got != tt.recovering {
				t.Errorf("%s: recovering %v, want %v", tt.name, got, tt.recovering)
			}
		})
	}
}

func TestWitnessKeepsTheLatestSlotOfAnIncarnation(t *testing.T) {
	t.Parallel()
	var w witness
	report := func(incarnation byte, slot, last uint64) {
		w.record(transport.Identity{Member: 2, Incarnation: raft.Incarnation{incarnation}, MarkSlot: slot, Mark: raft.Mark{Last: last}})
	}
	check := func(incarnation byte, slot, last uint64) {
		t.Helper()
		want := transport.Witnessed{Incarnation: raft.Incarnation{incarnation}, Slot: slot, Mark: raft.Mark{Last: last}}
		if got := w.latest(2); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	check(0, 0, 0)
	report(1, 0, 0)
	check(0, 0, 0)
	report(1, 7, 70)
	report(1, 5, 90) // older slot: delayed, or from a rolled-back directory
	check(1, 7, 70)
	report(1, 8, 60) // a truncation lowers the mark
	check(1, 8, 60)
	report(2, 1, 3) // a new incarnation restarts the slot numbering
	check(2, 1, 3)
}

func TestSubscriberLaggingGetsNewestState(t *testing.T) {
	t.Parallel()
	var h eventHub
	events, cancel := h.subscribe()
	const published = 10 * eventBuffer
	for i := range uint64(published) {
		h.publish(EventRole, func(e *Event) { e.Term = i + 1 })
	}
	cancel()
	cancel() // canceling twice is safe
	got, missed, last := 0, 0, Event{}
	for e := range events {
		got, missed, last = got+1, missed+e.Missed, e
	}
	if last.Term != published {
		t.Errorf("the last event is of term %d, want %d", last.Term, published)
	}
	if got+missed != published+1 { // plus the initial state event
		t.Errorf("%d events received and %d missed, want %d in total", got, missed, published+1)
	}
}

func TestSubscriptionStartsWithState(t *testing.T) {
	t.Parallel()
	var h eventHub
	h.publish(EventLeader, func(e *Event) { e.Term, e.Leader = 7, 3 })
	events, cancel := h.subscribe()
	defer cancel()
	if e := <-events; e.Kind != EventState || e.Term != 7 || e.Leader != 3 {
		t.Errorf("first event %+v", e)
	}
	h.close()
	if _, open := <-events; open {
		t.Error("channel is still open after the node stopped")
	}
	after, _ := h.subscribe()
	if e, open := <-after; !open || e.Term != 7 {
		t.Errorf("subscription after shutdown returned %+v, %v", e, open)
	}
	if _, open := <-after; open {
		t.Error("subscription after shutdown is not closed")
	}
}

// A failed Start closes the subscriptions that were created in OnStart.
func TestSubscriptionsCloseOnFailedStart(t *testing.T) {
	virtual(t, func(t *testing.T) {
		net := inmem.NewNetwork()
		taken := net.New(inmem.Config{Address: "host"})
		must(t, taken.Start(transporttest.NewRecorder(transport.Identity{Member: 2})))
		defer taken.Close(t.Context())
		var events <-chan Event
		log := storage.NewMemory()
		defer log.Close()
		_, err := Start(Config{ID: 1, Members: []raft.Member{{ID: 1}}, Log: log, StateMachine: ConsensusOnly{},
			Transport: net.New(inmem.Config{Address: "host"}), OnStart: func(n *Node, _ map[string]string) { events, _ = n.Events() }})
		if err == nil {
			t.Fatal("two nodes at one address")
		}
		for range events { // synctest reports a deadlock if the channel is not closed
		}
	})
}

type broadcastLog struct {
	NoObserver
	last atomic.Int64 // nanoseconds
}

func (b *broadcastLog) Broadcast(seconds float64) { b.last.Store(int64(seconds * 1e9)) }

func TestBroadcastTimeIgnoresSlowMinority(t *testing.T) {
	virtual(t, func(t *testing.T) {
		seen := new(broadcastLog)
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.Observer = seen })
		c.net.SetDelay(l.id, c.others(l)[0].id, 10*time.Millisecond)
		c.net.SetDelay(l.id, c.others(l)[1].id, 40*time.Millisecond)
		time.Sleep(time.Second) // virtual time: several heartbeat rounds
		if got := time.Duration(seen.last.Load()); got < 9*time.Millisecond || got > 21*time.Millisecond {
			t.Errorf("broadcast time %v, want the round trip to the faster follower", got)
		}
	})
}
