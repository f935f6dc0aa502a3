package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/pkg/raft"
)

const (
	oldVersion, newVersion = 1, 2
	newCommand             = "needs version 2"
)

// versionedFakeMachine is a fakeMachine in which newCommand needs newVersion, in the log and in
// snapshots.
type versionedFakeMachine struct{ *fakeMachine }

func (v versionedFakeMachine) VersionFormat() versioncheck.Format { return v }

func (versionedFakeMachine) EntryVersion(data []byte) uint32 {
	if bytes.Contains(data, []byte(newCommand)) {
		return newVersion
	}
	return oldVersion
}

func (v versionedFakeMachine) SnapshotVersion(r io.Reader) (uint32, error) {
	var restored fakeMachine
	if err := restored.Restore(r); err != nil {
		return 0, err
	}
	version := uint32(oldVersion)
	for _, data := range restored.kept {
		version = max(version, v.EntryVersion(data))
	}
	return version, nil
}

// runs sets the version, and optionally the join addresses, of the nodes that start next.
func (c *cluster) runs(version uint32, join ...string) {
	c.change = func(cfg *Config) {
		cfg.Version, cfg.Address, cfg.StateMachine = version, fmt.Sprintf("host%d", cfg.ID), versionedFakeMachine{cfg.StateMachine.(*fakeMachine)}
		if len(join) > 0 {
			cfg.Members, cfg.Join = nil, join
		}
	}
}

// upgraded starts a cluster, and waits until its version is newVersion.
func upgraded(t *testing.T, size int) (*cluster, *member) {
	t.Helper()
	c := newCluster(t, size)
	c.runs(newVersion)
	l := c.start().leader()
	must(t, l.await(c.ctx(), func() bool { return l.ClusterVersion() == newVersion }))
	return c, l
}

// expectTooOld checks that the node learns why it is rejected, receives no entry and gets no vote.
func (c *cluster) expectTooOld(l, old *member) {
	c.t.Helper()
	time.Sleep(3 * rejectedBackoff) // virtual time: several attempts
	st := old.Status()
	if want := "supports commands up to version 1, but the cluster's log or snapshot requires version 2"; !strings.Contains(st.Joining, want) {
		c.t.Errorf("the node reports %q, want %q", st.Joining, want)
	}
	if m, listed := l.Status().Active.Member(old.id); st.Last > 0 || listed && (!m.Learner || m.Version != 0) {
		c.t.Errorf("the node has %d entries and the record %+v", st.Last, m)
	}
	c.propose(l, newCommand)
}

func TestVersionCheckRejectsOldNodeAtJoin(t *testing.T) {
	for name, prepare := range map[string]func(*cluster, *member) *member{
		"command in the log": func(_ *cluster, l *member) *member { return l },
		"command in the log of a restarted leader": func(c *cluster, l *member) *member {
			must(c.t, l.takeSnapshot(c.ctx()))
			l.kill()
			return c.leader(c.restart(l))
		},
		"command only in the snapshot": func(c *cluster, l *member) *member {
			index := l.Status().Last
			c.load(l, 30)
			must(c.t, l.Compact(c.ctx()))
			if first := l.Status().First; first <= index {
				c.t.Fatalf("the log starts at %d and still has entry %d", first, index)
			}
			return l
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, l := upgraded(t, 1)
				c.propose(l, newCommand)
				l = prepare(c, l)
				c.runs(oldVersion, "host1")
				c.expectTooOld(l, c.startOne(2))
			})
		})
	}
}

func TestVersionCheckRejectsOldNodeAfterReplace(t *testing.T) {
	for name, join := range map[string][]string{"join": {"host1", "host2", "host3"}, "static members": nil} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, l := upgraded(t, 3)
				c.propose(l, newCommand)
				lost := c.others(l)[0]
				lost.kill()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := l.ReplaceMember(ctx, lost.id, ""); !errors.Is(err, context.DeadlineExceeded) {
					t.Fatalf("replace without a node: %v", err)
				}
				c.propose(l, newCommand)

				c.runs(oldVersion, join...)
				old := c.startOne(lost.id)
				c.expectTooOld(l, old)

				old.kill()
				c.runs(newVersion, join...)
				<-c.startOne(lost.id).Ready()
				c.voters(l, 3)
			})
		})
	}
}

// An upgraded cluster can be rolled back until it has used a newer command.
func TestVersionCheckBlocksCommandsAfterOldNodeJoins(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := upgraded(t, 1)
		c.propose(l, "old command")
		c.runs(oldVersion, "host1")
		old := c.startOne(2)
		c.voters(l, 2)
		if _, err := l.Propose(c.ctx(), []byte(newCommand)); !errors.Is(err, raft.ErrBusy) {
			t.Errorf("newer command with an old member present: %v", err)
		}
		c.propose(l, "old command")
		must(t, l.RemoveMember(c.ctx(), old.id))
		c.propose(l, newCommand)
	})
}

