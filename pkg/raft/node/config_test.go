package node

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/wire"
)

func TestEntryAboveLogLimitIsRejected(t *testing.T) {
	t.Parallel()
	log, err := badgerlog.Open(badgerlog.Options{Dir: t.TempDir(), ClusterName: "test", Member: 1, MemTableBytes: 256 << 10})
	must(t, err)
	c, leader := newClusterWithLeader(t, 1, func(cfg *Config) {
		cfg.Log = &faultyLog{Log: log} // a wrapper must not hide the limit
		cfg.AppendStallLimit = time.Hour
	})
	largest := log.State().MaxEntryBytes - new(raft.Entry).Size()
	if _, err := leader.Propose(c.ctx(), make([]byte, largest+1)); !errors.Is(err, raft.ErrTooLarge) {
		t.Errorf("Propose of %d bytes returned %v, want ErrTooLarge", largest+1, err)
	}
	if _, err := leader.Propose(c.ctx(), make([]byte, largest)); err != nil {
		t.Errorf("Propose of %d bytes returned %v, want success", largest, err)
	}
}

func TestNodeRunsWithoutSnapshotStore(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.Snapshots = nil })
		c.propose(leader, "x")
		c.agree(1)
		if err := leader.Compact(c.ctx()); !errors.Is(err, ErrNoSnapshots) {
			t.Errorf("Compact returned %v, want ErrNoSnapshots", err)
		}
	})
}

func TestLogSizeZeroFieldsSelectDefaults(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		policy LogSize
		stats  LogStats
		want   bool
	}{
		{LogSize{Entries: 10}, LogStats{Entries: 9, Bytes: 1000}, false},
		{LogSize{Entries: 10}, LogStats{Entries: 9, Bytes: 64 << 20}, true},
		{LogSize{Bytes: 1 << 30}, LogStats{Entries: 9, Bytes: 1000}, false},
		{LogSize{Bytes: 1 << 30}, LogStats{Entries: 500_000, Bytes: 1000}, true},
	} {
		if got := c.policy.Due(c.stats); got != c.want {
			t.Errorf("%+v.Due(%+v) returned %t, want %t", c.policy, c.stats, got, c.want)
		}
	}
}

func TestStartNamesUnusableDependency(t *testing.T) {
	t.Parallel()
	narrow, err := tcp.New(tcp.Config{Listen: "127.0.0.1:0", MaxFrameBytes: 1000})
	must(t, err)
	defer narrow.Close(t.Context())
	for want, change := range map[string]func(*Config){
		"Config.Log":              func(cfg *Config) { cfg.Log = (*badgerlog.Log)(nil) },
		"Config.Snapshots":        func(cfg *Config) { cfg.Snapshots = (*snapstore.Store)(nil) },
		"Config.CompactionPolicy": func(cfg *Config) { cfg.CompactionPolicy = (*LogSize)(nil) },
		"Config.Transport":        func(cfg *Config) { cfg.Members = []raft.Member{{ID: 1}, {ID: 2}} },
		"Members":                 func(cfg *Config) { cfg.Members = []raft.Member{{ID: 1}, {ID: 1}} },
		"MaxFrameBytes": func(cfg *Config) {
			cfg.Transport = narrow
			cfg.Members[0].Metadata = map[string]string{"key": strings.Repeat("x", 1000)}
		},
	} {
		cfg := Config{ID: 1, Members: []raft.Member{{ID: 1}}, Log: storage.NewMemory(), StateMachine: ConsensusOnly{}}
		change(&cfg)
		if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Start returned %v, want an error that names %s", err, want)
		}
	}
}

func TestAppendsStayWithinWireEntryLimit(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const count = wire.MaxEntries + 100
		c, leader := newClusterWithLeader(t, 3, func(cfg *Config) {
			cfg.StateMachine = ConsensusOnly{}
			cfg.Limits = Limits{Proposals: count, MaxMessageBytes: 8 << 20, MaxInflightBytes: 8 << 20}
		})
		c.ready()
		follower := c.others(leader)[0]
		follower.kill()
		results := leader.submitAll(count, "")
		for range count {
			must(t, <-results)
		}
		c.net.SetDrop(leader.id, follower.id, func(m raft.Message) bool {
			if len(m.Entries) > wire.MaxEntries {
				t.Errorf("the leader sent %d entries in one append, want at most %d", len(m.Entries), wire.MaxEntries)
			}
			return false
		})
		must(t, c.restart(follower).WaitReady(c.ctx()))
	})
}
