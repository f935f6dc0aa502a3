package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// A watch rereads the lock at least every longestReread, to detect lost transitions that leave
	// no gap in the numbering, such as the last one before a leader crash. The first reread is
	// sooner, because the subscription may not have propagated to the leader yet.
	firstReread, longestReread = time.Second, 10 * time.Second
	// maxBuffered bounds the transitions buffered for a slow reader. Further transitions are
	// dropped and recovered by a read.
	maxBuffered = 1024
)

// published is a transition and the ID of its cluster, which a leader before 0.5.0 omits.
type published struct {
	*coorddv1.Transition
	cluster string
}

// subscription buffers the transitions of one lock.
type subscription struct {
	sub     *listener
	ready   chan struct{}  // signaled when drain has something to return
	cluster watchedCluster // not used by receive

	mu       sync.Mutex
	buffered []published
	missed   bool // transitions were dropped
}

// subscribe subscribes to a lock's transitions.
func (cn *conn) subscribe(ctx context.Context, subject string) (x *subscription, err error) {
	x = &subscription{ready: make(chan struct{}, 1)}
	x.sub, err = cn.listen(ctx, subject, x.receive)
	return x, err
}

// listen subscribes to a subject, and waits until the NATS server has registered the subscription or
// ctx is done. In the second case, the caller's next request reports the error.
func (cn *conn) listen(ctx context.Context, subject string, handle nats.MsgHandler) (*listener, error) {
	before := cn.errorSince(ctx, nil)
	cn.expectListenDenial(subject)
	sub, err := cn.addListener(ctx, subject, handle)
	if err != nil {
		cn.withdrawListenDenial(subject)
		return nil, fmt.Errorf("failed to subscribe to %s: %w", subject, err)
	}
	// The flush fails while disconnected; nats.go then subscribes on reconnect.
	err = interruptible(ctx, func() error { return cn.nc().FlushTimeout(session.LongestHealthTimeout) })
	denied := err == nil && ctx.Err() == nil && natsconn.DeniesSubscribe(cn.errorSince(ctx, before), subject)
	if !denied {
		denied = cn.withdrawListenDenial(subject)
	}
	if denied {
		sub.stop()
		return nil, cn.deniedError(verb.Subscribe, subject)
	}
	return sub, nil
}

// expectListenDenial keeps one denial of subject out of the log. A caller's connection may never
// call asyncError, which would leave the entry behind.
func (cn *conn) expectListenDenial(subject string) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if cn.owned {
		cn.listenDenials = append(cn.listenDenials, subject)
	}
}

// withdrawListenDenial undoes expectListenDenial, and reports whether the denial has already arrived.
func (cn *conn) withdrawListenDenial(subject string) (arrived bool) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return cn.owned && !cn.removeListenDenialLocked(func(s string) bool { return s == subject })
}

// removeListenDenialLocked removes the first entry that matches, and reports whether there was one.
func (cn *conn) removeListenDenialLocked(matches func(subject string) bool) bool {
	i := slices.IndexFunc(cn.listenDenials, matches)
	if i >= 0 {
		cn.listenDenials = slices.Delete(cn.listenDenials, i, i+1)
	}
	return i >= 0
}

func (x *subscription) stop() { x.sub.stop() }

func (x *subscription) receive(m *nats.Msg) {
	var t coorddv1.Transition
	malformed := unmarshal(m.Data, &t) != nil
	x.mu.Lock()
	if malformed || len(x.buffered) == maxBuffered {
		x.missed = true
	} else {
		x.buffered = append(x.buffered, published{&t, m.Header.Get(verb.ClusterHeader)})
	}
	x.mu.Unlock()
	select {
	case x.ready <- struct{}{}:
	default:
	}
}

// drain returns the buffered transitions and whether any were dropped.
func (x *subscription) drain() (got []published, missed bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	got, missed = x.buffered, x.missed
	x.buffered = nil
	x.missed = false
	return got, missed
}

