package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// outerWait tracks interruptions across nested waits, so that a job reports only the first
// interruption.
type outerWait struct {
	*waiter
	finished atomic.Bool // set after the wait, because the lock's context retains this value
}

type outerWaitKey struct{}

// withinWait sends a request within the limit of the job start that ctx belongs to, if any.
func withinWait(ctx context.Context, send func(context.Context) error) error {
	outer, _ := ctx.Value(outerWaitKey{}).(*outerWait)
	if outer == nil || outer.finished.Load() {
		return send(ctx)
	}
	return outer.attempt(ctx, send)
}

// await retries the job's start through outages. Each read is subject to the client timeout.
func (b *jobStart) await(ctx context.Context, opts []LockOption) (j *Job, err error) {
	c, _ := b.p.provider.clientConfig()
	w := c.newCompatWaiter(b.options.waitLimit())
	b.waiter = &w
	outer := &outerWait{waiter: &w}
	defer outer.finished.Store(true)
	ctx = context.WithValue(ctx, outerWaitKey{}, outer)
	s, explicit := b.p.provider.(*Session)
	if !explicit {
		s = c.liveSession()
	}
	// Pass ctx instead of the attempt's context, so that the Wait option ends a queued wait with
	// ErrWaitTimeout.
	err = w.retryThroughOutages(ctx, func(context.Context) (err error) {
		if w.interrupted && s != nil && s.Err() != nil && (explicit || s.lostHolds) {
			return s.Err()
		}
		if b.expired != nil {
			if err := w.attempt(ctx, b.expired.closeExpired); err != nil {
				return err
			}
			b.expired = nil
		}
		j, err = b.attempt(ctx, opts)
		if b.expired != nil && !explicit && !b.expired.lostHolds {
			// The job has not started, so a new session can acquire the lock again.
			return fmt.Errorf("session expired before job %q of %q could start: %w", b.key, b.name, ErrTimeout)
		}
		return err
	})
	if err == nil && s != nil && s != j.s && s.Err() != nil && s.lostHolds && w.interrupted {
		b.abandon(j.Lock, s.Err())
		return nil, s.Err()
	}
	return j, err
}

// confirm verifies under the lock that the run is incomplete. A waiting call keeps the lock through
// an outage, because the cluster would record a release as a failed attempt.
func (b *jobStart) confirm(ctx context.Context, l *Lock) (r *coorddv1.LockOnceReply, err error) {
	read := func(context.Context) (err error) {
		if err := l.Valid(); err != nil {
			return err
		}
		r, err = b.checkMark(ctx, l.Fence())
		return err
	}
	l.unconfirmed.Store(true)
	if b.waiter == nil {
		err = read(ctx)
	} else {
		err = b.waiter.retryThroughOutages(ctx, read)
	}
	lost := l.Valid() // detects an expiry while the lock still counts as unconfirmed
	l.unconfirmed.Store(false)
	if err == nil {
		err = l.Valid() // the response may be stale
	} else if errors.Is(err, ErrNotHeld) && lost != nil {
		err = chain(err, lost)
	}
	if l.s.expiredWith(err) {
		b.expired = l.s
	}
	return r, err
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
