package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// transferTimeout limits the duration of a leader transfer.
const transferTimeout = 5 * time.Second

// slowRoutesLimit is how long a leader with slow routes stays in office, in multiples of
// Timing.NATSLost.
const slowRoutesLimit = 3

func init() {
	bindAdmin(verb.LeaderTransfer, transferTimeout, func(*Config) bool { return true }, runTransfer)
}

func runTransfer(
	ctx context.Context, r *leadership, m *coorddv1.LeaderTransferRequest,
) (proto.Message, *coorddv1.Error) {
	s := r.s
	to, bad := s.transferTarget(m.To)
	if bad != nil {
		return nil, bad
	}
	if st := s.node.Status(); to == st.ID {
		if err := s.confirmLeader(ctx, st.Term); err != nil {
			return nil, s.adminError("transfer leadership", err)
		}
		return &coorddv1.LeaderTransferReply{Index: st.Commit, Leader: s.cfg.Name, Term: st.Term}, nil
	}
	if to == 0 {
		to = s.healthySuccessor(ctx)
	}
	before := s.node.Status()
	if err := r.transfer(ctx, to); err != nil {
		if s.confirmLeader(ctx, before.Term) != nil {
			return nil, handler.Errorf(coorddv1.CodeTimeout, "leadership transfer is unconfirmed: %s",
				document.SingleLine(err.Error()))
		}
		return nil, handler.Errorf(coorddv1.CodeBusy, "leadership transfer failed, %s remains leader: %s",
			s.cfg.Name, s.transferFailure(&before, m.To, to, err))
	}
	st := s.node.Status()
	return &coorddv1.LeaderTransferReply{Index: st.Commit, Leader: st.LeaderName, Term: st.Term}, nil
}

// handOver transfers leadership to a member that reports that it can serve. If there is none, this
// node remains the leader. unreachable is the time since the last timely probe responses.
func (r *leadership) handOver(unreachable time.Duration) {
	s := r.s
	ctx, cancel := context.WithTimeout(r.ctx, transferTimeout)
	defer cancel()
	to := s.HealthyMember(ctx, func(raft.MemberID) bool { return true })
	// Overload delays every member's routes, and a transfer would prolong it.
	if to == 0 || s.HasLateResponses() && unreachable < slowRoutesLimit*s.cfg.Timing.NATSLost {
		return
	}
	r.handOverTo(ctx, to, "transferring leadership to a member that is reachable over NATS")
}

// handOverTo logs the reason with its fields, and transfers leadership.
func (r *leadership) handOverTo(ctx context.Context, to raft.MemberID, reason string, fields ...any) {
	st := r.s.node.Status()
	successor, _ := peers.EffectiveConfig(&st).Member(to)
	r.s.cfg.Logger.Warn(reason, append([]any{"to", to.String(), "name", successor.Name}, fields...)...)
	r.s.NoteHandover(to)
	// The end of the leadership is the goal, and also cancels the wait for the successor.
	if err := r.transfer(ctx, to); err != nil && r.ctx.Err() == nil {
		r.s.cfg.Logger.Warn("leadership transfer failed", "error", err)
	}
}

// TransferLeadership responds to all requests that were sent to this leader, and then transfers
// leadership to the most up-to-date healthy member. On failure, the leader resumes serving.
func (s *Service) TransferLeadership(ctx context.Context) error {
	if r := s.leadership.Load(); r != nil {
		return r.transfer(ctx, s.healthySuccessor(ctx))
	}
	return s.node.TransferLeadership(ctx, 0)
}

// healthySuccessor returns the target for a transfer that names none. The result is 0, which leaves
// the choice to Raft, unless Raft could choose an unhealthy member over a healthy one.
func (s *Service) healthySuccessor(ctx context.Context) (to raft.MemberID) {
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	c := s.Survey(ctx, peers.IsComplete)
	successors := c.Successors()
	unfit := func(m *health.Member) bool {
		return m.Name != c.Leader && m.CanCampaign() && !slices.Contains(successors, m.Name)
	}
	if !slices.ContainsFunc(c.Members, unfit) {
		return 0
	}
	match := uint64(0)
	for _, p := range s.node.Status().Peers {
		if slices.Contains(successors, p.Name) && p.Match >= match {
			to = p.ID
			match = p.Match
		}
	}
	return to
}

