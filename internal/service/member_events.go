package service

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/memberevent"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// memberPollInterval is the polling interval while any member is unresponsive or not ready.
const memberPollInterval = 250 * time.Millisecond

// memberMonitor tracks the members during one leadership and publishes each change. While all
// members are healthy, the monitor runs no timer and waits for the node's events.
type memberMonitor struct {
	r     *leadership
	begin chan struct{} // signaled once the leader has subscribed to client requests
	known chan struct{} // closed once state is set
	state atomic.Pointer[coorddv1.MemberEvent]

	configIndex atomic.Uint64 // of the configuration that state reflects
	outdated    chan struct{} // signaled by a reader that needs a later configuration

	ready map[raft.MemberID]raft.Incarnation // incarnations that reported ready; owned by run
}

func newMemberMonitor(r *leadership) *memberMonitor {
	return &memberMonitor{
		r:        r,
		begin:    make(chan struct{}, 1),
		known:    make(chan struct{}),
		outdated: make(chan struct{}, 1),
	}
}

// run monitors the members until leadership ends.
func (o *memberMonitor) run() {
	if o.r.s.cfg.Members == nil {
		return
	}
	select {
	case <-o.begin:
	case <-o.r.ctx.Done():
		return
	}
	events, unsubscribe := o.r.s.node.Events()
	defer unsubscribe()
	for signaled := false; ; {
		var nextPoll <-chan time.Time
		if settled := o.poll(); !settled || signaled { // an event may precede the status update
			nextPoll = time.After(memberPollInterval)
		}
		select {
		case <-o.r.ctx.Done():
			return
		case <-nextPoll:
			signaled = false
		case <-o.outdated:
		case _, signaled = <-events:
			if !signaled {
				return
			}
		}
	}
}

// condition describes a member's health. steady is set if the member is ready and does not need
// polling, because the node will emit an event before its state changes.
type condition struct{ reachable, ready, steady bool }

// poll checks all members and publishes any changes. It reports whether all members are steady.
func (o *memberMonitor) poll() (settled bool) {
	s := o.r.s
	st := s.node.Status()
	members := st.Active.Members // a proposed configuration may be rolled back
	found := make([]condition, len(members))
	var pending sync.WaitGroup
	for i := range members {
		pending.Go(func() { found[i] = o.conditionOf(&st, &members[i]) })
	}
	pending.Wait()
	if o.r.ctx.Err() != nil || st.Leader != st.ID {
		return false // discard the results of canceled probes
	}
	now := &coorddv1.MemberEvent{
		Kind:    coorddv1.MemberEvent_STATE,
		Leader:  s.cfg.Name,
		Term:    st.Term,
		Cluster: s.Cluster(),
	}
	settled = true
	o.ready = make(map[raft.MemberID]raft.Incarnation)
	for i, c := range found {
		m := s.member(&st, &members[i])
		m.Reachable = c.reachable
		settled = settled && c.steady
		now.Members = append(now.Members, m)
		if c.ready {
			now.Ready = append(now.Ready, m.Name)
			o.ready[members[i].ID] = members[i].Incarnation
		}
	}
	slices.SortFunc(now.Members, byName)
	slices.Sort(now.Ready)
	o.update(now)
	o.configIndex.Store(st.ActiveIndex)
	return settled
}

// conditionOf probes a member, unless it is out of contact or has already reported ready.
func (o *memberMonitor) conditionOf(st *node.Status, m *raft.Member) (c condition) {
	s := o.r.s
	if m.ID == st.ID {
		return condition{reachable: true, ready: true, steady: true}
	}
	p, tracked := peerOf(st, m.ID)
	if tracked && !s.inContact(&p) {
		return c
	}
	if directory, ok := o.ready[m.ID]; tracked && ok && directory == m.Incarnation {
		c.reachable = true
		c.ready = true
	} else {
		var health coorddv1.ProbeReply
		responded := s.QueryPeer(o.r.ctx, m.ID, peers.HealthRequest, &health)
		c.reachable = responded || heardFrom(&p)
		c.ready = responded && health.Healthy && !health.GetCatchingUp() && !(m.Learner && m.Promote)
	}
	c.steady = tracked && c.ready && p.LastContact < s.cfg.ElectionTimeoutMax
	return c
}

// update stores a changed state before publishing the difference, so that a subscriber that queries
// after an event never gets an older state.
func (o *memberMonitor) update(now *coorddv1.MemberEvent) {
	before := o.state.Load()
	now.Number = before.GetNumber() + 1
	if before == nil {
		o.state.Store(now)
		close(o.known)
		o.publish(memberevent.Of(now, coorddv1.MemberEvent_LEADER, now.Leader))
		return
	}
	events := memberevent.Between(before, now)
	if len(events) > 0 {
		o.state.Store(now)
	}
	for _, e := range events {
		o.publish(e)
	}
}

func (o *memberMonitor) publish(e *coorddv1.MemberEvent) {
	s := o.r.s
	body, err := document.Encode(e, true)
	if err == nil {
		err = s.Link.Publish(s.internalConn, &nats.Msg{Subject: s.addPrefix(subjects.Members), Data: body})
	}
	if err != nil {
		s.cfg.Logger.Debug("failed to publish member event", "error", err)
	}
}

func runMemberState(
	ctx context.Context, r *leadership, _ *coorddv1.MemberListRequest,
) (proto.Message, *coorddv1.Error) {
	select {
	case <-r.members.known:
	case <-r.ctx.Done():
		return nil, nil
	case <-ctx.Done():
		return nil, nil
	}
	s := r.s
	if err := s.confirmLeader(ctx, s.node.Status().Term); err != nil {
		return nil, s.listError(err)
	}
	// The monitor runs in the background, so its state may lack a change that has committed.
	committed := s.node.Status().ActiveIndex
	err := s.awaitStatus(ctx, func(*node.Status) bool {
		if r.members.configIndex.Load() >= committed || r.ctx.Err() != nil {
			return true
		}
		notify(r.members.outdated)
		return false
	})
	if err != nil || r.ctx.Err() != nil {
		return nil, nil
	}
	return proto.Clone(r.members.state.Load()), nil
}
