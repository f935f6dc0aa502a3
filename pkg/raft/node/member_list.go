package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/raft/memberplan"
	"github.com/coordd/coordd/pkg/raft"
)

// Reasons for ApplyMembers to plan again.
var (
	errPlanOutdated     = errors.New("the configuration changed during planning")
	errLearnerUnhealthy = errors.New("the learner is not running or has not caught up; " +
		"start its node with an empty log and Config.Join")
)

// ApplyMembers changes the cluster's members, one at a time, until they match list. It uses the
// fields ID, Name, Address, Learner and Standby, and must be called on the leader.
//
// ApplyMembers removes every unlisted member, but keeps healthy voters until the new voters have
// caught up. It waits while a new voter is not running, or while a step would leave no healthy
// quorum. If the context ends, the error includes the reason for the wait. ApplyMembers rejects a
// list that changes a member's name or address, or that turns a voter into a learner.
//
// Completed steps remain in effect after any error, and another call continues from there. If the
// list does not allow this member to lead, ApplyMembers transfers leadership and returns a
// [NotLeaderError]; continue on the new leader. A concurrent call returns raft.ErrChangePending.
func (n *Node) ApplyMembers(ctx context.Context, list []raft.Member) error {
	if !n.applyingMembers.CompareAndSwap(false, true) {
		return wrapf(raft.ErrChangePending, "applying the member list")
	}
	defer n.applyingMembers.Store(false)
	var waitReason error
	for ctx.Err() == nil {
		done, err := n.applyNextStep(ctx, list)
		switch {
		case done:
			return nil
		case err == nil, isTransientStepError(err):
			waitReason = err
		case ctx.Err() == nil, waitReason == nil:
			return wrapf(err, "applying the member list")
		}
	}
	if waitReason != nil {
		return fmt.Errorf("applying the member list: %w; last attempt: %v", ctx.Err(), waitReason)
	}
	return wrapf(ctx.Err(), "applying the member list")
}

func isTransientStepError(err error) bool {
	return slices.ContainsFunc([]error{
		errPlanOutdated, errLearnerUnhealthy, memberplan.ErrUnsafe, ErrNotCaughtUp, ErrTransferFailed,
		raft.ErrChangePending, raft.ErrBusy, raft.ErrTransferring,
	}, func(transient error) bool { return errors.Is(err, transient) })
}

// applyNextStep plans from the current state and runs the first step, if any.
func (n *Node) applyNextStep(ctx context.Context, list []raft.Member) (done bool, err error) {
	health, err := n.checkHealth(ctx)
	if err != nil {
		return false, err
	}
	if err := checkMemberList(list, health.config); err != nil {
		return false, err
	}
	byName := make(map[string]raft.Member)
	convert := func(members []raft.Member) (planned []memberplan.Member) {
		for _, m := range members {
			byName[nameOf(&m)] = m
			planned = append(planned, memberplan.Member{Name: nameOf(&m), Address: m.Address, Role: planRole(&m),
				Leader: m.ID == n.cfg.ID, Healthy: health.healthy[m.ID]})
		}
		return planned
	}
	steps, err := memberplan.Plan(convert(health.config.Members), convert(list))
	if err != nil {
		return false, err
	}
	if len(steps) == 0 {
		// The configuration of a deposed leader may be outdated.
		err := n.ForceReplication(ctx)
		if err == nil && n.view.Load().soft.Term != health.term {
			err = errPlanOutdated
		}
		return err == nil, err
	}
	step := steps[0]
	return false, wrapf(n.runStep(ctx, step.Action, byName[step.Name], health), "failed to %s", step)
}

func (n *Node) runStep(ctx context.Context, action memberplan.Action, m raft.Member, health *memberHealth) error {
	switch action {
	case memberplan.Transfer:
		return n.TransferLeadership(ctx, m.ID)
	case memberplan.Promote:
		// A promotion requested now would stay pending after the caller has abandoned the list.
		if !health.healthy[m.ID] {
			return errLearnerUnhealthy
		}
		return n.PromoteMember(ctx, m.ID)
	}
	_, err := n.change(ctx, true, func(c raft.Configuration) (raft.Configuration, error) {
		if _, index := n.loop.core.Config(); index != health.configIndex {
			return c, errPlanOutdated
		}
		switch action {
		case memberplan.Add:
			return c.WithMember(raft.Member{ID: m.ID, Name: m.Name, Address: m.Address, Learner: true, Standby: m.Standby})
		case memberplan.Remove:
			return c.Without(m.ID)
		}
		return c.WithStandby(m.ID, action == memberplan.StandbyOn)
	})
	return err
}

func planRole(m *raft.Member) memberplan.Role {
	switch {
	case m.Learner:
		return memberplan.Learner
	case m.Standby:
		return memberplan.Standby
	}
	return memberplan.Voter
}

// checkMemberList rejects the mistakes that the planner does not detect.
func checkMemberList(list []raft.Member, current raft.Configuration) error {
	for i, m := range list {
		switch recorded, exists := current.Member(m.ID); {
		case m.ID == 0:
			return fmt.Errorf("list[%d].ID must not be 0", i)
		case !exists && m.Address == "":
			return fmt.Errorf("list[%d].Address is required for a new member", i)
		case exists && m.Name != recorded.Name:
			return fmt.Errorf("list[%d].Name is %q, but member %s cannot be renamed", i, m.Name, nameOf(&recorded))
		case m.Learner && recorded.Promote:
			return fmt.Errorf("list[%d].Learner is set, but member %s is being promoted", i, nameOf(&m))
		}
		for j, other := range list[:i] {
			sameName := m.Name != "" && m.Name == other.Name
			sameAddress := m.Address != "" && strings.EqualFold(m.Address, other.Address)
			if m.ID == other.ID || sameName || sameAddress {
				return fmt.Errorf("list[%d] and list[%d] have the same ID, Name or Address", j, i)
			}
		}
	}
	return nil
}

// memberHealth is a committed configuration and the set of its healthy members.
type memberHealth struct {
	config      raft.Configuration
	configIndex uint64
	term        uint64
	healthy     map[raft.MemberID]bool
}

// checkHealth waits until all members prove healthy, or for two election timeouts. A healthy member
// responds after the call begins, and has stored the entries that were committed by then. Earlier
// responses would hide a member that has just failed. The wait also paces the caller's retries.
func (n *Node) checkHealth(ctx context.Context) (*memberHealth, error) {
	var (
		health       *memberHealth
		term, commit uint64
		began        time.Duration
	)
	err := n.await(ctx, func() bool {
		l := n.loop
		if l.soft.Role != raft.Leader {
			return true
		}
		if !l.soft.Ready || l.activeIndex != l.configIndex {
			return false
		}
		if term != l.soft.Term {
			term = l.soft.Term
			commit = l.soft.Commit
			began = n.clock.now()
		}
		healthy := map[raft.MemberID]bool{n.cfg.ID: true}
		for _, p := range l.core.Status().Peers {
			healthy[p.ID] = !p.Unheard && p.LastContact > began && p.Match >= commit
		}
		missing := slices.ContainsFunc(l.active.Members, func(m raft.Member) bool { return !healthy[m.ID] })
		if missing && n.clock.now()-began < 2*n.cfg.ElectionTimeoutMax {
			return false
		}
		health = &memberHealth{l.active, l.activeIndex, term, healthy}
		return true
	})
	if err != nil {
		return nil, err
	}
	if health == nil {
		return nil, n.notLeader()
	}
	return health, nil
}
