package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/raft/bootstrap"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

func (c *cluster) startBootstrapped(id raft.MemberID) *member {
	c.t.Helper()
	log := storage.NewMemory()
	must(c.t, Bootstrap(log, c.members))
	return c.startOn(id, log.Reopen())
}

func (c *cluster) expectNoElection() {
	c.t.Helper()
	time.Sleep(10 * time.Second)
	for _, m := range c.running() {
		if term := m.Status().Term; term != 0 {
			c.t.Fatalf("node %d reached term %d, want no election", m.id, term)
		}
	}
}

func TestBootstrapByMajorityElectsLeader(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"static members":            nil,
		"empty configuration store": func(cfg *Config) { cfg.ConfigurationStore = &fakeMirror{} },
		"failing configuration store": func(cfg *Config) {
			store := &fakeMirror{}
			store.failing.Store(true)
			cfg.ConfigurationStore = store
		},
		"discovery hangs": func(cfg *Config) {
			cfg.Address = fmt.Sprintf("host%d", cfg.ID)
			cfg.Discover = func(ctx context.Context) ([]string, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.change = change
				leader := c.leader(c.startBootstrapped(1), c.startBootstrapped(2))
				c.propose(leader, "with two members")
				<-c.startOne(3).Ready()
				c.voters(leader, 3)
				time.Sleep(time.Second) // the leader records the third directory
				leader.kill()
				c.propose(c.leader(), "with the late member")
				c.agree(2)
			})
		})
	}
}

// The third listener completes connections in the kernel, but no process responds.
func TestBootstrapByMajorityWhileTCPAddressHangs(t *testing.T) {
	t.Parallel()
	c := newTCPCluster(t, 3)
	store := &fakeMirror{}
	c.change = func(cfg *Config) {
		c.configure(cfg)
		cfg.Address = c.members[cfg.ID-1].Address
		cfg.Join = []string{c.members[2].Address}
		cfg.ConfigurationStore = store
	}
	for _, m := range c.members[:2] {
		log, err := badgerlog.Open(badgerlog.Options{Dir: c.dirs[m.ID], ClusterName: "test", Member: m.ID, MemberName: m.Name})
		must(t, err)
		must(t, Bootstrap(log, c.members))
		c.startOne(m.ID)
	}
	leader := c.leader()
	late := c.startOne(3)
	must(t, late.WaitReady(c.ctx()))
	if got, want := late.clusterID(), leader.clusterID(); got != want {
		t.Errorf("the late member joined cluster %v, want %v", got, want)
	}
}

func TestBootstrapByMinorityWaitsForAllMembers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startBootstrapped(1)
		c.startOne(2)
		c.expectNoElection()
		c.startOne(3)
		c.propose(c.leader(), "with all members")
	})
}

func TestBootstrapByMajorityDoesNotSurviveWipe(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.propose(c.leader(c.startBootstrapped(1), c.startBootstrapped(2)), "committed")
		c.stop()
		c.startOne(2)
		c.startBootstrapped(3)
		c.expectNoElection()
	})
}

func TestBootstrapRejectsUsedLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, _ := backupOfThreeCommands(t)
		contacted := storage.NewMemory() // a leader has contacted this wiped member
		must(t, contacted.Append(storage.Batch{HardState: raft.HardState{Term: 2}}))
		for _, log := range []storage.Log{c.nodes[1].reopenedLog(), contacted.Reopen()} {
			if err := Bootstrap(log, c.members); !errors.Is(err, ErrNotEmpty) {
				t.Errorf("Bootstrap of a log at %+v returned %v, want ErrNotEmpty", log.State().HardState, err)
			}
		}
	})
}

func TestBootstrapBindsLogToVoters(t *testing.T) {
	t.Parallel()
	for _, invalid := range [][]raft.Member{nil, {{ID: 0}}, {{ID: 1}, {ID: 1}}, {{ID: 1, Learner: true}}} {
		if err := Bootstrap(storage.NewMemory(), invalid); err == nil {
			t.Errorf("Bootstrap accepted the members %+v, want an error", invalid)
		}
	}
	dir := t.TempDir()
	open := func() storage.Log {
		log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "c", Member: 1, MemberName: "n1"})
		must(t, err)
		t.Cleanup(func() { must(t, log.Close()) })
		return log
	}
	members := []raft.Member{{ID: 1}, {ID: 2}, {ID: 3}}
	closed := open()
	must(t, Bootstrap(closed, members))
	expectLogRejected(t, closed, members[:1], "Config.Log")
	must(t, Bootstrap(open(), []raft.Member{{ID: 3}, {ID: 2}, {ID: 1}}))
	if err := Bootstrap(open(), members[:1]); !errors.Is(err, ErrNotEmpty) {
		t.Errorf("Bootstrap with other voters returned %v, want ErrNotEmpty", err)
	}
	expectLogRejected(t, open(), members[:1], "Config.Members")
}

func TestNewLogFlagsMatchStoredValues(t *testing.T) {
	t.Parallel()
	want, err := os.ReadFile("testdata/new-log-flags-v1.txt")
	must(t, err)
	got := fmt.Sprintf("bootstrap of voters 1, 2, 3: %x\nunfinished recovery: %x\n",
		uint64(bootstrap.Vote([]raft.Member{{ID: 1}, {ID: 2}, {ID: 3}})), uint64(voteUnfinishedRecovery))
	if got != string(want) {
		t.Errorf("the votes of term 0 are %q, want %q", got, want)
	}
}
