package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Election is a leader election, implemented as a lock with a value. The holder is the leader, and
// the value is information that it publishes, such as its address.
type Election struct {
	provider sessionProvider
	name     string
}

// Election returns a handle to the named election. It sends no request.
func (p *primitives) Election(name string) *Election { return &Election{p.provider, name} }

// Leader describes the leader of an election. The zero value, with Fence 0, means that the election
// has no leader.
type Leader struct {
	Session string // session ID, in the form that [Leadership.HandOver] accepts
	Owner   string
	Value   []byte
	Fence   uint64
}

// Leadership is the lock held by the leader of an election. Its context is canceled before another
// candidate can become leader. After resuming a session, campaign again, or rebuild the Leadership
// from a lock returned by [Session.Locks]: &Leadership{Lock: l}.
type Leadership struct {
	*Lock
}

// Campaign blocks until the caller is elected, and publishes value as the leader's value.
// Candidates are elected in FIFO order. In all other respects Campaign behaves like [Client.Lock].
func (e *Election) Campaign(ctx context.Context, value []byte, opts ...LockOption) (*Leadership, error) {
	o, err := lockOptionsOf(coorddv1.Mode_EXCLUSIVE, false, opts)
	if err != nil {
		return nil, err
	}
	if err := checkName("election", e.name); err != nil {
		return nil, err
	}
	if o.reentrant {
		return nil, localError(coorddv1.CodeBadRequest, "election %q: the Reentrant option is not supported", e.name)
	}
	value = slices.Clone(value)
	t, err := obtainTicket(ctx, e.provider, &acquireSpec{
		noun:    "election",
		verb:    verb.ElectionCampaign,
		Request: session.Request{Name: e.name},
		options: &o,
		request: func(holding []uint64) proto.Message {
			return &coorddv1.ElectionCampaignRequest{
				Value:    value,
				Wait:     o.waiting(),
				Delay:    duration(o.delay),
				MaxHold:  duration(o.maxHold),
				Metadata: o.metadata,
				Holding:  holding,
			}
		},
	})
	if err != nil {
		return nil, err
	}
	l := &Leadership{t.lock}
	if !l.isInherited() {
		return l, nil
	}
	switch err := l.continueTerm(ctx, t.spec, value); {
	case errors.Is(err, ErrNotHeld), errors.Is(err, ErrLockLost), errors.Is(err, ErrForced):
		return e.Campaign(ctx, value, opts...)
	case err != nil:
		return nil, err
	}
	return l, nil
}

// Leader returns the current leader, using a linearizable read. If the election has no leader, the
// result has Fence 0.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	l, _, err := e.leader(ctx)
	return l, err
}

func (e *Election) leader(ctx context.Context) (Leader, position, error) {
	if err := checkName("election", e.name); err != nil {
		return Leader{}, position{}, err
	}
	c, cfg := e.provider.clientConfig()
	var rep coorddv1.ElectionObserveReply
	req := &coorddv1.ElectionObserveRequest{Cluster: c.clusterID()}
	if _, err := c.request(ctx, cfg, verb.ElectionObserve, e.name, req, &rep); err != nil {
		return Leader{}, position{}, fmt.Errorf("election %q: %w", e.name, err)
	}
	at := position{index: rep.GetIndex(), complete: true}
	l := rep.GetLeader()
	if l.GetFence() == 0 {
		return Leader{}, at, nil
	}
	return Leader{Session: idText(l.GetSession()), Owner: l.GetOwner(), Value: l.GetValue(), Fence: l.GetFence()}, at, nil
}

// idText formats a session ID as the service does in JSON.
func idText(id uint64) string { return strconv.FormatUint(id, 10) }

// Proclaim updates the leader's published value without a new election.
func (l *Leadership) Proclaim(ctx context.Context, value []byte) error {
	if err := l.Valid(); err != nil {
		return fmt.Errorf("failed to proclaim in election %q: %w", l.Name(), err)
	}
	if l.isFake() {
		return nil
	}
	req := &coorddv1.ElectionProclaimRequest{Fence: l.Fence(), Value: value}
	err := l.s.execute(ctx, verb.ElectionProclaim, l.Name(), req, &coorddv1.ElectionProclaimReply{})
	if err != nil {
		return fmt.Errorf("failed to proclaim in election %q: %w", l.Name(), err)
	}
	return nil
}

// Resign gives up leadership. It is equivalent to [Lock.Unlock].
func (l *Leadership) Resign(ctx context.Context) error { return l.Unlock(ctx) }

