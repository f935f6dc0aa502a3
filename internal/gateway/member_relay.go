package gateway

import (
	"context"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/memberevent"
	"github.com/coordd/coordd/pkg/client"
)

// relayedEvents is how many membership events a stream may fall behind its relay.
const relayedEvents = 64

var errSlowStream = reject(coorddv1.CodeBusy, "the client reads the stream too slowly: reconnect")

// memberStreams holds what the membership streams of one login share. The first sharedPollStreams
// streams watch for themselves, and so start from a new read. One watch serves all others.
type memberStreams struct {
	mu    sync.Mutex
	own   int
	relay *memberRelay

	reading sync.Mutex
	state   *coorddv1.MemberEvent // nil if the read has failed
	readAt  time.Time
}

// memberRelay copies the events of one watch to several streams. memberStreams.mu guards the fields.
type memberRelay struct {
	ctx     context.Context // ends with the watch
	cancel  context.CancelCauseFunc
	last    *coorddv1.MemberEvent
	streams map[chan *coorddv1.MemberEvent]struct{}
}

// followMembers forwards membership events until ctx ends or the watch fails.
func (c *call) followMembers(ctx context.Context, events chan<- *coorddv1.MemberEvent) error {
	s := &c.x.streams.members
	if s.countOwn(1) <= sharedPollStreams {
		defer s.countOwn(-1)
		return watchMembers(ctx, c.operator(), events)
	}
	s.countOwn(-1)
	relayed := make(chan *coorddv1.MemberEvent, relayedEvents)
	r := s.join(c, relayed)
	defer s.leave(r, relayed)
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-r.ctx.Done():
			return context.Cause(r.ctx)
		case e, open := <-relayed:
			if !open {
				return errSlowStream
			}
			select {
			case events <- e:
			case <-ctx.Done():
			}
		}
	}
	return context.Cause(ctx)
}

func (s *memberStreams) countOwn(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.own += n
	return s.own
}

func (s *memberStreams) join(c *call, stream chan *coorddv1.MemberEvent) *memberRelay {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.relay == nil || s.relay.ctx.Err() != nil {
		s.relay = s.startRelay(c)
	}
	r := s.relay
	r.streams[stream] = struct{}{}
	if r.last.GetLeader() != "" {
		stream <- memberevent.Of(r.last, coorddv1.MemberEvent_STATE, "")
	}
	return r
}

func (s *memberStreams) leave(r *memberRelay, stream chan *coorddv1.MemberEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(r.streams, stream)
	if len(r.streams) == 0 {
		r.cancel(errSlowStream) // any stream that remains has overflowed
	}
}

func (s *memberStreams) startRelay(c *call) *memberRelay {
	r := &memberRelay{streams: make(map[chan *coorddv1.MemberEvent]struct{})}
	r.ctx, r.cancel = context.WithCancelCause(c.g.ctx)
	events := make(chan *coorddv1.MemberEvent)
	x, op := c.x, c.operator()
	x.refs.Add(1) // the relay may outlive this stream
	c.g.wg.Go(func() {
		defer x.refs.Add(-1)
		defer close(events)
		r.cancel(watchMembers(r.ctx, op, events))
	})
	c.g.wg.Go(func() {
		for e := range events {
			s.broadcast(r, e)
		}
	})
	return r
}

func (s *memberStreams) broadcast(r *memberRelay, e *coorddv1.MemberEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.last = e
	for stream := range r.streams {
		select {
		case stream <- e:
		default:
			delete(r.streams, stream)
			close(stream)
		}
	}
}

// recentState returns the membership as of the last second, or nil if the read has failed.
func (s *memberStreams) recentState(ctx context.Context, op *client.Operator) *coorddv1.MemberEvent {
	s.reading.Lock()
	defer s.reading.Unlock()
	if time.Since(s.readAt) >= time.Second {
		// Keep this short, because the call delays events.
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		state, err := op.MemberState(ctx)
		if err != nil {
			state = nil
		}
		s.state = state
		s.readAt = time.Now()
	}
	return s.state
}
