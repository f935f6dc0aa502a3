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
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

func init() {
	bindAdmin(verb.MemberList, changeTimeout, hasMembers, runMemberList)
	bindAdmin(verb.MemberState, changeTimeout, hasMembers, runMemberState)
	bindChange(verb.MemberAdd, changeTimeout+longestChangeWait, runMemberAdd)
	bindChange(verb.MemberRemove, changeTimeout, runMemberRemove)
	bindChange(verb.MemberReplace, changeTimeout+longestChangeWait, runMemberReplace)
	bindChange(verb.MemberPromote, changeTimeout+longestChangeWait, runMemberPromote)
	bindChange(verb.MemberStandby, changeTimeout, runMemberStandby)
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

// memberNamed looks up a member in the committed configuration.
func (s *Service) memberNamed(name string) (raft.Member, *coorddv1.Error) {
	st := s.node.Status()
	return memberIn(&st.Active, name)
}

func memberIn(c *raft.Configuration, name string) (raft.Member, *coorddv1.Error) {
	if i := slices.IndexFunc(c.Members, func(m raft.Member) bool { return m.Name == name }); i >= 0 {
		return c.Members[i], nil
	}
	return raft.Member{}, handler.Errorf(coorddv1.CodeNotFound, "member %s not found; the members are %s",
		document.Quote(name), strings.Join(peers.MemberNames(c), ", "))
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
	if p, tracked := peerOf(st, m.ID); tracked {
		out.Reachable = s.inContact(&p)
	}
	return out
}

func (s *Service) inContact(p *node.PeerStatus) bool {
	return p.LastContact >= 0 && p.LastContact < contactLimit*s.cfg.ElectionTimeoutMax
}

// heardFrom reports whether a peer is known to have responded to this leader. A new leader counts
// the time since last contact from its election, so inContact is briefly true for a dead member.
func heardFrom(p *node.PeerStatus) bool { return p.Match > 0 || p.SnapshotSent > 0 }

// peerOf returns the leader's view of a member. The leader stops tracking a member before the
// removal of that member commits.
func peerOf(st *node.Status, id raft.MemberID) (p node.PeerStatus, tracked bool) {
	if i := slices.IndexFunc(st.Peers, func(p node.PeerStatus) bool { return p.ID == id }); i >= 0 {
		return st.Peers[i], true
	}
	return p, false
}

// probedMember is like member, but probes a member whose reachability the leader does not know.
func (s *Service) probedMember(ctx context.Context, st *node.Status, m *raft.Member) *coorddv1.Member {
	out := s.member(st, m)
	p, tracked := peerOf(st, m.ID)
	if m.ID != st.ID && (!tracked || out.Reachable && !heardFrom(&p)) {
		ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
		defer cancel()
		out.Reachable = s.cfg.Members.Answers(ctx, m.ID)
	}
	return out
}

// members lists the effective configuration for the status, sorted by name.
func (s *Service) members(st *node.Status) (out []*coorddv1.Member) {
	members := peers.EffectiveConfig(st).Members
	for i := range members {
		out = append(out, s.member(st, &members[i]))
	}
	slices.SortFunc(out, byName)
	return out
}

func byName(a, b *coorddv1.Member) int { return strings.Compare(a.Name, b.Name) }

// runMemberList lists the committed configuration, from which clients learn the outcome of a change.
func runMemberList(ctx context.Context, r *leadership, _ *coorddv1.MemberListRequest) (proto.Message, *coorddv1.Error) {
	s := r.s
	if err := s.confirmLeader(ctx, s.node.Status().Term); err != nil {
		return nil, s.listError(err)
	}
	st := s.node.Status()
	members := make([]*coorddv1.Member, len(st.Active.Members))
	var probes sync.WaitGroup
	for i := range members {
		probes.Go(func() { members[i] = s.probedMember(ctx, &st, &st.Active.Members[i]) })
	}
	probes.Wait()
	slices.SortFunc(members, byName)
	return &coorddv1.MemberListReply{Index: st.Applied, Members: members}, nil
}

// listError is adminError for a read, which the client retries after a timeout.
func (s *Service) listError(err error) *coorddv1.Error {
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return s.adminError("list members", err)
}

// memberReply builds the response to a membership change: the member's committed record, or the
// reason that the change failed.
func (s *Service) memberReply(ctx context.Context, operation, name string, err error) (proto.Message, *coorddv1.Error) {
	if err != nil {
		return nil, s.adminError(operation+" "+document.Quote(name), err)
	}
	st := s.node.Status()
	m, missing := memberIn(&st.Active, name)
	if missing != nil {
		return nil, nil // removed in the meantime; the client learns the outcome when it retries
	}
	return &coorddv1.MemberReply{Index: st.Commit, Member: s.probedMember(ctx, &st, &m)}, nil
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
		hasBegun := func(st *node.Status) bool {
			m, listed := st.Active.Member(id)
			return listed && begun(&m)
		}
		if s.awaitStatus(ctx, hasBegun) == nil {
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
func checkAddressUnused(c *raft.Configuration, name, address string) *coorddv1.Error {
	for _, m := range c.Members {
		if m.Address == address && m.Name != name {
			return handler.Errorf(coorddv1.CodeMemberExists, "member %s already uses address %s",
				document.Quote(m.Name), document.Quote(address))
		}
	}
	return nil
}

func runMemberAdd(
	ctx context.Context, r *leadership, c *raft.Configuration, m *coorddv1.MemberAddRequest,
) (proto.Message, *coorddv1.Error) {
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
		if old, none := memberIn(c, m.Name); none == nil {
			return nil, handler.Errorf(coorddv1.CodeMemberExists,
				"member %s already exists as a %s at %s; use member.replace to give it a new data directory",
				document.Quote(m.Name), memberRole(&old), old.Address)
		}
		bad = checkAddressUnused(c, m.Name, m.Address)
	}
	if bad != nil {
		return nil, bad
	}
	id := s.cfg.MemberID(m.Name)
	added := raft.Member{ID: id, Name: m.Name, Address: m.Address, Metadata: m.Metadata}
	begun := func(now *raft.Member) bool { return now.Learner && now.Address == m.Address }
	err := s.runLongChange(ctx, id, wait, begun, func(ctx context.Context) error {
		return s.cfg.Members.AddMember(ctx, added, node.AddOptions{Learner: m.Learner})
	})
	return s.memberReply(ctx, "add", m.Name, err)
}

func runMemberRemove(
	ctx context.Context, r *leadership, c *raft.Configuration, m *coorddv1.MemberRequest,
) (proto.Message, *coorddv1.Error) {
	s := r.s
	old, bad := memberIn(c, m.Name)
	if bad != nil {
		return nil, bad
	}
	if bad := s.checkRemovable(ctx, "remove", &old); ctx.Err() != nil {
		return s.memberReply(ctx, "remove", m.Name, ctx.Err())
	} else if bad != nil {
		return nil, bad
	}
	st := s.node.Status()
	before := s.probedMember(ctx, &st, &old)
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
	ctx context.Context, r *leadership, c *raft.Configuration, m *coorddv1.MemberReplaceRequest,
) (proto.Message, *coorddv1.Error) {
	s := r.s
	wait, bad := waitOf(m.Wait)
	var old raft.Member
	if bad == nil {
		old, bad = memberIn(c, m.Name)
	}
	if bad == nil && m.Address != "" {
		bad = checkMemberAddress(m.Address)
		if bad == nil {
			bad = checkAddressUnused(c, m.Name, m.Address)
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
			return runMemberPromote(ctx, r, c, &coorddv1.MemberRequest{Name: m.Name, Wait: m.Wait})
		}
		switch running, err := s.probeMember(ctx, &old); {
		// A new node can join before its name resolves to its new address.
		case replaced && (running || s.cfg.HasIncoming != nil && s.cfg.HasIncoming(old.ID)):
			return runMemberPromote(ctx, r, c, &coorddv1.MemberRequest{Name: m.Name, Wait: m.Wait})
		case running:
			e := handler.Errorf(coorddv1.CodeMemberExists,
				"member %s is still running at %s with its current data directory; to replace it, "+
					"stop it first or use force", document.Quote(m.Name), old.Address)
			e.Details.Holder = old.Address
			return nil, e
		case ctx.Err() != nil: // an interrupted probe has no result
			return s.memberReply(ctx, "replace", m.Name, ctx.Err())
		case err != nil:
			return nil, handler.Errorf(coorddv1.CodeMemberExists,
				"cannot determine whether member %s is still running: %v; "+
					"fix that error, or use force if its data directory is lost", document.Quote(m.Name), err)
		}
	}
	if bad := s.checkRemovable(ctx, "replace", &old); ctx.Err() != nil {
		return s.memberReply(ctx, "replace", m.Name, ctx.Err())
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
	return s.memberReply(ctx, "replace", m.Name, err)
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

func runMemberPromote(
	ctx context.Context, r *leadership, c *raft.Configuration, m *coorddv1.MemberRequest,
) (proto.Message, *coorddv1.Error) {
	s := r.s
	wait, bad := waitOf(m.Wait)
	var old raft.Member
	if bad == nil {
		old, bad = memberIn(c, m.Name)
	}
	if bad != nil {
		return nil, bad
	}
	if !old.Learner {
		return s.memberReply(ctx, "", m.Name, nil) // already promoted by an earlier attempt
	}
	begun := func(now *raft.Member) bool { return now.Learner && now.Promote }
	err := s.runLongChange(ctx, old.ID, wait, begun, func(ctx context.Context) error {
		return s.cfg.Members.PromoteMember(ctx, old.ID)
	})
	if errors.Is(err, raft.ErrMemberExists) { // already a voter
		err = nil
	}
	return s.memberReply(ctx, "promote", m.Name, err)
}

func runMemberStandby(
	ctx context.Context, r *leadership, c *raft.Configuration, m *coorddv1.MemberStandbyRequest,
) (proto.Message, *coorddv1.Error) {
	s := r.s
	old, bad := memberIn(c, m.Name)
	if bad != nil {
		return nil, bad
	}
	if old.Standby != m.Off {
		return s.memberReply(ctx, "", m.Name, nil) // already in the requested state
	}
	st := s.node.Status()
	otherCanLead := func(o raft.Member) bool { return o.ID != old.ID && !o.Learner && !o.Standby }
	if !m.Off && !slices.ContainsFunc(c.Members, otherCanLead) {
		return nil, handler.BadRequest("cannot make %s a standby: no other member could become leader",
			document.Quote(m.Name))
	}
	if !m.Off {
		if bad := s.checkStandby(ctx, &old); ctx.Err() != nil {
			return s.memberReply(ctx, "standby", m.Name, ctx.Err())
		} else if bad != nil {
			return nil, bad
		}
	}
	if !m.Off && old.ID == st.ID {
		return s.memberReply(ctx, "standby", m.Name, r.becomeStandby(ctx, st.ID))
	}
	return s.memberReply(ctx, "standby", m.Name, s.cfg.Members.SetMemberStandby(ctx, old.ID, !m.Off))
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
