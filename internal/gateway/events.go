package gateway

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/document"
)

const (
	// eventsApart is the least time between two reads of what happened: what comes in between is told together.
	eventsApart = 100 * time.Millisecond
	// eventsAtLeast is how often it is read though nothing seems to have happened, since NATS may lose the news.
	eventsAtLeast = 5 * time.Second
	// stillThere is how often a quiet stream says that it is one, for proxies and for finding out that nobody reads it.
	stillThere = 15 * time.Second

	lastEventHeader = "Last-Event-ID"
	gapEvent        = "GAP"
)

// place is how far a stream has come: behind that entry of the log, and that transition of it.
type place struct{ index, number uint64 }

func (p place) String() string { return fmt.Sprintf("%d.%d", p.index, p.number) }

// readPlace reads the place after which a stream goes on that broke.
func (c *call) readPlace() (at place, given bool, err error) {
	text := c.r.Header.Get(lastEventHeader)
	if text == "" {
		return at, false, nil
	}
	index, number, ok := strings.Cut(text, ".")
	var err1, err2 error
	at.index, err1 = strconv.ParseUint(index, 10, 64)
	at.number, err2 = strconv.ParseUint(number, 10, 64)
	if !ok || err1 != nil || err2 != nil {
		return at, false, badRequest("%s %.100q is not the ID of an event of this stream", lastEventHeader, text)
	}
	return at, true, nil
}

// happened is what a read found after a place.
type happened struct {
	list []*coorddv1.Transition
	at   []place // of each
	next place
	gap  bool // some of it is not remembered any more
	more bool
}

// source reads what happened after a place; from is false for a stream that begins now.
type source func(ctx context.Context, after place, from bool) (happened, error)

// stream sends events until the caller is gone. News come by NATS on subject and say only that there is something to read: so nothing is
// told twice or left out, whichever node leads.
func (c *call) stream(subject string, read source) error {
	at, from, err := c.readPlace()
	if err != nil {
		return err
	}
	news := make(chan struct{}, 1)
	end, err := c.listen(subject, func(*nats.Msg) {
		select {
		case news <- struct{}{}:
		default:
		}
	})
	if err != nil {
		return err
	}
	defer end()
	first, err := read(c.ctx, at, from)
	if err != nil {
		return err
	}
	s := c.beginStream()
	if !from { // one that breaks before anything happened goes on from here
		s.place(first.next)
	}
	quiet, due := time.NewTicker(stillThere), time.NewTimer(eventsAtLeast)
	defer quiet.Stop()
	defer due.Stop()
	for got := first; ; {
		if err == nil {
			s.tell(&got)
			at = got.next
		}
		if err := s.flush(); err != nil {
			return nil // the caller is gone
		}
		if !got.more {
			select { // others are to have their turn
			case <-time.After(eventsApart):
			case <-c.ctx.Done():
				return nil
			}
			due.Reset(eventsAtLeast)
			if !s.wait(c.ctx, news, quiet.C, due.C) {
				return nil
			}
		}
		got, err = read(c.ctx, at, true)
		if err != nil && !transient(err) { // a permission was taken away
			s.fail(err)
			return nil
		}
	}
}

// listenLimit is how long NATS has to say whether a caller may subscribe.
const listenLimit = 3 * time.Second

// listen subscribes, and finds out whether NATS lets this caller.
func (c *call) listen(subject string, news nats.MsgHandler) (end func(), err error) {
	before := c.x.nc.LastError()
	sub, err := c.x.nc.Subscribe(subject, news)
	if err != nil {
		return nil, err
	}
	end = func() { _ = sub.Unsubscribe() } // fails on a closed connection only
	silent := c.x.nc.FlushTimeout(listenLimit)
	switch last := c.x.nc.LastError(); {
	case last != before && denies(last, subject):
		err = refuse(coorddv1.CodeDenied, "NATS does not let this user subscribe to %s", subject)
	case errors.Is(silent, nats.ErrTimeout) && c.x.nc.IsConnected(): // without a connection it is subscribed with the next one
		err = refuse(coorddv1.CodeNotLeader, "this node does not reach NATS: %v", silent)
	default:
		return end, nil
	}
	end()
	return nil, err
}

// sse writes server-sent events.
type sse struct {
	w    http.ResponseWriter
	c    *http.ResponseController
	head bool // a HEAD request, whose answer has an end
}

