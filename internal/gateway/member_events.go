package gateway

import (
	"context"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/memberevent"
	"github.com/coordd/coordd/pkg/client"
)

func memberState(
	op *client.Operator, ctx context.Context, _ string, _ *coorddv1.MemberListRequest,
) (*coorddv1.MemberEvent, error) {
	return op.MemberState(ctx)
}

// memberEvents streams membership changes. The events have no IDs, because every connection starts
// with the full state.
func memberEvents(c *call) error {
	var pinned string
	if err := extract(c.params, clusterParam, &pinned); err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	events := make(chan *coorddv1.MemberEvent)
	watching.Go(func() { cancel(c.followMembers(ctx, events)) })

	s := &sse{c: c}
	tick := time.NewTimer(c.g.headerDelay())
	defer tick.Stop()
	var last *coorddv1.MemberEvent
	for {
		select {
		case <-ctx.Done():
			return s.end(context.Cause(ctx))
		case e := <-events:
			if err := checkCluster(pinned, e.GetCluster()); err != nil {
				return s.end(err)
			}
			if last == nil { // a relayed stream can start with a change
				e = memberevent.Of(e, coorddv1.MemberEvent_STATE, "")
			}
			if last != nil && skipsState(last, e) {
				s.event(gapEvent, "", memberevent.Of(e, coorddv1.MemberEvent_STATE, ""))
			}
			s.event(e.GetKind().String(), "", e)
			last = e
		case <-tick.C:
			tick.Reset(pollInterval)
			if !s.flush() {
				return nil
			}
			if state := c.undoneChange(ctx, last); state != nil {
				s.event(gapEvent, "", state)
				last = state
			}
		}
		if !s.flush() {
			return nil
		}
	}
}

// watchMembers forwards membership events. It retries while no leader responds.
func watchMembers(ctx context.Context, op *client.Operator, events chan<- *coorddv1.MemberEvent) error {
	for ctx.Err() == nil {
		for e, err := range op.WatchMembers(ctx) {
			if err != nil {
				// The first event of the next watch reports another cluster as a gap.
				replaced := codeOf(err) == coorddv1.CodeWrongCluster
				if !transient(err) && !replaced && ctx.Err() == nil {
					return err
				}
				break
			}
			select {
			case events <- e:
			case <-ctx.Done():
			}
		}
		select {
		case <-time.After(readBackoff):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// skipsState reports whether a published state was missed between two events. State numbers restart
// at 1 in each term.
func skipsState(last, next *coorddv1.MemberEvent) bool {
	if next.GetTerm() != last.GetTerm() {
		return next.GetNumber() > 1 || next.GetCluster() != last.GetCluster()
	}
	return next.GetNumber() > last.GetNumber()+1 || next.GetCluster() != last.GetCluster()
}

// undoneChange detects a change that was made and then reverted. It returns the current state if
// that state equals last but has a higher number. The watch reports only differences, so it misses
// such a change if the intermediate messages were lost.
func (c *call) undoneChange(ctx context.Context, last *coorddv1.MemberEvent) *coorddv1.MemberEvent {
	if last.GetLeader() == "" {
		return nil
	}
	state := c.x.streams.members.recentState(ctx, c.operator())
	if state == nil || state.GetTerm() < last.GetTerm() || state.GetNumber() <= last.GetNumber() ||
		len(memberevent.Between(last, state)) > 0 {
		return nil
	}
	return state
}