// position is a watcher's position in a lock's history.
type position struct {
	index    uint64 // log index
	number   uint64 // number of the last transition; 0 if unknown
	complete bool   // a read has covered all transitions at index
}

// passed reports whether t has already been seen.
func (p position) passed(t *coorddv1.Transition) bool {
	return t.GetIndex() < p.index || t.GetIndex() == p.index && (p.complete || t.GetNumber() <= p.number)
}

// gap reports whether a transition before t is missing. Numbering restarts at 1 after a lock's
// history is evicted.
func (p position) gap(t *coorddv1.Transition) bool {
	return p.number != 0 && t.GetNumber() != p.number+1 && t.GetNumber() != 1
}

// expected returns the number that t should have if no earlier transition was missed.
func (p position) expected(t *coorddv1.Transition) uint64 {
	if t.GetNumber() <= p.number { // the history was evicted, and numbering restarted
		return 1
	}
	return p.number + 1
}

// view is a watcher's state for one lock, updated by full reads and by transitions.
type view interface {
	// read fetches the lock's state and returns its position. stopped is true if the consumer has
	// stopped.
	read(context.Context) (at position, stopped bool, err error)
	// handle applies a transition. needsRead is true if the lock must be reread, unless the next
	// transition resolves its state.
	handle(*coorddv1.Transition) (needsRead, stopped bool)
}

// follow keeps a view up to date, even across outages, until ctx is done or the consumer stops. It
// subscribes before the first read to avoid missing transitions, and rereads whenever it may have
// missed one.
func (c *Client) follow(ctx context.Context, cfg config, name string, v view) error {
	if err := c.newCompatWaiter(0).resolve(ctx, &cfg); err != nil {
		return err
	}
	x, err := c.conn.subscribe(ctx, cfg.prefix+subjects.Watch(cfg.namespace, name))
	if err != nil {
		return err
	}
	defer x.stop()
	ctx = x.cluster.bind(ctx)
	timer := c.clock.NewTimer(firstReread)
	defer timer.Stop()
	w := c.newCompatWaiter(0)
	for wait := firstReread; ; wait = longestReread {
		var (
			at          position
			stopped     bool
			reconnected <-chan struct{}
		)
		err := w.retryThroughOutages(ctx, func(ctx context.Context) (err error) {
			reconnected = c.conn.reconnected()
			at, stopped, err = v.read(ctx)
			return err
		})
		switch {
		case stopped:
			return nil
		case ctx.Err() != nil && !errors.Is(err, ctx.Err()):
			return w.explain(ctx, contextError(ctx))
		case err != nil:
			return err
		}
		w.policy = retryAlways
		w.recovered()
		timer.Reset(wait)
		for stale := false; !stale; {
			select {
			case <-ctx.Done():
				return w.explain(ctx, contextError(ctx))
			case <-c.conn.done:
				return fmt.Errorf("client is %w", ErrClosed)
			case <-reconnected:
				stale = true
			case <-timer.C():
				stale = true
			case <-x.ready:
				if at, stale, stopped = catchUp(v, x, at); stopped {
					return nil
				}
			}
		}
	}
}

// catchUp applies the buffered transitions. stale is true if the lock must be reread.
func catchUp(v view, x *subscription, at position) (_ position, stale, stopped bool) {
	got, missed := x.drain()
	for _, p := range got {
		if x.cluster.isOther(p.cluster) {
			return at, true, false // the reread fails if that cluster has replaced the watched one
		}
		t := p.Transition
		if at.passed(t) {
			continue
		}
		if at.gap(t) {
			return at, true, false // the reread supersedes the remaining transitions
		}
		at = position{index: t.GetIndex(), number: t.GetNumber()}
		if stale, stopped = v.handle(t); stopped {
			return at, false, true
		}
	}
	return at, stale || missed, false
}
