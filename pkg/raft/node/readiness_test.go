package node

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func checkNotReady(c *cluster, m *member, want string) {
	c.t.Helper()
	err := m.WaitReady(c.ctx())
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), want) {
		c.t.Errorf("WaitReady returned %v, want a timeout that contains %q", err, want)
	}
}

func TestWaitReadyReportsReason(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"n2 and n3 are missing":           func(*Config) {},
		"set Config.Members to bootstrap": func(cfg *Config) { cfg.Members = nil },
		"does not include Config.ID":      func(cfg *Config) { cfg.Members = cfg.Members[1:] },
		`connect to n2 at address "host2"`: func(cfg *Config) {
			cfg.Transport = cfg.Transport.(*spyMessenger).Transport
		},
		"Standby": func(cfg *Config) {
			cfg.Members = cfg.Members[:1]
			cfg.Standby = true
		},
		"join request sent to host2": func(cfg *Config) {
			cfg.Members = nil
			cfg.Join = []string{"host2"}
		},
	} {
		t.Run(want, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.change = change
				checkNotReady(c, c.startOne(1), want)
			})
		})
	}
}

func TestNodeLogsMissingQuorum(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		c.ready()
		c.stop()
		var log strings.Builder
		c.change = func(cfg *Config) { cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &log}) }
		alone := c.restart(leader)
		const want = "an election needs 2 of 3 voters"
		checkNotReady(c, alone, want)
		alone.kill()
		if got := strings.Count(log.String(), want); got != 1 {
			t.Errorf("the node logged %q %d times, want once:\n%s", want, got, &log)
		}
		if err := alone.WaitReady(c.ctx()); !errors.Is(err, ErrStopped) {
			t.Errorf("WaitReady on a stopped node returned %v, want ErrStopped", err)
		}
	})
}

func TestWaitReadyReportsMissingSnapshotStore(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		c.ready()
		follower := c.others(leader)[0]
		follower.kill()
		c.load(leader, 50)
		must(t, leader.Compact(c.ctx()))
		c.change = func(cfg *Config) { cfg.Snapshots = nil }
		checkNotReady(c, c.restart(follower), "set Config.Snapshots")
	})
}
