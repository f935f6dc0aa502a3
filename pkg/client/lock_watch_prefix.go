package client

import (
	"context"
	"fmt"
	"iter"
	"math"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// resyncInterval is how often a prefix watch reads without a notification.
	resyncInterval = 3 * time.Second
	// foreignPerRead is the number of transitions outside the prefix that also cause a read. They
	// would otherwise evict the watch's position from the leader's history.
	foreignPerRead = 2048
)

// WatchPrefix yields each transition of the locks whose names start with prefix, once and in order.
// It recovers lost notifications from the leader's history within a few seconds.
//
// The first item is a [TransitionMissed], and another one follows whenever the history has a gap.
// Its Lock is empty and its Count is 0. To maintain a view of the locks, call [Client.ListLocks]
// for each such item. The transitions that follow may already be reflected in that listing.
//
// The connection receives the transitions of the whole namespace, and requires permission for all
// its names. Outages and errors are handled as in [Client.Watch].
func (c *Client) WatchPrefix(ctx context.Context, prefix string) iter.Seq2[Transition, error] {
	return func(yield func(Transition, error) bool) {
		var cluster watchedCluster
		err := c.followPrefix(cluster.bind(ctx), prefix, func(batch []Transition) bool {
			for _, t := range batch {
				if !yield(t, nil) {
					return false
				}
			}
			return true
		})
		if err != nil {
			yield(Transition{}, err)
		}
	}
}

// followPrefix calls handle with the result of each read, which may be empty, until it returns false.
// ctx must be bound to a watchedCluster.
func (c *Client) followPrefix(ctx context.Context, prefix string, handle func([]Transition) bool) error {
	if prefix != "" {
		if err := checkName("lock prefix", prefix); err != nil {
			return err
		}
	}
	cfg := c.cfg
	if err := c.newWaiter(0).resolve(ctx, &cfg); err != nil {
		return fmt.Errorf("failed to watch prefix %q: %w", prefix, err)
	}
	// A name is one token of its subject, so NATS cannot filter by prefix.
	all := cfg.prefix + subjects.Watch(cfg.namespace, "") + "."
	foreign := 0
	n, err := c.notifications(ctx, all+">", func(m *nats.Msg) bool {
		if name, _ := subjects.DecodeName(strings.TrimPrefix(m.Subject, all)); strings.HasPrefix(name, prefix) {
			return true
		}
		foreign++
		return foreign%foreignPerRead == 0
	})
	if err != nil {
		return err
	}
	defer n.stop()
	// No history reaches this position, so the first response reports a gap and the current index.
	req := &coorddv1.LockChangesRequest{Prefix: prefix, PageSize: listPage, AfterIndex: math.MaxUint64}
	for {
		var rep coorddv1.LockChangesReply
		if err := n.read(ctx, func(ctx context.Context) error {
			req.Cluster = c.clusterID()
			_, err := c.request(ctx, c.cfg, verb.LockChanges, "", req, &rep)
			return err
		}); err != nil {
			return fmt.Errorf("failed to watch prefix %q: %w", prefix, err)
		}
		var batch []Transition
		if !rep.GetComplete() {
			batch = append(batch, Transition{Kind: TransitionMissed})
		}
		for _, t := range rep.GetChanges() {
			batch = append(batch, transitionOf(t.GetName(), t))
			req.AfterIndex = t.GetIndex()
			req.AfterOrdinal = t.GetOrdinal()
		}
		if !handle(batch) {
			return nil
		}
		if rep.GetMore() {
			continue
		}
		req.AfterIndex = rep.GetIndex()
		req.AfterOrdinal = 0
		if err := n.wait(ctx); err != nil {
			return err
		}
	}
}

// notifications schedules the reads of a watcher that uses messages only as hints.
type notifications struct {
	waiter
	sub         *listener
	handle      nats.MsgHandler
	ready       chan struct{}
	reconnected <-chan struct{}
	interval    time.Duration
}

// notifications subscribes to subject. Calls of relevant do not overlap.
func (c *Client) notifications(
	ctx context.Context, subject string, relevant func(*nats.Msg) bool,
) (n *notifications, err error) {
	n = &notifications{waiter: c.newWaiter(0), ready: make(chan struct{}, 1), interval: firstReread}
	n.handle = func(m *nats.Msg) {
		if relevant(m) {
			select {
			case n.ready <- struct{}{}:
			default:
			}
		}
	}
	n.sub, err = c.conn.listen(ctx, subject, n.handle)
	return n, err
}

func (n *notifications) stop() { n.sub.stop() }

// mute ends or renews the subscription, without waiting for the server.
func (n *notifications) mute(muted bool) {
	if muted {
		n.stop()
		return
	}
	// Subscribe fails only on a closed connection, which the watcher notices by itself.
	if sub, err := n.c.conn.addListener(n.c.ctx, n.sub.subject, n.handle); err == nil {
		n.sub = sub
	}
}

// pending reports whether a notification has arrived, and consumes it.
func (n *notifications) pending() bool {
	select {
	case <-n.ready:
		return true
	default:
		return false
	}
}

// read calls f, and retries through outages. The read covers all earlier notifications.
func (n *notifications) read(ctx context.Context, f func(context.Context) error) error {
	defer n.recovered()
	return n.retryThroughOutages(ctx, func(ctx context.Context) error {
		n.reconnected = n.c.conn.reconnected()
		n.pending()
		return f(ctx)
	})
}

// wait blocks until the next read is due.
func (n *notifications) wait(ctx context.Context) error {
	timer := n.c.clock.NewTimer(n.interval)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return n.explain(ctx, contextError(ctx))
	case <-n.c.conn.done:
		return fmt.Errorf("client is %w", ErrClosed)
	case <-n.reconnected:
		n.interval = firstReread
	case <-timer.C():
		n.interval = resyncInterval
	case <-n.ready:
	}
	return nil
}
