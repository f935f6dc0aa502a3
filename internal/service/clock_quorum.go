package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// closeClockGap accepts a new leader's wall clock after an outage, as policy.ClockGap decides. The
// first attempt blocks, so that the first clients do not get TIME_OVERFLOW. Retries run in the
// background, because locks do not depend on the wall clock.
func (r *leadership) closeClockGap() {
	s := r.s
	elected := s.moment()
	err := r.confirmClock(elected)
	if err == nil || r.stopCause() != nil {
		return
	}
	s.cfg.Logger.Warn("failed to confirm the leader's clock; retrying", "error", err)
	s.wg.Go(func() {
		for {
			select {
			case <-r.ctx.Done():
				return
			case <-time.After(policy.ClockBackoff):
			}
			if r.confirmClock(elected) == nil {
				return
			}
		}
	})
}

// moment returns this leader's cluster time and wall clock.
func (s *Service) moment() idgen.Moment {
	now, _ := s.node.ClusterTime() // a deposed leader cannot commit the result
	return idgen.Moment{Now: now, Wall: s.cfg.WallClock().UnixNano()}
}

// confirmClock makes one attempt. It returns nil if no further attempt is needed.
func (r *leadership) confirmClock(elected idgen.Moment) error {
	s := r.s
	gap, err := r.recordedClock()
	if err != nil {
		return err
	}
	st := s.node.Status()
	voters := configOf(&st).Voters()
	gap.Elected = elected
	gap.Now = s.moment()
	gap.Voters = len(voters)
	if !gap.NeedsQuorum() {
		return nil
	}
	size := time.Duration(gap.Size()).Round(time.Second)
	if !r.pollClocks(gap, st.ID, voters) {
		return fmt.Errorf("the clock is %v ahead of the recorded time, and no quorum of voters has confirmed it; check the clocks with `coordd check cluster`", size)
	}
	if err := r.acceptClock(gap.Now.Wall); err != nil {
		return err
	}
	// The accepted clock would otherwise supersede the stricter check of jobs for this whole term.
	s.recordClock()
	s.cfg.Logger.Info("accepted the leader's clock, which a quorum confirmed", "ahead", size)
	return nil
}

// recordedClock returns a ClockGap with the fields that come from the replicated state.
func (r *leadership) recordedClock() (policy.ClockGap, error) {
	found := make(chan policy.ClockGap, 1)
	queued := r.s.node.Inspect(func(uint64) {
		v := r.s.sm.machine.Live()
		_, restored := v.Stamps()
		found <- policy.ClockGap{Recorded: v.Clock(), Restored: restored}
	})
	if !queued {
		return policy.ClockGap{}, errors.New("failed to inspect the state machine: node is busy or stopped")
	}
	select {
	case gap := <-found:
		return gap, nil
	case <-r.ctx.Done():
		return policy.ClockGap{}, context.Cause(r.ctx)
	}
}

// pollClocks reads the voters' wall clocks until a quorum confirms the leader's. It uses the status
// request, to which release 0.3.0 also responds with its clock.
func (r *leadership) pollClocks(gap policy.ClockGap, self raft.MemberID, voters []raft.MemberID) bool {
	responses := make(chan int64, len(voters)) // 0 if a voter's clock is unknown
	for _, id := range voters {
		if id == self {
			responses <- gap.Now.Wall
			continue
		}
		r.s.wg.Go(func() {
			st := new(coorddv1.NodeStatus)
			if !r.s.requestPeer(r.ctx, id, statusRequest, st) || st.WallClock == nil {
				responses <- 0
				return
			}
			responses <- st.WallClock.AsTime().UnixNano()
		})
	}
	var walls []int64
	for range voters {
		if wall := <-responses; wall != 0 {
			walls = append(walls, wall)
		}
		if gap.Confirmed(walls) {
			return true
		}
	}
	return false
}

// acceptClock proposes AcceptClock. The state machine rejects the command if the leader's clock has
// jumped since the quorum confirmed wall.
func (r *leadership) acceptClock(wall int64) error {
	done := make(chan error, 1)
	c := machine.Command{Kind: machine.KindWorkerAcceptClock, Body: &machine.AcceptClock{Clock: wall}}
	r.s.submit(c, func(res node.Result, err error) {
		if err == nil {
			if reply := &res.Value.(*applied).Replies[0]; reply.Code != machine.OK {
				err = errors.New(reply.Detail.Text)
			}
		}
		done <- err
	})
	select {
	case err := <-done:
		return err
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
}