// If a command and an admission arrive in the same turn, only the first may succeed.
func TestVersionCheckAdmissionRacesWithCommand(t *testing.T) {
	for _, commandFirst := range []bool{true, false} {
		t.Run(fmt.Sprint("command first: ", commandFirst), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, l := upgraded(t, 3)
				a := &announcement{ID: 4, Name: "n4", Incarnation: raft.Incarnation{4}, Address: "host4", Version: oldVersion}
				record, err := l.withVersionCheck(a, l.announcementEdit(a))
				must(t, err)
				admission, proposed := &change{edit: record, result: make(chan changeResult, 1)}, make(chan error, 1)
				l.in.call(func(now time.Duration) {
					if !commandFirst {
						l.loop.change(admission, now)
					}
					if ps := l.loop.readable([]proposal{{[]byte(newCommand), func(_ Result, err error) { proposed <- err }}}); len(ps) > 0 {
						l.loop.propose(ps)
					}
					if commandFirst {
						l.loop.change(admission, now)
					}
				})
				var wantCommand, wantAdmission error = errNewerCommand, nil
				if commandFirst {
					wantCommand, wantAdmission = nil, versioncheck.ErrTooOld
				}
				if command, admitted := <-proposed, (<-admission.result).err; !errors.Is(command, wantCommand) || !errors.Is(admitted, wantAdmission) {
					t.Errorf("command: %v, want %v; admission: %v, want %v", command, wantCommand, admitted, wantAdmission)
				}
				c.propose(l, "old command")
			})
		})
	}
}

func TestLowestVersionChecksLatestConfiguration(t *testing.T) {
	with := func(version uint32) raft.Configuration {
		return raft.Configuration{Members: []raft.Member{{ID: 1, Version: 9}, {ID: 2, Version: version}}}
	}
	downgraded := with(2)
	n := new(Node)
	n.version.Store(5)
	for _, c := range []struct {
		status Status
		want   uint32
	}{
		{Status{Active: with(9)}, 5},
		{Status{Active: with(0)}, 5},
		{Status{Active: with(3)}, 3},
		{Status{Active: with(9), Proposed: &downgraded}, 2},
	} {
		n.status.Store(&c.status)
		if got := n.LowestVersion(); got != c.want {
			t.Errorf("active %+v, proposed %+v: got version %d, want %d", c.status.Active, c.status.Proposed, got, c.want)
		}
	}
}

// holdingFakeMachine is a versionedFakeMachine whose cluster holds the version limit.
type holdingFakeMachine struct{ versionedFakeMachine }

func (holdingFakeMachine) HoldVersion(func(context.Context, *raft.Configuration, uint32) error) {}

// holds is like runs, for nodes of newVersion that hold the version limit.
func (c *cluster) holds(join ...string) {
	c.runs(newVersion, join...)
	configure := c.change
	c.change = func(cfg *Config) {
		configure(cfg)
		cfg.StateMachine = holdingFakeMachine{cfg.StateMachine.(versionedFakeMachine)}
	}
}

func TestVersionLimitSurvivesUpgradeAndNewMembers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.runs(oldVersion)
		l := c.start().leader()
		must(t, l.await(c.ctx(), func() bool { return l.ClusterVersion() == oldVersion }))
		l.kill()
		c.holds()
		l = c.leader(c.restart(l))
		c.holds("host1")
		c.startOne(2)
		c.voters(l, 2)
		time.Sleep(3 * admittedBackoff) // virtual time: several announcements
		conf := l.Status().Active
		for _, m := range conf.Members {
			if m.Version != oldVersion {
				t.Errorf("member %v has recorded version %d, want %d", m.ID, m.Version, oldVersion)
			}
		}
		if _, err := l.Propose(c.ctx(), []byte(newCommand)); !errors.Is(err, raft.ErrBusy) {
			t.Errorf("Propose of a newer command before the finish returned %v, want %v", err, raft.ErrBusy)
		}
		must(t, l.finishUpgrade(c.ctx(), &conf, newVersion))
		c.propose(l, newCommand)
	})
}

func TestVersionLimitSurvivesRemovalOfTheOldMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.holds()
		first := c.startOne(1)
		second := c.startOne(2)
		c.runs(oldVersion)
		configure := c.change
		c.change = func(cfg *Config) {
			configure(cfg)
			cfg.Standby = true // a new member must lead
		}
		c.startOne(3)
		l := c.leader(first, second)
		must(t, l.await(c.ctx(), func() bool { return l.ClusterVersion() == oldVersion }))
		must(t, l.RemoveMember(c.ctx(), 3))
		time.Sleep(3 * admittedBackoff) // virtual time: several announcements
		if got := l.LowestVersion(); got != oldVersion {
			t.Errorf("LowestVersion returned %d after the removal, want %d", got, oldVersion)
		}
	})
}

// A leader of release 0.4.0 records Version, and ignores Supports.
func TestAnnounceHeldSendsTheLimitToAnOldLeader(t *testing.T) {
	conf := raft.Configuration{Members: []raft.Member{{ID: 1, Address: "host1", Version: oldVersion}}}
	var recorded []uint32
	_, err := announceHeld(announcement{ID: 2, Address: "host2", Supports: newVersion},
		func(a *announcement) (_ raft.Configuration, err error) {
			decoded := *a
			decoded.Supports = 0
			conf, err = decoded.record(conf)
			recorded = append(recorded, conf.Members[1].Version)
			return conf, err
		})
	if want := []uint32{0, oldVersion}; err != nil || !slices.Equal(recorded, want) {
		t.Errorf("announceHeld returned %v after recording the versions %v, want %v", err, recorded, want)
	}
}
