package handler

import (
	"cmp"
	"container/list"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
)

func init() {
	bindRead(verb.NamespaceFeed, readFeed)
}

// Limits on the feed. Each namespace has its own budget, so that one cannot evict another's events.
const (
	feedLength     = 200      // events per namespace, and leader changes
	feedBytes      = 64 << 10 // text per namespace
	feedNamespaces = 512
	feedCycleLinks = 16
)

// Feed holds the latest expiries, forced releases, deadlocks and leader changes. Every member
// derives the same events from the log, so the feed needs no replication or storage. Use it only on
// the applier goroutine.
type Feed struct {
	spaces  map[string]*list.Element // the elements of recent
	recent  list.List                // of *eventLog, ordered by latest event
	leaders eventLog
	term    uint64 // term of the last command
	skipped uint64 // entries up to this index may have arrived in a snapshot
	dropped uint64 // highest index in the log of any evicted namespace
}

// eventLog holds the latest events of one namespace, or the leader changes, oldest first.
type eventLog struct {
	namespace string
	events    []feedEvent
	bytes     int
	evicted   uint64 // all events with a higher index are retained
}

type feedEvent struct {
	position            // the ordinal counts within the namespace, and is 0 for a leader change
	kind                coorddv1.FeedEvent_Kind
	presented           bool // cycle has been translated
	wall                int64
	name, owner, reason string
	session, fence      uint64
	term, count         uint64
	cycle               []string
	bytes               int
}

// NewFeed returns an empty feed.
func NewFeed() *Feed { return &Feed{spaces: map[string]*list.Element{}} }

// Skip records that the state was replaced by a snapshot, which holds no events.
func (f *Feed) Skip(index, term uint64) {
	f.skipped = index
	f.term = term
}

// Add records the events of an applied entry. It reports whether the entry is the first command of
// a new leader. A leader's no-op entry does not count, because that entry has no wall-clock time.
func (f *Feed) Add(e *machine.Entry, r *machine.Result) (newLeader bool) {
	newLeader = e.Command && e.Term != f.term
	if newLeader {
		f.term = e.Term
		f.leaders.add(feedEvent{
			position: position{index: e.Index},
			kind:     coorddv1.FeedEvent_LEADER,
			wall:     e.Wall,
			term:     e.Term,
		})
	}
	for i := range r.Changes {
		if c := &r.Changes[i]; c.Kind == machine.TransitionExpired || c.Kind == machine.TransitionForced {
			f.addLoss(e, c)
		}
	}
	for i := range r.Deadlocks {
		d := &r.Deadlocks[i]
		cycle := slices.Clone(d.Cycle[:min(len(d.Cycle), feedCycleLinks)])
		if more := len(d.Cycle) - len(cycle); more > 0 {
			cycle = append(cycle, fmt.Sprintf("and %d more", more))
		}
		f.logOf(d.Namespace).addAt(e, feedEvent{
			kind:    coorddv1.FeedEvent_DEADLOCK,
			name:    d.Name,
			session: d.Session,
			owner:   d.Owner,
			cycle:   cycle,
		})
	}
	return newLeader
}

// addLoss records a forced release or an expiry. The holds that one session loses in one entry for
// one reason are a single event.
func (f *Feed) addLoss(e *machine.Entry, c *machine.Change) {
	l := f.logOf(c.Namespace)
	event := feedEvent{name: c.Name, session: c.Session, owner: c.Owner, fence: c.Fence}
	if c.Kind == machine.TransitionForced {
		event.kind = coorddv1.FeedEvent_FORCED
		event.reason = strings.TrimPrefix(strings.TrimPrefix(c.Reason, machine.ReasonForced), ": ")
		l.addAt(e, event)
		return
	}
	for i := len(l.events) - 1; i >= 0 && l.events[i].index == e.Index; i-- {
		if old := &l.events[i]; old.session == c.Session && old.kind == coorddv1.FeedEvent_EXPIRED &&
			old.reason == c.Reason {
			old.count++
			return
		}
	}
	event.kind = coorddv1.FeedEvent_EXPIRED
	event.reason = c.Reason
	event.count = 1
	l.addAt(e, event)
}

// SetLeaderName names the leader of a term, if that is the latest term in the feed.
func (f *Feed) SetLeaderName(term uint64, name string) {
	if n := len(f.leaders.events); n > 0 && f.leaders.events[n-1].term == term && name != "" {
		f.leaders.events[n-1].name = name
	}
}

