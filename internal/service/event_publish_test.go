package service

import (
	"testing"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
)

func TestSessionGuestDoesNotChangeEventFormat(t *testing.T) {
	t.Parallel()
	var f eventFormats
	f.reset()
	f.record(&call{Request: handler.Request{Commands: []machine.Command{{Session: 1, Seq: machine.GuestSeq + 1}}, Replies: make([]machine.Reply, 1)}})
	if len(f.protobuf) > 0 {
		t.Error("a guest's protobuf command switched the owner's events from JSON")
	}
}

// A session's event format is kept while the session is live, and a retried take does not bring it
// back.
func TestSessionFormatIsForgottenAfterEnd(t *testing.T) {
	t.Parallel()
	m := machine.NewReplica()
	var f eventFormats
	f.reset()
	request := func(index uint64, c machine.Command) {
		t.Helper()
		data, err := machine.EncodeCommands([]machine.Command{c})
		check(t, err)
		r := m.Apply(machine.Entry{Index: index, Command: true, Data: data})
		if r.Err != nil || r.Replies[0].Code != machine.OK {
			t.Fatal(r.Err, r.Replies)
		}
		f.record(&call{Request: handler.Request{Commands: []machine.Command{c}, Replies: r.Replies}})
	}
	take := machine.Command{Kind: machine.KindLockTake, Namespace: "n", Name: "x", Secret: machine.SecretHash{1},
		Body: &machine.Take{TTL: machine.MinTTL, Nonce: []byte("n"), Remember: 1, Acquire: machine.Acquire{Mode: machine.Exclusive}}}
	request(1, take)
	if len(f.protobuf) != 1 {
		t.Error("the session's format was not recorded")
	}
	request(2, machine.Command{Kind: machine.KindSessionClose, Namespace: "n", Session: 1, Secret: take.Secret})
	request(3, take)
	if len(f.protobuf) != 0 {
		t.Errorf("%d sessions are remembered, and there is none", len(f.protobuf))
	}
}

func TestTraceContextSurvivesWaitersOfOtherNamespace(t *testing.T) {
	t.Parallel()
	var f eventFormats
	f.reset()
	queue := func(ns string, session uint64) {
		f.record(&call{trace: "context", Request: handler.Request{
			Namespace: ns,
			Commands:  []machine.Command{{Session: session, Seq: 1}},
			Replies:   []machine.Reply{{Lock: &machine.LockReply{State: machine.StateQueued}}},
		}})
	}
	for i := range uint64(maxTraces + 10) {
		queue("flood", 2+i)
	}
	queue("quiet", 1)
	if _, trace := f.consume(&machine.Event{Namespace: "quiet", Session: 1, Ticket: 1}); trace != "context" {
		t.Errorf("consume returned the trace %q, want %q", trace, "context")
	}
	if len(f.traces) != maxTraces || f.traced.Total() != maxTraces {
		t.Errorf("%d traces remain and %d are counted, want %d", len(f.traces), f.traced.Total(), maxTraces)
	}
}

func TestTraceContextEndsWithItsWait(t *testing.T) {
	t.Parallel()
	var f eventFormats
	f.reset()
	execute := func(c machine.Command, r machine.Reply) {
		f.record(&call{trace: "context", Request: handler.Request{
			Namespace: "n", Commands: []machine.Command{c}, Replies: []machine.Reply{r},
		}})
	}
	for seq := range uint64(3) {
		execute(machine.Command{Session: 1, Seq: seq + 1}, machine.Reply{Lock: &machine.LockReply{State: machine.StateQueued}})
	}
	execute(machine.Command{Kind: machine.KindLockCancel, Session: 1, Seq: 4, Body: &machine.Cancel{Ticket: 2}}, machine.Reply{})
	if n := f.traced.Total(); n != 2 {
		t.Errorf("%d traces remain after a cancel, want 2", n)
	}
	f.consume(&machine.Event{Kind: machine.EventSessionExpired, Namespace: "n", Session: 1})
	if n := f.traced.Total(); n != 0 || len(f.traces) != 0 {
		t.Errorf("%d traces of %d sessions remain after the session's end, want none", n, len(f.traces))
	}
}
