package client

import (
	"bytes"
	"context"
	"iter"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// Observe yields the current leader, from a linearizable read, and then every change of the leader
// or its value. It yields a Leader with Fence 0 while the election has no leader. Short-lived
// leaders may be skipped, but leaders are never reported out of order.
//
// Observe keeps retrying through outages, including during the initial read. The iteration ends
// after it yields an error: the context's error, [ErrClosed], or a rejection by the service, such
// as WRONG_CLUSTER after a restore; see [Client.Watch].
func (e *Election) Observe(ctx context.Context) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		c, cfg := e.provider.clientConfig()
		err := checkName("election", e.name)
		if err == nil {
			err = c.follow(ctx, cfg, e.name, &observation{e: e, yield: yield})
		}
		if err != nil {
			yield(Leader{}, err)
		}
	}
}

// observation implements view for Observe.
type observation struct {
	e     *Election
	yield func(Leader, error) bool

	notified bool
	last     Leader // last value yielded
	newest   uint64 // highest fence seen
}

// read fetches and yields the current leader.
func (o *observation) read(ctx context.Context) (at position, stopped bool, err error) {
	l, at, err := o.e.leader(ctx)
	if err != nil {
		return at, false, err
	}
	return at, !o.notify(l), nil
}

// handle processes a transition that is newer than everything yielded so far.
func (o *observation) handle(t *coorddv1.Transition) (needsRead, stopped bool) {
	switch t.GetKind() {
	case coorddv1.Transition_GRANTED, coorddv1.Transition_PROCLAIMED:
		return false, !o.notify(Leader{
			Session: idText(t.GetSession()),
			Owner:   t.GetOwner(),
			Value:   t.GetValue(),
			Fence:   t.GetFence(),
		})
	case coorddv1.Transition_QUEUED, coorddv1.Transition_LEFT, coorddv1.Transition_REENTERED:
		return false, false // affects only candidates
	default:
		// The leader's lock was released, lost or updated. Usually the next transition, from the
		// same log entry, names the successor. If none follows, the election has no leader.
		return true, false
	}
}

// notify yields l unless it is stale or unchanged, and reports whether to continue.
func (o *observation) notify(l Leader) bool {
	old := l.Fence != 0 && l.Fence < o.newest
	if old || o.notified && l.Fence == o.last.Fence && l.Session == o.last.Session && bytes.Equal(l.Value, o.last.Value) {
		return true
	}
	o.notified = true
	o.last = l
	o.newest = max(o.newest, l.Fence)
	return o.yield(l, nil)
}
