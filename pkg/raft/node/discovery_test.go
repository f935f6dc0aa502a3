package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

// startDiscovering starts a single-member cluster, and a second node that joins it.
func startDiscovering(t *testing.T, join []string, discover func(context.Context) ([]string, error)) (*member, *logged) {
	t.Helper()
	c, _ := grown(t, 2, 1)
	log := &logged{}
	c.change = func(cfg *Config) {
		cfg.Members, cfg.Address, cfg.Join, cfg.Discover = nil, "host2", join, discover
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
	}
	return c.startOne(2), log
}

func expectReady(t *testing.T, m *member) {
	t.Helper()
	select {
	case <-m.Ready():
	case <-time.After(time.Minute): // virtual time
		t.Fatalf("node is not ready: %s", m.Status().Joining)
	}
}

func TestDiscoverSuppliesJoinAddresses(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var phase, calls atomic.Int32
		two, log := startDiscovering(t, nil, func(ctx context.Context) ([]string, error) {
			call := calls.Add(1)
			switch phase.Load() {
			case 0:
				return nil, fmt.Errorf("registry is down (call %d)", call)
			case 1:
				return nil, nil
			case 2:
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return []string{"host2", "nowhere", "host1"}, errors.New("one of two registries is down")
		})
		for _, want := range []string{"registry is down", "discovery returned no addresses", "deadline exceeded"} {
			time.Sleep(30 * time.Second) // virtual time
			if got := two.Status().Joining; !strings.Contains(got, want) {
				t.Errorf("got status %q, want %q", got, want)
			}
			phase.Add(1)
		}
		if n := log.count("[WARN]  failed to discover join addresses; retrying"); n != 1 {
			t.Errorf("got %d warnings, want 1:\n%s", n, log.text.String())
		}
		expectReady(t, two)
		before := calls.Load()
		time.Sleep(time.Hour)
		if after := calls.Load(); after != before {
			t.Errorf("a member with a leader called Discover %d times", after-before)
		}
	})
}

func TestDiscoverFailureLeavesJoinUsable(t *testing.T) {
	virtual(t, func(t *testing.T) {
		two, _ := startDiscovering(t, []string{"host1"}, func(context.Context) ([]string, error) { return nil, errors.New("registry is down") })
		expectReady(t, two)
	})
}

// TestDiscoverFindsMovedMembers restarts both members at new addresses, which only the hook knows.
func TestDiscoverFindsMovedMembers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 2, 2)
		two := c.nodes[2]
		one.kill()
		two.kill()
		c.change = func(cfg *Config) {
			cfg.Members, cfg.Address = nil, "moved-"+cfg.Name
			cfg.Transport = c.net.New(inmem.Config{Address: cfg.Address})
			cfg.Discover = func(context.Context) ([]string, error) { return []string{"moved-n1", "moved-n2"}, nil }
		}
		one, two = c.restart(one), c.restart(two)
		expectReady(t, one)
		expectReady(t, two)
	})
}

func TestDiscoverExcludesStaticMembersWithoutSelf(t *testing.T) {
	t.Parallel()
	_, err := Config{ID: 2, Log: storage.NewMemory(), StateMachine: &fakeMachine{}, Members: newCluster(t, 1).members,
		Discover: func(context.Context) ([]string, error) { return nil, nil }}.withDefaults()
	if err == nil || !strings.Contains(err.Error(), "mutually exclusive") {
		t.Errorf("got %v, want a rejection", err)
	}
}

func TestJoinTriesEveryAddressInAnyOrder(t *testing.T) {
	t.Parallel()
	a := &announcer{}
	var got []string
	for _, addresses := range []string{"a b c", "c a b", "a c b", "b a c", "d", "a"} {
		next := a.nextAddress(strings.Fields(addresses))
		got, a.failed = append(got, next), append(a.failed, next)
	}
	if want := strings.Fields("a c b b d a"); !slices.Equal(got, want) || len(a.failed) != 1 {
		t.Errorf("tried %q and remembers %q; want %q and one address", got, a.failed, want)
	}
}
