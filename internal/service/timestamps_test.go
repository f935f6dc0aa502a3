package service

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

// stamp returns the first timestamp in a response.
func (b *bench) stamp(o object) int64 {
	b.T.Helper()
	return int64(o.Num(b.T, "lo"))
}

// settle waits until all earlier ts.window requests have been handled and any responses have
// arrived. The leader's read barriers must succeed.
func (b *bench) settle() {
	b.T.Helper()
	// Flushes the subscription's goroutine.
	if o := b.request("ts.window", `{"count":4000000}`); o.Code() != "COUNT_TOO_LARGE" {
		b.T.Fatal(o)
	}
	b.request("lock.get.none", `{}`) // flushes the responder's goroutine
}

func (b *bench) silent(sub *nats.Subscription, when string) {
	b.T.Helper()
	if n, _, err := sub.Pending(); err != nil || n > 0 {
		b.T.Errorf("got %d unexpected responses %s (%v)", n, when, err)
	}
}

func TestTimestamps(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	before := time.Now().UnixNano()
	o := b.request("ts.window", `{}`)
	first := b.stamp(o)
	if o["count"] != 1.0 || o["index"] == "0" || first < before || first > time.Now().UnixNano() {
		t.Errorf("%v, clock before %d", o, before)
	}
	last := first
	for _, count := range []int64{1000, 1, 1_000_000, 1} {
		o := b.request("ts.window", fmt.Sprintf(`{"count":%d}`, count))
		lo := b.stamp(o)
		if lo <= last || o["count"] != float64(count) {
			t.Errorf("%v after %d", o, last)
		}
		last = lo + count - 1
	}
	for body, code := range map[string]string{
		`{"count":1000001}`: "COUNT_TOO_LARGE", `{"count":-1}`: "BAD_REQUEST", `{"session":1}`: "BAD_REQUEST", `{"cluster":"other"}`: "WRONG_CLUSTER",
	} {
		if o := b.request("ts.window", body); o.Code() != code {
			t.Errorf("%s: %v", body, o)
		}
	}
	if o := b.request("batch", `{"session":1,"commands":[{"verb":"ts.window"}]}`); !strings.Contains(fmt.Sprint(o), "unknown verb") {
		t.Errorf("in a batch: %v", o)
	}
}

// No window is reserved unless timestamps are requested.
func TestTimestampWindowsAreReservedOnDemand(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, frozenWall)
	before := len(b.node.entries())
	for range 20 {
		b.request("ts.window", `{}`)
	}
	if n := len(b.node.entries()) - before; n != 1 {
		t.Errorf("%d entries for 20 timestamps", n)
	}
}

// A leader issues no timestamps until its own window is committed: its predecessor may have used
// the previous window, and an uncommitted one may be lost.
func TestTimestampsRequireOwnWindow(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.node.held.Store(true)
	sub, inbox := b.Inbox()
	b.send(inbox, "ts.window", `{}`)
	b.send(inbox, "ts.window", `{}`)
	b.settle()
	b.silent(sub, "before the window is committed")
	b.node.resume()
	if first, second := b.stamp(b.Next(sub)), b.stamp(b.Next(sub)); second <= first {
		t.Errorf("%d after %d", second, first)
	}
}

// reserveBefore simulates an earlier leader that reserved the timestamps below hi.
func reserveBefore(t *testing.T, hi int64) func(*fakeNode, *Config) {
	return func(f *fakeNode, _ *Config) {
		data, err := machine.EncodeCommands([]machine.Command{{Kind: machine.KindTimestampWindow, Body: &machine.TimestampWindow{Hi: hi}}})
		check(t, err)
		f.mu.Lock()
		defer f.mu.Unlock()
		if r := f.applyLocked(raft.EntryCommand, data).Value.(*applied).Replies[0]; r.Code != machine.OK {
			t.Fatal(r.Detail)
		}
	}
}

// A new leader starts where its predecessor's windows end. If its clock moves backward, it
// continues from its last timestamp.
func TestTimestampsContinueAfterReservedWindow(t *testing.T) {
	t.Parallel()
	hi := time.Now().Add(9 * time.Second).UnixNano()
	b := newBench(t, Limits{}, Timing{}, frozenWall, reserveBefore(t, hi))
	if lo := b.stamp(b.request("ts.window", `{"count":5}`)); lo != hi {
		t.Errorf("the first one is %d, want %d", lo, hi)
	}
	b.node.skew.Store(-int64(time.Hour))
	if lo := b.stamp(b.request("ts.window", `{}`)); lo != hi+5 {
		t.Errorf("after the clock was set back: %d, want %d", lo, hi+5)
	}
}

