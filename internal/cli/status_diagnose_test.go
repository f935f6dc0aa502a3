package cli

import (
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
)

// leaderless returns the status of three connected nodes without a leader.
func leaderless() []*coorddv1.NodeStatus {
	nodes := healthy(time.Now())
	for _, n := range nodes {
		n.Role, n.Leader, n.Peers, n.LastIndex, n.Cluster = "follower", "", nil, 100, &coorddv1.ClusterInfo{Name: "prod"}
		for _, other := range nodes {
			if other != n {
				n.Links = append(n.Links, &coorddv1.PeerLink{Name: other.GetName(), Address: other.GetName() + ":8410", Connected: true})
			}
		}
	}
	return nodes
}

func cut(n *coorddv1.NodeStatus, why string, from ...string) {
	for _, name := range from {
		l := health.LinkTo(n, name)
		l.Connected, l.Error = false, why
	}
}

func standby(nodes []*coorddv1.NodeStatus, names ...string) {
	for _, n := range nodes {
		for _, m := range n.GetMembers() {
			for _, name := range names {
				if m.GetName() == name {
					m.Role = "standby"
				}
			}
		}
	}
}

// TestDiagnoseMissingLeader verifies that the advice fits the situation: it must not suggest
// starting a running node, or discarding data that may be recoverable.
func TestDiagnoseMissingLeader(t *testing.T) {
	t.Parallel()
	const every = "bootstrap requires all members in --peers: n3 is missing"
	for name, test := range map[string]struct {
		change       func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus
		what, advice string
		passing      bool
	}{
		"an election": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus { return n },
			"election in progress: n1, n2 and n3 are up and connected", "election timeouts", true},
		"an election of two": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			cut(n[0], "connection refused", "n3")
			cut(n[1], "connection refused", "n3")
			return n[:2]
		}, "election in progress: n1 and n2 are up", "election timeouts", true},
		"nodes of an earlier version": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n {
				x.Links = nil
			}
			return n
		}, "election in progress", "election timeouts", true},
		"a majority is down": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus { return n[:1] },
			"quorum requires 2 of 3 voters, but n2 and n3 are unreachable", "start 1 of them or, if they are running, check the network", false},
		"a majority is down, with link errors": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			cut(n[0], "dial n2:8410: dial tcp n2:8410: connection refused", "n2", "n3")
			return n[:1]
		}, "n2 and n3 are unreachable; n1 cannot reach n2 at n2:8410 (connection refused); n1 cannot reach n3", "start 1 of them", false},
		"the queried node has an untrusted certificate": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			cut(n[2], "peer refused (tls): n1:8410: signed by unknown authority", "n1", "n2")
			return n[2:]
		}, "n3 cannot reach n1 at n1:8410 (signed by unknown authority)", "resolve the rejections", false},
		"the queried node is not a member": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[2].Blank, n[2].RefusedBy = true, []string{"n1: start it with --join"}
			return n[2:]
		}, "as seen from n3, which is rejected by n1: start it with --join", "", false},
		"a join result is unknown": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n {
				x.Blank = true
				x.LastIndex = 0
			}
			n[1].Joining = "join request sent to n4:8410: server misbehaving"
			return n
		}, "n2: join request sent to n4:8410: server misbehaving", "", false},
		"only a node without data is up": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			return []*coorddv1.NodeStatus{{Name: "n3", Version: "v1", Reachable: true, Blank: true, Joining: "join request sent to n1:8410: i/o timeout"}}
		}, "n3: join request sent to n1:8410: i/o timeout", "start the existing members", false},
		"no join result is reported yet": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n {
				x.Blank = true
				x.LastIndex = 0
			}
			return n
		}, "bootstrap in progress", "/readyz", true},
		"bootstrap without a DNS record": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].Blank, n[0].FirstStart, n[0].Missing = true, every, []string{"n3"}
			cut(n[0], "dial n3:8410: lookup n3 on 10.0.0.100:53: no such host", "n3")
			return n
		}, "n1 cannot reach it at n3:8410 (lookup n3", "create the missing DNS records", false},
		"members cannot resolve each other": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for i, x := range n {
				cut(x, "lookup peer: no response from the name server", n[(i+1)%3].GetName(), n[(i+2)%3].GetName())
			}
			return n
		}, "cannot form a quorum", "check the name servers", false},
		"bootstrap": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n[:2] {
				x.Blank, x.FirstStart, x.Missing = true, every, []string{"n3"}
			}
			return n[:2]
		}, every, "start n3 with the same --peers and --cluster", false},
		"bootstrap with an unreachable member": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n[:2] {
				x.Blank, x.FirstStart, x.Missing = true, every, []string{"n3"}
				cut(x, "i/o timeout", "n3")
			}
			n[2].Blank, n[2].FirstStart, n[2].Missing = true, "bootstrap requires all members in --peers: n1 and n2 are missing", []string{"n1", "n2"}
			return n
		}, every + "; n3 is running, but n1 cannot reach it at n3:8410 (i/o timeout)", "open the --peer-listen port", false},
		"bootstrap with different peer lists": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n[:2] {
				x.Blank, x.FirstStart, x.Missing = true, every+"; at n3:8410: different lists (--peers)", []string{"n3"}
				cut(x, "peer refused (cluster): different lists", "n3")
			}
			return n
		}, every + "; at n3:8410: different lists (--peers)", "restart every member with the same --peers", false},
		"bootstrap with the wrong node at an address": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n {
				x.Blank, x.FirstStart, x.Missing = true, every+"; at n3:8410: n1 is there", []string{"n3"}
			}
			return n
		}, every + "; at n3:8410: n1 is there", "", false},
		"one is wiped, one is down": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Blank, n[1].RefusedBy = true, []string{"n1: another directory"}
			return n[:2]
		}, "quorum requires 2 of 3 voters, but n3 is unreachable; n2 has an empty data directory and cannot vote", "start n3", false},
		"two are wiped": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Blank, n[2].Blank = true, true
			return n
		}, "n2 has an empty data directory and cannot vote; n3 has an empty", "restore the previous data directory of n2 and n3", false},
		"they see each other over NATS alone": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			cut(n[0], "dial n2:8410: dial tcp n2:8410: i/o timeout", "n2", "n3")
			cut(n[1], "i/o timeout", "n1", "n3")
			cut(n[2], "i/o timeout", "n1", "n2")
			return n
		}, "n1, n2 and n3 are running, but cannot form a quorum: n1 cannot reach n2 at n2:8410 (i/o timeout)", "open the --peer-listen port", false},
		"members reject each other": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for i, x := range n {
				cut(x, "refused", n[(i+1)%3].GetName(), n[(i+2)%3].GetName())
			}
			n[0].RefusedBy = []string{"n2: the certificate is not valid yet"}
			return n
		}, "cannot form a quorum: n1 is rejected by n2: the certificate is not valid yet", "resolve the rejections", false},
		"two standbys": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			standby(n, "n2", "n3")
			return n[1:]
		}, "a quorum is reachable, but none of its members can become leader: n2 is a standby, n3 is a standby", "start n1", false},
		"a standby has the newest log": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			standby(n, "n2")
			n[1].LastIndex = 120
			return n[:2]
		}, "n1 lacks log entries that a standby has, and a standby cannot become leader", "start n3", false},
		"the disks have stalled": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n {
				x.DiskStalled, x.DiskFreeBytes = true, 10<<30
			}
			return n
		}, "none of its members can become leader: n1 has a stalled disk", "measure disk latency with `coordd check disk` on n1, n2 and n3", false},
		"the candidate needs a voter with a full disk": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n[1:] {
				x.DiskStalled, x.DiskFreeBytes = true, 0
			}
			return n
		}, "n2 and n3 cannot write a vote", "free up space or inodes outside the data directory on n2 and n3", false},
		"the disks are full": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n {
				x.DiskStalled, x.DiskFreeBytes = true, 0
			}
			return n
		}, "none of its members can become leader: n1 has a full disk", "free up space or inodes outside the data directory on n1, n2 and n3", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			st := assembled(test.change(leaderless()))
			o := st.outage()
			if !strings.Contains(o.summary, test.what) || !strings.Contains(o.advice, test.advice) || (test.advice == "") != (o.advice == "") || o.transient != test.passing {
				t.Errorf("%+v\nwant %q, %q, %t", o, test.what, test.advice, test.passing)
			}
			for _, c := range checkCluster(st, nil, time.Now()).Checks {
				if c.Message == "" {
					t.Errorf("%s: got the result %s without a message, want a message", c.Name, c.Result)
				}
				if strings.Contains(c.Advice, "recover") {
					t.Errorf("%s: %s", c.Name, c.Advice)
				}
				if strings.HasPrefix(c.Message, "3/3 voters up, but bootstrap requires all") {
					t.Errorf("%s: got %q, want no missing voters", c.Name, c.Message)
				}
				if len(st.electorate().eligible) > 1 && strings.Contains(c.Advice, "restore a quorum") {
					t.Errorf("%s: got advice %q although a quorum is up", c.Name, c.Advice)
				}
			}
		})
	}
}

