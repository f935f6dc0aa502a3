package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

func init() {
	bindAdmin(verb.SnapshotCompact, saveTimeout, func(c *Config) bool { return c.Compact != nil }, runSnapshotCompact)
}

// runSnapshotCompact compacts the log of one member or of all members. A failure of one member does
// not stop the others.
func runSnapshotCompact(
	ctx context.Context, r *leadership, m *coorddv1.SnapshotCompactRequest,
) (proto.Message, *coorddv1.Error) {
	s, st := r.s, r.s.node.Status()
	members := slices.SortedFunc(slices.Values(peers.EffectiveConfig(&st).Members), func(a, b raft.Member) int {
		return strings.Compare(a.Name, b.Name)
	})
	if m.Member != "" {
		one, bad := s.memberNamed(m.Member)
		if bad != nil {
			return nil, bad
		}
		members = []raft.Member{one}
	}
	logs, errs := make([]*coorddv1.CompactedLog, len(members)), make([]error, len(members))
	peers.Parallel(members, func(i int, m raft.Member) { logs[i], errs[i] = s.compactMember(ctx, &st, &m) })
	if s.ctx.Err() != nil {
		return nil, nil // the client retries at the next leader
	}
	var problems, compacted []string
	for i, err := range errs {
		if err != nil {
			problems = append(problems, members[i].Name+": "+document.SingleLine(err.Error()))
		} else {
			compacted = append(compacted, members[i].Name)
		}
	}
	if len(problems) == 0 {
		return &coorddv1.SnapshotCompactReply{Index: st.Commit, Logs: logs}, nil
	}
	if len(compacted) > 0 {
		problems = append(problems, "succeeded on "+strings.Join(compacted, ", "))
	}
	return nil, handler.Errorf(coorddv1.CodeBusy, "compaction failed on %s", strings.Join(problems, "; "))
}

// compactMember compacts the log of m, which may be this node.
func (s *Service) compactMember(ctx context.Context, st *node.Status, m *raft.Member) (*coorddv1.CompactedLog, error) {
	if m.ID == st.ID {
		return s.compactLog(ctx)
	}
	if s.cfg.RequestPeer == nil || !s.member(st, m).Reachable {
		return nil, errors.New("member is unreachable")
	}
	body, err := s.cfg.RequestPeer(ctx, m.ID, compactRequest)
	if err != nil {
		return nil, err
	}
	log := new(coorddv1.CompactedLog)
	if err := proto.Unmarshal(body, log); err != nil {
		return nil, fmt.Errorf("invalid response: %w", err)
	}
	return log, nil
}

// compactLog takes a snapshot on this node and compacts its log.
func (s *Service) compactLog(ctx context.Context) (*coorddv1.CompactedLog, error) {
	first := s.node.Status().First
	if err := s.cfg.Compact(ctx); err != nil {
		return nil, err
	}
	st := s.node.Status()
	log := &coorddv1.CompactedLog{Name: s.cfg.Name, RemovedEntries: st.First - first, LogEntries: logEntries(&st)}
	if st.Snapshot != nil {
		log.SnapshotIndex = st.Snapshot.Index
	}
	return log, nil
}
