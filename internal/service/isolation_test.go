package service

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/test/testenv"
)

// blockScans makes the responder's goroutine for scans wait at its next step, until the test ends
// or calls release.
func blockScans(t *testing.T) (tune func(*fakeNode, *Config), blocked *atomic.Bool, release func()) {
	blocked = new(atomic.Bool)
	released := make(chan struct{})
	release = sync.OnceFunc(func() { close(released) })
	return func(_ *fakeNode, c *Config) {
		interest := c.Interest
		c.Interest = func(subject string) bool {
			if strings.HasSuffix(subject, ".blocked") {
				blocked.Store(true)
				select {
				case <-released:
				case <-t.Context().Done():
				}
			}
			return interest(subject)
		}
	}, blocked, release
}

// Every scan runs beside the renewals, commands and lookups: alone, in a batch, and in a batch with
// a command.
func TestScansDelayNoOtherClass(t *testing.T) {
	t.Parallel()
	node := newBench(t, Limits{}, Timing{}).s.handlerNode()
	for _, v := range verb.In(verb.Client) {
		r := handler.Request{Verb: v, Namespace: "default", Name: "a", JSON: true}
		if v.Access != verb.Read || r.Decode(node, []byte(`{}`)) != nil || r.Class() != handler.Scan {
			continue
		}
		subject, item := v.Name, fmt.Sprintf(`{"verb":%q}`, v.Name)
		if v.Named {
			subject, item = v.Name+".a", fmt.Sprintf(`{"verb":%q,"name":"a"}`, v.Name)
		}
		forms := map[string][2]string{"alone": {subject, `{}`}}
		if v.Batchable {
			forms["batch"] = [2]string{"batch", `{"commands":[` + item + `]}`}
			forms["mixed"] = [2]string{"batch", `{SESSION,"commands":[{"verb":"session.keepalive"},` + item + `]}`}
		}
		for form, request := range forms {
			t.Run(v.Name+"/"+form, func(t *testing.T) {
				tune, blocked, release := blockScans(t)
				b := newBench(t, Limits{}, Timing{}, tune)
				_, s := b.Session()
				sub := b.Subscribe("_INBOX.test.blocked")
				b.send(sub.Subject, request[0], strings.Replace(request[1], "SESSION", s, 1))
				testenv.Eventually(t, "the scan to start", blocked.Load)
				b.request("session.keepalive", "{"+s+"}").Coded(t, "")
				b.request("lock.acquire.a", "{"+s+`,"seq":1}`).Coded(t, "")
				b.request("lock.get.a", `{}`).Coded(t, "")
				release()
				b.Message(sub)
			})
		}
	}
}

func TestScansTakeTurnsByNamespace(t *testing.T) {
	t.Parallel()
	tune, blocked, release := blockScans(t)
	b := newBench(t, Limits{}, Timing{}, tune)
	const backlog = 30
	sub := b.Subscribe("_INBOX.test.*")
	for range backlog {
		b.send("_INBOX.test.blocked", "lock.list", `{}`)
	}
	testenv.Eventually(t, "the first scan to start", blocked.Load)
	check(t, b.Conn.PublishRequest("coord.v1.other.lock.list", "_INBOX.test.other", nil))
	testenv.Eventually(t, "the other namespace's scan to be queued", func() bool {
		q := &b.s.responder.scans
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.flows.Flow(flowKey{"other", handler.Scan}).Len() > 0
	})
	release()
	b.Message(sub)
	if got := b.Message(sub).Subject; got != "_INBOX.test.other" {
		t.Errorf("the second response went to %s, want the other namespace before the backlog", got)
	}
}

func TestBatchStopsReadsOfAVerbThatOverflows(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	_, s := b.Session()
	b.request("batch", `{`+s+`,"commands":[`+acquires(1000, 1, func(n int) string { return fmt.Sprint("l", n) })+`]}`)
	lists := strings.Repeat(`{"verb":"lock.list","body":{"page_size":1000}},`, 400)
	results := b.request("batch", `{"commands":[`+lists+
		`{"verb":"lock.list","body":{"page_size":1}},{"verb":"lock.get","name":"l1"}]}`).List("results")
	results[0].Coded(t, "")
	results[400].Coded(t, "TOO_LARGE")
	results[401].Coded(t, "")
}

