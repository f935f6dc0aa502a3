package gateway

import (
	"context"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestSessionFeed(t *testing.T) {
	t.Parallel()
	const expiry = 9 // event_seq of SESSION_EXPIRED
	events := func(seqs ...uint64) (list []*coorddv1.Event) {
		for _, seq := range seqs {
			e := &coorddv1.Event{EventSeq: seq, Kind: coorddv1.Event_GRANTED}
			if seq == expiry {
				e.Kind = coorddv1.Event_SESSION_EXPIRED
			}
			list = append(list, e)
		}
		return list
	}
	type replica = SessionEvents
	type read struct {
		pushed  []*coorddv1.Event
		replica *replica // nil: unavailable
		want    string
	}
	for _, c := range []struct {
		name, after string
		reads       []read
	}{
		{"new stream", "", []read{{nil, &replica{Last: 2, Recent: events(1, 2)}, "next 2"}}},
		{"pushed during the first read", "", []read{{events(2), &replica{Last: 3, Recent: events(1, 2, 3)}, "2 3 next 3"}}},
		{"resume", "1", []read{{nil, &replica{Last: 3, Recent: events(1, 2, 3)}, "2 3 next 3"}}},
		{"nothing missed, all evicted", "3", []read{{nil, &replica{Last: 3}, "next 3"}}},
		{"some evicted", "1", []read{{nil, &replica{Last: 3, Recent: events(3)}, "GAP 3 next 3"}}},
		{"all evicted", "1", []read{{nil, &replica{Last: 3}, "GAP next 3"}, {nil, &replica{Last: 3}, "next 3"}}},
		{"ahead of a restored session", "5", []read{{nil, &replica{Last: 1}, "GAP next 1"}, {events(2), nil, "2 next 2"}}},
		{"lost and duplicated by NATS", "0", []read{
			{nil, &replica{}, "next 0"},
			{events(2), &replica{Last: 2, Recent: events(1, 2)}, "1 2 next 2"},
			{events(1, 2, 3), nil, "3 next 3"},
			{nil, &replica{Last: 4, Recent: events(4)}, "4 next 4"},
		}},
		{"no replica", "1", []read{{events(2), nil, "2 next 2"}, {events(4), nil, "GAP 4 next 4"}}},
		{"end delivered, then evicted", "8", []read{
			{nil, &replica{Last: expiry, Ended: true, Recent: events(expiry)}, "9 next 9"},
			{nil, &replica{Ended: true}, "next 9"},
		}},
		{"end evicted", "8", []read{{nil, &replica{Ended: true}, "GAP next 8"}, {nil, &replica{Ended: true}, "next 8"}}},
		{"ended before the stream started", "", []read{{nil, &replica{Ended: true}, "next 0"}, {nil, &replica{Ended: true}, "next 0"}}},
	} {
		f := &sessionFeed{pushed: make(chan *coorddv1.Event, pushedEvents)}
		at := positionOf(t, c.after, false)
		for i, r := range c.reads {
			for _, e := range r.pushed {
				f.pushed <- e
			}
			f.replica = func(context.Context) (replica, error) {
				if r.replica == nil {
					return replica{}, errUnconfirmed
				}
				return *r.replica, nil
			}
			got, err := f.read(t.Context(), "", at)
			if text := describeUpdate(got, false); err != nil || text != r.want {
				t.Errorf("%s, read %d: got %q, %v; want %q", c.name, i, text, err, r.want)
			}
			at = &got.next
		}
	}
}

// A thousand streams of one busy session must not each keep a copy of its backlog.
func TestSessionFeedReadsABacklogInSmallUpdates(t *testing.T) {
	t.Parallel()
	const backlog = pushedEvents
	f := &sessionFeed{pushed: make(chan *coorddv1.Event, pushedEvents), checked: true}
	f.replica = func(context.Context) (SessionEvents, error) { return SessionEvents{}, errLargeBodies }
	for seq := range uint64(backlog) {
		f.push(&coorddv1.Event{EventSeq: seq + 1})
	}
	got := update{more: true}
	for got.more {
		var err error
		if got, err = f.read(t.Context(), "", &got.next); err != nil || got.gap || len(got.events) > eventsPerTurn {
			t.Fatalf("read returned %d events, gap %t and %v, want at most %d events", len(got.events), got.gap, err, eventsPerTurn)
		}
	}
	if got.next.number != backlog {
		t.Errorf("the updates ended at event %d, want %d", got.next.number, backlog)
	}
}
