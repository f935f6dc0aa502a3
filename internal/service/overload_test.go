package service

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A response does not wait for thousands of events of another namespace, and each session's events
// stay in order.
func TestResponsesOvertakeEventStorm(t *testing.T) {
	t.Parallel()
	const sessions, each, ready = 4000, 5, 3000
	var b *bench
	var events atomic.Int64
	var a *responder
	b = newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
		received := c.Interest
		c.Interest = func(subject string) bool {
			if strings.Contains(subject, ".evt.") && events.Add(1) == ready {
				a.finish(&call{Request: handler.Request{Verb: verb.LockAcquire, Namespace: "other", JSON: true},
					class: handler.Command, ticket: admit.Ticket{Tenant: "other", Inbox: "inbox.v1.default.answer"}, failed: handler.BadRequest("late")})
				a.entry(nil, []machine.Event{{Namespace: "default", Session: 1, Seq: each + 1, Kind: machine.EventLost}})
			}
			return received(subject)
		}
	})
	sub, err := b.Conn.SubscribeSync("*.v1.default.>")
	check(t, err)
	check(t, sub.SetPendingLimits(-1, -1))
	check(t, b.Conn.FlushTimeout(testenv.Timeout))
	a = newResponder(b.s)
	var storm []machine.Event
	for seq := range uint64(each) {
		for id := range uint64(sessions) {
			storm = append(storm, machine.Event{Namespace: "default", Session: id + 1, Seq: seq + 1, Kind: machine.EventLost})
		}
	}
	a.start()
	a.entry(nil, storm)
	last, responded := map[string]int{}, 0
	for n := 0; n < len(storm)+2; n++ {
		msg := b.Message(sub)
		if strings.HasSuffix(msg.Subject, ".answer") {
			responded = n
			continue
		}
		var e struct {
			Seq int `json:"event_seq,string"`
		}
		if err := json.Unmarshal(msg.Data, &e); err != nil || e.Seq != last[msg.Subject]+1 {
			t.Fatalf("%s: event %d follows %d: %v", msg.Subject, e.Seq, last[msg.Subject], err)
		}
		last[msg.Subject] = e.Seq
	}
	a.stop(time.Minute)
	if responded == 0 || responded > ready+eventChunk {
		t.Errorf("the response was sent after %d messages, but was ready after %d", responded, ready)
	}
	if last["coord.v1.default.evt.1"] != each+1 {
		t.Errorf("session 1 received %d events", last["coord.v1.default.evt.1"])
	}
}

// Stopping flushes all pending events, including a burst.
func TestEventStormIsFlushedOnStop(t *testing.T) {
	t.Parallel()
	var seen atomic.Int64
	s := &Service{cfg: Config{Interest: func(string) bool { seen.Add(1); return false }}}
	a := newResponder(s)
	storm := make([]machine.Event, 10*eventChunk+1)
	a.entry(nil, storm)
	a.start()
	a.stop(time.Minute)
	if n := seen.Load(); n != int64(len(storm)) {
		t.Errorf("%d of %d events", n, len(storm))
	}
}

// A flood of callers that ignore their responses must not fill the memory with delayed rejections.
func TestDelayedRejectionsAreBounded(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	r := &leadership{s: b.s, ctx: t.Context()}
	shed := func() {
		c := &call{Request: handler.Request{Verb: verb.LockGet}, ticket: admit.Ticket{Verb: verb.LockGet}}
		r.shed(c, b.s.admission.Reject(admit.Undecoded, &c.ticket))
	}
	r.delayed.waiting = make([]delayedRejection, maxDelayed) // no goroutine sends these
	shed()
	if got := b.inFlight(); got != 0 {
		t.Fatalf("a full queue delayed %d more rejections, want 0", got)
	}
	r.delayed.waiting = nil
	for range 1000 {
		shed()
	}
	testenv.Eventually(t, "all rejections to be sent", func() bool { return b.inFlight() == 0 })
}

// Without the rejection, the caller could not know that its request had no effect.
func TestRejectionOutlastsLapseOfLease(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	r := &leadership{s: b.s, ctx: t.Context()}
	sub, inbox := b.Inbox()
	c := &call{
		role:    r,
		Request: handler.Request{Verb: verb.LockGet, JSON: true},
		ticket:  admit.Ticket{Verb: verb.LockGet, Inbox: inbox},
	}
	r.delayed.waiting = make([]delayedRejection, 1) // the test sends the rejections itself
	b.node.lease.Store(false)
	r.shed(c, b.s.admission.Reject(admit.NamespaceRate, &c.ticket))
	if r.delayed.waiting = r.delayed.waiting[1:]; len(r.delayed.waiting) != 1 {
		t.Fatalf("a leader without a lease kept %d rejections, want 1", len(r.delayed.waiting))
	}
	b.node.lease.Store(true)
	check(t, b.Conn.FlushTimeout(testenv.Timeout))
	r.sendDelayed()
	if got := b.Next(sub).Code(); got != "BUSY" {
		t.Errorf("the leader responded with %s after it regained its lease, want BUSY", got)
	}
}

