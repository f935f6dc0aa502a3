package node

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

// fakeMirror is a ConfigurationStore that can fail or block.
type fakeMirror struct {
	saved             atomic.Pointer[raft.Configuration]
	failing, blocking atomic.Bool
}

func (f *fakeMirror) Save(ctx context.Context, _ uint64, c raft.Configuration) error {
	if f.blocking.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	if f.failing.Load() {
		return errors.New("store is down")
	}
	f.saved.Store(&c)
	return nil
}

func (f *fakeMirror) Load(context.Context) (raft.Configuration, error) {
	if f.failing.Load() {
		return raft.Configuration{}, &net.DNSError{Err: "store is down", IsNotFound: true}
	}
	if c := f.saved.Load(); c != nil {
		return *c, nil
	}
	return raft.Configuration{}, nil
}

func (f *fakeMirror) expectMembers(t *testing.T, want int) {
	t.Helper()
	time.Sleep(2 * mirrorBackoff) // virtual time
	if got := f.saved.Load(); got == nil || len(got.Members) != want {
		t.Fatalf("Save received %+v, want %d members", got, want)
	}
}

func TestMirrorSavesOnlyCommittedConfigurations(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var stores [4]fakeMirror
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) {
			cfg.ConfigurationStore = &stores[cfg.ID]
			cfg.CheckQuorum = false
		})
		stores[l.id].expectMembers(t, 3)
		for _, f := range c.others(l) {
			c.net.SetDrop(l.id, f.id, func(m raft.Message) bool { return m.Type == raft.MsgAppend })
		}
		added := make(chan error, 1)
		go func() { added <- l.AddMember(c.ctx(), raft.Member{ID: 9, Address: "host9"}, AddOptions{Learner: true}) }()
		stores[l.id].expectMembers(t, 3)
		c.net.HealAll()
		must(t, <-added)
		for _, m := range c.members {
			stores[m.ID].expectMembers(t, 4)
		}
	})
}

func TestMirrorFailuresDoNotAffectMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		store := &fakeMirror{}
		log := &logged{}
		c, l := newClusterWithLeader(t, 1, func(cfg *Config) {
			cfg.ConfigurationStore = store
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
		})
		store.expectMembers(t, 1)
		store.failing.Store(true)
		must(t, l.AddMember(c.ctx(), raft.Member{ID: 9, Address: "host9"}, AddOptions{Learner: true}))
		store.expectMembers(t, 1)
		if got := log.count("[WARN]"); got != 1 || log.count("store is down") != 1 {
			t.Errorf("the node logged %d warnings, want 1 for the failed Save", got)
		}
		store.failing.Store(false)
		store.expectMembers(t, 2)

		store.blocking.Store(true)
		must(t, l.RemoveMember(c.ctx(), 9))
		must(t, l.Stop(c.ctx()))
		store.blocking.Store(false)
		store.failing.Store(true)
		l = c.restart(l)
		expectReady(t, l)
		store.failing.Store(false)
		must(t, l.Stop(c.ctx()))
		store.expectMembers(t, 1)
	})
}

func TestMirrorSuppliesAddressesButNotMembers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 2, 2)
		c.stop()
		store := &fakeMirror{}
		store.blocking.Store(true)
		store.saved.Store(&raft.Configuration{Members: []raft.Member{
			{ID: 1, Address: "moved-n1"}, {ID: 2, Address: "moved-n2"}, {ID: 7, Address: "host7"},
		}})
		c.change = func(cfg *Config) {
			cfg.Members = nil
			cfg.Address = "moved-" + cfg.Name
			cfg.Transport = c.net.New(inmem.Config{Address: cfg.Address})
			cfg.ConfigurationStore = store
		}
		one = c.restart(one)
		expectReady(t, c.restart(c.nodes[2]))
		expectRoles(t, one, "n1:voter n2:voter")
	})
}

func TestMirrorKeepsWipedFirstMemberFromBootstrapping(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		want := one.Status().ClusterID
		one.kill()
		must(t, c.leader().RemoveMember(c.ctx(), 1))
		time.Sleep(time.Minute) // virtual time; the leader stops contacting the removed member
		store := &fakeMirror{}
		store.saved.Store(&raft.Configuration{Members: c.members})
		store.failing.Store(true)
		c.change = func(cfg *Config) {
			cfg.Members = c.members[:1]
			cfg.Address = "host1"
			cfg.ConfigurationStore = store
		}
		one = c.startOne(1)
		time.Sleep(10 * time.Second) // virtual time
		if s := one.Status(); s.Ready || !strings.Contains(s.Joining, "store is down") {
			t.Fatalf("Status returned Ready=%v and Joining=%q, want a wait for the store", s.Ready, s.Joining)
		}
		store.failing.Store(false)
		expectReady(t, one)
		if got := one.Status().ClusterID; got != want {
			t.Errorf("Status returned cluster %s, want %s", got, want)
		}
	})
}

func TestMirrorWithoutAddressesIsReported(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 0)
		c.change = func(cfg *Config) {
			cfg.Address = "host1"
			cfg.ConfigurationStore = &fakeMirror{}
		}
		one := c.startOne(1)
		time.Sleep(time.Second) // virtual time
		if got := one.Status().Joining; !strings.Contains(got, errNoJoinAddress.Error()) {
			t.Errorf("Status returned Joining=%q, want %q", got, errNoJoinAddress)
		}
	})
}
