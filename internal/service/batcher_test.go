package service

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// Requests that arrive while entries are in flight are batched into one entry.
func TestBatcherMergesQueuedCalls(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{Entries: 2}, Timing{})
	b.node.held.Store(true)
	before := len(b.node.entries())
	sub, inbox := b.Inbox()
	for i := range 2 {
		b.send(inbox, "session.open", `{}`)
		testenv.Eventually(t, "an entry of its own", func() bool { return len(b.node.entries()) == before+i+1 })
	}
	const more = 50
	for range more {
		b.send(inbox, "session.open", `{}`)
	}
	b.queued("session.open")
	if got := len(b.node.entries()); got != before+2 {
		t.Fatalf("got %d entries in flight, want 2", got-before)
	}
	b.node.resume()
	seen := map[string]bool{}
	for range more + 2 {
		seen[b.Next(sub)["session"].(string)] = true
	}
	if len(seen) != more+2 {
		t.Errorf("%d sessions for %d requests", len(seen), more+2)
	}
	if sizes := b.node.entries()[before:]; len(sizes) != 3 || sizes[2] != more {
		t.Errorf("entries of %v commands", sizes)
	}
	testenv.Eventually(t, "nothing outstanding", func() bool { return b.inFlight() == 0 })
}

// The log retains an entry's data, so the data must not be oversized or share a buffer.
func TestEntriesHaveNoSpareCapacity(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{Entries: 2}, Timing{})
	_, s := b.Session()
	b.node.held.Store(true)
	defer b.node.resume()
	before := len(b.node.entries())
	_, inbox := b.Inbox()
	for i := range 2 {
		b.send(inbox, "lock.release.x", fmt.Sprintf(`{%s,"seq":%d,"fence":1}`, s, i+1))
		testenv.Eventually(t, "an entry", func() bool { return len(b.node.entries()) > before+i })
	}
	b.node.in.Lock()
	defer b.node.in.Unlock()
	for _, e := range b.node.waiting {
		// The allocator rounds small sizes up to a multiple of 16.
		if spare := cap(e.data) - len(e.data); len(e.data) < 256 && spare >= 16 {
			t.Errorf("an entry of %d bytes has %d spare bytes", len(e.data), spare)
		}
	}
	if w := b.node.waiting; &w[0].data[0] == &w[1].data[0] {
		t.Error("two entries share a buffer")
	}
}

// The first keepalive after an idle period is proposed immediately; later ones within the window
// share an entry.
func TestKeepalivesAreBatched(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{KeepaliveWindow: time.Hour})
	_, s := b.Session()
	keepalive := "{" + s + "}"
	b.request("session.keepalive", keepalive)
	before := len(b.node.entries())
	sub, inbox := b.Inbox()
	for range 20 {
		b.send(inbox, "session.keepalive", keepalive)
	}
	b.queued("session.keepalive")
	r := b.s.leadership.Load()
	r.draining.Store(true) // ends the window
	notify(r.batcher.signal)
	for range 20 {
		b.Next(sub).Coded(t, "")
	}
	if sizes := b.node.entries()[before:]; len(sizes) != 1 || sizes[0] != 20 {
		t.Errorf("entries of %v keepalives", sizes)
	}
}

// BUSY is sent only while no other node can be the leader.
func TestBusyRequiresLeaderLease(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{Outstanding: 3}, Timing{})
	b.node.held.Store(true)
	sub, inbox := b.Inbox()
	for range 3 {
		b.send(inbox, "session.open", `{}`)
	}
	testenv.Eventually(t, "a full house", func() bool { return b.inFlight() == 3 })
	if o := b.request("session.open", `{}`); o.Code() != "BUSY" || o.Object("error")["retryable"] != true {
		t.Errorf("%v", o)
	}
	b.node.lease.Store(false)
	b.send(inbox, "session.open", `{}`)
	// A rejection that depends only on the request is still sent, and arrives after any response to
	// the earlier request would have.
	b.request("session.open", `{"ttl":"0s"}`).Coded(t, "BAD_REQUEST")
	b.silent(sub, "of a node in doubt")
	b.node.resume()
	for range 3 { // admitted requests get their responses from apply
		if _, err := sub.NextMsg(testenv.Timeout); err != nil {
			t.Fatal(err)
		}
	}
}

// A proposal that was definitely rejected gets BUSY under a lease. A lost proposal, or any failure
// without a lease, gets no response.
func TestProposalRejections(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	for _, tc := range []struct {
		err   error
		lease bool
		code  string
	}{
		{raft.ErrBusy, true, "BUSY"},
		{raft.ErrTransferring, true, "BUSY"},
		{raft.ErrTooLarge, true, "TOO_LARGE"},
		{raft.ErrBusy, false, ""},
		{raft.ErrLeadershipLost, true, ""},
		{fmt.Errorf("x: %w", raft.ErrNotLeader), true, ""},
	} {
		b.node.reject.Store(&tc.err)
		b.node.lease.Store(tc.lease)
		sub, inbox := b.Inbox()
		b.send(inbox, "session.open", `{}`)
		if tc.code == "" {
			// Ensures that the previous request was admitted.
			b.request("session.open", `{"ttl":"0s"}`)
			testenv.Eventually(t, "silence", func() bool { return b.inFlight() == 0 })
			b.silent(sub, fmt.Sprintf("after %v, lease %v", tc.err, tc.lease))
			continue
		}
		if got := b.Next(sub).Code(); got != tc.code {
			t.Errorf("%v: %s, want %s", tc.err, got, tc.code)
		}
	}
}