// Other requests never block a keepalive, through either the in-flight limit or the namespace's
// rate limit.
func TestKeepalivesAreNotRejectedUnderOtherLoad(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{Outstanding: 4, RequestsPerSecond: 40}, Timing{KeepaliveWindow: time.Millisecond})
	_, s := b.Session()
	keepalive := "{" + s + "}"
	b.node.held.Store(true)
	before := len(b.node.entries())
	proposed := func() (commands int) {
		for _, size := range b.node.entries()[before:] {
			commands += size
		}
		return commands
	}
	_, dump := b.Inbox()
	for range 4 {
		b.send(dump, "session.open", `{}`)
	}
	testenv.Eventually(t, "the calls", func() bool { return proposed() == 4 })
	b.request("session.open", `{}`).Coded(t, "BUSY")
	debt := &admit.Ticket{Verb: verb.Batch, Tenant: "default", Cost: 1e9, Throttled: verb.ThrottledStep, Arrived: time.Now()}
	b.s.admission.Admit(debt, nil)
	b.s.admission.Release(debt)
	sub, inbox := b.Inbox()
	b.send(inbox, "session.keepalive", keepalive)
	b.send(inbox, "batch", `{"commands":[{"verb":"session.keepalive","body":`+keepalive+`}]}`)
	testenv.Eventually(t, "both keepalives' entries", func() bool { return proposed() == 4+2 })
	b.node.resume()
	for range 2 {
		b.Next(sub).Coded(t, "")
	}
	testenv.Eventually(t, "nothing to be counted", func() bool { return b.inFlight() == 0 })
}

// Keepalives for many sessions, each with its own envelope, can share one message and one entry.
func TestKeepaliveBatch(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	var keepalives []string
	for range 3 {
		_, s := b.Session()
		keepalives = append(keepalives, "{"+s+"}")
	}
	list := func(bodies ...string) string {
		for i := range bodies {
			bodies[i] = `{"verb":"session.keepalive","body":` + bodies[i] + `}`
		}
		return `{"commands":[` + strings.Join(bodies, ",") + `]}`
	}
	before := len(b.node.entries())
	wrong := strings.Replace(keepalives[1], `"secret":"`, `"secret":"AAAA`, 1)
	o := b.request("batch", list(keepalives[0], wrong, `{"session":"99"}`, `{}`, keepalives[2], `{"session":"1","cluster":"feed"}`))
	var codes []string
	for _, r := range o.List("results") {
		codes = append(codes, r.Code())
		if r["error"] == nil && (r["ttl"] != "3600s" || r["safe_for"] == "0s") {
			t.Errorf("%v", r)
		}
	}
	if want := []string{"", "DENIED", "SESSION_UNKNOWN", "BAD_REQUEST", "", "WRONG_CLUSTER"}; !slices.Equal(codes, want) {
		t.Errorf("codes %q, want %q", codes, want)
	}
	if sizes := b.node.entries()[before:]; len(sizes) != 1 || sizes[0] != 4 {
		t.Errorf("entries of %v commands", sizes)
	}
	// Only keepalives may have their own envelope.
	o = b.request("batch", `{"commands":[{"seq":1,"verb":"session.close","body":`+keepalives[0]+`},{"verb":"lock.acquire","name":"a","seq":1,"body":`+keepalives[0]+`},{"verb":"lock.get","name":"a"}]}`)
	r := o.List("results")
	if r[0].Code() != "BAD_REQUEST" || r[1].Code() != "BAD_REQUEST" || r[2].Code() != "" {
		t.Errorf("%v", r)
	}
	// One session's batch cannot renew another session.
	o = b.request("batch", strings.TrimSuffix(keepalives[0], "}")+`,"commands":[{"verb":"session.keepalive"},{"verb":"session.keepalive","body":`+keepalives[1]+`}]}`)
	r = o.List("results")
	if r[0].Code() != "" || r[1].Code() != "BAD_REQUEST" {
		t.Errorf("%v", r)
	}
}

// If the responses to a keepalive batch do not fit in one message, some are shortened, and every
// session is still renewed.
func TestKeepaliveBatchExceedingMessageLimit(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	var bodies []string
	for i := range 4 {
		_, s := b.Session()
		b.request("batch", `{`+s+`,"commands":[`+acquires(1000, 1, func(n int) string { return fmt.Sprintf("%d-%0120d", i, n) })+`]}`)
		bodies = append(bodies, `{"verb":"session.keepalive","body":{`+s+`}}`)
	}
	o := b.request("batch", `{"commands":[`+strings.Join(bodies, ",")+`]}`)
	whole, short := 0, 0
	for _, r := range o.List("results") {
		holds := r.List("holds")
		switch {
		case r["ttl"] != "3600s" || r["deadline"] == "0":
			t.Errorf("%.300v", r)
		case r["incomplete"] == true && len(holds) == 0:
			short++
		case r["incomplete"] == false && len(holds) == 1000:
			whole++
		}
	}
	if whole == 0 || short == 0 || whole+short != 4 {
		t.Errorf("got %d complete and %d shortened responses", whole, short)
	}
}

