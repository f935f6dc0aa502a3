package peers

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/transport"
)

// n1 checks its link to n3, and n2 leads.
func TestCheckLinks(t *testing.T) {
	t.Parallel()
	const pass = "<nil>"
	for name, test := range map[string]struct {
		silent, closed, learner bool // n3, as the leader sees it
		status                  *coorddv1.NodeStatus
		err                     error
		want                    string
	}{
		"connected":         {status: &coorddv1.NodeStatus{Links: []*coorddv1.PeerLink{{Name: "n1", Connected: true}}, NatsRoutes: []string{"n1", "n2"}}, want: pass},
		"stale address":     {status: &coorddv1.NodeStatus{Links: []*coorddv1.PeerLink{{Name: "n1", Address: "n1:8410", Error: "refused"}}}, want: "cannot reach this node at n1:8410: refused"},
		"missing route":     {status: &coorddv1.NodeStatus{NatsRoutes: []string{"n2"}}, want: "no NATS route"},
		"without any route": {status: &coorddv1.NodeStatus{}, want: pass},
		"unreachable":       {err: context.DeadlineExceeded, want: "n3 is running, but this node cannot reach it"},
		"frozen":            {silent: true, err: context.DeadlineExceeded, want: pass},
		"just stopped":      {closed: true, err: context.DeadlineExceeded, want: pass},
		"learner":           {learner: true, err: context.DeadlineExceeded, want: pass},
		"release 0.1.0":     {err: &transport.RemoteError{Text: "unknown request"}, want: pass},
	} {
		request := func(_ context.Context, id raft.MemberID, _ []byte) ([]byte, error) {
			switch {
			case id == 2:
				return proto.Marshal(&coorddv1.NodeStatus{
					Peers: []*coorddv1.PeerStatus{{Name: "n1", Connected: true}, {Name: "n3", Connected: !test.silent}},
					Links: []*coorddv1.PeerLink{{Name: "n3", Connected: !test.closed}},
				})
			case test.err != nil:
				return nil, test.err
			}
			return proto.Marshal(test.status)
		}
		m := &Monitor{cfg: Config{Name: "n1", RequestPeer: request}}
		st := &node.Status{ID: 1, Leader: 2}
		st.Active.Members = []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}, {ID: 3, Name: "n3", Learner: test.learner}}
		if got := fmt.Sprint(m.CheckLinks(t.Context(), st)); !strings.Contains(got, test.want) {
			t.Errorf("%s: CheckLinks = %s, want %s", name, got, test.want)
		}
	}
}
