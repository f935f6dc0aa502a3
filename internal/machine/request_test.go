package machine

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestRequestRetryReturnsStoredReply(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Minute)
	f := a.lock("x")
	first := a.do(releaseCommand("x", f))
	r.open("b", time.Minute).lock("x")
	for range 3 {
		again := r.want(r.apply(a.withSeq(a.seq, releaseCommand("x", f))), OK)
		if again.Lock.State != StateReleased || again.Index != first.Index {
			t.Fatalf("%+v, first %+v", again, first)
		}
	}
	if s, _ := r.holder("x"); s != 2 {
		t.Fatal("a retried release freed the next holder's lock")
	}
	// Rejections are cached too.
	r.want(a.do(releaseCommand("x", f)), CodeNotHeld)
	index := r.want(r.apply(a.withSeq(a.seq, releaseCommand("x", f))), CodeNotHeld).Index
	if index != r.index-1 {
		t.Fatalf("index %d", index)
	}
	if d := r.m.Live().Counts().Duplicates; d != 4 {
		t.Fatalf("%d duplicates", d)
	}
}

func TestRequestRetryComparesOnlyCommand(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Minute)
	a.ack = 1
	r.want(a.do(releaseCommand("x", 99)), CodeNotHeld)
	c := a.withSeq(1, releaseCommand("x", 99))
	// Past its deadline, but the original was executed in time.
	c.NotAfter, c.EventsSeen, c.Ack = 1, 5, 0
	r.want(r.apply(c), CodeNotHeld)
	r.want(r.apply(a.withSeq(1, releaseCommand("x", 98))), CodeRequestReused)
	r.want(r.apply(a.withSeq(1, releaseCommand("y", 99))), CodeRequestReused)
	r.want(r.apply(a.withSeq(1, cancelCommand("x", 99))), CodeRequestReused)
	r.want(r.apply(a.withSeq(1, Command{Kind: KindSessionClose})), CodeRequestReused)
	// Tickets are compared in the same way.
	a.lock("x")
	r.want(r.apply(a.withSeq(2, acquireCommand("y", 0))), CodeRequestReused)
	r.want(r.apply(a.withSeq(2, acquireCommand("x", time.Second))), CodeRequestReused)
	r.want(r.apply(a.withSeq(2, acquireCommand("x", 0))), OK)
}

func TestRequestBelowFloorIsStale(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Minute)
	r.want(a.do(releaseCommand("x", 1)), CodeNotHeld)
	r.want(a.do(releaseCommand("x", 1)), CodeNotHeld) // without an ack, seq 2 acknowledges seq 1
	r.want(r.apply(a.withSeq(1, releaseCommand("x", 1))), CodeRequestStale)
	// A keepalive's ack counts too.
	a.ack = 3
	a.keepalive()
	r.want(r.apply(a.withSeq(2, releaseCommand("x", 1))), CodeRequestStale)
	// A delayed, older ack does not lower the floor.
	a.ack = 1
	r.want(r.apply(a.withSeq(2, releaseCommand("x", 1))), CodeRequestStale)
	r.want(a.do(releaseCommand("x", 1)), CodeNotHeld)
}

func TestRequestWindowHolds1024(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	a.ack = 5
	r.want(r.apply(a.withSeq(5+Window-1, releaseCommand("x", 1))), CodeNotHeld)
	r.want(r.apply(a.withSeq(5+Window, releaseCommand("x", 1))), CodeWindowFull)
	r.want(r.apply(a.withSeq(1<<63, releaseCommand("x", 1))), CodeWindowFull)
	a.ack = 6
	// The rejection was not cached.
	r.want(r.apply(a.withSeq(5+Window, releaseCommand("x", 1))), CodeNotHeld)
}

func TestRequestWindowAcceptsAnyOrder(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	a.ack = 1
	order := []uint64{7, 3, 1024, 1, 2, 500, 6, 5, 4}
	for _, seq := range order {
		r.want(r.apply(a.withSeq(seq, releaseCommand("x", seq))), CodeNotHeld)
	}
	for _, seq := range order {
		r.want(r.apply(a.withSeq(seq, releaseCommand("x", seq))), CodeNotHeld)
		r.want(r.apply(a.withSeq(seq, releaseCommand("x", seq+1))), CodeRequestReused)
	}
	a.ack = 5
	a.keepalive()
	r.want(r.apply(a.withSeq(4, releaseCommand("x", 4))), CodeRequestStale)
	r.want(r.apply(a.withSeq(5, releaseCommand("x", 6))), CodeRequestReused)
}

