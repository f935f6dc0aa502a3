package peers

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// Release 0.4.0 rejects the request for the full status, and 0.1.0 rejects both peer requests.
func TestMemberStatusFallsBackForReleasedMembers(t *testing.T) {
	t.Parallel()
	nc := connect(t)
	overNATS := encode(t, &coorddv1.NodeStatus{Name: "over NATS"})
	if _, err := nc.Subscribe(subjects.Node("n2", "status"), func(msg *nats.Msg) { _ = msg.Respond(overNATS) }); err != nil {
		t.Fatalf("Subscribe failed: %v", err)
	}
	for release, want := range map[string]string{"0.4.0": "from peer", "0.1.0": "over NATS"} {
		m := offlineMonitor(t, n2)
		m.cfg.InternalConn.Store(nc)
		m.cfg.RequestPeer = func(_ context.Context, _ raft.MemberID, request []byte) ([]byte, error) {
			if release == "0.4.0" && slices.Equal(request, StatusRequest) {
				return proto.Marshal(&coorddv1.NodeStatus{Name: "from peer"})
			}
			return nil, &transport.RemoteError{Text: "unknown request"}
		}
		testenv.Eventually(t, "the status of a member of release "+release, func() bool {
			status, err := m.memberStatus(t.Context(), &n2)
			return err == nil && status.GetName() == want
		})
	}
}

func TestHealthDoesNotWaitForASilentMember(t *testing.T) {
	t.Parallel()
	m := offlineMonitor(t, n2)
	previous := &health.Cluster{State: health.Healthy}
	m.lastSurvey.Store(&surveyResult{at: time.Now(), cluster: previous})
	m.surveys.DoChan("", func() (any, error) { // a survey that outlasts the test
		<-t.Context().Done()
		return previous, nil
	})
	if got := m.Health(); got != previous {
		t.Errorf("Health during a slow survey returned %v, want the previous result", got)
	}
}
