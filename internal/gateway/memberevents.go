package gateway

import (
	"context"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/pkg/client"
)

func stateOfMembers(op *client.Operator, ctx context.Context, _ string, _ *coorddv1.MemberListRequest) (*coorddv1.MemberEvent, error) {
	return op.MemberState(ctx)
}

// memberEvents streams what happens to the members. Its events have no IDs: a stream that broke begins with the whole state again.
func memberEvents(c *call) error {
	type news struct {
		event *coorddv1.MemberEvent
		err   error
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	heard := make(chan news)
	watching.Go(func() {
		for e, err := range c.op.WatchMembers(ctx) {
			select {
			case heard <- news{e, err}:
			case <-ctx.Done():
				return
			}
		}
	})
	var got news
	select {
	case got = <-heard:
	case <-ctx.Done():
		got.err = context.Cause(ctx)
	}
	if got.err != nil {
		return got.err
	}
	s := c.beginStream()
	quiet := time.NewTicker(stillThere)
	defer quiet.Stop()
	for ctx.Err() == nil {
		if got.err != nil { // a permission was taken away
			s.fail(got.err)
			return nil
		}
		if got.event == nil {
			s.still()
		} else if body, err := document.From(got.event); err == nil {
			s.write(got.event.GetKind().String(), "", body)
		}
		if s.flush() != nil {
			return nil // the caller is gone
		}
		select {
		case <-ctx.Done():
		case got = <-heard:
		case <-quiet.C:
			got = news{}
		}
	}
	return nil
}
