package cli

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// healthy returns the status of a healthy three-node cluster.
func healthy(now time.Time) []*coorddv1.NodeStatus {
	var nodes []*coorddv1.NodeStatus
	names := []string{"n1", "n2", "n3"}
	for _, name := range names {
		n := &coorddv1.NodeStatus{Name: name, Role: "follower", Leader: "n1", Term: 3, CommitIndex: 100, AppliedIndex: 100, Reachable: true, Active: names,
			NatsConnected: true, NatsEmbedded: true, DiskFreeBytes: 10 << 30, Version: "v1", CertificateEnd: timestamppb.New(now.Add(90 * 24 * time.Hour)),
			Settings: map[string]string{"election-timeout-min": "150ms", "tls": "true"}}
		for _, other := range names {
			n.Members = append(n.Members, &coorddv1.Member{Name: other, Role: "voter"})
			if other != name {
				n.NatsRoutes = append(n.NatsRoutes, other)
				n.Peers = append(n.Peers, &coorddv1.PeerStatus{Name: other, Match: 100, Connected: true, RoundTrip: durationpb.New(time.Millisecond)})
			}
		}
		nodes = append(nodes, n)
	}
	nodes[0].Role = "leader"
	return nodes
}

// TestCheckClusterFindings injects one fault at a time and checks the report.
func TestCheckClusterFindings(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	for name, test := range map[string]struct {
		spoil func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus
		ahead time.Duration // offset of n3's clock
		want  string        // semicolon-separated list of "check result message-substring"
	}{
		"healthy": {want: "members ok n1, n2, n3;leader ok n1, term 3;tolerance ok 3/3 voters up, tolerates 1 failure;versions ok v1;settings ok identical on all nodes;" +
			"clocks ok maximum skew;lag ok at most 0 entries;nats ok all connected;disk ok 10.0GiB or more free;certificates ok valid until 2026-07-30;access ok no node reports;round-trips ok 1ms or less"},
		"a kept default namespace": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].NamespaceWarnings = []string{"add default_namespace"}
			return n
		}, 0, "namespaces warn add default_namespace"},
		"another cluster on the subjects": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].NatsConflict, n[1].NatsConflict = new("green has yielded"), new("green has yielded")
			return n
		}, 0, "nats warn n1 reports that green has yielded"},
		"a denied subscription": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].NatsDenied = []string{"coord.v1.*.job.list"}
			return n
		}, 0, "nats warn n2 may not use coord.v1.*.job.list"},
		"one is down": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].Peers[1].Connected = false
			return n[:2]
		}, 0,
			"members fail n3 is unreachable;tolerance warn 2/3 voters up, tolerates 0 failures;nats ok all"},
		"a majority is down": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[2].Role, n[2].Leader = "candidate", ""
			return n[2:]
		}, 0, "leader fail no leader;tolerance fail 1/3 voters up, no quorum;round-trips warn no measurements from a leader;" +
			"commits warn without a leader;disk ok (n1 and n2 not checked)"},
		"alone": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].Active, n[0].Members, n[0].Peers = []string{"n1"}, n[0].Members[:1], nil
			return n[:1]
		}, 0, "members ok n1;tolerance warn 1/1 voters up, tolerates 0 failures"},
		"two leaders": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[2].Role, n[2].Leader, n[2].Term = "leader", "n3", 2
			return n
		}, 0, "leader warn n3 follows n3"},
		"not compared": {want: "replicas ok not compared yet"},
		"one is not compared": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].Replica = &coorddv1.ReplicaStatus{Result: "agrees", Index: 70}
			n[1].Replica = n[0].Replica
			return n
		}, 0, "replicas ok same state at index 70 (n3 not compared)"},
		"diverged": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Replica = &coorddv1.ReplicaStatus{Result: "differs", Index: 70}
			return n
		}, 0, "replicas fail the state of n2 differs from the majority's at index 70"},
		"disputed": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Replica = &coorddv1.ReplicaStatus{Result: "disputed", Index: 70, Hash: "0a1b"}
			return n
		}, 0, "replicas fail n2 has state hash 0a1b at index 70"},
		"recovering": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Recovering = true
			return n
		}, 0, "members warn n2 is recovering lost log entries"},
		"refused": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].RefusedBy = []string{"n1: another directory"}
			return n
		}, 0, "members fail n2 is rejected by n1: another directory"},
		"not admitted": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Leader, n[1].Joining = "", "announced to 10.0.0.1:8410: another directory"
			n[0].Peers[0].Connected = false
			return n
		}, 0, "members fail n2: announced to 10.0.0.1:8410: another directory;leader ok n1"},
		"an upgrade in progress": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Version = "v2"
			return n
		}, 0, "versions warn version is v1 on n1 and n3, v2 on n2"},
		"other timeouts": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Settings["election-timeout-min"] = "1s"
			return n
		}, 0, "settings warn election-timeout-min is 150ms on n1 and n3, 1s on n2"},
		"a clock is ahead":     {nil, 5 * time.Second, "clocks warn n3 is 5s ahead of n"},
		"a clock is far ahead": {nil, 2 * time.Hour, "clocks fail n3 is 2h0m0s ahead of n"},
		"one lags": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].CommitIndex, n[0].AppliedIndex = 50_000, 50_000
			n[1].CommitIndex, n[1].AppliedIndex = 50_000, 49_999
			return n
		}, 0, "lag warn n3 is 49900 entries behind"},
		"no NATS": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].NatsConnected = false
			return n
		}, 0, "nats fail n2 is not connected"},
		"a route is missing": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].NatsRoutes = []string{"n1"}
			return n
		}, 0, "nats warn n2 has no route to n3"},
		"a disk is nearly full": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].DiskFreeBytes = 500 << 20
			return n
		}, 0, "disk warn n2 has only 500.0MiB free"},
		"a disk stalls": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].DiskStalled = true
			return n
		}, 0, "disk fail n2 has a stalled disk write"},
		"a disk is full": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].DiskStalled, n[1].DiskFreeBytes = true, 16<<20
			return n
		}, 0, "disk fail n2 has a full disk (16.0MiB free)"},
		"commits stall": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].CommitStall = durationpb.New(9 * time.Second)
			return n
		}, 0, "commits fail n1 has seen no commit for 9s"},
		"a certificate ends soon": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].CertificateEnd = timestamppb.New(now.Add(24 * time.Hour))
			return n
		}, 0, "certificates warn certificate of n2 expires on 2026-05-02"},
		"a certificate ended": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].CertificateEnd = timestamppb.New(now)
			return n
		}, 0, "certificates fail certificate of n2 expired on 2026-05-01"},
		"a CA expires soon": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].CertificateEnd = timestamppb.New(now.Add(24 * time.Hour))
			n[1].Tls = &coorddv1.TLSStatus{ExpiringCa: "CN=root"}
			return n
		}, 0, `certificates warn CA "CN=root" in the certificate chain of n2 expires on 2026-05-02`},
		"the certificate of external NATS has expired": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Tls = &coorddv1.TLSStatus{ExternalEnd: timestamppb.New(now)}
			return n
		}, 0, "certificates fail certificate chain of the NATS servers of n2 expired"},
		"a reload has failed": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].Tls = &coorddv1.TLSStatus{ReloadError: "file is empty"}
			return n
		}, 0, "certificates fail n2 failed to reload its certificates: file is empty"},
		"the users and tokens are unusable": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[1].UnusableFiles = []string{"users", "tokens"}
			return n
		}, 0, "access fail n2 could not start again with its users file and token files"},
		"a member lacks a CA": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].Tls = &coorddv1.TLSStatus{IssuingCas: []string{"old"}, TrustedCas: []string{"old"}}
			n[1].Tls = &coorddv1.TLSStatus{IssuingCas: []string{"new"}, TrustedCas: []string{"new", "old"}}
			return n
		}, 0, "certificates warn n1 does not trust the CA of n2"},
		"no certificates": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			for _, x := range n {
				x.CertificateEnd = nil
			}
			return n
		}, 0, "certificates ok not in use"},
		"a long way": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].Peers[1].RoundTrip = durationpb.New(40 * time.Millisecond)
			return n
		}, 0, "round-trips warn 40ms to n3, with an election timeout of 150ms"},
		"fast broadcast": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].BroadcastP99 = durationpb.New(50 * time.Millisecond)
			return n
		}, 0, "broadcast ok p99 50ms"},
		"slow broadcast": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].BroadcastP99 = durationpb.New(60 * time.Millisecond)
			return n
		}, 0, "broadcast warn p99 broadcast time is 60ms, with an election timeout of 150ms"},
		"a way that is too long": {func(n []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
			n[0].Peers[1].RoundTrip = durationpb.New(100 * time.Millisecond)
			return n
		}, 0, "round-trips fail 100ms to n3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := healthy(now)
			if test.spoil != nil {
				nodes = test.spoil(nodes)
			}
			clocks := make(map[string]time.Duration)
			for _, n := range nodes {
				clocks[n.GetName()] = 0
			}
			clocks["n3"] += test.ahead
			st := assembled(nodes)
			var lines []string
			r := checkCluster(st, clocks, now)
			worst := checkOK
			for _, c := range r.Checks {
				lines = append(lines, c.Name+" "+string(c.Result)+" "+c.Message)
				if c.Result != checkOK && worst != checkFail {
					worst = c.Result
				}
				if c.Result == checkOK && c.Advice != "" || c.Message == "" {
					t.Errorf("%+v", c)
				}
			}
			got := "\n" + strings.Join(lines, "\n") + "\n"
			for _, want := range strings.Split(strings.ReplaceAll(test.want, "; ", "\x00"), ";") {
				want = strings.ReplaceAll(want, "\x00", "; ")
				head := want
				if f := strings.SplitN(want, " ", 3); len(f) == 3 {
					head = f[0] + " " + f[1] + " "
				}
				at := strings.Index(got, "\n"+head)
				if at < 0 || !strings.Contains(strings.SplitN(got[at+1:], "\n", 2)[0], strings.TrimPrefix(want, head)) {
					t.Errorf("no %q in:%s", want, got)
				}
			}
			if r.Result != worst {
				t.Errorf("overall result is %q, want %q", r.Result, worst)
			}
		})
	}
}

// TestCheckClusterNATSAdvice verifies that the advice mentions ports only if a quorum is running.
func TestCheckClusterNATSAdvice(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, test := range map[string]struct {
		up     int
		leader string
		want   string
	}{
		"a majority is down":            {1, "", "restore a quorum"},
		"one is cut off":                {3, "n1", "--nats-cluster-listen"},
		"each is cut off from the rest": {1, "n2", "--nats-cluster-listen"},
	} {
		nodes := healthy(now)[:test.up]
		nodes[0].NatsConnected, nodes[0].Leader = false, test.leader
		st := assembled(nodes)
		for _, c := range checkCluster(st, nil, now).Checks {
			if c.Name == "nats" && (c.Result != checkFail || !strings.Contains(c.Advice, test.want)) {
				t.Errorf("%s: %+v, want the advice %q", name, c, test.want)
			}
		}
	}
}
