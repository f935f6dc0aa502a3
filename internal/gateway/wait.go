package gateway

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// TakeSeq is the number of the request that a hold's session begins with.
const TakeSeq = 1

// overtime is how long the end of a wait, which the cluster decides, may be late.
const overtime = 5 * time.Second

// wait waits for the grant. The session is kept alive meanwhile, and its state read with that: no event has to arrive.
func (h *hold) wait(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	events := make(chan *coorddv1.Event, 4)
	sub, err := h.c.x.nc.Subscribe(h.c.g.prefix+subjects.Events(h.c.ns, h.session.Session), func(m *nats.Msg) {
		e := new(coorddv1.Event)
		if readMessage(m.Data, e) != nil {
			return
		}
		select {
		case events <- e:
		default: // the next renewal tells
		}
	})
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // fails on a closed connection only

	over := time.NewTimer(limit + overtime)
	defer over.Stop()
	next := time.NewTimer(0)
	defer next.Stop()
	looks := make(chan look, 1)
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-over.C:
			return refuse(coorddv1.CodeNotLeader, "the wait is over, and no leader says what became of it: the place in the queue is given up")
		case <-next.C:
			at := *h
			go func() { looks <- at.look(ctx) }()
		case l := <-looks:
			if *h = l.hold; l.err == errAgain { // the news of it says why
				select {
				case e := <-events:
					return h.over(e)
				case <-time.After(newsLate):
				}
			}
			if l.err != errQueued {
				return l.err
			}
			next.Reset(l.next)
		case e := <-events:
			switch {
			case e.GetKind() == coorddv1.Event_SESSION_EXPIRED:
				return h.over(e)
			case e.GetTicket() != TakeSeq:
			case e.GetKind() == coorddv1.Event_GRANTED && e.GetUntil() != 0: // when that is, a renewal says
				next.Reset(0)
			case e.GetKind() == coorddv1.Event_GRANTED:
				h.fence = e.GetFence()
				return nil
			case e.GetKind() == coorddv1.Event_TIMED_OUT:
				return errTimedOut(h.name)
			case e.GetKind() == coorddv1.Event_LOST:
				return errAgain
			}
		}
	}
}

// newsLate is how much later than a renewal the news may come that a session has ended.
const newsLate = 100 * time.Millisecond

// over says what the end of a wait's session means. Whoever closed it gave the wait up, by its key.
func (h *hold) over(e *coorddv1.Event) error {
	if e.GetKind() == coorddv1.Event_SESSION_EXPIRED && e.GetReason() == "closed" {
		return errGivenUp(h.name)
	}
	return errAgain
}

func errGivenUp(name string) error {
	return refuse(coorddv1.CodeNotHeld, "the wait for %q was given up by another request with its key", name)
}

// look is what a renewal showed of a wait.
type look struct {
	hold hold
	err  error         // errQueued: it goes on
	next time.Duration // until the next one
}

var errQueued = errors.New("still queued")

func errTimedOut(name string) error {
	return refuse(coorddv1.CodeWaitTimeout, "the wait for %q ended before the lock was free", name)
}

// look renews the session of a wait, and finds out whether it is over. h is a copy.
func (h *hold) look(ctx context.Context) look {
	const soon = 100 * time.Millisecond
	r, err := h.renew(ctx)
	switch {
	case err == nil && h.fence != 0:
		return look{hold: *h}
	case err == nil:
		for _, w := range r.GetWaits() {
			switch {
			case w.GetSeq() != TakeSeq:
			case w.GetState() == coorddv1.Wait_QUEUED:
				return look{*h, errQueued, min(h.ttl/3, cmp.Or(h.poll, h.ttl))}
			case w.GetState() == coorddv1.Wait_TIMED_OUT:
				return look{hold: *h, err: errTimedOut(h.name)}
			}
		}
		return look{hold: *h, err: errAgain}
	case unclear(err):
		return look{*h, errQueued, soon}
	}
	switch code := codeOf(err); {
	case code == coorddv1.CodeSessionExpired && h.keyed && time.Now().Before(h.safe): // it can't have run out, and the news may never come
		err = errGivenUp(h.name)
	case code == coorddv1.CodeSessionExpired, code == coorddv1.CodeSessionUnknown:
		err = errAgain
	}
	return look{hold: *h, err: err}
}

// readMessage reads what the service sends, in either format; a newer one may say more.
func readMessage(data []byte, m proto.Message) error {
	if len(data) > 0 && data[0] == '{' {
		return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, m)
	}
	return proto.Unmarshal(data, m)
}
