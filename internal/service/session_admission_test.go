package service

import (
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/test/testenv"
)

// overload makes the service shed new sessions for an hour, including the periodic admissions.
func (b *bench) overload() {
	a := &b.s.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ofLocked("default", 0).Backlogged(time.Hour)
	a.ofLocked("default", 0).AdmitSession(time.Hour)
}

func TestOverloadedLeaderRejectsOnlyNewSessions(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	_, s := b.Session()
	b.overload()
	b.request("session.open", `{}`).Coded(t, "BUSY")
	b.request("lock.take.a", `{}`).Coded(t, "BUSY")
	b.Once("coord.v1.other.session.open", `{}`).Coded(t, "") // only the slow namespace is shed
	b.request("session.keepalive", "{"+s+"}").Coded(t, "")
	b.request("lock.acquire.a", `{`+s+`,"seq":1}`).Coded(t, "")
	b.request("lock.get.a", `{}`).Coded(t, "")
	// The gateway cancels a lock.take with an expired deadline.
	b.request("lock.take.b", `{"not_after":"1"}`).Coded(t, "DEADLINE_EXCEEDED")
	b.request("session.close", "{"+s+"}").Coded(t, "")
}

func TestSlowKeepalivesShedNewSessions(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	open := &call{Request: handler.Request{Commands: []machine.Command{{Kind: machine.KindSessionOpen}}}, arrived: time.Now()}
	const n = 100
	b.s.responder.respond(&call{arrived: time.Now().Add(-time.Minute), failed: handler.BadRequest("unused"),
		Request: handler.Request{Verb: verb.Batch, Keepalive: true, Commands: make([]machine.Command, n), Replies: make([]machine.Reply, n)}})
	if !b.s.admitsSessions(open, 0) || b.s.admitsSessions(open, 0) {
		t.Error("after slow keepalives, the leader must admit one new session and shed the next")
	}
}

// BUSY promises that the request was not executed. Another leader may have executed it if this node
// lost its leadership during the delay, even if the node has a lease again.
func TestShedRequestGetsNoResponseAfterLeadershipEnds(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	r := b.s.leadership.Load()
	sub, inbox := b.Inbox()
	check(t, b.Conn.FlushTimeout(testenv.Timeout))
	b.node.depose(nil)
	limit, _ := b.s.clients.acquire(inbox)
	r.shed(&call{Request: handler.Request{Verb: verb.SessionOpen, JSON: true}, inbox: inbox, client: limit}, "overloaded")
	testenv.Eventually(t, "the call to end", func() bool { return limit.inFlight.Load() == 0 })
	// A current leader responds, so its error must be the first message.
	current := &leadership{s: b.s, ctx: t.Context()}
	current.shed(&call{Request: handler.Request{Verb: verb.SessionOpen, JSON: true}, inbox: inbox, trace: "current"}, "overloaded")
	if msg := b.Message(sub); msg.Header.Get(traceHeader) != "current" {
		t.Errorf("the former leader responded: %s", msg.Data)
	}
}
