package gateway

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/version"
)

const (
	// pollInterval is how often a stream polls, in case NATS loses a notification. It is also the
	// read timeout.
	pollInterval = 5 * time.Second
	// readBackoff is the delay after a failed read.
	readBackoff = 250 * time.Millisecond
	// idInterval is the minimum interval between two IDs that are sent without an event.
	idInterval = time.Second
	// listenTimeout is how long NATS has to accept or reject a subscription.
	listenTimeout = 3 * time.Second
	// eventsPerTurn is how many events a stream encodes before it yields the CPU.
	eventsPerTurn = 16
)

// feed is the source of a resumable stream. Notifications trigger reads, and each read continues
// from a position, so no event is duplicated or silently skipped, even across leader changes.
type feed struct {
	subject string          // notification subject
	prefix  string          // of the lock names, if subject ends with a wildcard
	exact   string          // the name and endOfName, for the stream of one lock
	notify  func(*nats.Msg) // must not block
	indexed bool            // event IDs contain a log index
	spacing time.Duration   // minimum interval between reads
	// read returns the events after a position. If after is nil, it returns only the current
	// position.
	read func(ctx context.Context, cluster string, after *position) (update, error)
	// rewind returns the position before the first notification, if there was one. May be nil.
	rewind func() *position
}

// update is the result of a read.
type update struct {
	gap    bool // earlier events may be missing
	events []event
	next   position
	more   bool          // read again immediately
	poll   time.Duration // 0: pollInterval
}

type event struct {
	kind string
	at   position
	data proto.Message
}

// headerDelay is how long a stream waits for the first read before sending its response header, so
// that a read error can still set the status code.
func (g *Gateway) headerDelay() time.Duration {
	if g.noQuorum() {
		return readBackoff
	}
	return max(time.Second, g.cfg.Timeout/5)
}

// streamSender sends a feed to one client.
type streamSender struct {
	sse
	feed
	cursor
	pinned string // the cluster parameter

	follower *follower // nil unless the feed is indexed
	idle     bool      // the next read is only a periodic poll

	lastID   string // last event ID that the client received
	lastIDAt time.Time

	failure error // of the last read, if temporary
	retryAt time.Time
}

// stream sends a feed until the client disconnects, the node stops or a read fails permanently.
func (c *call) stream(source feed) (err error) {
	f := &streamSender{sse: sse{c: c}, feed: source, lastID: c.r.Header.Get(lastEventHeader)}
	if f.cursor, err = parseEventID(f.lastID, f.indexed); err != nil {
		return err
	}
	if err := extract(c.params, clusterParam, &f.pinned); err != nil {
		return err
	}
	l := &listener{prefix: f.prefix, notify: f.notify, due: make(signal, 1)}
	// If NATS is disconnected, permissions are checked by the reads.
	stop, err := c.subscribe(f.subject, l)
	if err != nil {
		return err
	}
	defer stop()
	if f.indexed {
		if f.follower, err = c.follow(cmp.Or(f.exact, f.prefix), l.due); err != nil {
			return err
		}
		defer f.follower.stop()
	}
	for limit := c.g.headerDelay(); ; limit = pollInterval {
		got, err := f.retry(limit)
		switch {
		case err == nil:
			f.send(&got)
			got.events = nil
			c.retainBytes(0)
		case c.ctx.Err() != nil: // f.wait below ends the stream
		case !transient(err):
			return f.end(err)
		default:
			got = update{more: true}
			if f.at == nil && !f.lost { // the client treats the header as the start of the stream
				f.lost = true
				f.printf("id: %s\n\n", noPosition)
			}
		}
		if c.ctx.Err() == nil && !f.flush() {
			return nil
		}
		if !f.wait(&got, l.due) {
			if c.wrote {
				f.sendID()
			}
			return f.end(context.Cause(c.ctx))
		}
		if !f.flush() {
			return nil
		}
	}
}

