package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

// TestUnknownPeerGetsResponseFromLaggingMember stops member 3, replaces members 1 and 2 with 4 and
// 5, and then runs only 3 and 4. Member 3 does not know member 4, but its vote is required.
func TestUnknownPeerGetsResponseFromLaggingMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.propose(c.leader(), "before")
		c.caughtUp()
		away := c.nodes[3]
		away.kill()

		c.change = func(cfg *Config) {
			cfg.Members, cfg.Join, cfg.Address = nil, []string{"host1", "host2"}, "host"+cfg.Name[1:]
		}
		for _, id := range []raft.MemberID{4, 5} {
			m := raft.Member{ID: id, Name: "n" + string('0'+rune(id)), Address: "host" + string('0'+rune(id))}
			c.members = append(c.members, m)
			select {
			case <-c.startOne(id).Ready():
			case <-c.ctx().Done():
				t.Fatalf("%d did not become a member: %+v", id, c.nodes[id].Status())
			}
		}
		l := c.leader()
		if l.id != 4 {
			must(t, l.TransferLeadership(c.ctx(), 4))
			l = c.nodes[4]
			c.leader(l)
		}
		for _, id := range []raft.MemberID{1, 2} {
			must(t, l.RemoveMember(c.ctx(), id))
			c.nodes[id].kill()
		}
		c.propose(l, "without 1, 2 and 3")
		c.nodes[5].kill()
		l.kill()

		back := c.restart(away)
		other := c.restart(l)
		leader := c.leader(back, other)
		c.propose(leader, "together")
		c.barrier(back)
		if _, ok := back.Status().Active.Member(5); !ok || len(back.loop.unknownPeers.known) != 0 {
			t.Errorf("lagging member has %+v and still tracks %v", back.Status().Active, back.loop.unknownPeers.known)
		}
	})
}

// TestUnknownPeersAreIgnoredWithLeader verifies that a removed member that claims a newer
// configuration is ignored while the cluster has a leader.
func TestUnknownPeersAreIgnoredWithLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		c.propose(leader, "together")
		for _, m := range c.running() {
			c.barrier(m)
			id := handler{m.Node}.Identity()
			more := raft.Mark{LastTerm: 1 << 60, Last: 1 << 60}
			handler{m.Node}.Seen(transport.Identity{Cluster: id.Cluster, Member: 9, Name: "n9", Address: "host9", ConfigIndex: 1 << 60, MarkSlot: 1 << 60, Mark: more},
				transport.Witnessed{Incarnation: id.Incarnation, Slot: 1 << 60, Mark: more})
			c.barrier(m)
			if s := m.Status(); s.Recovering || m.witness.latest(9).Slot != 0 {
				t.Errorf("member %s trusted an unknown peer: %+v", m.id, s)
			}
			if known := m.loop.unknownPeers.known; len(known) != 0 {
				t.Errorf("member %s with leader %s accepted unknown peers %+v", m.id, leader.id, known)
			}
		}
		for _, m := range c.running() {
			if m != leader {
				m.kill() // leave the leader without a quorum
			}
		}
		testenv.Eventually(t, "the leader to step down", func() bool { return leader.Status().Role != raft.Leader })
		id := handler{leader.Node}.Identity()
		handler{leader.Node}.Seen(transport.Identity{Cluster: id.Cluster, Member: 9, Name: "n9", Address: "host9", ConfigIndex: 1 << 60}, transport.Witnessed{})
		synctest.Wait()
		if known := leader.loop.unknownPeers.known; len(known) != 1 {
			t.Errorf("isolated member has unknown peers %+v, want 1", known)
		}
	})
}