func (c *call) beginStream() *sse {
	h := c.w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("X-Accel-Buffering", "no") // nginx would keep events to itself
	c.wrote = true
	c.w.WriteHeader(http.StatusOK)
	s := &sse{c.w, http.NewResponseController(c.w), c.r.Method == http.MethodHead}
	_, _ = fmt.Fprint(s.w, "retry: 1000\n\n") // flush tells whether anybody is there
	return s
}

var errHeadOnly = errors.New("nobody asked for the events")

// slowReader is how long somebody may take nothing of a stream.
const slowReader = 30 * time.Second

func (s *sse) flush() error {
	if s.head {
		return errHeadOnly
	}
	if err := s.c.SetWriteDeadline(time.Now().Add(slowReader)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	return s.c.Flush()
}

// tell writes what happened.
func (s *sse) tell(got *happened) {
	if got.gap {
		s.write(gapEvent, "", []byte(`{}`))
	}
	for i, t := range got.list {
		if body, err := document.From(t); err == nil {
			s.write(t.GetKind().String(), got.at[i].String(), body)
		}
	}
}

func (s *sse) write(kind, id string, body []byte) {
	if id != "" {
		_, _ = fmt.Fprintf(s.w, "id: %s\n", id)
	}
	_, _ = fmt.Fprintf(s.w, "event: %s\ndata: %s\n\n", kind, body)
}

// still says that the stream is there. Flush tells whether anybody reads it.
func (s *sse) still() { _, _ = fmt.Fprint(s.w, ":\n\n") }

// place says how far the stream is, where no event does.
func (s *sse) place(at place) { _, _ = fmt.Fprintf(s.w, "id: %s\n\n", at) }

// fail tells why a stream ends.
func (s *sse) fail(err error) {
	if body, bad := document.From(&coorddv1.ErrorReply{Error: errorOf(err)}); bad == nil {
		s.write("ERROR", "", body)
		_ = s.flush()
	}
}

// wait waits for something to read; false: the caller is gone.
func (s *sse) wait(ctx context.Context, news <-chan struct{}, quiet, due <-chan time.Time) bool {
	for {
		select {
		case <-ctx.Done():
			return false
		case <-news:
			return true
		case <-due:
			return true
		case <-quiet:
			if s.still(); s.flush() != nil {
				return false
			}
		}
	}
}

// lockEvents streams what happens to one lock.
func lockEvents(c *call) error {
	return c.stream(c.g.prefix+subjects.Watch(c.ns, c.name()), func(ctx context.Context, after place, from bool) (got happened, err error) {
		var r coorddv1.LockWhyReply
		if err := c.op.Ask(ctx, "lock.why", c.name(), new(coorddv1.LockWhyRequest), &r); err != nil {
			return got, err
		}
		got.next = after
		for _, t := range r.GetTimeline() {
			at := place{t.GetIndex(), t.GetNumber()}
			if from && (at.index < after.index || at.index == after.index && at.number <= after.number) {
				continue
			}
			// The numbers of a lock that was forgotten begin anew.
			got.gap = got.gap || from && got.list == nil && at.number != 1 && at.number != after.number+1
			t.Name, got.next = c.name(), at
			if from {
				got.list, got.at = append(got.list, t), append(got.at, at)
			}
		}
		if !from && got.next == (place{}) {
			got.next = place{index: r.GetIndex()}
		}
		return got, nil
	})
}

// eventsPage is how many transitions are read at once.
const eventsPage = 1000

// allEvents streams what happens to the locks and elections of a namespace whose names begin with a prefix.
func allEvents(c *call) error {
	m := new(coorddv1.LockChangesRequest)
	if err := c.params.into(m); err != nil {
		return err
	}
	return c.stream(c.g.prefix+subjects.Client(c.ns, "watch", "")+".>", func(ctx context.Context, after place, from bool) (got happened, err error) {
		m.AfterIndex, m.AfterOrdinal, m.PageSize = after.index, uint32(after.number), eventsPage
		if !from {
			m.AfterIndex = math.MaxUint64 // nothing; the answer says how far the log is
		}
		var r coorddv1.LockChangesReply
		if err := c.op.Ask(ctx, "lock.changes", "", m, &r); err != nil {
			return got, err
		}
		got.gap, got.more, got.next = from && !r.GetComplete(), r.GetMore(), place{index: r.GetIndex()}
		for _, t := range r.GetChanges() {
			at := place{t.GetIndex(), uint64(t.GetOrdinal())}
			got.list, got.at = append(got.list, t), append(got.at, at)
			if got.more {
				got.next = at
			}
		}
		return got, nil
	})
}
