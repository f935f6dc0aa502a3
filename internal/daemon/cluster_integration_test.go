//go:build integration

package daemon_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// term returns the highest term among the nodes. An increase indicates an election.
func term(nodes []*nodetest.Node) (highest uint64) {
	for _, r := range nodes {
		highest = max(highest, r.Raft().Status().Term)
	}
	return highest
}

// removeMember removes a member through the current leader.
func removeMember(nodes []*nodetest.Node, id raft.MemberID) {
	t := nodes[0].T
	t.Helper()
	testenv.Must(t, testenv.Poll("the removal", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), nodetest.RequestTimeout)
		defer cancel()
		if err := nodetest.WaitLeader(nodes).Raft().RemoveMember(ctx, id); !errors.Is(err, raft.ErrNoMember) {
			return err
		}
		return nil
	}))
}

// rows returns the name, role and address of each member.
func rows(r *nodetest.Node) (out []string) {
	r.T.Helper()
	list, _ := nodetest.Admin(r, "member.list", "{}")["members"].([]any)
	for _, m := range list {
		m := m.(map[string]any)
		out = append(out, fmt.Sprint(m["name"], " ", m["role"], " ", m["address"]))
	}
	return out
}

// A leader that loses its NATS routes but keeps its Raft connections queries its peers over Raft,
// and transfers leadership to one that NATS can reach.
func TestLeaderTransfersAfterLosingNATSRoutes(t *testing.T) {
	t.Parallel()
	nodes := nodetest.StartAll(t, nodetest.ClusterConfigs(t, 3))
	old := nodetest.WaitLeader(nodes)
	rest := nodetest.Without(nodes, old)
	cut := time.Now()
	if err := old.NATS().SetRoutes(nil); err != nil {
		t.Fatal(err)
	}
	for i, r := range rest {
		if err := r.NATS().SetRoutes([]string{rest[1-i].NATS().RouteAddr()}); err != nil {
			t.Fatal(err)
		}
	}
	next := nodetest.WaitLeader(rest)
	t.Logf("%s serves %v after %s was cut from NATS", next.Config().Name, time.Since(cut).Round(10*time.Millisecond), old.Config().Name)
	testenv.Eventually(t, "the old leader to step down", func() bool { return !old.Raft().Status().Leading })
	nodetest.Call(t, next, "coord.v1.default.session.open", `{"ttl":"5s"}`)
}

// Members that start with different --peers lists reject each other, report why, and elect no
// leader.
func TestBootstrapWithDifferentListsElectsNoLeader(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 2)
	cfgs[1].Peers = append(slices.Clone(cfgs[1].Peers), config.Peer{Name: "n3", Address: nodetest.FreeAddr(t)})
	for _, cfg := range cfgs {
		r := nodetest.Start(t, cfg)
		defer func() {
			testenv.Eventually(t, "the reason on "+cfg.Name, func() bool {
				code, body := r.Get("/readyz")
				return code == 503 && strings.Contains(body, "[-]member failed: bootstrap requires all members in --peers: ") && strings.Contains(body, "different member lists (--peers)")
			})
			if st := r.Raft().Status(); st.Leader != 0 {
				t.Errorf("%s follows %s", cfg.Name, st.Leader)
			}
		}()
	}
}

