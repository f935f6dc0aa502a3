package sim

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	replicated "github.com/coordd/coordd/internal/machine"
)

// Conversion of state machine replies and events to the protobuf messages that clients receive.

func acquireReply(r *replicated.Reply) *coorddv1.LockAcquireReply {
	l := r.Lock
	m := &coorddv1.LockAcquireReply{Index: r.Index, State: coorddv1.LockAcquireReply_State(l.State), Fence: l.Fence, Until: l.Until}
	for _, f := range l.Fences {
		m.Fences = append(m.Fences, &coorddv1.NamedFence{Name: f.Name, Fence: f.Fence, Until: f.Until})
	}
	return m
}

func cancelReply(r *replicated.Reply) *coorddv1.LockCancelReply {
	m := &coorddv1.LockCancelReply{Index: r.Index, State: coorddv1.LockCancelReply_CANCELLED, Fence: r.Lock.Fence}
	if r.Lock.State == replicated.StateAlreadyGranted {
		m.State = coorddv1.LockCancelReply_ALREADY_GRANTED
	}
	return m
}

func sessionReply(r *replicated.Reply) *coorddv1.SessionReply {
	x := r.Session
	m := &coorddv1.SessionReply{Index: r.Index, Now: x.Now, Deadline: x.Deadline, Generation: x.Generation, EventSeq: x.EventSeq}
	if x.Unlisted {
		m.Incomplete = true
		m.Unchanged = new(true)
	}
	for _, h := range x.Holds {
		m.Holds = append(m.Holds, &coorddv1.Hold{Name: h.Name, Fence: h.Fence, Mode: coorddv1.Mode(h.Mode), Count: h.Count, Ticket: h.Ticket, Until: h.Until})
	}
	for _, w := range x.Waits {
		m.Waits = append(m.Waits, &coorddv1.Wait{Name: w.Name, Seq: w.Seq, State: coorddv1.Wait_State(w.State), Names: w.Names})
	}
	return m
}

func eventMessage(e *replicated.Event) *coorddv1.Event {
	return &coorddv1.Event{EventSeq: e.Seq, Kind: coorddv1.Event_Kind(e.Kind), Name: e.Name, Ticket: e.Ticket, Generation: e.Generation,
		Fence: e.Fence, Until: e.Until, Reason: e.Reason}
}
