package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/peers"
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
		for peers.Sleep(r.ctx, policy.ClockBackoff) {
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
	voters := peers.EffectiveConfig(&st).Voters()
	gap.Elected = elected
	gap.Now = s.moment()
	gap.Voters = len(voters)
	if !gap.NeedsQuorum() {
		return nil
	}
	size := time.Duration(gap.Size()).Round(time.Second)
	if !gap.Confirmed(r.pollClocks(gap, st.ID, voters).values()) {
		return fmt.Errorf("the clock is %v ahead of the recorded time, and no quorum of voters has confirmed it; "+
			"check the clocks with `coordd check cluster`", size)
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

// voterClocks has the wall clock of each voter that responded.
type voterClocks map[raft.MemberID]int64

func (c voterClocks) values() []int64 { return slices.Collect(maps.Values(c)) }

// pollClocks reads the voters' wall clocks until a quorum confirms the leader's. It uses the status
// request, to which release 0.3.0 also responds with its clock.
func (r *leadership) pollClocks(gap policy.ClockGap, self raft.MemberID, voters []raft.MemberID) voterClocks {
	type response struct {
		from raft.MemberID
		wall int64 // 0 if unknown
	}
	responses := make(chan response, len(voters))
	for _, id := range voters {
		if id == self {
			responses <- response{id, gap.Now.Wall}
			continue
		}
		r.s.wg.Go(func() {
			st := new(coorddv1.NodeStatus)
			if !r.s.QueryPeer(r.ctx, id, peers.StatusRequest, st) || st.WallClock == nil {
				responses <- response{from: id}
				return
			}
			responses <- response{id, st.WallClock.AsTime().UnixNano()}
		})
	}
	clocks := voterClocks{}
	for range voters {
		if next := <-responses; next.wall != 0 {
			clocks[next.from] = next.wall
		}
		if gap.Confirmed(clocks.values()) {
			break
		}
	}
	return clocks
}

// watchClock hands over when a quorum's clocks agree with each other and not with the leader's,
// because a wrong clock stops snowflakes, timestamps and jobs. It returns when leadership ends.
func (r *leadership) watchClock() {
	var watch policy.ClockWatch
	for delay := time.Duration(0); peers.Sleep(r.ctx, delay); {
		delay = r.compareClocks(&watch)
	}
}

// compareClocks returns the delay before the next comparison.
func (r *leadership) compareClocks(watch *policy.ClockWatch) time.Duration {
	s := r.s
	now := s.moment()
	if !watch.Due(now) {
		return policy.ClockBackoff
	}
	st := s.node.Status()
	voters := peers.EffectiveConfig(&st).Voters()
	gap := policy.ClockGap{Now: now, Voters: len(voters)}
	clocks := r.pollClocks(gap, st.ID, voters)
	if gap.Confirmed(clocks.values()) {
		watch.Confirm(now)
		return policy.ClockBackoff
	}
	ctx, cancel := context.WithTimeout(r.ctx, transferTimeout)
	defer cancel()
	to := s.HealthyMember(ctx, func(id raft.MemberID) bool { return gap.Outvoted(clocks[id], clocks.values()) })
	if to == 0 {
		return policy.ClockBackoff
	}
	r.handOverTo(ctx, to, "a quorum disagrees with this node's clock; transferring leadership",
		"ahead", time.Duration(now.Wall-clocks[to]).Round(time.Second))
	return policy.ClockHandoverBackoff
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