// TestLeaderReplacedIsAcceptedUntilRecorded gives a lagging follower a leader whose incarnation
// differs from the follower's configuration. Until its log records the new incarnation, the
// follower must not mistake that leader for the old one and disconnect from it.
func TestLeaderReplacedIsAcceptedUntilRecorded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		c.propose(leader, "together")
		m := c.nodes[leader.id%3+1]
		c.barrier(m)
		again := transport.Identity{Member: leader.id, Name: "again", Address: "again", Incarnation: raft.Incarnation{9}, ConfigIndex: 1 << 60}
		m.in.call(func(now time.Duration) {
			l := m.loop
			if !l.hasStableLeader(now) {
				t.Error("hasStableLeader = false with a recorded leader")
			}
			l.soft.Leader = 0
			l.addUnknownPeer(again, now)
			l.soft.Leader = leader.id
			if l.hasStableLeader(now) || len(l.unknownPeers.known) != 1 {
				t.Errorf("leader was mistaken for the recorded incarnation; unknown peers %+v", l.unknownPeers.known)
			}
			l.unknownPeers.forget(1 << 60)
			if !l.hasStableLeader(now) {
				t.Error("hasStableLeader = false after the leader was recorded")
			}
			l.setPeers()
		})
		synctest.Wait()
		c.propose(leader, "still together")
	})
}

// TestUnknownPeersAreBounded verifies that the latest identity of each unknown peer is kept, up to
// a limit, until the configuration catches up.
func TestUnknownPeersAreBounded(t *testing.T) {
	t.Parallel()
	var s unknownPeers
	one := transport.Identity{Member: 1, Address: "a:1", ConfigIndex: 5, Incarnation: raft.Incarnation{1}}
	moved := transport.Identity{Member: 1, Address: "b:1", ConfigIndex: 7, Incarnation: raft.Incarnation{1}}
	if !s.add(one) || s.add(one) || !s.add(moved) || s.add(one) {
		t.Fatalf("kept %+v", s.known)
	}
	got := s.mergeInto([]transport.Peer{{ID: 1, Address: "a:1"}, {ID: 2, Address: "c:1"}})
	if len(got) != 2 || got[0].Address != "b:1" || got[1].Address != "c:1" {
		t.Fatalf("peers %+v", got)
	}
	for id := raft.MemberID(10); id < 200; id++ {
		s.add(transport.Identity{Member: id, Address: "d:1", ConfigIndex: 9})
	}
	if len(s.known) != maxUnknownPeers {
		t.Fatalf("%d unknown peers are tracked", len(s.known))
	}
	if s.forget(8); len(s.known) != maxUnknownPeers-1 {
		t.Fatalf("%d unknown peers after one became known", len(s.known))
	}
	if s.forget(9); len(s.known) != 0 {
		t.Fatalf("%d unknown peers after all became known", len(s.known))
	}
}

// TestBootstrapNodeWipedStops wipes the node that bootstrapped the cluster and restarts it with its
// original settings. The other members expect it at that address, so it must stop instead of
// serving a separate cluster.
func TestBootstrapNodeWipedStops(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		one.kill()
		two := c.leader(c.nodes[2], c.nodes[3])
		wiped := c.startOne(1)
		select {
		case <-wiped.Done():
		case <-c.ctx().Done():
			t.Fatalf("node is still running: %+v", wiped.Status())
		}
		if err := wiped.Err(); !errors.Is(err, ErrOtherCluster) || !strings.Contains(err.Error(), "Node.ReplaceMember") || !strings.Contains(err.Error(), "node.Config.Join") {
			t.Errorf("node stopped with %v", err)
		}
		if s := two.Status(); s.Role != raft.Leader || len(s.Active.Members) != 3 {
			t.Errorf("the cluster: %+v", s)
		}
	})
}

// early is a transport that records whether its peers were set before it started listening.
type early struct {
	transport.Transport
	peers int
	late  bool
}

func (e *early) SetPeers(peers []transport.Peer) {
	e.peers = len(peers)
	e.Transport.SetPeers(peers)
}

func (e *early) Start(h transport.Handler) error {
	e.late = e.peers == 0
	return e.Transport.Start(h)
}

// A member must set its peers before it accepts connections. Otherwise it would reject them as
// removed.
func TestPeersAreKnownBeforeTheyConnect(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		var all []*early
		c.change = func(cfg *Config) {
			e := &early{Transport: cfg.Transport}
			all, cfg.Transport = append(all, e), e
		}
		c.start().leader()
		for i, e := range all {
			if e.late {
				t.Errorf("member %d started listening before its peers were set", i+1)
			}
		}
	})
}

