package service

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/pkg/raft"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// peerRequestTimeout is the timeout of a request to one peer.
const peerRequestTimeout = 300 * time.Millisecond

// Members send each other requests over the Raft transport rather than NATS: for health (NATS
// connectivity and whether the member has caught up), for status, for recent activity and for a
// compaction. A request consists of a version and a kind. Older nodes reject requests that they do
// not recognize.
var (
	healthRequest   = []byte{1, 'h'}
	statusRequest   = []byte{1, 's'}
	activityRequest = []byte{1, 'a'}
	compactRequest  = []byte{1, 'c'}
)

// fullStatusRequest requests the status with the fields that statusRequest omits.
var fullStatusRequest = []byte{1, 'S'}

// testWriteRequest makes a leader run a test write before it responds.
var testWriteRequest = []byte{1, 'w'}

// probeLinksRequest makes a member probe its connections before it responds.
var probeLinksRequest = []byte{1, 'l'}

// backupRequest notifies a member that a client has stored a backup.
var backupRequest = []byte{1, 'b'}

// versionRequest requests the highest command version of a member's program, as a varint.
var versionRequest = []byte{1, 'v'}

// hashesRequest requests a member's statehash.Records.
var hashesRequest = []byte{1, 'H'}

// defaultsRequest requests a member's changes of default namespaces, as JSON. recordDefaultsRequest
// makes a leader collect and commit such changes.
var defaultsRequest, recordDefaultsRequest = []byte{1, 'd'}, []byte{1, 'D'}

// heardRequest asks whether a member has ever received a response to a probe of another member.
var heardRequest = []byte{1, 'p'}

// HandlePeerRequest serves a request from another member. Use it as the node's OnRequest.
func (s *Service) HandlePeerRequest(ctx context.Context, from raft.MemberID, body []byte) ([]byte, error) {
	switch string(body) {
	case string(healthRequest):
		health := &coorddv1.ProbeReply{Name: s.cfg.Name, Healthy: s.prober.healthy()}
		if st := s.node.Status(); !st.Ready || st.Recovering {
			health.CatchingUp = proto.Bool(true)
		}
		return document.Encode(health, false)
	case string(heardRequest):
		return document.Encode(&coorddv1.ProbeReply{Healthy: s.prober.heard.Load()}, false)
	case string(statusRequest):
		st := s.basicStatus()
		// This response carries only the top-level fields that all released nodes know. The
		// exception is Stopping, with which an old member regards this node as down a little early.
		st.BroadcastP99 = nil
		st.CommitStall = nil
		st.Tls = nil
		st.Upgrade = nil
		st.Replica = nil
		st.Behind = nil
		st.DiskFreeUnknown = nil
		st.UnusableFiles = nil
		st.LoginWarnings = nil
		// The leader compares this clock with the one that stamps its entries.
		st.WallClock = timestamppb.New(s.cfg.WallClock())
		return document.Encode(st, false)
	case string(fullStatusRequest):
		return document.Encode(s.statusWithin(peerRequestTimeout/6), false) // a peer may relay it to `member can-stop`
	case string(testWriteRequest):
		if r := s.leadership.Load(); r != nil {
			r.progress.testWrite(ctx, from)
		}
		return nil, nil
	case string(probeLinksRequest):
		s.probeLinks(ctx)
		return nil, nil
	case string(activityRequest):
		return document.Encode(s.sm.activity.message(time.Now()), false)
	case string(versionRequest):
		return binary.AppendUvarint(nil, machine.CommandVersion), nil
	case string(hashesRequest):
		return s.replicas.report().Encode()
	case string(defaultsRequest):
		return json.Marshal(s.defaultChanges())
	case string(recordDefaultsRequest):
		return nil, s.recordDefaults(ctx)
	case string(backupRequest):
		s.recordBackup()
		return nil, nil
	case string(compactRequest):
		if s.cfg.Compact == nil {
			break
		}
		log, err := s.compactLog(ctx)
		if err != nil {
			return nil, err
		}
		return document.Encode(log, false)
	}
	return nil, fmt.Errorf("service: %s received an unknown peer request (%d bytes)", s.cfg.Name, len(body))
}

// requestPeer sends a request to a member and reports whether it got a valid response.
func (s *Service) requestPeer(ctx context.Context, id raft.MemberID, request []byte, response proto.Message) bool {
	if s.cfg.RequestPeer == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, peerRequestTimeout)
	defer cancel()
	body, err := s.cfg.RequestPeer(ctx, id, request)
	// Tolerates unknown fields from newer members.
	return err == nil && proto.Unmarshal(body, response) == nil
}
