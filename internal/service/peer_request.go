package service

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/raft"
)

// These peer requests extend those of package peers, whose kinds they must not reuse.
var (
	// activityRequest requests a member's recent activity.
	activityRequest = []byte{1, 'a'}
	// compactRequest makes a member compact its log.
	compactRequest = []byte{1, 'c'}
	// testWriteRequest makes a leader run a test write before it responds.
	testWriteRequest = []byte{1, 'w'}
	// backupRequest notifies a member that a client has stored a backup.
	backupRequest = []byte{1, 'b'}
	// defaultsRequest requests a member's changes of default namespaces, as JSON.
	// recordDefaultsRequest makes a leader collect and commit such changes.
	defaultsRequest, recordDefaultsRequest = []byte{1, 'd'}, []byte{1, 'D'}
)

// HandlePeerRequest serves a request from another member. Use it as the node's OnRequest.
func (s *Service) HandlePeerRequest(ctx context.Context, from raft.MemberID, body []byte) ([]byte, error) {
	switch string(body) {
	case string(peers.StatusRequest):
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
	case string(peers.FullStatusRequest):
		return document.Encode(s.statusWithin(peers.RequestTimeout/6), false) // a peer may relay it to `member can-stop`
	case string(testWriteRequest):
		if r := s.leadership.Load(); r != nil {
			r.progress.testWrite(ctx, from)
		}
		return nil, nil
	case string(activityRequest):
		return document.Encode(s.sm.activity.message(time.Now()), false)
	case string(peers.VersionRequest):
		return binary.AppendUvarint(nil, machine.CommandVersion), nil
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
	return s.HandleProbeRequest(ctx, body)
}