// retry calls advance until it succeeds, fails permanently, or limit has passed.
func (f *streamSender) retry(limit time.Duration) (update, error) {
	ctx, cancel := context.WithTimeout(f.c.ctx, limit)
	defer cancel()
	for {
		if f.failure != nil {
			select {
			case <-ctx.Done():
				return update{}, f.failure
			case <-time.After(time.Until(f.retryAt)):
			}
		}
		got, err := f.advance(ctx)
		if !transient(err) {
			f.failure = nil
			return got, err
		}
		f.failure = err
		f.retryAt = time.Now().Add(f.c.backoff(err, readBackoff))
	}
}

// advance reads the next update and moves the cursor past it.
func (f *streamSender) advance(ctx context.Context) (got update, err error) {
	own := f.c.g.cfg.Cluster()
	if err := checkCluster(f.pinned, own); err != nil {
		return got, err
	}
	if err := checkCluster(f.cluster, own); errors.Is(err, errClusterUnknown) {
		return got, err
	} else if err != nil {
		f.cursor = cursor{lost: true}
	}
	if f.follower != nil && f.at != nil {
		at, current := f.follower.skip(own, *f.at)
		f.at = &at
		if current && f.idle {
			return update{next: at}, nil
		}
	}
	if f.indexed {
		turn, ok := f.c.g.limits.StreamReads.Acquire(ctx, f.c.tenant, 1, pollInterval)
		if !ok {
			return got, f.c.overloaded(errStreamReads)
		}
		defer turn.Release()
	} else {
		f.c.g.limits.Pace(ctx, f.c.tenant) // a blocked read of the replica must not delay the pushed events of other streams
	}
	got, err = f.read(ctx, own, f.at)
	if err == nil && f.lost && f.rewind != nil {
		// Also deliver the events between the election of a leader and the first read.
		if from := f.rewind(); from != nil && from.index < got.next.index {
			got, err = f.read(ctx, own, from)
		}
	}
	if codeOf(err) == coorddv1.CodeWrongCluster {
		return got, reject(coorddv1.CodeNotLeader, "another cluster's leader responded")
	} else if err != nil {
		return got, err
	}
	if f.c.tenant == unverified {
		f.c.verifyTenant()
		if !f.c.countLong() {
			return got, errDisplaced
		}
	}
	if f.follower != nil && f.follower.recordRead(own, &got) {
		got.poll = readSpacing
	}
	got.gap = got.gap || f.lost
	f.cursor = cursor{at: &got.next, cluster: own}
	return got, nil
}

// id returns the event ID for a position. Release 0.2.0 rejects an ID that names a cluster.
func (f *streamSender) id(at position) string {
	if f.c.g.cfg.VersionLimit() >= version.V030 {
		return eventID(at, f.indexed, f.cluster)
	}
	return eventID(at, f.indexed, "")
}

func (f *streamSender) send(got *update) {
	if got.gap {
		f.event(gapEvent, "", nil)
	}
	for i, e := range got.events {
		if i%eventsPerTurn == eventsPerTurn-1 {
			f.c.g.limits.Pace(f.c.ctx, f.c.tenant)
		}
		f.lastID = f.id(e.at)
		f.lastIDAt = time.Now()
		f.event(e.kind, f.lastID, e.data)
	}
	if got.gap || time.Since(f.lastIDAt) >= idInterval {
		f.sendID()
	}
}

// sendID sends the current position without an event. Otherwise an idle stream's last ID would age
// out of the retained history, and the client would get a GAP when it resumes.
func (f *streamSender) sendID() {
	if f.at != nil && f.id(*f.at) != f.lastID {
		f.lastID = f.id(*f.at)
		f.lastIDAt = time.Now()
		f.printf("id: %s\n\n", f.lastID)
	}
}

// wait blocks until the next read is due. It returns false when the request has ended.
func (f *streamSender) wait(got *update, notified <-chan struct{}) bool {
	ctx := f.c.ctx
	f.idle = false
	if !got.more {
		due := time.NewTimer(cmp.Or(got.poll, pollInterval))
		defer due.Stop()
		select {
		case <-ctx.Done():
		case <-time.After(f.spacing):
		}
		select {
		case <-ctx.Done():
		case <-notified:
		case <-due.C:
			f.idle = true
		}
	}
	return ctx.Err() == nil
}