// logOf returns a namespace's log for writing. To stay within feedNamespaces, it evicts the
// namespace that has been quiet the longest.
func (f *Feed) logOf(namespace string) *eventLog {
	if e := f.spaces[namespace]; e != nil {
		f.recent.MoveToBack(e)
		return e.Value.(*eventLog)
	}
	l := &eventLog{namespace: strings.Clone(namespace), evicted: f.dropped}
	if len(f.spaces) == feedNamespaces {
		oldest := f.recent.Remove(f.recent.Front()).(*eventLog)
		delete(f.spaces, oldest.namespace)
		f.dropped = max(f.dropped, oldest.lastIndex())
	}
	f.spaces[l.namespace] = f.recent.PushBack(l)
	return l
}

// addAt appends an event of entry e.
func (l *eventLog) addAt(e *machine.Entry, event feedEvent) {
	event.position = position{e.Index, 1}
	event.wall = e.Wall
	if n := len(l.events); n > 0 && l.events[n-1].index == e.Index {
		event.ordinal += l.events[n-1].ordinal
	}
	l.add(event)
}

func (l *eventLog) add(event feedEvent) {
	event.bytes = len(event.name) + len(event.owner) + len(event.reason)
	for _, link := range event.cycle {
		event.bytes += len(link)
	}
	l.bytes += event.bytes
	for len(l.events) == feedLength || len(l.events) > 0 && l.bytes > feedBytes {
		l.evicted = l.events[0].index
		l.bytes = l.bytes - l.events[0].bytes
		l.events[0] = feedEvent{}
		l.events = l.events[1:]
	}
	l.events = append(l.events, event)
}

// lastIndex returns the index of the latest event, whether retained or not.
func (l *eventLog) lastIndex() uint64 {
	if n := len(l.events); n > 0 {
		return l.events[n-1].index
	}
	return l.evicted
}

// since appends the events with an index above after to found.
func (l *eventLog) since(after uint64, found []*feedEvent) []*feedEvent {
	for i := len(l.events) - 1; i >= 0 && l.events[i].index > after; i-- {
		found = append(found, &l.events[i])
	}
	return found
}

// readFeed returns the newest events after a cursor. A cursor holds the log index of the latest event
// that the namespace can see, so activity in other namespaces does not move it.
func readFeed(op operation, v machine.Reader, r *coorddv1.FeedRequest) (*coorddv1.FeedReply, *coorddv1.Error) {
	cursor, ok := parseFeedCursor(cmp.Or(r.After, "0"))
	if !ok {
		return nil, BadRequest("invalid after: must be the cursor of an earlier response")
	}
	p, bad := op.page("", r.Limit, "")
	if bad != nil {
		return nil, bad
	}
	f, own := op.feed, &eventLog{evicted: op.feed.dropped}
	if e := f.spaces[op.ns]; e != nil {
		own = e.Value.(*eventLog)
	}
	tag := cursorTag(op.node.ClusterID())
	now := feedCursor{index: v.Index()}
	if v.Version() >= version.V050 { // nodes of earlier releases reject a tag
		now.tag = tag
	}
	cursor, missed := cursor.resume(tag, now, op.verb.Scope == verb.Stale)
	after := cursor.index
	missed = missed || after < max(f.skipped, f.leaders.evicted, own.evicted)
	found := own.since(after, f.leaders.since(after, nil))
	slices.SortFunc(found, func(a, b *feedEvent) int {
		return cmp.Or(cmp.Compare(b.index, a.index), cmp.Compare(b.ordinal, a.ordinal))
	})
	cursor.index = max(after, f.skipped, f.leaders.lastIndex(), own.lastIndex())
	m := &coorddv1.FeedReply{Index: v.Index(), Cursor: cursor.String()}
	for i, e := range found {
		shown := e.message()
		if i == p.size || !p.fits(shown, i == 0) {
			missed = true
			break
		}
		m.Events = append(m.Events, shown)
	}
	slices.Reverse(m.Events)
	m.Missed = missed && r.After != ""
	return m, nil
}

func (e *feedEvent) message() *coorddv1.FeedEvent {
	if !e.presented { // translating is slow, so it is done once, and only if the event is read
		e.cycle = presentCycle(e.cycle)
		e.presented = true
	}
	m := &coorddv1.FeedEvent{
		Id:      fmt.Sprintf("%d-%d", e.index, e.ordinal),
		Kind:    e.kind,
		Name:    e.name,
		Session: e.session,
		Owner:   e.owner,
		Fence:   e.fence,
		Reason:  e.reason,
		Cycle:   e.cycle,
		Term:    e.term,
		Count:   e.count,
	}
	if e.wall != 0 {
		m.Time = timestamppb.New(time.Unix(0, e.wall))
	}
	return m
}
