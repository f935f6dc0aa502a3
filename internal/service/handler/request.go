package handler

import (
	"crypto/rand"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/policy"
)

// Request holds the state of one request from decoding to response. It must not be copied after
// Decode, and is not safe for concurrent use.
type Request struct {
	// The caller sets these fields before Decode.
	Verb            *verb.Spec
	Namespace, Name string
	JSON            bool // response format
	Urgent          bool // the request has verb.UrgentHeader

	// Decode sets these fields.
	Priority admit.Priority    // of a batch: the highest of its items, but Keepalive only if all have it
	Commands []machine.Command // in request order; empty for reads
	Message  proto.Message     // nil for most commands

	// The caller sets these fields before Encode.
	Replies  []machine.Reply // one per command
	Response proto.Message   // set by Read, or by the service for verbs that it executes itself
	Index    uint64          // index of the log entry, or of the state that was read
	View     machine.Reader  // for a Scan or a batch; see also NeedsView
	History  *Changes        // of the namespace, as of View
	Feed     *Feed           // for namespace.feed; valid only on the applier goroutine
	Now      int64           // cluster time of the read
	Age      time.Duration   // stale reads: time since the leader's last message
	// RenewOffset, for keepalives, is the response's renew_offset, or 0 to omit that field.
	RenewOffset time.Duration
	// Totals, for namespace.totals, holds the counters that only the live state has.
	Totals machine.Totals

	handler *handler           // nil for a batch and for admin verbs
	batch   *batch             // nil unless the request is a batch
	one     [1]machine.Command // backs Commands, to save an allocation
	bytes   int                // estimated size of Commands in the log
	secret  []byte             // generated for a new session
}

// Decode parses and validates the body, and builds the request's commands.
func (r *Request) Decode(node Node, body []byte) *coorddv1.Error {
	if r.Verb == verb.Batch {
		m, cmds, bad := decodeBatch(body, node.Settings().BatchCommands)
		if bad != nil {
			return bad
		}
		return r.addBatch(node, m, cmds)
	}
	h := handlerOf(r.Verb)
	r.handler = h
	r.Priority = admit.PriorityOf(admit.Traits{Verb: r.Verb, Urgent: r.Urgent})
	m := h.newRequest()
	if bad := document.Decode(body, m); bad != nil {
		return bad
	}
	e := envelopeOf(m)
	if bad := e.checkCluster(node); bad != nil {
		return bad
	}
	if h.reply == nil || r.Verb.Audit {
		r.Message = m
	}
	switch {
	case h.check != nil:
		return h.check(m)
	case h.read != nil:
		return nil
	}
	cmd, bad := h.command(r.operation(node, r.Verb, r.Name), m, &e)
	if bad != nil {
		return bad
	}
	if r.Verb.Session == verb.Opens && len(e.secret) == 0 {
		r.secret = make([]byte, minSecretBytes)
		_, _ = rand.Read(r.secret) // crypto/rand.Read never fails
		cmd.Secret = HashSecret(r.secret)
	}
	if r.Verb == verb.LockTake {
		r.Priority = admit.PriorityOf(admit.Traits{Verb: r.Verb, FindsHold: !cmd.OpensSession()})
	}
	r.add(cmd)
	return nil
}

func (r *Request) add(cmd machine.Command) {
	r.bytes += cmd.Size()
	if r.Commands == nil {
		r.Commands = r.one[:0]
	}
	r.Commands = append(r.Commands, cmd)
}

func (r *Request) operation(node Node, v *verb.Spec, name string) operation {
	return operation{
		node:    node,
		verb:    v,
		ns:      r.Namespace,
		name:    name,
		secret:  r.secret,
		view:    r.View,
		history: r.History,
		feed:    r.Feed,
		totals:  r.Totals,
		now:     r.Now,

		renewOffset: r.RenewOffset,
	}
}

// NumCommands returns the number of commands that the request adds to a log entry.
func (r *Request) NumCommands() int { return len(r.Commands) }

// Bytes returns the estimated size of those commands.
func (r *Request) Bytes() int { return r.bytes }

// IsBatch reports whether the request is a decoded batch.
func (r *Request) IsBatch() bool { return r.batch != nil }

// NeedsView reports whether Encode needs View to respond to a command or a batch.
func (r *Request) NeedsView() bool {
	if r.batch != nil {
		return r.batch.needsView()
	}
	return r.handler != nil && r.handler.needsView
}

// MinIndex returns the log index that a read must reflect, or 0.
func (r *Request) MinIndex() uint64 {
	if m, ok := r.Message.(interface{ GetMinIndex() uint64 }); ok {
		return m.GetMinIndex()
	}
	return 0
}

// MayUseLease reports whether a read may rely on the leader's lease, and therefore on clocks. Reads
// that other guarantees depend on may not: they start a job, verify a hold, or feed an event stream
// or the result of a release. A batch can contain any of those.
func (r *Request) MayUseLease() bool {
	switch r.Verb {
	case verb.LockOnce, verb.LockWhy, verb.LockChanges, verb.Batch:
		return false
	}
	get, _ := r.Message.(*coorddv1.LockGetRequest)
	return get.GetFence() == 0
}

// Read executes a read on v. The response is valid only if the error is nil.
func (r *Request) Read(node Node, v machine.Reader) (proto.Message, *coorddv1.Error) {
	return r.handler.read(r.operation(node, r.Verb, r.Name), v, r.Message)
}

// Encode returns the response body, or the error to send instead. err reports an encoding failure.
// The body may use the memory of buffer, which can be nil.
func (r *Request) Encode(node Node, buffer []byte) (body []byte, e *coorddv1.Error, err error) {
	m := r.Response
	switch {
	case r.batch != nil:
		body, err = r.encodeBatch(node)
		return body, nil, err
	case r.Replies != nil:
		m, e = r.handler.respond(r.operation(node, r.Verb, r.Name), r.Message, &r.Replies[0])
	case r.View != nil:
		m, e = r.Read(node, r.View)
	}
	if e != nil {
		return nil, e, nil
	}
	if r.Verb.Scope == verb.Stale {
		setAge(m, r.Age)
	}
	if r.JSON {
		body, err = document.From(m)
	} else {
		body, err = proto.MarshalOptions{}.MarshalAppend(buffer[:0], m)
	}
	return body, nil, err
}

// Reset drops the references to the payload, the state and the log entry.
func (r *Request) Reset() {
	r.View = nil
	r.History = nil
	r.Commands = nil
	clear(r.one[:])
	r.Message = nil
	r.Replies = nil
	r.batch = nil
}

// setAge sets the field age, which the reply of every stale read has.
func setAge(m proto.Message, age time.Duration) {
	r := m.ProtoReflect()
	r.Set(r.Descriptor().Fields().ByName("age"), protoreflect.ValueOfMessage(durationpb.New(age).ProtoReflect()))
}

// checkMinIndex rejects a read if the state has not reached the requested index.
func checkMinIndex(v machine.Reader, atLeast uint64) *coorddv1.Error {
	if policy.AfterBarrier(v.Index(), atLeast) == policy.ReadServe {
		return nil
	}
	return coorddv1.FutureIndex(atLeast, v.Index())
}