// HandOver transfers leadership to a campaigning session, ahead of the other candidates. If
// HandOver finds that the session is not campaigning, or that the leader also holds the lock through
// [Reentrant], it fails and the caller remains leader.
//
// Otherwise the Leadership's context is canceled first, as with Unlock, and the caller is no longer
// the leader. If the target withdraws concurrently, HandOver returns an error and the next
// candidate is elected.
func (l *Leadership) HandOver(ctx context.Context, session string) error {
	fail := func(err error) error {
		return fmt.Errorf("failed to hand over election %q to session %s: %w", l.Name(), session, err)
	}
	to, err := strconv.ParseUint(session, 10, 64)
	if err != nil || to == 0 {
		return fail(localError(coorddv1.CodeBadRequest, "invalid session ID %q", session))
	}
	if l.isFake() {
		return releaseFake(l)
	}
	if err := l.s.checkCandidate(ctx, l.Name(), to); err != nil {
		return fail(err)
	}
	if err := l.Valid(); err != nil {
		return fail(err)
	}
	c, err := newCall(verb.ElectionHandOver, l.Name(), &coorddv1.LockHandOverRequest{Fence: l.Fence(), To: to})
	if err != nil {
		return fail(err)
	}
	if err := l.beginHandOver(); err != nil {
		return fail(err)
	}
	if !l.end(ErrReleased) {
		return fail(*l.ended.Load())
	}
	var rejection error
	c.onDone = func() {
		if c.err == nil || sessionGone(c.err) {
			l.finishRelease(c.err)
			return
		}
		rejection = c.err
		l.s.releaseAfter(c, l.Fence(), false, l.finishRelease)
	}
	l.s.mu.Lock()
	l.stopTimerLocked()
	l.s.core.Leave(&l.hold)
	l.release = c
	l.s.mu.Unlock()
	l.s.submit(c)
	defer l.s.awaitHoldReports(ctx, l.Lock)
	if err := l.awaitRelease(ctx, l.s.c.clock.Now()); err != nil {
		return fail(err)
	}
	if rejection != nil {
		return fail(rejection)
	}
	return nil
}

// beginHandOver verifies that l is the only level of its hold, because a handover ends the whole
// hold. A reentrant acquire that is still in flight fails from here on.
func (l *Lock) beginHandOver() error {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if l.s.core.HasOtherLevel(&l.hold) {
		return localError(coorddv1.CodeBadRequest, "the lock was acquired reentrantly; release the other levels first")
	}
	for _, h := range l.chain() {
		if h.Fence == l.Fence() {
			h.Owner.(*Lock).handedOver = true
		}
	}
	return nil
}

// checkCandidate returns an error if it can confirm that the given session is not queued for the
// lock.
func (s *Session) checkCandidate(ctx context.Context, name string, session uint64) error {
	var rep coorddv1.LockGetReply
	req := &coorddv1.LockGetRequest{Cluster: s.c.clusterID()}
	if _, err := s.c.request(ctx, s.cfg, verb.LockGet, name, req, &rep); err != nil {
		return err
	}
	l := rep.GetLock()
	all := l.GetWaiting() <= uint64(len(l.GetQueue()))
	if all && !slices.ContainsFunc(l.GetQueue(), func(w *coorddv1.Waiter) bool { return w.GetSession() == session }) {
		return localError(coorddv1.CodeNotFound, "session is not a candidate")
	}
	return nil
}

// AskHandOver asks the current leader to transfer leadership to this session, which must be
// campaigning. The leader receives an [EventHandOverAsked] from [Session.Events] and may ignore it.
func (e *Election) AskHandOver(ctx context.Context) error {
	leader, err := e.Leader(ctx)
	if err != nil {
		return err
	}
	spec := &acquireSpec{noun: "election", Request: session.Request{Name: e.name}}
	if leader.Fence == 0 {
		return fmt.Errorf("%v: %w", spec, localError(coorddv1.CodeNotFound, "no leader is elected"))
	}
	return e.provider.withSession(ctx, spec, func(ctx context.Context, s *Session) (bool, error) {
		req := &coorddv1.LockHandOverRequest{Fence: leader.Fence, To: s.id}
		err := s.execute(ctx, verb.ElectionHandOver, e.name, req, &coorddv1.LockHandOverReply{})
		if err != nil {
			return true, fmt.Errorf("%v: failed to request handover: %w", spec, err)
		}
		return true, nil
	})
}
