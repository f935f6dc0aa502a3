package service

import (
	"context"
	"errors"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

func init() {
	bindAdmin(verb.MemberList, changeTimeout, hasMembers, runMemberList)
	bindAdmin(verb.MemberState, changeTimeout, hasMembers, runMemberState)
	bindAdmin(verb.MemberAdd, changeTimeout+longestChangeWait, hasMembers, runMemberAdd)
	bindAdmin(verb.MemberRemove, changeTimeout, hasMembers, runMemberRemove)
	bindAdmin(verb.MemberReplace, changeTimeout+longestChangeWait, hasMembers, runMemberReplace)
	bindAdmin(verb.MemberPromote, changeTimeout+longestChangeWait, hasMembers, runMemberPromote)
	bindAdmin(verb.MemberStandby, changeTimeout, hasMembers, runMemberStandby)
}

func hasMembers(c *Config) bool { return c.Members != nil }

// longestChangeWait limits how long a response may wait for a learner to become a voter.
const longestChangeWait = time.Minute

// Members changes the cluster's membership. *node.Node implements it.
type Members interface {
	AddMember(ctx context.Context, m raft.Member, o node.AddOptions) error
	RemoveMember(ctx context.Context, id raft.MemberID) error
	ReplaceMember(ctx context.Context, id raft.MemberID, address string) error
	PromoteMember(ctx context.Context, id raft.MemberID) error
	SetMemberStandby(ctx context.Context, id raft.MemberID, on bool) error
	// Answers reports whether a member is reachable and its incarnation matches the recorded one.
	Answers(ctx context.Context, id raft.MemberID) bool
}

var _ Members = (*node.Node)(nil)

// memberNamePattern matches valid member names, which must be usable as subject tokens and list
// items.
var memberNamePattern = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

func memberRole(m *raft.Member) string {
	switch {
	case m.Learner:
		return "learner"
	case m.Standby:
		return "standby"
	}
	return "voter"
}

// memberNamed looks up a member in the current configuration.
func (s *Service) memberNamed(name string) (raft.Member, *coorddv1.Error) {
	st := s.node.Status()
	members := effectiveConfig(&st).Members
	if i := slices.IndexFunc(members, func(m raft.Member) bool { return m.Name == name }); i >= 0 {
		return members[i], nil
	}
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return raft.Member{}, handler.Errorf(coorddv1.CodeNotFound, "member %s not found; the members are %s",
		document.Quote(name), strings.Join(names, ", "))
}

// member describes a member from this node's point of view.
func (s *Service) member(st *node.Status, m *raft.Member) *coorddv1.Member {
	out := &coorddv1.Member{
		Name:      m.Name,
		Id:        m.ID.String(),
		Address:   m.Address,
		Role:      memberRole(m),
		Leader:    m.ID == st.Leader,
		Reachable: m.ID == st.ID,
		Metadata:  m.Metadata,
	}
	for i := range st.Peers {
		if st.Peers[i].ID == m.ID {
			out.Reachable = s.inContact(&st.Peers[i])
		}
	}
	return out
}

func (s *Service) inContact(p *node.PeerStatus) bool {
	return p.LastContact >= 0 && p.LastContact < contactLimit*s.cfg.ElectionTimeoutMax
}

// members lists the current configuration, sorted by name.
func (s *Service) members(st *node.Status) (out []*coorddv1.Member) {
	members := effectiveConfig(st).Members
	for i := range members {
		out = append(out, s.member(st, &members[i]))
	}
	slices.SortFunc(out, func(a, b *coorddv1.Member) int { return strings.Compare(a.Name, b.Name) })
	return out
}

func runMemberList(ctx context.Context, r *leadership, _ *coorddv1.MemberListRequest) (proto.Message, *coorddv1.Error) {
	s := r.s
	proven := make(chan error, 1)
	s.node.SubmitRead(func(_ uint64, err error) { proven <- err })
	select {
	case err := <-proven:
		if err != nil {
			return nil, s.adminError("list members", err)
		}
	case <-ctx.Done():
		return nil, nil
	}
	st := s.node.Status()
	return &coorddv1.MemberListReply{Index: st.Applied, Members: s.members(&st)}, nil
}

// memberReply builds the response to a membership change: the member's new state, or the reason
// that the change failed.
func (s *Service) memberReply(operation, name string, err error) (proto.Message, *coorddv1.Error) {
	if err != nil {
		return nil, s.adminError(operation+" "+document.Quote(name), err)
	}
	st := s.node.Status()
	for _, m := range effectiveConfig(&st).Members {
		if m.Name == name {
			return &coorddv1.MemberReply{Index: st.Commit, Member: s.member(&st, &m)}, nil
		}
	}
	// The member was removed or leadership was lost in the meantime. The client learns the outcome
	// when it retries.
	return nil, nil
}

// await polls until the committed configuration satisfies done. It reports false if ctx ends first.
func (s *Service) await(ctx context.Context, done func(*raft.Configuration) bool) bool {
	poll := time.NewTicker(changePollInterval)
	defer poll.Stop()
	for {
		if st := s.node.Status(); st.Proposed == nil && done(&st.Active) {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-poll.C:
		}
	}
}

// runLongChange runs a membership change that completes when a learner is promoted to voter.
// Promotion may take a long time, and never happens if the learner is down. begun reports whether
// the member's committed record shows that the change has started. From then on, runLongChange
// blocks for at most wait, and the current or a later leader finishes the change in the background.
func (s *Service) runLongChange(
	ctx context.Context, id raft.MemberID, wait time.Duration, begun func(*raft.Member) bool,
	change func(context.Context) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	s.wg.Go(func() { ended <- change(ctx) })
	committed := make(chan struct{})
	s.wg.Go(func() {
		bound, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		if s.await(bound, func(c *raft.Configuration) bool { m, ok := c.Member(id); return ok && begun(&m) }) {
			close(committed)
		}
	})
	select {
	case err := <-ended:
		return err
	case <-committed:
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	select {
	case err := <-ended:
		if errors.Is(err, raft.ErrNoMember) || errors.Is(err, node.ErrNotCaughtUp) {
			return err
		}
	case <-timeout.C:
	case <-ctx.Done():
	}
	return nil
}

func isLearner(m *raft.Member) bool { return m.Learner }

// waitOf validates the wait field of a membership request.
func waitOf(d *durationpb.Duration) (time.Duration, *coorddv1.Error) {
	wait, bad := handler.Duration("wait", d, 0)
	if bad == nil && (wait < 0 || wait > longestChangeWait) {
		bad = handler.BadRequest("invalid wait %v: must be between 0s and %v", wait, longestChangeWait)
	}
	return wait, bad
}

// checkMemberAddress validates a host:port address.
func checkMemberAddress(address string) *coorddv1.Error {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || strings.ContainsAny(host, " \t\r\n/") {
		return handler.BadRequest("invalid address %s: must be host:port", document.Quote(address))
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return handler.BadRequest("invalid address %s: port must be between 1 and 65535", document.Quote(address))
	}
	return nil
}

// checkAddressUnused rejects an address that another member uses.
func (s *Service) checkAddressUnused(name, address string) *coorddv1.Error {
	st := s.node.Status()
	for _, m := range effectiveConfig(&st).Members {
		if m.Address == address && m.Name != name {
			return handler.Errorf(coorddv1.CodeMemberExists, "member %s already uses address %s",
				document.Quote(m.Name), document.Quote(address))
		}
	}
	return nil
}

func runMemberAdd(ctx context.Context, r *leadership, m *coorddv1.MemberAddRequest) (proto.Message, *coorddv1.Error) {
	s := r.s
	wait, bad := waitOf(m.Wait)
	if bad == nil && !memberNamePattern.MatchString(m.Name) {
		bad = handler.BadRequest("invalid name %s: must be 1 to 64 characters from A-Za-z0-9_-", document.Quote(m.Name))
	}
	if bad == nil {
		bad = checkMemberAddress(m.Address)
	}
	if bad == nil {
		bad = handler.CheckMetadata(m.Metadata)
	}
	if bad == nil {
		if old, none := s.memberNamed(m.Name); none == nil {
			return nil, handler.Errorf(coorddv1.CodeMemberExists,
				"member %s already exists as a %s at %s; use member.replace to give it a new data directory",
				document.Quote(m.Name), memberRole(&old), old.Address)
		}
		bad = s.checkAddressUnused(m.Name, m.Address)
	}
	if bad != nil {
		return nil, bad
	}
	id := s.cfg.MemberID(m.Name)
	added := raft.Member{ID: id, Name: m.Name, Address: m.Address, Metadata: m.Metadata}
	err := s.runLongChange(ctx, id, wait, isLearner, func(ctx context.Context) error {
		return s.cfg.Members.AddMember(ctx, added, node.AddOptions{Learner: m.Learner})
	})
	return s.memberReply("add", m.Name, err)
}

func runMemberRemove(ctx context.Context, r *leadership, m *coorddv1.MemberRequest) (proto.Message, *coorddv1.Error) {
	s := r.s
	old, bad := s.memberNamed(m.Name)
	if bad != nil {
		return nil, bad
	}
	if bad := s.checkRemovable(ctx, "remove", &old); ctx.Err() != nil {
		return s.memberReply("remove", m.Name, ctx.Err())
	} else if bad != nil {
		return nil, bad
	}
	st := s.node.Status()
	before := s.member(&st, &old)
	remove := func() error { return s.cfg.Members.RemoveMember(ctx, old.ID) }
	var err error
	if old.ID == st.ID {
		err = r.stepDown(ctx, remove)
	} else {
		err = remove()
	}
	if err != nil {
		return nil, s.adminError("remove "+document.Quote(m.Name), err)
	}
	return &coorddv1.MemberReply{Index: s.node.Status().Commit, Member: before}, nil
}

func runMemberReplace(
	ctx context.Context, r *leadership, m *coorddv1.MemberReplaceRequest,
) (proto.Message, *coorddv1.Error) {
	s := r.s
	wait, bad := waitOf(m.Wait)
	var old raft.Member
	if bad == nil {
		old, bad = s.memberNamed(m.Name)
	}
	if bad == nil && m.Address != "" {
		bad = checkMemberAddress(m.Address)
		if bad == nil {
			bad = s.checkAddressUnused(m.Name, m.Address)
		}
	}
	if bad == nil && old.ID == s.node.Status().ID {
		bad = handler.BadRequest(
			"cannot replace member %s while it is the leader; stop it or transfer leadership first",
			document.Quote(m.Name))
	}
	if bad != nil {
		return nil, bad
	}
	// Do not replace a running member unless forced. Otherwise a host configured with the member's
	// name by mistake would displace the healthy member, and a retry of this request would discard
	// the replacement data directory.
	replaced := old.Learner && old.Promote && (m.Address == "" || m.Address == old.Address)
	if !m.Force {
		if replaced && old.Incarnation.IsZero() {
			return runMemberPromote(ctx, r, &coorddv1.MemberRequest{Name: m.Name, Wait: m.Wait})
		}
		switch running, err := s.probeMember(ctx, &old); {
		case running && replaced:
			return runMemberPromote(ctx, r, &coorddv1.MemberRequest{Name: m.Name, Wait: m.Wait})
		case running:
			e := handler.Errorf(coorddv1.CodeMemberExists,
				"member %s is still running at %s with its current data directory; to replace it, "+
					"stop it first or use force", document.Quote(m.Name), old.Address)
			e.Details.Holder = old.Address
			return nil, e
		case ctx.Err() != nil: // an interrupted probe has no result
			return s.memberReply("replace", m.Name, ctx.Err())
		case err != nil:
			return nil, handler.Errorf(coorddv1.CodeMemberExists,
				"cannot determine whether member %s is still running: %v; "+
					"fix that error, or use force if its data directory is lost", document.Quote(m.Name), err)
		}
	}
	if bad := s.checkRemovable(ctx, "replace", &old); ctx.Err() != nil {
		return s.memberReply("replace", m.Name, ctx.Err())
	} else if bad != nil {
		return nil, bad
	}
	begun := func(now *raft.Member) bool {
		return now.Learner && (now.Incarnation != old.Incarnation || old.Incarnation.IsZero()) &&
			(m.Address == "" || now.Address == m.Address)
	}
	err := s.runLongChange(ctx, old.ID, wait, begun, func(ctx context.Context) error {
		return s.cfg.Members.ReplaceMember(ctx, old.ID, m.Address)
	})
	return s.memberReply("replace", m.Name, err)
}

// probeMember reports whether a member responds. Otherwise, err is any failure that would hide a
// running member.
func (s *Service) probeMember(ctx context.Context, m *raft.Member) (running bool, err error) {
	var check sync.WaitGroup
	if s.cfg.CheckPeerAddress != nil {
		check.Go(func() { err = s.cfg.CheckPeerAddress(ctx, m.Address) })
	}
	running = s.cfg.Members.Answers(ctx, m.ID)
	check.Wait()
	return running, err
}

func runMemberPromote(ctx context.Context, r *leadership, m *coorddv1.MemberRequest) (proto.Message, *coorddv1.Error) {
	s := r.s
	wait, bad := waitOf(m.Wait)
	var old raft.Member
	if bad == nil {
		old, bad = s.memberNamed(m.Name)
	}
	if bad != nil {
		return nil, bad
	}
	if !old.Learner {
		return s.memberReply("", m.Name, nil) // already promoted by an earlier attempt
	}
	begun := func(now *raft.Member) bool { return now.Learner && now.Promote }
	err := s.runLongChange(ctx, old.ID, wait, begun, func(ctx context.Context) error {
		return s.cfg.Members.PromoteMember(ctx, old.ID)
	})
	if errors.Is(err, raft.ErrMemberExists) { // already a voter
		err = nil
	}
	return s.memberReply("promote", m.Name, err)
}

func runMemberStandby(
	ctx context.Context, r *leadership, m *coorddv1.MemberStandbyRequest,
) (proto.Message, *coorddv1.Error) {
	s := r.s
	old, bad := s.memberNamed(m.Name)
	if bad != nil {
		return nil, bad
	}
	if old.Standby != m.Off {
		return s.memberReply("", m.Name, nil) // already in the requested state
	}
	st := s.node.Status()
	otherCanLead := func(o raft.Member) bool { return o.ID != old.ID && !o.Learner && !o.Standby }
	if !m.Off && !slices.ContainsFunc(effectiveConfig(&st).Members, otherCanLead) {
		return nil, handler.BadRequest("cannot make %s a standby: no other member could become leader",
			document.Quote(m.Name))
	}
	if !m.Off && old.ID == st.ID {
		return s.memberReply("standby", m.Name, r.becomeStandby(ctx, st.ID))
	}
	return s.memberReply("standby", m.Name, s.cfg.Members.SetMemberStandby(ctx, old.ID, !m.Off))
}

// becomeStandby makes the leader a standby, which ends its leadership. A failed transfer is not an
// error, because the node retries the transfer.
func (r *leadership) becomeStandby(ctx context.Context, self raft.MemberID) error {
	committed := false
	err := r.stepDown(ctx, func() error {
		if err := r.s.cfg.Members.SetMemberStandby(ctx, self, true); err != nil {
			return err
		}
		committed = true
		return r.s.node.TransferLeadership(ctx, 0)
	})
	if committed {
		return nil
	}
	return err
}
