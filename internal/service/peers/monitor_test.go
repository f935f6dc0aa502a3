package peers

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

var n2, n3 = raft.Member{ID: 2, Name: "n2"}, raft.Member{ID: 3, Name: "n3"}

// fakeNode is a node without cluster time.
type fakeNode struct{ status node.Status }

func (f *fakeNode) Status() node.Status      { return f.status }
func (*fakeNode) ClusterTime() (int64, bool) { return 0, false }
func (*fakeNode) ClusterVersion() uint32     { return version.V060 }

// offlineMonitor returns a Monitor of n1 with no NATS connection, for use in virtual time.
func offlineMonitor(t *testing.T, others ...raft.Member) *Monitor {
	t.Helper()
	st := node.Status{ID: 1, Leader: 1, ClusterID: raft.ClusterID{1}}
	st.Active.Members = append(others, raft.Member{ID: 1, Name: "n1"})
	nc := new(Conn)
	nc.Store(new(nats.Conn))
	m, err := New(t.Context(), Config{
		Node: &fakeNode{st}, Name: "n1", NATSLost: 2 * time.Second, Logger: hclog.NewNullLogger(),
		Conn: nc, InternalConn: nc, RecordCommits: func(time.Time, []string) {}, OnMute: func() {},
	})
	if err != nil {
		t.Fatalf("New failed: %v", err)
	}
	return m
}

// connect starts a NATS server, and returns a connection to it.
func connect(t *testing.T) *nats.Conn {
	t.Helper()
	srv, err := natsserver.Start(natsserver.Config{Name: "n1", ClusterName: "test", Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatalf("natsserver.Start failed: %v", err)
	}
	t.Cleanup(func() { _ = srv.Stop(t.Context()) }) // the ended context skips the lame-duck period
	nc, err := srv.Connect(natsserver.ConnOptions{Name: "n1"})
	if err != nil {
		t.Fatalf("Connect failed: %v", err)
	}
	t.Cleanup(nc.Close)
	return nc
}

func encode(t *testing.T, message proto.Message) []byte {
	t.Helper()
	body, err := proto.Marshal(message)
	if err != nil {
		t.Fatalf("Marshal failed: %v", err)
	}
	return body
}

func TestLeaderContactOutlastsTheLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := offlineMonitor(t, n2)
		st := &m.cfg.Node.(*fakeNode).status
		st.LeaderContact = time.Millisecond
		for i, step := range []struct {
			leader raft.MemberID
			age    time.Duration
			ok     bool
		}{{0, time.Second, false}, {2, time.Millisecond, true}, {0, time.Second + time.Millisecond, true}} {
			st.Leader = step.leader
			time.Sleep(time.Second)
			if age, ok := m.LeaderContact(); age != step.age || ok != step.ok {
				t.Errorf("step %d: LeaderContact returned %v, %v, want %v, %v", i, age, ok, step.age, step.ok)
			}
		}
	})
}
