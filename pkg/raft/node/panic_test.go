package node

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
)

// panicPlan panics in each call of one function, after the function's effect. Calls on the test's
// goroutine, such as those of Start, are exempt.
type panicPlan struct {
	name  string
	fired atomic.Bool
}

func (p *panicPlan) at(name string) {
	if name != p.name {
		return
	}
	stack := make([]byte, 16<<10)
	stack = stack[:runtime.Stack(stack, false)]
	if !strings.Contains(string(stack), "testing.tRunner") {
		p.fired.Store(true)
		panic("broken")
	}
}

type panicLog struct {
	storage.Log
	*panicPlan
}

type panicStore struct {
	storage.Snapshots
	*panicPlan
}

type panicTransport struct {
	transport.Transport
	*panicPlan
}

type panicMachine struct {
	Checkpointer
	*panicPlan
}

type panicObserver struct {
	NoObserver
	*panicPlan
}

type panicPolicy struct {
	CompactionPolicy
	*panicPlan
}

type panicMirror struct {
	ConfigurationStore
	*panicPlan
}

func (p panicLog) Append(b storage.Batch) error {
	defer p.at("Log.Append")
	return p.Log.Append(b)
}

func (p panicLog) Compact(index uint64) error {
	defer p.at("Log.Compact")
	return p.Log.Compact(index)
}

func (p panicLog) Position(index uint64) (raft.Mark, error) {
	defer p.at("Log.Position")
	return p.Log.Position(index)
}

func (p panicLog) Mark() (uint64, raft.Mark) {
	defer p.at("Log.Mark")
	return p.Log.Mark()
}

func (p panicLog) Close() error {
	defer p.at("Log.Close")
	return p.Log.Close()
}

func (p panicStore) List() []storage.SnapshotInfo {
	defer p.at("Snapshots.List")
	return p.Snapshots.List()
}

func (p panicStore) Create(m raft.SnapshotMeta) (storage.SnapshotWriter, error) {
	defer p.at("Snapshots.Create")
	return p.Snapshots.Create(m)
}

func (p panicStore) Open(index, term uint64) (storage.SnapshotReader, error) {
	defer p.at("Snapshots.Open")
	return p.Snapshots.Open(index, term)
}

func (p panicStore) Receive(m raft.SnapshotMeta, size int64) (storage.SnapshotReceiver, error) {
	defer p.at("Snapshots.Receive")
	return p.Snapshots.Receive(m, size)
}

func (p panicStore) Close() error {
	defer p.at("Snapshots.Close")
	return p.Snapshots.Close()
}

func (p panicTransport) Close(ctx context.Context) error {
	defer p.at("Transport.Close")
	return p.Transport.Close(ctx)
}

func (p panicMachine) SaveCheckpoint(b []byte) error {
	defer p.at("Checkpointer.SaveCheckpoint")
	return p.Checkpointer.SaveCheckpoint(b)
}

func (p panicMachine) SyncedCheckpoint() ([]byte, error) {
	defer p.at("Checkpointer.SyncedCheckpoint")
	return p.Checkpointer.SyncedCheckpoint()
}

func (p panicPolicy) Due(s LogStats) bool {
	defer p.at("CompactionPolicy.Due")
	return p.CompactionPolicy.Due(s)
}

func (p panicMirror) Save(ctx context.Context, index uint64, c raft.Configuration) error {
	defer p.at("ConfigurationStore.Save")
	return p.ConfigurationStore.Save(ctx, index, c)
}

func (p panicMirror) Load(ctx context.Context) (raft.Configuration, error) {
	defer p.at("ConfigurationStore.Load")
	return p.ConfigurationStore.Load(ctx)
}

func (p panicObserver) Proposals(Outcome, int)           { p.at("Observer.Proposals") }
func (p panicObserver) Appended(float64, int, int)       { p.at("Observer.Appended") }
func (p panicObserver) Applied(uint64, int)              { p.at("Observer.Applied") }
func (p panicObserver) SendFailed(raft.MemberID)         { p.at("Observer.SendFailed") }
func (p panicObserver) RoleChanged(raft.Role, uint64)    { p.at("Observer.RoleChanged") }
func (p panicObserver) SnapshotInstalled(float64, int64) { p.at("Observer.SnapshotInstalled") }

