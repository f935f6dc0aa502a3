package hold

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// grantAfter queues a request with a TTL of one minute at time 0, and grants it after the given
// wait.
func grantAfter(t *testing.T, wait, maxHold time.Duration) *script {
	s := start(t, "upgraded", acquire(time.Hour))
	s.reply(1, "lock.take", &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_QUEUED, Session: 3,
		Ttl: durationpb.New(time.Minute), Deadline: int64(time.Minute)})
	s.now = wait
	s.r.Event(3, &coorddv1.Event{Kind: coorddv1.Event_GRANTED, Ticket: TakeSeq, Fence: 9, At: int64(wait), Until: int64(wait + maxHold)})
	return s
}

func TestGrantAfterShortWaitEndsBeforeMaxHoldAndTTL(t *testing.T) {
	t.Parallel()
	for _, maxHold := range []time.Duration{10 * time.Second, time.Hour} {
		s := grantAfter(t, 100*time.Millisecond, maxHold)
		s.want("")
		longest := min(maxHold, time.Minute)
		if got := s.result.ExpiresIn; got < longest*8/10 || got > longest*84/100 {
			t.Errorf("max_hold %v: the lease is %v, want 80 to 84%% of %v", maxHold, got, longest)
		}
	}
}

func TestGrantWithMaxHoldAfterLongWaitIsRenewed(t *testing.T) {
	t.Parallel()
	const wait, maxHold = 15 * time.Second, time.Minute
	s := grantAfter(t, wait, maxHold)
	s.want("no response")
	s.reply(3, "session.keepalive", &coorddv1.SessionReply{Now: int64(wait), Deadline: int64(wait + time.Minute),
		Holds: []*coorddv1.Hold{{Name: "x", Fence: 9, Until: int64(wait + maxHold)}}})
	s.want("")
	if got := s.result.ExpiresIn; got < maxHold*8/10 {
		t.Errorf("the lease is %v, want at least 80%% of %v", got, maxHold)
	}
}

func TestKeepaliveIsUrgentOnlyBeforeCommand(t *testing.T) {
	t.Parallel()
	renew := Spec{Op: Renew, Token: Token{Session: 3}}
	if start(t, "upgraded", renew).sent[0].urgent {
		t.Error("the keepalive of a renewal is urgent, want it to share an entry")
	}
	renew.Proclaim = new(coorddv1.ElectionProclaimRequest)
	if !start(t, "upgraded", renew).sent[0].urgent {
		t.Error("the keepalive before a proclamation is not urgent, want urgent")
	}
}

func TestIncompleteListDoesNotEndAHold(t *testing.T) {
	t.Parallel()
	s := start(t, "upgraded", Spec{Op: Renew, Token: Token{Session: 3}})
	s.reply(1, "session.keepalive", &coorddv1.SessionReply{Incomplete: true})
	if code := s.result.Err.GetCode(); code != coorddv1.CodeTimeout || len(s.sent) != 1 {
		t.Errorf("the renewal returned %q after %d requests, want TIMEOUT and no session.close", code, len(s.sent))
	}
}

func TestWaiterPollsOnLeadersBeat(t *testing.T) {
	t.Parallel()
	s := start(t, "upgraded", acquire(time.Hour))
	ttl := durationpb.New(15 * time.Second)
	s.reply(1, "lock.take", &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_QUEUED, Session: 3, Ttl: ttl})
	s.now = 50 * time.Millisecond
	s.reply(2, "session.keepalive", &coorddv1.SessionReply{Ttl: ttl, RenewOffset: durationpb.New(300 * time.Millisecond),
		Waits: []*coorddv1.Wait{{Seq: TakeSeq, State: coorddv1.Wait_QUEUED}}})
	if got, want := s.r.Deadline(), 4300*time.Millisecond; got != want {
		t.Errorf("the next poll is at %v, want %v", got, want)
	}
}

func TestPollEndsWithinItsTTL(t *testing.T) {
	t.Parallel()
	ttl := durationpb.New(12 * time.Second)
	queued := &coorddv1.SessionReply{Ttl: ttl, Waits: []*coorddv1.Wait{{Seq: TakeSeq, State: coorddv1.Wait_QUEUED}}}
	for _, leaderResponds := range []bool{true, false} {
		spec := acquire(time.Hour)
		spec.Poll = time.Hour
		s := start(t, "upgraded", spec)
		s.reply(1, "lock.take", &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_QUEUED, Session: 3, Ttl: ttl})
		s.reply(2, "session.keepalive", queued)
		for s.r.waiting {
			s.now = s.r.Deadline()
			s.r.Tick()
			if leaderResponds {
				s.reply(3, "session.keepalive", queued)
			}
		}
		want := map[bool]time.Duration{true: 6 * time.Second, false: 10 * time.Second}[leaderResponds]
		if isQueued := s.r.responded && s.result.Queued; s.now != want || isQueued != leaderResponds {
			t.Errorf("the poll ended at %v with queued=%t, want %v and %t", s.now, isQueued, want, leaderResponds)
		}
	}
}