// A member with a wiped volume and its old flags is rejected until an operator replaces it. The
// other members keep serving.
func TestMemberWithWipedVolumeIsRejectedUntilReplaced(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	nodes := nodetest.StartAll(t, cfgs)
	leader := nodetest.WaitLeader(nodes)
	lost := nodetest.Without(nodes, leader)[0]
	cfg := cfgs[slices.Index(nodes, lost)]
	lost.Stop()
	if err := os.RemoveAll(cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	again := nodetest.Start(t, cfg)
	testenv.Eventually(t, "the remedy in /readyz", func() bool {
		code, body := again.Get("/readyz")
		return code == 503 && strings.Contains(body, "[-]member failed") && strings.Contains(body, "coordd member replace")
	})
	if st := again.Raft().Status(); st.Last != 0 || st.Role.String() != "follower" {
		t.Errorf("rejected node has %d entries and role %s", st.Last, st.Role)
	}
	nodetest.Call(t, leader, "coord.v1.default.session.open", `{"ttl":"5s"}`)
	rest := nodetest.Without(nodes, lost)
	before := term(rest)
	o := nodetest.Admin(leader, "member.replace", fmt.Sprintf(`{"name":%q,"wait":"20s"}`, cfg.Name))
	// After an election the response may be that of a retry, which finds the member replaced.
	if m, _ := o["member"].(map[string]any); m["role"] != "voter" && term(rest) == before {
		t.Fatalf("replaced: %v", o)
	}
	testenv.Eventually(t, "the member to vote again", func() bool {
		return slices.ContainsFunc(rows(leader), func(row string) bool { return strings.HasPrefix(row, cfg.Name+" voter ") })
	})
	again.WaitReady()
}

// A replaced member that starts on its old directory is rejected, and both sides report why.
func TestMemberOnReplacedDirectoryIsRejected(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	nodes := nodetest.StartAll(t, cfgs)
	leader := nodetest.WaitLeader(nodes)
	gone := nodetest.Without(nodes, leader)[0]
	cfg := cfgs[slices.Index(nodes, gone)]
	testenv.Eventually(t, "the record of its directory", func() bool {
		m, ok := leader.Raft().Status().Active.Member(gone.Raft().Status().ID)
		return ok && !m.Incarnation.IsZero()
	})
	gone.Stop()
	testenv.Must(t, testenv.Poll("the replacement", func() error {
		// The leader rejects the request while it still counts the member as reachable.
		if o := nodetest.Admin(leader, "member.replace", fmt.Sprintf(`{"name":%q}`, cfg.Name)); o["error"] != nil {
			return fmt.Errorf("%v", o)
		}
		return nil
	}))
	again := nodetest.Start(t, cfg)
	const what = "empty data directory and --join"
	testenv.Eventually(t, "the remedy in /readyz", func() bool {
		code, body := again.Get("/readyz")
		return code == 503 && strings.Contains(body, "[-]member failed: rejected by ") && strings.Contains(body, what)
	})
	if s := again.Log.String(); !strings.Contains(s, "peer rejected this node") || !strings.Contains(s, what) {
		t.Errorf("log does not contain the reason:\n%s", s)
	}
	rejected := regexp.MustCompile(`(?m)^coordd_peer_rejected_total\{kind="incarnation"\} [1-9]`)
	testenv.Eventually(t, "the leader to count a rejection", func() bool {
		_, body := nodetest.WaitLeader(nodetest.Without(nodes, gone)).Get("/metrics")
		return rejected.MatchString(body)
	})
}

// A member that starts with a new address announces it to the other members.
func TestMemberAnnouncesNewAddress(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	nodes := nodetest.StartAll(t, cfgs)
	leader := nodetest.WaitLeader(nodes)
	moved := nodetest.Without(nodes, leader)[0]
	i := slices.Index(nodes, moved)
	moved.Stop()
	cfg := cfgs[i]
	// The stored membership replaces the bootstrap flags.
	cfg.Peers, cfg.PeerListen = nil, nodetest.FreeAddr(t)
	cfg.Metadata = map[string]string{"rack": "7"}
	again := nodetest.Start(t, cfg)
	again.WaitReady()
	want := cfg.Name + " voter " + cfg.PeerListen
	testenv.Eventually(t, "the new address", func() bool { return slices.Contains(rows(leader), want) })
	inRack := func(rack string) func() bool {
		return func() bool {
			m, ok := leader.Raft().Status().Active.Member(again.Raft().Status().ID)
			return ok && m.Metadata["rack"] == rack
		}
	}
	testenv.Eventually(t, "the metadata of the start", inRack("7"))
	if err := again.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: 16, Metadata: map[string]string{"rack": "8"}}); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the new metadata", inRack("8"))
}

// If the member left, only the member that is down could restore the quorum.
func TestMemberThatQuorumNeedsDoesNotLeaveOnStop(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	cfgs[0].LeaveOnStop = true
	nodes := nodetest.StartAll(t, cfgs)
	nodes[2].Stop()
	nodetest.WaitLeader(nodes[:2])
	nodes[0].Stop()
	if log, want := nodes[0].Log.String(), "would lose its quorum"; !strings.Contains(log, want) {
		t.Fatalf("log of the stopped node lacks %q:\n%s", want, log)
	}
	nodetest.Start(t, *nodes[0].Config()).WaitReady()
}

