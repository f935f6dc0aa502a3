package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// outerWait reports the interruptions of the waits inside it, so that a job reports only one.
type outerWait struct {
	*waiter
	over atomic.Bool // the lock's context keeps the value after the wait
}

type outerWaitKey struct{}

// awaitJob retries begin, whose reads before and after the lock keep the client's timeout.
func (p *primitives) awaitJob(ctx context.Context, opts []LockOption, begin func(context.Context, []LockOption) (*Job, error)) (j *Job, err error) {
	o, err := lockOptionsOf(0, false, opts)
	if err != nil || o.tryOnce() {
		return begin(ctx, opts)
	}
	c, _ := p.by.home()
	w := c.newWaiter(o.waitLimit())
	outer := &outerWait{waiter: &w}
	defer outer.over.Store(true)
	ctx = context.WithValue(ctx, outerWaitKey{}, outer)
	s, explicit := p.by.(*Session)
	if !explicit {
		s = c.liveSession()
	}
	// begin gets ctx, not the attempt's context: Wait ends its wait in the queue, with ErrWaitTimeout.
	err = w.persist(ctx, func(context.Context) (err error) {
		if w.interrupted && s != nil && s.Err() != nil && (explicit || s.lostHolds) {
			return s.Err()
		}
		if w.interrupted && w.limit > 0 {
			opts = append(slices.Clip(opts), Wait(max(w.left(), time.Millisecond)))
		}
		j, err = begin(ctx, opts)
		return err
	})
	if err == nil && s != nil && s != j.s && s.Err() != nil && s.lostHolds && w.interrupted {
		_ = j.Unlock(context.WithoutCancel(ctx)) // the client keeps retrying the release
		return nil, s.Err()
	}
	return j, err
}

// liveSession returns the default session, or nil if there is none or it has ended.
func (c *Client) liveSession() *Session {
	c.mu.Lock()
	s := c.current
	c.mu.Unlock()
	if s == nil || s.Err() != nil {
		return nil
	}
	return s
}