func (r *leadership) transfer(ctx context.Context, to raft.MemberID) error {
	return r.stepDown(ctx, func() error { return r.s.node.TransferLeadership(ctx, to) })
}

// stepDown calls change, which ends this node's leadership unless it fails. The leader first stops
// listening, so that clients wait for the next leader, and responds to the requests that were sent
// to it. If change fails, the leader resumes serving.
func (r *leadership) stepDown(ctx context.Context, change func() error) error {
	if err := r.beginTransition(ctx); err != nil {
		return err
	}
	r.saveTime(ctx)
	listening := r.listening()
	cleanUp := r.stopListening()
	// Clean up in the background: a removed leader must respond before the other members close
	// their routes to it.
	defer r.s.wg.Go(func() {
		defer r.endTransition()
		cleanUp()
	})
	r.drain(r.s.cfg.Timing.Drain / 4)
	err := change()
	if err != nil && listening && r.ctx.Err() == nil {
		if subscribeErr := r.subscribe(); subscribeErr != nil {
			r.s.cfg.Logger.Error("failed to resubscribe after a failed leadership transfer", "error", subscribeErr)
			r.cancel()
		}
	}
	return err
}

// beginTransition acquires r.transitionSem, unless ctx or the leadership ends first.
func (r *leadership) beginTransition(ctx context.Context) error {
	select {
	case r.transitionSem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	if r.ctx.Err() != nil {
		r.endTransition()
		return raft.ErrNotLeader
	}
	return nil
}

func (r *leadership) endTransition() { <-r.transitionSem }

func (r *leadership) listening() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.subs != nil
}

// transferTarget resolves a member name. For an empty name it returns 0, which lets the node pick
// the best target.
func (s *Service) transferTarget(name string) (raft.MemberID, *coorddv1.Error) {
	if name == "" {
		return 0, nil
	}
	m, bad := s.memberNamed(name)
	if bad != nil {
		return 0, bad
	}
	if m.Learner || m.Standby {
		return 0, handler.BadRequest("member %s cannot become leader: it is a %s", document.Quote(name), memberRole(&m))
	}
	return m.ID, nil
}

// transferFailure explains why a leader transfer failed, based on the leader's status before the
// attempt.
func (s *Service) transferFailure(st *node.Status, name string, to raft.MemberID, err error) string {
	target := "member " + document.Quote(name)
	if name == "" {
		target = "the most up-to-date member"
	}
	switch {
	case errors.Is(err, node.ErrTransferFailed):
		return target + " did not become leader before the timeout; see `coordd status`"
	case errors.Is(err, raft.ErrTransferring):
		return "a transfer to another member is in progress; see `coordd status`"
	case !errors.Is(err, raft.ErrNoTransferTarget):
		return document.SingleLine(err.Error())
	case name == "":
		return "no eligible member: all others are learners, standbys, unreachable or receiving a snapshot"
	}
	for _, p := range st.Peers {
		switch {
		case p.ID != to:
		case p.LastContact < 0:
			return target + " is unreachable: no response since it was added or replaced"
		case p.SnapshotIndex > 0:
			return target + " is receiving a snapshot; see `coordd status` for progress"
		default:
			return fmt.Sprintf("%s is unreachable: no response for %v", target, p.LastContact.Round(time.Millisecond))
		}
	}
	return target + " is not currently eligible to lead"
}

// handOverDiverged transfers leadership to a healthy successor. Without one, this node remains the
// leader until the next comparison.
func (r *leadership) handOverDiverged(successors []raft.MemberID) {
	s := r.s
	ctx, cancel := context.WithTimeout(r.ctx, transferTimeout)
	defer cancel()
	to := s.HealthyMember(ctx, func(id raft.MemberID) bool { return slices.Contains(successors, id) })
	if to == 0 {
		return
	}
	r.handOverTo(ctx, to, "transferring leadership to a member with the majority's state")
}