// A page token is valid only for the listing that issued it.
func TestPageTokenIsBoundToListing(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	_, s := b.Session()
	b.request("batch", `{`+s+`,"commands":[`+acquires(3, 1, func(i int) string { return fmt.Sprint("a/", i) })+`,{"seq":4,"verb":"id.create","name":"a/s"},{"seq":5,"verb":"id.create","name":"a/t"}]}`)
	page := b.request("lock.list", `{"prefix":"a","page_size":2}`)
	token, _ := page["next_page_token"].(string)
	next := func(subject, prefix, token string) object {
		return b.Once(subject, fmt.Sprintf(`{"prefix":%q,"page_token":%q}`, prefix, token))
	}
	if o := next("coord.v1.default.lock.list", "a", token); len(o.List("locks")) != 1 {
		t.Fatalf("%v", o)
	}
	for _, tc := range []struct{ subject, prefix, token string }{
		{"coord.v1.default.lock.list", "a/", token}, {"coord.v1.default.lock.list", "", token}, {"coord.v1.other.lock.list", "a", token},
		{"coord.v1.default.id.list", "a", token}, {"coord.v1.default.stale.id.list", "a", token},
		{"coord.v1.default.lock.list", "a", "!"}, {"coord.v1.default.lock.list", "a", token + "="}, {"coord.v1.default.lock.list", "a", "YS8x"},
	} {
		if o := next(tc.subject, tc.prefix, tc.token); o.Code() != "BAD_REQUEST" || !strings.Contains(fmt.Sprint(o), "page_token") {
			t.Errorf("%+v: %v", tc, o)
		}
	}
}

// Transitions without subscribers are not published. The rest are published in order as JSON, with
// their values.
func TestTransitionsArePublishedOnlyToSubscribers(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	sub := b.Subscribe(base + "watch.~YSBi")
	change := func(name string, n uint64) machine.Change {
		return machine.Change{Namespace: "default", Name: name, Value: []byte("v"), Ordinal: 4,
			Transition: machine.Transition{Number: n, Kind: machine.TransitionProclaimed, At: 5, Index: 7, Session: 3, Owner: "me", Fence: 9, Mode: machine.Exclusive, Count: 1}}
	}
	before := b.s.Conn().Stats().OutMsgs
	var nobody []machine.Change
	for n := range uint64(1000) {
		nobody = append(nobody, change("c", n))
	}
	b.s.watches.put(nobody)
	b.s.watches.put([]machine.Change{change("a b", 1), change("a b", 2)})
	for n := range 2 {
		msg := b.Message(sub)
		if want := fmt.Sprintf(`{"number":"%d","kind":"PROCLAIMED","at":"5","index":"7","session":"3","owner":"me","ticket":"0","fence":"9",`+
			`"mode":"EXCLUSIVE","count":"1","reason":"","name":"a b","value":"dg==","until":"0","ordinal":4}`, n+1); string(msg.Data) != want {
			t.Errorf("%s\nwant %s", msg.Data, want)
		}
	}
	if sent := b.s.Conn().Stats().OutMsgs - before; sent > 500 {
		t.Errorf("sent %d messages for two subscribed transitions", sent)
	}
}

// An external NATS does not report interest, so everything is published.
func TestTransitionsArePublishedWhereInterestIsUnknown(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) { c.Interest, c.ExternalNATS = nil, true })
	before := b.s.Conn().Stats().OutMsgs
	changes := make([]machine.Change, 100)
	for i := range changes {
		changes[i] = machine.Change{Namespace: "default", Name: "c"}
	}
	b.s.watches.put(changes)
	testenv.Eventually(t, "all of them to be sent", func() bool { return b.s.Conn().Stats().OutMsgs-before >= uint64(len(changes)) })
}

// A watcher that falls behind drops the oldest transitions and never blocks the sender.
func TestWatchesAreBounded(t *testing.T) {
	t.Parallel()
	hold, seen := make(chan struct{}), make(chan string, 3*maxWatched)
	s := &Service{cfg: Config{Interest: func(subject string) bool { <-hold; seen <- subject; return false }}}
	s.cfg.Logger = hclog.NewNullLogger()
	w := newWatcher(s)
	done := make(chan struct{})
	go func() { defer close(done); w.run() }()
	for i := range 2 * maxWatched / 1024 {
		changes := make([]machine.Change, 1024)
		for j := range changes {
			changes[j].Name = fmt.Sprint(i)
		}
		w.put(changes)
	}
	close(hold)
	w.close()
	<-done
	close(seen)
	last, n := "", 0
	for subject := range seen {
		last = subject
		n++
	}
	if n > maxWatched+1024 || n < maxWatched-1024 || uint64(n)+w.dropped.Load() != 2*maxWatched || !strings.HasSuffix(last, fmt.Sprint(".", 2*maxWatched/1024-1)) {
		t.Errorf("got %d transitions processed and %d dropped, ending with %s", n, w.dropped.Load(), last)
	}
}
