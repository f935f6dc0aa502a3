package gateway

import (
	"context"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

const (
	// sharedPollStreams is the number of streams from which the streams of single locks rely on the
	// poller. The poller then polls at its highest frequency.
	sharedPollStreams = 20
	// endOfName turns a prefix into an exact name. No name contains a control character.
	endOfName = "\x00"
)

// changePoller reads a namespace's transitions on behalf of a login's idle streams. It signals the
// streams that a transition concerns, in case NATS has lost the notification. The other streams
// advance to its position without a read. streamTable.mu guards the fields.
type changePoller struct {
	ns     string
	table  *streamTable
	due    signal
	cancel context.CancelFunc

	followers prefixIndex[*follower]
	prefixed  int    // followers of a prefix, as opposed to one lock
	prefix    string // common to all followers
	denied    bool   // the login may read only single locks

	cluster string
	at      *position // of the next read; nil until a follower supplies one
	index   uint64    // the followers know of all transitions up to this entry
}

// follower is a stream's state in a changePoller.
type follower struct {
	p      *changePoller
	prefix string
	due    signal

	since       uint64 // the poller has reported the stream's transitions after this index
	read        uint64 // the stream has read up to this index
	first, last uint64 // indexes of the reported transitions; obsolete unless last > read
	// No transition concerns the stream between read and safe. This outlasts a reset of the poller.
	safe uint64
}

// follow adds a stream to the poller of its login and namespace. Call stop after use.
func (c *call) follow(prefix string, due signal) (*follower, error) {
	t := &c.x.streams
	access, _ := c.readAccess()
	// The poller has its own caller, because it may outlive the caller of this stream.
	x, err := c.g.callers.callerOf(c.x.loginConn, callerKey{tenant: c.tenant})
	if err != nil {
		return nil, err
	}
	defer x.refs.Add(-1)
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pollers[c.ns]
	if p == nil {
		if t.pollers == nil {
			t.pollers = make(map[string]*changePoller)
		}
		ctx, cancel := context.WithCancel(c.g.ctx)
		p = &changePoller{ns: c.ns, table: t, due: make(signal, 1), cancel: cancel, prefix: prefix}
		p.denied = access.SomeNames
		t.pollers[c.ns] = p
		op, _ := x.client.Operator().In(c.ns) // readInput has validated the namespace
		x.refs.Add(1)
		c.g.wg.Go(func() {
			defer x.refs.Add(-1)
			p.run(ctx, op)
		})
	}
	p.prefix = commonPrefix(p.prefix, prefix)
	f := &follower{p: p, prefix: prefix, due: due, since: p.index}
	p.followers.add(prefix, f)
	if !f.exact() {
		p.prefixed++
	}
	if p.followers.len == sharedPollStreams {
		p.due.raise()
	}
	return f, nil
}

// commonPrefix returns a prefix that is valid in a request.
func commonPrefix(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return strings.ToValidUTF8(strings.TrimSuffix(a[:n], endOfName), "")
}

func (f *follower) exact() bool { return strings.HasSuffix(f.prefix, endOfName) }

func (f *follower) stop() {
	p := f.p
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	p.followers.remove(f.prefix, f)
	if !f.exact() {
		p.prefixed--
	}
	if p.followers.len == 0 {
		delete(p.table.pollers, p.ns)
		p.cancel()
	}
}

// serves reports whether the poller polls in place of the stream.
func (f *follower) serves() bool {
	return !f.p.denied && (!f.exact() || f.p.followers.len >= sharedPollStreams)
}

func (f *follower) covered() bool { return f.p.at != nil && f.read != 0 && f.read >= f.since }

// idleUntil returns the index up to which no transition concerns the stream.
func (f *follower) idleUntil() uint64 {
	known := max(f.read, f.safe)
	switch {
	case !f.covered():
		return known
	case f.last > f.read:
		return max(known, f.first-1)
	}
	return max(known, f.p.index)
}

// skip moves a stream's position past the transitions of other locks. current is true if the stream
// has nothing to read, as far as the poller knows.
func (f *follower) skip(cluster string, at position) (_ position, current bool) {
	f.p.table.mu.Lock()
	defer f.p.table.mu.Unlock()
	if cluster != f.p.cluster || f.read == 0 || at.index != f.read {
		return at, false
	}
	f.read = f.idleUntil()
	at.index = f.read
	return at, f.serves() && f.covered() && f.last <= f.read
}

// recordRead records the result of a stream's own read. It reports whether the stream must read
// again, because the poller started at a later position.
func (f *follower) recordRead(cluster string, got *update) (behind bool) {
	p := f.p
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	f.safe = 0
	if got.next.index < f.read { // the reported transitions may start before f.first
		f.first = 1
	}
	if got.more { // the position is inside an entry
		f.read = 0
		f.first = 1
		return false
	}
	if cluster != p.cluster {
		p.reset(nil)
		p.cluster = cluster
		p.followers.each(func(other *follower) {
			other.read = 0
			other.safe = 0
		})
	}
	f.read = got.next.index
	if p.at == nil {
		p.at = &position{index: f.read}
		p.index = f.read
		p.followers.each(func(other *follower) { other.since = p.index })
	}
	return f.serves() && !f.covered()
}

// reset moves the poller to an unrelated position, and makes every stream read for itself.
func (p *changePoller) reset(to *position) {
	if p.at == nil {
		return
	}
	p.followers.each(func(f *follower) {
		f.safe = f.idleUntil()
		f.first = 0
		f.last = 0
		if to != nil {
			f.since = to.index
		}
		if f.serves() {
			f.due.raise()
		}
	})
	p.at = to
	p.index = 0
	if to != nil {
		p.index = to.index
	}
}

// run polls no more often than the streams together would.
func (p *changePoller) run(ctx context.Context, op *client.Operator) {
	for interval, more := pollInterval, false; ctx.Err() == nil; interval, more = p.poll(ctx, op) {
		if more {
			continue
		}
		due := time.NewTimer(interval)
		select {
		case <-ctx.Done():
		case <-time.After(readSpacing):
		}
		select {
		case <-ctx.Done():
		case <-p.due:
		case <-due.C:
		}
		due.Stop()
	}
}

// poll reads one page, and returns the time until the next poll.
func (p *changePoller) poll(ctx context.Context, op *client.Operator) (interval time.Duration, more bool) {
	p.table.mu.Lock()
	from, prefix, cluster := p.at, p.prefix, p.cluster
	interval = pollInterval / time.Duration(max(1, min(p.followers.len, sharedPollStreams)))
	needed := !p.denied && (p.prefixed > 0 || p.followers.len >= sharedPollStreams)
	if !needed {
		p.reset(nil)
	}
	p.table.mu.Unlock()
	if !needed || from == nil {
		return interval, false
	}
	ctx, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	request := &coorddv1.LockChangesRequest{Prefix: prefix, Cluster: cluster, PageSize: eventsPage,
		AfterIndex: from.index, AfterOrdinal: uint32(from.number)}
	var reply coorddv1.LockChangesReply
	err := op.Ask(ctx, verb.LockChanges.Name, "", request, &reply)

	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	switch {
	case transient(err): // the streams' reads would fail too
	case p.at != from || p.prefix != prefix:
		return interval, true
	case err != nil:
		p.reset(nil)
		p.denied = codeOf(err) == coorddv1.CodeDenied
	case !reply.GetComplete():
		p.reset(&position{index: reply.GetIndex()})
	default:
		p.advance(&reply)
		return interval, reply.GetMore()
	}
	return interval, false
}

func (p *changePoller) advance(reply *coorddv1.LockChangesReply) {
	for _, t := range reply.GetChanges() {
		p.followers.match(t.GetName()+endOfName, func(f *follower) {
			if f.last <= f.read {
				f.first = t.GetIndex()
			}
			f.last = t.GetIndex()
			if f.last > f.read {
				f.due.raise()
			}
		})
		p.at = &position{t.GetIndex(), uint64(t.GetOrdinal())}
		p.index = t.GetIndex() - 1
	}
	if !reply.GetMore() {
		p.at = &position{index: reply.GetIndex()}
		p.index = reply.GetIndex()
	}
}