func TestRequestRequiresSeq(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	for _, c := range []Command{acquireCommand("x", 0), releaseCommand("x", 1), cancelCommand("x", 1), createCommand("s", SeqCreate{})} {
		r.want(r.apply(a.withSeq(0, c)), CodeBadRequest)
	}
}

func TestRequestNotAfterIsCheckedAtApplyAndStored(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	c := a.fill(acquireCommand("x", 0))
	c.NotAfter = int64(r.now)
	r.pass(1)
	r.want(r.apply(c), CodeDeadline)
	r.wantHolder("x", nil)
	c.NotAfter = int64(r.now + time.Hour) // a retry with a later deadline
	r.want(r.apply(c), CodeDeadline)
	c = a.fill(acquireCommand("x", 0))
	c.NotAfter = int64(r.now) // exactly at the deadline
	r.want(r.apply(c), OK)
	for _, c := range []Command{openCommand("b", time.Minute, ""), a.keepaliveCommand(), resumeCommand(a.id, "a", "r"),
		a.withSeq(0, Command{Kind: KindSessionClose}), forceCommand("x", 1, true), allocCommand("s", 1, 0)} {
		c.NotAfter, c.Namespace = 1, "ns"
		r.want(r.apply(c), CodeDeadline)
	}
}

func TestRequestRejectionChangesNothing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	a.ack = 1
	r.want(a.do(releaseCommand("x", 1)), CodeNotHeld)
	c := a.withSeq(2, acquireCommand("x", 0))
	c.Generation, c.Ack = 9, 2
	r.want(r.apply(c), CodeSessionExpired)
	// The rejected request's ack was ignored.
	r.want(r.apply(a.withSeq(1, releaseCommand("x", 1))), CodeNotHeld)
}

// A goroutine that waits for an hour must not block the rest of its process.
func TestTicketLivesOutsideTheReplyCache(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", 24*time.Hour), r.open("b", 24*time.Hour)
	f := a.lock("x")
	ticket := b.queue("x", noLimit)
	for range 3 * Window {
		b.seq++
	}
	b.lock("y") // advances the window, acknowledging QUEUED
	got := r.want(r.apply(b.withSeq(ticket, acquireCommand("x", noLimit))), OK)
	if got.Lock.State != StateQueued || got.Lock.Position != 1 {
		t.Fatalf("%+v", got.Lock)
	}
	a.release("x", f)
	got = r.want(r.apply(b.withSeq(ticket, acquireCommand("x", noLimit))), OK)
	if got.Lock.State != StateGranted || got.Lock.Fence != r.wantHolder("x", b) {
		t.Fatalf("%+v", got.Lock)
	}
	r.want(r.apply(b.withSeq(ticket, acquireCommand("y", noLimit))), CodeRequestReused)
}

func TestTicketKeepsOutcomeUntilAcknowledged(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", time.Hour), r.open("b", time.Hour)
	f := a.lock("x")
	a.ack = a.seq + 1 // acknowledges the acquire, but not the release below
	a.release("x", f)
	got := r.want(r.apply(a.withSeq(1, acquireCommand("x", 0))), CodeNotHeld)
	if got.Detail.Fence != f {
		t.Fatalf("%+v", got.Detail)
	}
	a.ack = 0
	b.lock("x")
	r.want(a.do(acquireCommand("x", 0)), CodeLocked) // acknowledges the release
	r.want(r.apply(a.withSeq(1, acquireCommand("x", 0))), CodeRequestStale)

	// A timed-out wait is acknowledged through its event.
	ticket := a.queue("x", time.Second)
	r.pass(time.Second).tick()
	r.wantEvents("1:timed-out:x")
	eventSeq := r.last.Events[0].Seq
	r.want(a.do(acquireCommand("x", 0)), CodeLocked)
	r.want(r.apply(a.withSeq(ticket, acquireCommand("x", time.Second))), CodeWaitTimeout)
	if w := a.keepalive().Waits; !cmp.Equal(w, []Wait{{Name: "x", Seq: ticket, State: TicketTimedOut}}) {
		t.Fatalf("waits %+v", w)
	}
	a.events = eventSeq
	if w := a.keepalive().Waits; len(w) != 0 {
		t.Fatalf("waits %+v", w)
	}
	r.want(r.apply(a.withSeq(ticket, acquireCommand("x", time.Second))), CodeRequestStale)
}

