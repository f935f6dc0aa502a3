package service

import (
	"testing"
	"time"

	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/test/testenv"
)

// admitsSession reports whether the leader would open a session in the namespace "default" at a time.
func (b *bench) admitsSession(at time.Time) bool {
	ticket := &admit.Ticket{Verb: verb.SessionOpen, Tenant: "default", OpensSessions: true, Arrived: at}
	defer b.s.admission.Release(ticket)
	return b.s.admission.Admit(ticket, nil) == nil
}

// overload makes the service shed new sessions for an hour, including the periodic admissions.
func (b *bench) overload() {
	now := time.Now()
	b.s.admission.Renewed(&admit.Ticket{Tenant: "default", Arrived: now}, 100, time.Hour)
	b.admitsSession(now.Add(time.Hour))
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
	const n = 100
	now := time.Now()
	b.s.responder.respond(&call{ticket: admit.Ticket{Tenant: "default", Arrived: now.Add(-time.Minute)}, failed: handler.BadRequest("unused"),
		Request: handler.Request{Verb: verb.Batch, Priority: admit.Keepalive, Commands: make([]machine.Command, n), Replies: make([]machine.Reply, n)}})
	if !b.admitsSession(now) || b.admitsSession(now) {
		t.Error("after slow keepalives, the leader must admit one new session and shed the next")
	}
}

// Clients retry BUSY within milliseconds, so an immediate rejection would add to the load.
func TestOverloadedLeaderDelaysRejections(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.overload()
	began := time.Now()
	b.request("session.open", `{}`).Coded(t, "BUSY")
	if took := time.Since(began); took < backlog.ShedDelay {
		t.Errorf("session.open returned BUSY after %v, want at least %v", took, backlog.ShedDelay)
	}
}

// BUSY promises that the request was not executed. Another leader may have executed it if this node
// lost its leadership during the delay, even if the node has a lease again.
func TestShedRequestGetsNoResponseAfterLeadershipEnds(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	former := b.s.leadership.Load()
	sub, inbox := b.Inbox()
	check(t, b.Conn.FlushTimeout(testenv.Timeout))
	b.node.depose(nil)
	shed := func(r *leadership, trace string) {
		c := &call{Request: handler.Request{Verb: verb.SessionOpen, JSON: true}, trace: trace,
			ticket: admit.Ticket{Verb: verb.SessionOpen, Inbox: inbox}}
		r.shed(c, b.s.admission.Reject(admit.NewSessions, &c.ticket))
	}
	shed(former, "former")
	testenv.Eventually(t, "the call to end", func() bool { return b.inFlight() == 0 })
	// A current leader responds, so its error must be the first message.
	shed(&leadership{s: b.s, ctx: t.Context()}, "current")
	if msg := b.Message(sub); msg.Header.Get(traceHeader) != "current" {
		t.Errorf("the former leader responded: %s", msg.Data)
	}
}