func (p *panicPlan) configure(cfg *Config) {
	cfg.Log = panicLog{cfg.Log, p}
	cfg.Snapshots = panicStore{cfg.Snapshots, p}
	cfg.Transport = panicTransport{cfg.Transport, p}
	cfg.StateMachine = panicMachine{cfg.StateMachine.(Checkpointer), p}
	cfg.CompactionPolicy = panicPolicy{cfg.CompactionPolicy, p}
	cfg.Observer = panicObserver{panicPlan: p}
	cfg.ConfigurationStore = panicMirror{&fakeMirror{}, p}
	cfg.OnStop = func(*Node) { p.at("OnStop") }
	cfg.WallClock = func() time.Time {
		p.at("WallClock")
		return time.Now()
	}
	cfg.Discover = func(context.Context) ([]string, error) {
		p.at("Discover")
		return nil, nil
	}
}

// submitWork starts each kind of asynchronous operation, and counts the pending callbacks.
func (p *panicPlan) submitWork(m *member, pending *sync.WaitGroup) {
	pending.Add(2)
	m.Submit([]byte("x"), func(Result, error) {
		pending.Done()
		p.at("Submit")
	})
	m.SubmitRead(func(uint64, error) {
		pending.Done()
		p.at("SubmitRead")
	})
	m.Inspect(func(uint64) { p.at("Inspect") })
}

func TestPanicInSuppliedCodeStopsOnlyTheNode(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"Log.Append", "Log.Compact", "Log.Position", "Log.Mark", "Log.Close", "Snapshots.List",
		"Snapshots.Create", "Snapshots.Open", "Snapshots.Receive", "Snapshots.Close", "Transport.Close",
		"Checkpointer.SaveCheckpoint", "Checkpointer.SyncedCheckpoint", "CompactionPolicy.Due",
		"ConfigurationStore.Save", "ConfigurationStore.Load", "Observer.Proposals", "Observer.Appended",
		"Observer.Applied", "Observer.SendFailed", "Observer.RoleChanged", "Observer.SnapshotInstalled",
		"OnStop", "WallClock", "Discover", "Submit", "SubmitRead", "Inspect",
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				plan := &panicPlan{name: name}
				c := newIncrementalCluster(t, 3)
				c.adjust = plan.configure
				c.start()
				time.Sleep(5 * time.Second)
				c.net.Isolate(3) // this member will need a snapshot
				var pending sync.WaitGroup
				for range 60 {
					for _, m := range c.nodes {
						plan.submitWork(m, &pending)
					}
					time.Sleep(100 * time.Millisecond)
				}
				c.net.Rejoin(3)
				time.Sleep(5 * time.Second)
				var err error
				for _, m := range c.nodes {
					err = errors.Join(err, m.Stop(c.ctx()))
					if _, err := m.log.Position(0); !errors.Is(err, storage.ErrClosed) {
						t.Errorf("Position after Stop returned %v, want ErrClosed", err)
					}
					time.Sleep(time.Second) // messages to the stopped member fail
				}
				pending.Wait()
				if err == nil || !strings.Contains(err.Error(), "panic: broken") {
					t.Errorf("Stop returned %v (panicked: %t), want the panic", err, plan.fired.Load())
				}
			})
		})
	}
}

func TestPanicInMessageHandlerFailsOnlyTheMessage(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3, func(cfg *Config) {
			cfg.OnRequest = func(context.Context, raft.MemberID, []byte) ([]byte, error) { panic("broken") }
			cfg.OnNotify = func(raft.MemberID, []byte) { panic("broken") }
		})
		c.ready()
		for id, m := range c.nodes {
			_, err := leader.Request(c.ctx(), id, nil)
			if err == nil || !strings.Contains(err.Error(), "panicked") {
				t.Errorf("Request to member %d returned %v, want the panic", id, err)
			}
			must(t, leader.Notify(id, nil))
			synctest.Wait()
			must(t, m.Alive(c.ctx()))
		}
	})
}
