package service

import (
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/service/handler"
)

// maxTraces limits the number of trace contexts kept for queued requests.
const maxTraces = 65536

// eventFormats tracks the encoding of each session's events. Events are JSON unless the session's
// last request to this leader was protobuf. A new leader starts with JSON, which every client
// recognizes by its first byte.
type eventFormats struct {
	mu       sync.Mutex
	protobuf map[uint64]struct{}          // set of session IDs
	traces   map[uint64]map[uint64]string // trace contexts of queued acquires, by session and ticket
	traced   fair.Pool                    // counts traces
}

func (f *eventFormats) reset() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.protobuf = make(map[uint64]struct{})
	f.traces = make(map[uint64]map[uint64]string)
	f.traced = fair.Pool{Capacity: maxTraces}
}

// record updates the formats and traces from executed calls, in the order of the log.
func (f *eventFormats) record(calls ...*call) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range calls {
		f.recordLocked(c)
	}
}

func (f *eventFormats) recordLocked(c *call) {
	for i := range c.Replies {
		cmd, r := &c.Commands[i], &c.Replies[i]
		id, seq := cmd.Session, cmd.Seq
		gone := cmd.Kind == machine.KindSessionClose || r.Code == machine.CodeSessionExpired ||
			r.Code == machine.CodeSessionUnknown
		if r.Session != nil {
			id = r.Session.ID
		}
		if r.Take != nil {
			seq, gone = machine.TakeSeq, r.Session.TTL == 0
		}
		switch {
		case id == 0 || r.Code == machine.CodeDenied:
		case seq >= machine.GuestSeq && !gone:
			// Do not change the event format, which is chosen by the session's owner.
		case gone || c.JSON:
			delete(f.protobuf, id)
		default:
			f.protobuf[id] = struct{}{}
		}
		if c.trace != "" && r.Lock != nil && r.Lock.State == machine.StateQueued {
			f.addTraceLocked(c, id, seq)
		}
		if cancel, ok := cmd.Body.(*machine.Cancel); ok && r.Code == machine.OK { // has no event
			f.removeTraceLocked(c.Namespace, id, cancel.Ticket)
		}
	}
}

func (f *eventFormats) addTraceLocked(c *call, session, ticket uint64) {
	if f.traces[session][ticket] == "" {
		if !f.traced.Admits(c.Namespace, 1) {
			return
		}
		f.traced.Add(c.Namespace, 1)
	}
	if f.traces[session] == nil {
		f.traces[session] = make(map[uint64]string, 1)
	}
	f.traces[session][ticket] = c.trace
}

func (f *eventFormats) removeTraceLocked(ns string, session, ticket uint64) (trace string) {
	trace = f.traces[session][ticket]
	if trace == "" {
		return ""
	}
	f.traced.Add(ns, -1)
	delete(f.traces[session], ticket)
	if len(f.traces[session]) == 0 {
		delete(f.traces, session)
	}
	return trace
}

// consume returns an event's format, and the trace context of the acquire request that the event
// refers to. Only a ticket's first event is traced, because losing the lock after the grant is not
// part of any request.
func (f *eventFormats) consume(e *machine.Event) (protobuf bool, trace string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, protobuf = f.protobuf[e.Session]
	trace = f.removeTraceLocked(e.Namespace, e.Session, e.Ticket)
	if e.Kind == machine.EventSessionExpired {
		delete(f.protobuf, e.Session)
		for ticket := range f.traces[e.Session] {
			f.removeTraceLocked(e.Namespace, e.Session, ticket)
		}
	}
	return protobuf, trace
}

// publishEvent pushes one event to its session's client.
func (a *responder) publishEvent(e *machine.Event) {
	protobuf, trace := a.formats.consume(e)
	subject := a.s.addPrefix(subjects.Events(e.Namespace, e.Session))
	if !a.s.hasSubscribers(subject) {
		return
	}
	body, err := document.Encode(handler.EventMessage(e, a.s.sm.index.Load()), !protobuf)
	if err != nil {
		a.s.cfg.Logger.Error("failed to encode event", "session", e.Session, "error", err)
		return
	}
	a.transmit(&nats.Msg{Subject: subject, Data: body}, trace)
}