// TestMembersFindEachOtherAtNewAddresses restarts a cluster with members at addresses that differ
// from the configuration.
func TestMembersFindEachOtherAtNewAddresses(t *testing.T) {
	t.Parallel()
	host := func(id raft.MemberID) string { return fmt.Sprintf("host%d", id) }
	moved := func(id raft.MemberID) string { return fmt.Sprintf("moved%d", id) }
	for name, test := range map[string]struct {
		size int
		at   func(raft.MemberID) string
		join []string // replaces the static member list
	}{
		"to new addresses": {3, moved, nil},
		"to each other's":  {3, func(id raft.MemberID) string { return host(id%3 + 1) }, nil},
		"a majority": {5, func(id raft.MemberID) string {
			return map[bool]func(raft.MemberID) string{true: moved, false: host}[id > 2](id)
		}, nil},
		"with one that all others know":     {5, moved, []string{moved(1)}},
		"with one that only some can reach": {3, moved, []string{"nobody", moved(2)}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, test.size).start()
				c.propose(c.leader(), "before")
				c.caughtUp()
				c.stop()
				for i := range c.members {
					c.members[i].Address = test.at(c.members[i].ID)
				}
				c.change = func(cfg *Config) {
					cfg.Address = test.at(cfg.ID)
					cfg.Transport = c.net.New(inmem.Config{Address: cfg.Address})
					if test.join != nil {
						cfg.Members, cfg.Join = nil, test.join
					}
				}
				for _, m := range c.members {
					c.restart(c.nodes[m.ID])
				}
				c.propose(c.leader(), "after")
				for _, m := range c.running() {
					c.barrier(m)
					if err := m.await(c.ctx(), func() bool {
						for _, x := range m.loop.active.Members {
							if x.Address != test.at(x.ID) || m.observedAddress(x.ID) != "" {
								return false
							}
						}
						return true
					}); err != nil {
						t.Errorf("member %d has record %+v and observed %v", m.id, m.Status().Active.Members, m.observed.Load())
					}
				}
			})
		})
	}
}

// TestMembersSwapAddressesUnderSameLeader restarts two members at each other's addresses. Their
// records must be updated even though the leader connects to both before they announce the change.
func TestMembersSwapAddressesUnderSameLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		c.caughtUp()
		swapped := c.others(leader)
		for _, m := range swapped {
			m.kill()
		}
		a, b := &c.members[swapped[0].id-1], &c.members[swapped[1].id-1]
		a.Address, b.Address = b.Address, a.Address
		c.change = func(cfg *Config) {
			cfg.Address = c.members[cfg.ID-1].Address
			cfg.Transport = c.net.New(inmem.Config{Address: cfg.Address})
		}
		for _, m := range swapped {
			c.restart(m)
		}
		for _, m := range c.running() {
			if err := m.await(c.ctx(), func() bool { return slices.EqualFunc(m.loop.active.Members, c.members, sameAddress) }); err != nil {
				t.Errorf("member %d has record %+v and observed %v", m.id, m.Status().Active.Members, m.observed.Load())
			}
		}
	})
}

func sameAddress(a, b raft.Member) bool { return a.ID == b.ID && a.Address == b.Address }

// TestDiscoveryReportsUnreachableAddress restarts a member while its peers are down, with a join
// address at which no node is listening.
func TestDiscoveryReportsUnreachableAddress(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.caughtUp() // with an empty log, the member would join instead
		c.stop()
		var log logged
		c.change = func(cfg *Config) {
			cfg.Members, cfg.Join = nil, []string{"nobody", "host2"}
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Info})
		}
		c.restart(c.nodes[1])
		time.Sleep(time.Minute) // virtual time
		if n := log.count("no member found at configured address; retrying: address=nobody"); n != 1 || log.count("address=host2 reason") != 0 {
			t.Errorf("%d lines, want 1:\n%s", n, log.text.String())
		}
	})
}