func TestMembersLeaveTogetherOnStop(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 5)
	for i := range cfgs {
		cfgs[i].LeaveOnStop = true
	}
	nodes := nodetest.StartAll(t, cfgs)
	leaving := nodetest.Without(nodes, nodetest.WaitLeader(nodes))[:3]
	var stops sync.WaitGroup
	for _, n := range leaving {
		stops.Go(n.Stop)
	}
	stops.Wait()
	for _, n := range leaving {
		// An election on a busy machine can interrupt a removal, but another removal must not.
		if log := n.Log.String(); strings.Contains(log, raft.ErrChangePending.Error()) {
			t.Errorf("%s failed to leave because of another member, want a retry:\n%s", n.Config().Name, log)
		}
	}
}

func TestMemberLeavesOnStop(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	for i := range cfgs {
		cfgs[i].LeaveOnStop = true
	}
	nodes := nodetest.StartAll(t, cfgs)
	// The leader leaves, then the leader of the remaining two. The last member cannot leave.
	for len(nodes) > 1 {
		before := term(nodes)
		leader := nodetest.WaitLeader(nodes)
		leader.Stop()
		rest := nodetest.Without(nodes, leader)
		// An election can interrupt the removal. The member then returns, and the next leader
		// tries.
		if !strings.Contains(leader.Log.String(), "left the cluster") && term(nodes) > before {
			again := nodetest.Start(t, *leader.Config())
			all := append(slices.Clone(rest), again)
			if len(rows(nodetest.WaitLeader(all))) == len(all) {
				again.WaitReady()
				nodes = all
				continue
			}
			again.Stop()
		}
		nodes = rest
		next := nodetest.WaitLeader(nodes)
		testenv.Eventually(t, "one member fewer", func() bool { return len(rows(next)) == len(nodes) })
	}
	last := nodes[0]
	last.Stop()
	again := nodetest.Start(t, *last.Config())
	again.WaitReady()
	if got := rows(again); len(got) != 1 {
		t.Errorf("members %v", got)
	}
}

// A node of another cluster cannot join, and a node that has run alone stops instead of joining.
func TestJoinOfWrongClusterIsRejected(t *testing.T) {
	t.Parallel()
	mine := nodetest.WithElections(nodetest.SingleConfig(t, "n1"))
	mine.PeerListen = nodetest.FreeAddr(t)
	host := nodetest.Start(t, mine)
	host.WaitReady()
	guest := nodetest.WithElections(nodetest.SingleConfig(t, "n2"))
	guest.PeerListen, guest.Cluster, guest.Join = nodetest.FreeAddr(t), "other", []string{mine.PeerListen}
	other := nodetest.Start(t, guest)
	testenv.Eventually(t, "the rejection", func() bool {
		code, body := other.Get("/readyz")
		return code == 503 && strings.Contains(body, "[-]member failed: not a member yet: join request sent to "+mine.PeerListen) && strings.Contains(body, "different cluster names")
	})
	if got := rows(host); len(got) != 1 {
		t.Errorf("members %v", got)
	}

	alone := nodetest.WithElections(nodetest.SingleConfig(t, "n3"))
	alone.PeerListen = nodetest.FreeAddr(t)
	third := nodetest.Start(t, alone)
	third.WaitReady()
	third.Stop()
	alone.Join = []string{mine.PeerListen}
	third = nodetest.Start(t, alone)
	if err := third.Wait(); err == nil || !strings.Contains(err.Error(), "an empty data directory and --join") {
		t.Errorf("Run returned %v, want an error that recommends an empty data directory", err)
	}
	if len(third.Config().NATSRoutes) > 0 || len(rows(host)) != 1 {
		t.Errorf("a member of another cluster was admitted: %v, routes %v", rows(host), third.Config().NATSRoutes)
	}
}