// Only a heartbeat round that starts after the request proves that there is no other leader. A
// lease does not: this leader's lease is always valid, as it would appear after its whole host was
// paused.
func TestTimestampRequiresLaterQuorumRound(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, frozenWall)
	first := b.stamp(b.request("ts.window", `{}`))
	sub, inbox := b.Inbox()
	b.node.doubts.Store(true)
	reads := b.node.reads.Load()
	b.send(inbox, "ts.window", `{}`)
	testenv.Eventually(t, "the request to be handled", func() bool {
		n, _, _ := sub.Pending()
		return n > 0 || b.node.reads.Load() > reads && b.inFlight() == 0
	})
	b.node.doubts.Store(false)
	b.settle()
	b.silent(sub, "of a leader in doubt")
	if second := b.stamp(b.request("ts.window", `{}`)); second <= first {
		t.Errorf("by a round: %d after %d", second, first)
	}
}

// Requests that arrive during a round share the next one.
func TestTimestampsShareQuorumRound(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, frozenWall)
	b.request("ts.window", `{}`)
	reads := b.node.reads.Load()
	sub, inbox := b.Inbox()
	const n = 50
	func() {
		b.node.mu.Lock()
		defer b.node.mu.Unlock()
		for range n {
			b.send(inbox, "ts.window", `{}`)
		}
		b.queued("ts.window")
	}()
	last := int64(0)
	for range n {
		lo := b.stamp(b.Next(sub))
		if lo <= last {
			t.Errorf("%d after %d", lo, last)
		}
		last = lo
	}
	if rounds := b.node.reads.Load() - reads; rounds != 2 {
		t.Errorf("%d rounds for %d requests", rounds, n)
	}
}

// The client receives both state machine rejections and proposal failures.
func TestTimestampRejections(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	first := b.stamp(b.request("ts.window", `{}`))
	b.node.skew.Store(int64(3 * time.Hour))
	o := b.request("ts.window", `{}`)
	if e := o.Object("error"); o.Code() != "TIME_OVERFLOW" || !strings.Contains(e["message"].(string), "coordd worker accept-clock") {
		t.Errorf("a clock that is hours ahead: %v", o)
	}
	b.node.skew.Store(int64(4 * time.Second)) // beyond the window
	b.node.version.Store(2)
	if o := b.request("ts.window", `{}`); o.Code() != "BUSY" || !strings.Contains(fmt.Sprint(o), "upgraded") {
		t.Errorf("before all members are upgraded: %v", o)
	}
	b.node.version.Store(machine.CommandVersion)
	busy := error(raft.ErrBusy)
	b.node.reject.Store(&busy)
	b.request("ts.window", `{}`).Coded(t, "BUSY") // the leader is overloaded
	lost := error(raft.ErrLeadershipLost)
	b.node.reject.Store(&lost)
	sub, inbox := b.Inbox()
	b.send(inbox, "ts.window", `{}`)
	b.settle()
	testenv.Eventually(t, "the request to be dropped", func() bool { return b.inFlight() == 0 })
	b.settle()
	b.silent(sub, "of a leader that lost the window")
	b.node.reject.Store(nil)
	if lo := b.stamp(b.request("ts.window", `{}`)); lo <= first {
		t.Errorf("%d after %d", lo, first)
	}
}

// After an operator accepts a clock that is far ahead, timestamps continue from that clock.
func TestTimestampsAfterAcceptClock(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	first := b.stamp(b.request("ts.window", `{}`))
	b.node.skew.Store(int64(3 * time.Hour))
	if o := b.request("ts.window", `{}`); o.Code() != "TIME_OVERFLOW" {
		t.Fatal(o)
	}
	accept := func(clock time.Time) object {
		return b.admin("worker.accept-clock", fmt.Sprintf(`{"clock":%q}`, clock.UTC().Format(time.RFC3339Nano)))
	}
	if o := accept(time.Now()); o.Code() == "" {
		t.Errorf("the operator's clock differs by hours: %v", o)
	}
	o := accept(b.node.wall())
	seen, err := time.Parse(time.RFC3339Nano, fmt.Sprint(o["clock_seen"]))
	if err != nil || seen.Before(time.Now().Add(2*time.Hour)) {
		t.Errorf("%v: %v", o, err)
	}
	if lo := b.stamp(b.request("ts.window", `{}`)); lo-first < int64(2*time.Hour) {
		t.Errorf("%d after %d", lo, first)
	}
}

// A deposed leader drops its pending requests.
func TestTimestampsAreDroppedByDeposedLeader(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.node.held.Store(true)
	sub, inbox := b.Inbox()
	for range 3 {
		b.send(inbox, "ts.window", `{}`)
	}
	b.settle()
	b.node.depose(raft.ErrLeadershipLost)
	testenv.Eventually(t, "the requests to be dropped", func() bool { return b.inFlight() == 0 })
	b.node.resume()
	testenv.Eventually(t, "the window to be applied", func() bool { return b.s.sm.reserved.Load() != 0 })
	b.silent(sub, "of a deposed leader")
}