// A client may see an event before the reply to its acquire. The ticket must then outlive the
// event, or a retry would be executed again.
func TestTicketIsNotForgottenAboveTheFloor(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", time.Hour), r.open("b", time.Hour)
	f := a.lock("x")
	b.ack = 1
	ticket := b.queue("x", time.Second)
	r.pass(time.Second).tick()
	b.events = r.last.Events[0].Seq
	b.keepalive()
	a.release("x", f)
	r.want(r.apply(b.withSeq(ticket, acquireCommand("x", time.Second))), CodeWaitTimeout)
	r.wantHolder("x", nil)
}

func TestEventAckBeyondLastEventIsIgnored(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", time.Hour), r.open("b", time.Hour)
	a.lock("x")
	b.events = 1 << 60
	ticket := b.queue("x", time.Second)
	b.ack = ticket + 1
	b.keepalive()
	b.events = 0
	r.pass(time.Second).tick()
	r.want(r.apply(b.withSeq(ticket, acquireCommand("x", time.Second))), CodeWaitTimeout)
}

func TestTicketUnacknowledgedOutcomesAreBounded(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", 24*time.Hour), r.open("b", 24*time.Hour)
	a.lock("x")
	const n = 3
	for range MaxEndedTickets + n {
		r.pass(1).quiet(b.fill(acquireCommand("x", 1)))
	}
	r.lastEventSeq[b.id] = MaxEndedTickets + n - 1 // the next entry emits the last event
	r.pass(1).tick()
	if got := len(b.keepalive().Waits); got != MaxEndedTickets {
		t.Fatalf("%d ends are kept", got)
	}
	b.ack = b.seq + 1
	b.keepalive()
	r.want(r.apply(b.withSeq(n, acquireCommand("x", 1))), CodeRequestStale)
	r.want(r.apply(b.withSeq(n+1, acquireCommand("x", 1))), CodeWaitTimeout)
}

func TestBatchContinuesAfterFailedCommand(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	a.ack = 1
	res := r.entry(a.fill(acquireCommand("x", 0)), a.fill(acquireCommand("", 0)), a.fill(acquireCommand("x", 0)), a.fill(acquireCommand("y", 0)))
	for i, code := range []Code{OK, CodeBadName, CodeLocked, OK} {
		r.want(res.Replies[i], code)
	}
}

func TestReplyCacheCountsKindsInListAndTree(t *testing.T) {
	t.Parallel()
	var rc replyCache
	for seq := uint64(1); seq <= 4*shortList; seq++ {
		rc.add(&storedReply{seq: seq, kind: []Kind{KindLockRelease, KindLockCancel}[seq%2]})
		rc.dropBelow(seq / 2)
		want := 0
		for _, st := range rc.all() {
			want += int(st.seq % 2)
		}
		if got := rc.count(KindLockCancel); got != want {
			t.Fatalf("count returned %d after seq %d, want %d", got, seq, want)
		}
	}
}

func TestReplyCacheSharesNoMutableState(t *testing.T) {
	t.Parallel()
	// Each version of the cache is updated once, and all older versions must remain unchanged.
	var all []replyCache
	var want []string
	show := func(rc replyCache) string {
		s := ""
		for _, st := range rc.all() {
			s += fmt.Sprint(st.seq, " ")
		}
		return s
	}
	rc := replyCache{}
	floor := uint64(0)
	for i := uint64(1); i < 400; i++ {
		seq := i*2 + 2*(i%3)*(i%2) // slightly out of order
		if rc.find(seq) == nil && seq >= floor {
			rc.add(&storedReply{seq: seq})
		}
		if i%5 == 0 {
			floor = i
			rc.dropBelow(floor)
		}
		all, want = append(all, rc), append(want, show(rc))
		rc = rc.copied()
	}
	for i := range all {
		if got := show(all[i]); got != want[i] {
			t.Fatalf("cache %d was %s and is %s", i, want[i], got)
		}
		replies := all[i].all()
		for j := 1; j < len(replies); j++ {
			if replies[j-1].seq >= replies[j].seq {
				t.Fatalf("cache %d is out of order: %s", i, want[i])
			}
		}
	}
}