// A backup in many parts is consistent despite concurrent writes. A leader change between two parts
// restarts it.
func TestBackupInManyPartsIsConsistent(t *testing.T) {
	t.Parallel()
	nodes := nodetest.StartAll(t, nodetest.ClusterConfigs(t, 3))
	leader := nodetest.WaitLeader(nodes)
	nc, err := nats.Connect("nats://"+leader.Config().NATSListen, nats.Timeout(nodetest.RequestTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	const sessions = 300
	padding := strings.Repeat("x", 4000)
	open := func() {
		t.Helper()
		msg := nodetest.Request(t, nc, "coord.v1.default.session.open", `{"ttl":"3600s","metadata":{"padding":"`+padding+`"}}`)
		if msg.Header.Get("Nats-Service-Error") != "" {
			t.Fatalf("failed to open a session: %s", msg.Data)
		}
	}
	for range sessions {
		open()
	}
	path := filepath.Join(t.TempDir(), "backup.snap")
	var file []byte
	restarts, before := 0, term(nodes)
	for size, parts, moved := -1, 0, false; size < 0 || len(file) < size; {
		o := nodetest.Admin(leader, "snapshot.save", fmt.Sprintf(`{"snapshot":"mine","offset":%d}`, len(file)))
		if e, _ := o["error"].(map[string]any); e != nil {
			if e["code"] != "NOT_FOUND" || term(nodes) == before || len(file) == 0 {
				t.Fatalf("at %d: %v", len(file), e)
			}
			file, size, restarts = nil, -1, restarts+1
			continue
		}
		data, err := base64.StdEncoding.DecodeString(o["data"].(string))
		if err != nil {
			t.Fatal(err)
		}
		size, _ = strconv.Atoi(o["size"].(string))
		file = append(file, data...)
		open()
		if parts++; parts >= 2 && !moved && len(file) < size {
			nodetest.MakeLeader(nodetest.Without(nodes, nodetest.WaitLeader(nodes))[0])
			moved = true
		}
	}
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := datadir.Inspect(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if s.Sessions < sessions+2 || len(file) < sessions*4000 || restarts == 0 {
		t.Errorf("%d bytes with %d sessions, restarted %d times", len(file), s.Sessions, restarts)
	}
	// The leader that served the backup also has a local snapshot, and reports it.
	testenv.Eventually(t, "a node with a snapshot", func() bool {
		i := slices.IndexFunc(nodes, func(r *nodetest.Node) bool {
			return nodetest.Status(t, "nats://"+r.Config().NATSListen, r.Config().Name).GetSnapshotIndex() > 0 && r.Metrics().SnapshotBytes() > 0
		})
		leader = nodes[max(i, 0)]
		return i >= 0
	})
	_, metrics := leader.Get("/metrics")
	for _, want := range []string{`coordd_snapshot_save_duration_seconds_count [1-9]`, `coordd_snapshot_size_bytes [1-9]`, `coordd_log_entries [1-9]`} {
		if !regexp.MustCompile(`(?m)^` + want).MatchString(metrics) {
			t.Errorf("no %s in the metrics", want)
		}
	}
	st := nodetest.Status(t, "nats://"+leader.Config().NATSListen, leader.Config().Name)
	if st.GetSnapshotIndex() == 0 || st.GetSnapshotBytes() < sessions*4000 || st.GetLogEntries() == 0 || st.GetSnapshotAge() == nil {
		t.Errorf("status: snapshot %d, %d bytes, age %v, %d entries", st.GetSnapshotIndex(), st.GetSnapshotBytes(), st.GetSnapshotAge(), st.GetLogEntries())
	}
}

func TestClusterFormsAndTransfersLeadership(t *testing.T) {
	t.Parallel()
	nodes := nodetest.StartAll(t, nodetest.ClusterConfigs(t, 3))
	testenv.Eventually(t, "the leader to tolerate one failure", func() bool {
		_, body := nodetest.WaitLeader(nodes).Get("/metrics")
		return strings.Contains(body, "\ncoordd_is_leader 1\n") && strings.Contains(body, "\ncoordd_failure_tolerance 1\n") &&
			strings.Contains(body, `coordd_peer_sent_bytes_total{peer="n`)
	})
	testenv.Eventually(t, "the round trips to both others", func() bool {
		cfg := nodetest.WaitLeader(nodes).Config()
		st := nodetest.Status(t, "nats://"+cfg.NATSListen, cfg.Name)
		measured := 0
		for _, p := range st.GetPeers() {
			if p.GetRoundTrip().AsDuration() > 0 {
				measured++
			}
		}
		return measured == 2 && slices.IsSorted(st.GetActive()) && len(st.GetActive()) == 3
	})
	testenv.Eventually(t, "the broadcast time", func() bool {
		leader := nodetest.WaitLeader(nodes)
		for range 25 {
			leader.Get("/readyz") // starts a heartbeat round
		}
		_, body := leader.Get("/metrics")
		st := nodetest.Status(t, "nats://"+leader.Config().NATSListen, leader.Config().Name)
		return st.GetBroadcastP99().AsDuration() > 0 && !strings.Contains(body, "\ncoordd_heartbeat_broadcast_seconds_count 0\n")
	})
	var first *nodetest.Node
	for attempt := 1; ; attempt++ { // a transfer times out if the successor is starved
		first = nodetest.WaitLeader(nodes)
		first.Stop()
		if !strings.Contains(first.Log.String(), "leadership transfer failed") {
			break
		}
		if attempt == 3 {
			t.Fatalf("leadership was not transferred:\n%s", first.Log)
		}
		nodes = append(nodetest.Without(nodes, first), nodetest.StartAll(t, []config.Config{*first.Config()})...)
	}
	nodes = nodetest.Without(nodes, first)
	testenv.Eventually(t, "another leader", func() bool {
		_, body := nodetest.WaitLeader(nodes).Get("/metrics")
		return strings.Contains(body, "\ncoordd_is_leader 1\n")
	})

	// The last node is live but not ready.
	nodes[1].Stop()
	last := nodes[0]
	testenv.Eventually(t, "not ready without a quorum", func() bool {
		code, body := last.Get("/readyz")
		return code == 503 && strings.Contains(body, "[-]read failed")
	})
	if code, _ := last.Get("/livez"); code != 200 {
		t.Errorf("/livez without a quorum: %d", code)
	}
}

// TestUsersAcrossCluster connects users to each of three nodes, whose NATS servers forward the
// requests.
func TestUsersAcrossCluster(t *testing.T) {
	t.Parallel()
	checkUsers(t, nodetest.ClusterConfigs(t, 3), deniedPromptly)
}

// deniedPromptly is like denied, but also requires that the call returns long before the client's
// timeout.
func deniedPromptly(t *testing.T, what string, call func() error) {
	t.Helper()
	start := time.Now()
	denied(t, what, call)
	if took := time.Since(start); took > nodetest.RequestTimeout/2 {
		t.Errorf("%s was denied after %v", what, took)
	}
}

// A process that fails the TLS handshake may be the member, for example with a wrong certificate.
func TestReplaceRejectsMemberWithTLSFailure(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	nodes := nodetest.StartAll(t, cfgs)
	leader := nodetest.WaitLeader(nodes)
	gone := nodetest.Without(nodes, leader)[0]
	cfg := cfgs[slices.Index(nodes, gone)]
	gone.Stop()
	process, err := tcp.New(tcp.Config{Listen: cfg.Peer(cfg.Name).Address, Credentials: credentialstest.New(t, "coordd").Member(t, cfg.Name)})
	testenv.Must(t, err)
	transporttest.Start(t, process, transport.Identity{Member: config.MemberID(cfg.Cluster, cfg.Name), Name: cfg.Name})

	response := nodetest.Admin(leader, "member.replace", fmt.Sprintf(`{"name":%q}`, cfg.Name))
	if got := fmt.Sprint(response["error"]); !strings.Contains(got, "cannot determine whether member") {
		t.Fatalf("member.replace returned %v, want a rejection because the member's state is unknown", response)
	}
	response = nodetest.Admin(leader, "member.replace", fmt.Sprintf(`{"name":%q,"force":true}`, cfg.Name))
	if response["error"] != nil {
		t.Errorf("member.replace with force returned %v, want success", response)
	}
}
