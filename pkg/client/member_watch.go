package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/memberevent"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// membersReread is the interval for polling the membership, in case NATS drops or denies
	// events.
	membersReread = 2 * time.Second
	// memberEventBuffer bounds the events buffered for a slow reader. Dropping is safe because each
	// event carries the full state.
	memberEventBuffer = 64
)

// MemberState returns the leader's view of the members, including their reachability and readiness,
// as an event of kind STATE.
func (o *Operator) MemberState(ctx context.Context) (*coorddv1.MemberEvent, error) {
	r := &coorddv1.MemberEvent{}
	return r, o.admin(ctx, verb.MemberState, &coorddv1.MemberListRequest{}, r)
}

// WatchMembers yields an event when the leader changes or a member joins, leaves, becomes
// unreachable or becomes ready. The first event has kind STATE and describes the current state.
// Each later event describes one change and includes the full resulting state.
//
// A lasting change is reported once, even if its message is lost or the leader changes. A change
// that is quickly reverted may be skipped.
//
// An outage delays the first event but does not end the watch. After the first event, an outage
// longer than the client timeout yields NO_LEADER with the last known members, and later LEADER.
// The iteration ends after it yields an error: the context's error, [ErrClosed], or a rejection by
// the service, such as WRONG_CLUSTER after a restore.
func (o *Operator) WatchMembers(ctx context.Context) iter.Seq2[*coorddv1.MemberEvent, error] {
	return func(yield func(*coorddv1.MemberEvent, error) bool) {
		w := &memberWatch{
			o:      o,
			waiter: o.c.newCompatWaiter(0),
			yield:  yield,
			events: make(chan *coorddv1.MemberEvent, memberEventBuffer),
		}
		if err := w.run(ctx); err != nil && !w.stopped {
			yield(nil, fmt.Errorf("failed to watch members: %w", w.explain(ctx, err)))
		}
	}
}

// memberWatch yields the differences between the last reported state and each newer state, whether
// received as an event or polled.
type memberWatch struct {
	waiter
	o       *Operator
	cluster watchedCluster
	events  chan *coorddv1.MemberEvent
	last    *coorddv1.MemberEvent
	yield   func(*coorddv1.MemberEvent, error) bool
	stopped bool // the caller stopped iterating
}

func (w *memberWatch) run(ctx context.Context) error {
	c := w.o.c
	sub, err := c.conn.addListener(ctx, w.o.cfg.prefix+subjects.Members, w.receive)
	if errors.Is(err, nats.ErrConnectionClosed) {
		return ErrClosed
	} else if err != nil {
		return err
	}
	defer sub.stop()
	err = w.retryThroughOutages(ctx, func(ctx context.Context) (err error) {
		w.last, err = w.read(ctx)
		return err
	})
	if err != nil {
		return err
	}
	w.policy = retryAlways
	w.stopped = !w.yield(memberevent.Of(w.last, coorddv1.MemberEvent_STATE, ""), nil)
	due := c.clock.NewTimer(membersReread)
	defer due.Stop()
	for !w.stopped {
		select {
		case <-ctx.Done():
			return contextError(ctx)
		case <-c.conn.done:
			return ErrClosed
		case e := <-w.events:
			w.handle(e)
		case <-due.C():
			if err := w.reread(ctx); err != nil {
				return err
			}
			due.Reset(membersReread)
		}
	}
	return nil
}

// read returns the current state of the watched cluster.
func (w *memberWatch) read(ctx context.Context) (*coorddv1.MemberEvent, error) {
	state, err := w.o.MemberState(ctx)
	if err != nil {
		return nil, err
	}
	return state, w.cluster.confirm(state.GetCluster(), state)
}

func (w *memberWatch) receive(m *nats.Msg) {
	e := &coorddv1.MemberEvent{}
	if unmarshal(m.Data, e) != nil {
		return
	}
	select {
	case w.events <- e:
	default:
	}
}

// reread polls the leader. Events received in the meantime are handled first, because they contain
// the intermediate states.
func (w *memberWatch) reread(ctx context.Context) error {
	before := w.last
	var state *coorddv1.MemberEvent
	err := w.attempt(ctx, func(ctx context.Context) (err error) {
		state, err = w.read(ctx)
		return err
	})
	for range len(w.events) {
		w.handle(<-w.events)
	}
	switch {
	case ctx.Err() != nil:
		return contextError(ctx)
	case err == nil:
		w.recovered()
		w.handle(state)
		return nil
	case !retry.Continues(err):
		return finalError(err)
	}
	w.report(ctx, err)
	if w.last == before && !errors.Is(err, ErrBusy) {
		state = memberevent.Of(w.last, coorddv1.MemberEvent_NO_LEADER, "")
		state.Leader = ""
		for _, m := range state.Members {
			m.Leader = false
		}
		w.notify(state)
	}
	return nil
}

// handle reports a state unless it is older than the last one, for example from a deposed leader.
func (w *memberWatch) handle(e *coorddv1.MemberEvent) {
	if e.Cluster == w.last.Cluster && cmp.Or(cmp.Compare(e.Term, w.last.Term), cmp.Compare(e.Number, w.last.Number)) >= 0 {
		w.notify(e)
	}
}

func (w *memberWatch) notify(state *coorddv1.MemberEvent) {
	for _, e := range memberevent.Between(w.last, state) {
		w.stopped = w.stopped || !w.yield(e, nil)
	}
	w.last = state
}
