package peers

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/pkg/raft"
)

// RequestTimeout is the timeout of a request to one peer.
const RequestTimeout = 300 * time.Millisecond

// Members send each other requests over the Raft transport rather than NATS. A request consists of
// a version and a kind. Older nodes reject requests that they do not recognize. Package service
// defines further kinds in peer_request.go.
var (
	// HealthRequest requests a member's NATS connectivity, and whether the member has caught up.
	HealthRequest = []byte{1, 'h'}
	// StatusRequest requests the fields of a member's status that all releases know.
	StatusRequest = []byte{1, 's'}
	// FullStatusRequest requests the status with the fields that StatusRequest omits.
	FullStatusRequest = []byte{1, 'S'}
	// VersionRequest requests the highest command version of a member's program, as a varint.
	VersionRequest = []byte{1, 'v'}
	// probeLinksRequest makes a member probe its connections before it responds.
	probeLinksRequest = []byte{1, 'l'}
	// hashesRequest requests a member's statehash.Records.
	hashesRequest = []byte{1, 'H'}
	// heardRequest requests whether a member has ever received a response to a probe of another member.
	heardRequest = []byte{1, 'p'}
)

// HandleProbeRequest serves the peer requests that concern the Monitor, and rejects all others.
func (m *Monitor) HandleProbeRequest(ctx context.Context, body []byte) ([]byte, error) {
	switch string(body) {
	case string(HealthRequest):
		health := &coorddv1.ProbeReply{Name: m.cfg.Name, Healthy: m.NATSHealthy()}
		if st := m.cfg.Node.Status(); !st.Ready || st.Recovering {
			health.CatchingUp = new(true)
		}
		return document.Encode(health, false)
	case string(heardRequest):
		return document.Encode(&coorddv1.ProbeReply{Healthy: m.heard.Load()}, false)
	case string(probeLinksRequest):
		m.probeLinks(ctx)
		return nil, nil
	case string(hashesRequest):
		return m.knownHashes().Encode()
	}
	return nil, fmt.Errorf("service: %s received an unknown peer request (%d bytes)", m.cfg.Name, len(body))
}

// QueryPeer sends a request to a member and reports whether it got a valid response.
func (m *Monitor) QueryPeer(ctx context.Context, id raft.MemberID, request []byte, response proto.Message) bool {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	body, err := m.cfg.RequestPeer(ctx, id, request)
	// Tolerates unknown fields from newer members.
	return err == nil && proto.Unmarshal(body, response) == nil
}

// Parallel calls f for all items concurrently, and waits for the calls to return.
func Parallel[T any](items []T, f func(i int, item T)) {
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() { f(i, item) })
	}
	calls.Wait()
}
