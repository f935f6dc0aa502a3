//go:build integration

package daemon_test

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft"
)

// statefulSet is a set of nodes with the same --peers and --join.
type statefulSet struct {
	t     *testing.T
	cfgs  []config.Config
	nodes []*nodetest.Node
	id    raft.ClusterID
}

// startStatefulSet starts size nodes at once, of which --peers lists the first few. --join lists all
// nodes, after an address at which nothing listens.
func startStatefulSet(t *testing.T, listed, size int) *statefulSet {
	s := &statefulSet{t: t, cfgs: nodetest.ClusterConfigs(t, size), nodes: make([]*nodetest.Node, size)}
	all := s.cfgs[0].Peers
	join := []string{nodetest.FreeAddr(t)}
	for _, p := range all {
		join = append(join, p.Address)
	}
	for i := range s.cfgs {
		s.cfgs[i].Peers, s.cfgs[i].Join, s.cfgs[i].PeerListen = all[:listed], slices.Clone(join), all[i].Address
		s.start(i)
	}
	s.nodes[0].WaitReady()
	s.id = s.nodes[0].Raft().Status().ClusterID
	s.expectMembers()
	return s
}

func (s *statefulSet) start(i int) { s.nodes[i] = nodetest.Start(s.t, s.cfgs[i]) }

// wipe stops all the given nodes, and then starts them with empty data directories.
func (s *statefulSet) wipe(ordinals ...int) {
	for _, i := range ordinals {
		s.nodes[i].Stop()
	}
	for _, i := range ordinals {
		s.cfgs[i].DataDir = s.t.TempDir()
		s.start(i)
	}
}

// expectMembers waits until all nodes are ready members of the original cluster.
func (s *statefulSet) expectMembers() {
	s.t.Helper()
	for _, r := range s.nodes {
		r.WaitReady()
		if id := r.Raft().Status().ClusterID; id != s.id {
			s.t.Fatalf("%s is in cluster %s, want %s", r.Config().Name, id, s.id)
		}
	}
}

func TestPeersWithJoinReplacesAndRestartsMembers(t *testing.T) {
	t.Parallel()
	s := startStatefulSet(t, 3, 5)
	s.nodes[4].Stop()
	s.start(4)
	s.expectMembers()

	leader := nodetest.MakeLeader(s.nodes[3]) // unknown to a wiped node, because --peers omits n4
	s.wipe(0, 4)
	for _, i := range []int{0, 4} {
		name := s.cfgs[i].Name
		s.nodes[i].ExpectPage("/readyz?verbose", http.StatusServiceUnavailable, "coordd member replace "+name)
	}
	for _, i := range []int{0, 4} {
		id := config.MemberID(config.DefaultCluster, s.cfgs[i].Name)
		testenv.Eventually(t, "the replacement", func() bool {
			st := leader.Raft().Status()
			if m, _ := st.Active.Member(id); !m.Former.IsZero() {
				return true
			}
			nodetest.Admin(leader, "member.replace", fmt.Sprintf(`{"name":%q,"force":true}`, s.cfgs[i].Name))
			return false
		})
	}
	s.expectMembers()
}

func TestPeersWithJoinReadmitsRemovedMember(t *testing.T) {
	t.Parallel()
	s := startStatefulSet(t, 3, 4)
	nodetest.MakeLeader(s.nodes[3])
	removeMember(s.nodes, config.MemberID(config.DefaultCluster, "n1"))
	s.wipe(0)
	s.expectMembers()
}

func TestPeersWithJoinNeverBootstrapsSecondCluster(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		listed, size int
		wiped        []int
		advice       string
	}{
		"all three listed":       {3, 5, []int{0, 1, 2}, "coordd member recover"},
		"a majority of listed":   {3, 5, []int{0, 1}, "coordd member replace"},
		"the only listed member": {1, 3, []int{0}, "coordd member replace"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startStatefulSet(t, test.listed, test.size)
			s.wipe(test.wiped...)
			for _, i := range test.wiped {
				s.nodes[i].ExpectPage("/readyz?verbose", http.StatusServiceUnavailable, test.advice)
			}
			for _, i := range test.wiped {
				r := s.nodes[i]
				testenv.Eventually(t, "the node to find the cluster", func() bool { return strings.Contains(r.Log.String(), "cluster already exists") })
				// A blank member cannot vote or campaign.
				if st := r.Raft().Status(); !st.Blank || st.Last > 0 {
					t.Errorf("%s may bootstrap: %+v", st.Name, st)
				}
			}
		})
	}
}

// A listener that never accepts behaves like a paused member: the kernel completes the connection.
func TestPeersWithJoinWaitsForSilentAddress(t *testing.T) {
	t.Parallel()
	paused, err := net.Listen("tcp", nodetest.FreeAddr(t))
	testenv.Must(t, err)
	defer paused.Close()
	cfg := nodetest.ClusterConfigs(t, 1)[0]
	cfg.Join = []string{paused.Addr().String()}
	r := nodetest.Start(t, cfg)
	r.ExpectPage("/readyz?verbose", http.StatusServiceUnavailable, "accepts connections but does not respond")
	if st := r.Raft().Status(); st.Last > 0 {
		t.Fatalf("the node bootstrapped: %+v", st)
	}
	paused.Close()
	r.WaitReady()
}