// Another leader may have executed the request between this node's two terms.
func TestLeaseOfLaterTermAllowsNoRejection(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.node.held.Store(true)
	before := len(b.node.entries())
	sub, inbox := b.Inbox()
	b.send(inbox, "session.open", `{}`)
	testenv.Eventually(t, "an entry", func() bool { return len(b.node.entries()) == before+1 })
	b.node.depose(errors.New("another node leads"))
	testenv.Eventually(t, "the end of the term", func() bool { return b.s.leadership.Load() == nil })

	b.node.in.Lock()
	proposal := b.node.waiting[len(b.node.waiting)-1]
	b.node.waiting = nil
	b.node.in.Unlock()
	proposal.done(node.Result{}, raft.ErrBusy)
	testenv.Eventually(t, "the end of the call", func() bool { return b.inFlight() == 0 })
	check(t, errors.Join(b.s.Conn().FlushTimeout(testenv.Timeout), b.Conn.FlushTimeout(testenv.Timeout)))
	b.silent(sub, "to a request of an earlier term")
}

// A deposed leader unsubscribes first and drops the requests that it has not proposed.
func TestLeaderStopsRespondingWhenDeposed(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{Entries: 1}, Timing{})
	b.node.held.Store(true)
	before := len(b.node.entries())
	sub, inbox := b.Inbox()
	b.send(inbox, "session.open", `{}`)
	testenv.Eventually(t, "an entry", func() bool { return len(b.node.entries()) == before+1 })
	for range 3 {
		b.send(inbox, "session.open", `{}`)
	}
	testenv.Eventually(t, "the calls", func() bool { return b.inFlight() == 4 })
	b.queued("session.open")
	b.node.depose(errors.New("another leads"))
	testenv.Eventually(t, "the end", func() bool { return b.s.leadership.Load() == nil })
	check(t, b.s.Conn().FlushTimeout(testenv.Timeout)) // the service waits only briefly for the server
	_, err := b.Conn.Request(base+"session.open", []byte(`{}`), testenv.Timeout)
	if err == nil || !strings.Contains(err.Error(), "no responders") {
		t.Errorf("after the end: %v", err)
	}
	// All responses have now arrived.
	check(t, errors.Join(b.s.Conn().FlushTimeout(testenv.Timeout), b.Conn.FlushTimeout(testenv.Timeout)))
	// The entry in flight completes or fails later.
	if n := b.inFlight(); n != 1 {
		t.Errorf("%d calls are still counted", n)
	}
	b.silent(sub, "of a deposed leader")
}

func TestDuplicatesAreCounted(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	_, s := b.Session()
	create := "{" + s + `,"seq":1}`
	for range 3 {
		b.request("id.create.x", create)
	}
	if n := b.seen.duplicates.Load(); n != 2 {
		t.Errorf("%d duplicates were counted, 2 were sent", n)
	}
}

// A command that some member does not support is not written to the log, but the rest of its entry
// is.
func TestCommandsRequireSupportOfAllMembers(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{Entries: 1}, Timing{})
	_, s := b.Session()
	b.node.version.Store(1)
	b.node.held.Store(true)
	old, first := b.Inbox()
	newer, second := b.Inbox()
	b.send(first, "session.open", `{}`)
	testenv.Eventually(t, "an entry to be in flight", func() bool { return b.inFlight() == 1 && len(b.node.entries()) > 0 })
	b.send(first, "lock.acquire.a", `{`+s+`,"seq":1,"ack":1}`)
	b.send(second, "lock.acquire.b", `{`+s+`,"seq":2,"ack":1,"mode":"SHARED"}`)
	testenv.Eventually(t, "both to wait", func() bool { return b.inFlight() == 3 })
	b.node.resume()
	for range 2 {
		b.Next(old).Coded(t, "")
	}
	if o := b.Next(newer); o.Code() != "BUSY" || !strings.Contains(fmt.Sprint(o), "upgraded") {
		t.Errorf("%v", o)
	}
	b.node.version.Store(machine.CommandVersion)
	// Succeeds once all members support it.
	b.request("lock.acquire.b", `{`+s+`,"seq":2,"ack":1,"mode":"SHARED"}`).Is(t, "state=GRANTED")
}

// During a rolling upgrade, UUID ranges are still allocated, but commands that older members do not
// support must wait.
func TestSequencePurposesDuringRollingUpgrade(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	_, s := b.Session()
	b.node.version.Store(2)
	if o := b.request("id.create.q", `{`+s+`,"seq":1}`); o.Code() != "" {
		t.Fatal(o)
	}
	b.request("id.alloc.q", `{`+s+`,"seq":2,"count":3,"purpose":"UUID"}`).Is(t, "lo=1", "count=3") // a range for UUIDs
	for subject, body := range map[string]string{
		"id.alloc.uuid7": `{"purpose":"UUID7"}`,
		"id.create.d":    `{` + s + `,"seq":3,"dense":true}`,
		"id.reserve.d":   `{` + s + `,"seq":3}`, "worker.acquire.p": `{` + s + `,"seq":3}`,
	} {
		o := b.request(subject, body)
		e := o.Object("error")
		if o.Code() != "BUSY" || e["retryable"] != true || !strings.Contains(e["message"].(string), "until all cluster members are upgraded") {
			t.Errorf("%s: %v", subject, o)
		}
	}
}