// A leader exists, so the advice must not suggest starting a node.
func TestDiagnoseUnreachableLeader(t *testing.T) {
	t.Parallel()
	nodes := healthy(time.Now())
	nodes[0].ToldBy = "n2"
	st := assembled(nodes)
	if got := st.explainTimeout(st.leader(), time.Second); !strings.Contains(got, "leader n1 is running according to n2, but is unreachable over NATS from here") {
		t.Error(got)
	}
	st = assembled(nodes[1:])
	if got := st.explainTimeout(st.leader(), time.Second); !strings.Contains(got, "last known leader n1 did not respond") {
		t.Error(got)
	}
}

// The member responds, but does not count toward failure tolerance.
func TestDiagnoseMemberUnreachableFromLeader(t *testing.T) {
	t.Parallel()
	nodes := healthy(time.Now())
	nodes[2].Leader, nodes[0].Peers[1].Connected = "", false
	st := assembled(nodes)
	for _, c := range checkCluster(st, nil, time.Now()).Checks {
		switch c.Name {
		case "members":
			if c.Result != checkFail || c.Message != "n3 is running, but the leader cannot reach it" {
				t.Errorf("%+v", c)
			}
		case "tolerance":
			if c.Result != checkWarn || !strings.HasPrefix(c.Message, "2/3 voters healthy, tolerates 0 failures") {
				t.Errorf("%+v", c)
			}
		}
	}
}

// The member is running and the reason for its rejection is known, so the advice must not be to
// replace it.
func TestDiagnoseRejectedMember(t *testing.T) {
	t.Parallel()
	for why, gone := range map[string]bool{"peer refused (tls): n3:8410: signed by unknown authority": false, "dial n3:8410: connection refused": true} {
		nodes := healthy(time.Now())[:2]
		nodes[0].Links = []*coorddv1.PeerLink{{Name: "n3", Address: "n3:8410", Error: why}}
		st := assembled(nodes)
		c := checkCluster(st, nil, time.Now()).Checks[0]
		if !strings.HasPrefix(c.Message, "n3 is unreachable; n1 cannot reach n3 at n3:8410 (") || strings.Contains(c.Advice, "member replace") != gone {
			t.Errorf("%s: %+v", why, c)
		}
	}
}
