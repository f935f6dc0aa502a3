package admit

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func newController(cfg Config) *Controller {
	cfg.Node = "n1"
	cfg.Requests = cmp.Or(cfg.Requests, 1<<20)
	cfg.ClientRequests = cmp.Or(cfg.ClientRequests, 1<<20)
	if cfg.Rejected == nil {
		cfg.Rejected = func(*Limit, string) {}
	}
	return New(cfg)
}

func keepNothing(*coorddv1.Error) int { return 0 }

// verdict returns the limit that rejects a request, or nil.
func (c *Controller) verdict(t *Ticket) *Limit {
	if rejection := c.Admit(t, keepNothing); rejection != nil {
		return rejection.Limit
	}
	return nil
}

func (l *Limit) String() string {
	if l == nil {
		return "admission"
	}
	return l.Message
}

// A request that exceeds every limit meets them in the order of the table, as the test lifts each.
func TestLimitsApplyInTheOrderOfTheTable(t *testing.T) {
	t.Parallel()
	var counted []*Limit
	c := newController(Config{Requests: 1, ClientRequests: 1, ClientRate: 1e-9, NamespaceRate: 1e-9,
		Rejected: func(l *Limit, _ string) { counted = append(counted, l) }})
	request := Ticket{Verb: verb.SessionOpen, Tenant: "a", Inbox: "_INBOX.a.1", Arrived: time.Now(), Cost: 1,
		Bytes: namespaceBytesInFlight, OpensSessions: true}
	c.Renewed(&request, 100, time.Hour)
	first := request
	if got := c.verdict(&first); got != nil {
		t.Fatalf("Admit returned %q for the first request, want admission", got)
	}
	for _, step := range []struct {
		limit *Limit
		lift  func()
	}{
		{ClientRequests, func() { c.cfg.ClientRequests = 2 }},
		{ClientRate, func() { c.cfg.ClientRate = 0 }},
		{NamespaceRate, func() { c.cfg.NamespaceRate = 0 }},
		{NewSessions, func() { request.OpensSessions = false }},
		{Bytes, func() { request.Bytes = SmallRequestBytes }},
		{Requests, func() { c.Release(&first) }},
		{nil, func() {}},
	} {
		ticket := request
		if got := c.verdict(&ticket); got != step.limit {
			t.Fatalf("Admit returned %q, want %q", got, step.limit)
		}
		c.Release(&ticket)
		step.lift()
	}
	want := slices.DeleteFunc(slices.Clone(Limits), func(l *Limit) bool { return l.admits == nil })
	if !slices.Equal(counted, want) {
		t.Errorf("the controller counted the rejections %q, want %q", counted, want)
	}
	if leader, reads := c.InFlight(verb.Client), c.InFlight(verb.Stale); leader+reads+c.bytes.Total() != 0 {
		t.Errorf("Release left %d requests and %d bytes, want none", leader+reads, c.bytes.Total())
	}
}

func TestEachLimitHasItsOwnMessage(t *testing.T) {
	t.Parallel()
	c := newController(Config{})
	seen := map[string]bool{}
	for i, l := range Limits {
		text := l.Message
		if i >= slices.Index(Limits, ClientRequests) {
			text = c.Reject(l, &Ticket{Tenant: "a", client: new(client)}).Err.GetMessage()
		}
		if strings.Contains(text, "%") || seen[text] {
			t.Errorf("limit %d has the message %q, want a complete text that no other limit has", i, text)
		}
		seen[text] = true
	}
}

func TestByteLimitAcrossNamespaces(t *testing.T) {
	t.Parallel()
	c := newController(Config{})
	var tickets []*Ticket
	for _, step := range []struct {
		namespace string
		priority  Priority
		bytes     int
		want      *Limit
	}{
		{"a", Normal, namespaceBytesInFlight, nil},
		{"a", Normal, 1024, Bytes},
		{"a", Normal, SmallRequestBytes, nil},
		{"a", Release, upkeepBytesInFlight, nil},
		{"a", Release, 1024, Bytes},
		{"a", Keepalive, 1024, nil},
		{"a", Keepalive, 1024, nil},
		{"b", Normal, 1024, nil},
		{"b", Normal, 1024, nil},
		{"c", Normal, totalBytesInFlight, nil},
		{"b", Normal, 1024, nil}, // within its share
		{"c", Normal, 1024, Bytes},
		{"d", Normal, 1024, nil},
	} {
		ticket := &Ticket{Verb: verb.Batch, Tenant: step.namespace, Priority: step.priority, Bytes: step.bytes}
		if step.priority == Normal {
			ticket.Cost = 1
		}
		tickets = append(tickets, ticket)
		if got := c.verdict(ticket); got != step.want {
			t.Errorf("Admit of request %d returned %q, want %q", len(tickets), got, step.want)
		}
	}
	for _, ticket := range tickets {
		c.Release(ticket)
	}
	if left := c.bytes.Total() + c.keepaliveBytes.Total(); left != 0 {
		t.Errorf("Release left %d bytes, want none", left)
	}
}

// Each kind of request fills its own pool, whatever the others hold.
func TestRequestsInFlightHaveSeparatePools(t *testing.T) {
	t.Parallel()
	const limit = 4
	c := newController(Config{Requests: limit})
	for _, kind := range []struct {
		verb     *verb.Spec
		capacity int
		full     *Limit
	}{
		{verb.LockAcquire, limit, Requests},
		{verb.SessionKeepalive, limit, Requests},
		{verb.StaleLockGet, limit, Requests},
		{verb.MemberList, adminRequests, AdminRequests},
	} {
		for i := range kind.capacity + 1 {
			var want *Limit
			if i == kind.capacity {
				want = kind.full
			}
			if got := c.verdict(&Ticket{Verb: kind.verb, Priority: PriorityOf(Traits{Verb: kind.verb})}); got != want {
				t.Errorf("Admit of %s request %d returned %q, want %q", kind.verb, i, got, want)
			}
		}
	}
	if leader, reads := c.InFlight(verb.Client), c.InFlight(verb.Stale); leader != 2*limit || reads != limit {
		t.Errorf("InFlight returned %d and %d, want %d and %d", leader, reads, 2*limit, limit)
	}
}

func TestBacklogOfKeepalivesShedsNewSessions(t *testing.T) {
	t.Parallel()
	c, now := newController(Config{}), time.Now()
	c.verdict(&Ticket{Verb: verb.SessionKeepalive, Tenant: "a", Priority: Keepalive, Behind: longBacklog + 1, Arrived: now})
	for i, step := range []struct {
		namespace string
		priority  Priority
		want      *Limit
	}{{"a", Normal, nil}, {"a", Normal, NewSessions}, {"a", Renewal, nil}, {"b", Normal, nil}, {"b", Normal, nil}} {
		open := &Ticket{Verb: verb.SessionOpen, Tenant: step.namespace, Priority: step.priority, OpensSessions: true, Arrived: now}
		if got := c.verdict(open); got != step.want {
			t.Errorf("Admit of session %d returned %q, want %q", i, got, step.want)
		}
	}
}