// One namespace fills each limit of requests in flight, and another is still served.
func TestFullLimitsRejectOnlyTheirOwner(t *testing.T) {
	t.Parallel()
	const limit = 8
	b := newBench(t, Limits{Outstanding: limit}, Timing{KeepaliveWindow: time.Millisecond})
	b.node.held.Store(true)
	_, ignored := b.Inbox()
	others, inbox := b.Inbox()
	keepalive := `{"session":"99","secret":"AAAAAAAAAAAAAAAAAAAAAA=="}`
	for subject, body := range map[string]string{"session.open": `{}`, "session.keepalive": keepalive} {
		for range limit {
			b.send(ignored, subject, body)
		}
		b.request(subject, body).Coded(t, "BUSY")
		check(t, b.Conn.PublishRequest("coord.v1.other."+subject, inbox, []byte(body)))
	}
	testenv.Eventually(t, "the other namespace's requests to be admitted", func() bool {
		return b.inFlight() == 2*(limit+1)
	})
	b.node.resume()
	for range 2 {
		if response := b.Next(others); response.Code() == "BUSY" {
			t.Errorf("the other namespace received %v, want a result", response)
		}
	}
}

func TestWatcherDropsTransitionsOfTheLargestNamespace(t *testing.T) {
	t.Parallel()
	w := newWatcher(nil)
	w.put([]machine.Change{{Namespace: "quiet"}})
	w.put(make([]machine.Change, 2*maxWatched))
	w.put([]machine.Change{{Namespace: "late"}})
	published := map[string]int{}
	for range 3 {
		changes, _ := w.drain(nil)
		published[changes[0].Namespace] += len(changes)
	}
	if published["quiet"] != 1 || published["late"] != 1 {
		t.Errorf("three turns published %v, want one transition each of quiet and late", published)
	}
}

func TestRecentEventsOfQuietNamespaceOutlastAFlood(t *testing.T) {
	t.Parallel()
	r := newRecentEvents()
	add := func(ns string, n int, at time.Duration) {
		for seq := range uint64(n) {
			r.add(&machine.Event{Namespace: ns, Seq: seq + 1, At: int64(at)})
		}
	}
	seqs := func(ns string) (found []uint64) {
		r.of(ns)(func(e *machine.Event) { found = append(found, e.Seq) })
		return found
	}
	add("quiet", 3, 0)
	add("busy", 10*recentEventCount, 0)
	if got := fmt.Sprint(seqs("quiet")); got != "[1 2 3]" {
		t.Errorf("the quiet namespace has the events %s, want [1 2 3]", got)
	}
	if got := len(r.since(0)); got != recentEventCount+3 {
		t.Errorf("a new leader resends %d events, want %d", got, recentEventCount+3)
	}
	add("busy", 1, 2*eventReserveTime)
	if got := seqs("quiet"); len(got) > 0 || r.shares.Total() > 0 {
		t.Errorf("the reserve keeps the old events %v, want none", got)
	}
}

func TestRepeatedKeepalivesDelayNoOtherSession(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{KeepaliveWindow: time.Millisecond})
	_, flooding := b.Session()
	_, other := b.Session()
	b.node.held.Store(true)
	_, ignored := b.Inbox()
	const flood = 3000
	for range flood {
		b.send(ignored, "session.keepalive", "{"+flooding+"}")
	}
	b.send(ignored, "session.keepalive", "{"+other+"}")
	b.queued("session.keepalive")
	batcher := b.s.leadership.Load().batcher
	batcher.mu.Lock()
	waiting := batcher.work[handler.Renewal].Drain()
	batcher.mu.Unlock()
	for _, c := range waiting {
		if c.renews != 1 {
			t.Errorf("the keepalive of session %d waits behind the flood, want it to start at once", c.renews)
		}
		c.queue = nil
		b.s.responder.drop(c)
	}
	if t.Failed() {
		return
	}
	proposed := func(session uint64) bool {
		return b.s.sm.renewals.NeedsList(session, fenceset.None)
	}
	testenv.Eventually(t, "the other session's keepalive to pass the backlog", func() bool { return proposed(2) })
}
