package handler

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/idgen"
)

// Node provides what handlers need in addition to the replicated state.
type Node interface {
	Settings() Settings
	// ClusterID returns the cluster's ID, or "" while it is unknown.
	ClusterID() string
	// Now returns the cluster time, which is at least stateTime.
	Now(stateTime int64) int64
	// WallClock returns the current wall clock time and the time recorded when this node became
	// leader, if any.
	WallClock() (now time.Time, base idgen.Clock)
	// Supports reports whether every member can apply commands of a kind.
	Supports(machine.Kind) bool
	// MaxResponseBytes returns the size of the largest response that can be delivered.
	MaxResponseBytes() int
	// ShardGroups is like v.ShardGroups, but may return a shared result that is a few seconds old.
	ShardGroups(v machine.Reader, ns string, now int64) []machine.ShardGroupInfo
}

// Settings is the part of a node's configuration that affects commands and responses.
type Settings struct {
	Name, ClusterName string
	DefaultTTL        time.Duration
	BatchCommands     int           // maximum commands per batch
	ClockDrift        float64       // for safe_for
	ClockGuard        time.Duration // for safe_for
}

// operation is the context of one command or read, alone or in a batch.
type operation struct {
	node     Node
	verb     *verb.Spec
	ns, name string
	secret   []byte         // generated for a new session
	view     machine.Reader // state after a command; see withView
	history  *Changes       // for scans
	feed     *Feed          // for namespace.feed
	totals   machine.Totals // for namespace.totals
	now      int64          // cluster time of a read

	renewOffset time.Duration // for session.keepalive
}

// handler translates one verb. Write handlers set build and either reply or compose; read handlers
// set read.
type handler struct {
	newRequest func() proto.Message

	kind      machine.Kind
	build     func(operation, proto.Message) (machine.Body, *coorddv1.Error)
	reply     func(operation, *machine.Reply) proto.Message
	compose   func(proto.Message, *machine.Reply) (proto.Message, *coorddv1.Error)
	needsView bool

	read  func(operation, machine.Reader, proto.Message) (proto.Message, *coorddv1.Error)
	scans bool

	check func(proto.Message) *coorddv1.Error
}

// handlers is written only during package initialization.
var handlers = map[*verb.Spec]*handler{}

// handlerOf returns the handler of a verb, or nil. Follower and stale reads use the handler of
// their base verb.
func handlerOf(v *verb.Spec) *handler { return handlers[cmp.Or(v.Base, v)] }

// message is a pointer to the generated message type T.
type message[T any] interface {
	*T
	proto.Message
}

// bind registers a handler. It panics if the message types differ from those in the verb table.
func bind[Rep proto.Message, T any, Req message[T]](v *verb.Spec, h *handler) *handler {
	_, _ = v.Request.(Req), v.Reply.(Rep)
	if handlers[v] != nil {
		panic("handler: " + v.Name + " is bound twice")
	}
	h.newRequest = func() proto.Message { return Req(new(T)) }
	handlers[v] = h
	return h
}

// bindCommand registers a replicated command. build validates the request and returns the command's
// body; reply converts the machine's reply if the command succeeded.
func bindCommand[Rep proto.Message, T any, Req message[T]](v *verb.Spec, kind machine.Kind,
	build func(operation, Req) (machine.Body, *coorddv1.Error), reply func(operation, *machine.Reply) Rep) *handler {
	return bind[Rep, T, Req](v, &handler{kind: kind,
		build: func(op operation, m proto.Message) (machine.Body, *coorddv1.Error) { return build(op, m.(Req)) },
		reply: func(op operation, r *machine.Reply) proto.Message { return reply(op, r) }})
}

// bindComposed is like bindCommand, for verbs whose reply function needs the request or can fail.
func bindComposed[Rep proto.Message, T any, Req message[T]](
	v *verb.Spec, kind machine.Kind, build func(operation, Req) (machine.Body, *coorddv1.Error),
	compose func(Req, *machine.Reply) (Rep, *coorddv1.Error),
) {
	bind[Rep, T, Req](v, &handler{kind: kind,
		build:   func(op operation, m proto.Message) (machine.Body, *coorddv1.Error) { return build(op, m.(Req)) },
		compose: func(m proto.Message, r *machine.Reply) (proto.Message, *coorddv1.Error) { return compose(m.(Req), r) }})
}

// withView makes the state after the command available to its reply as operation.view.
func (h *handler) withView() { h.needsView = true }

// bindRead registers a read that is fast enough to run on the applier goroutine.
func bindRead[Rep proto.Message, T any, Req message[T]](v *verb.Spec,
	read func(operation, machine.Reader, Req) (Rep, *coorddv1.Error)) *handler {
	return bind[Rep, T, Req](v, &handler{
		read: func(op operation, view machine.Reader, m proto.Message) (proto.Message, *coorddv1.Error) {
			return read(op, view, m.(Req))
		}})
}

// bindScan registers a slow read, which runs on a copy of the state, off the applier goroutine.
func bindScan[Rep proto.Message, T any, Req message[T]](v *verb.Spec,
	read func(operation, machine.Reader, Req) (Rep, *coorddv1.Error)) {
	bindRead(v, read).scans = true
}

// bindCheck registers a verb that the service executes itself; the handler only validates.
func bindCheck[T any, Req message[T]](v *verb.Spec, check func(Req) *coorddv1.Error) {
	bind[proto.Message, T, Req](v, &handler{check: func(m proto.Message) *coorddv1.Error { return check(m.(Req)) }})
}

// noBody is the build function of a command that has no body.
func noBody[Req proto.Message](operation, Req) (machine.Body, *coorddv1.Error) { return nil, nil }

// command validates a request, except for its cluster ID, and returns the machine's command.
func (h *handler) command(op operation, m proto.Message, e *envelope) (c machine.Command, bad *coorddv1.Error) {
	if bad := e.check(op.verb); bad != nil {
		return c, bad
	}
	c.Kind = h.kind
	c.Namespace = op.ns
	c.Name = op.name
	e.into(&c)
	c.Body, bad = h.build(op, m)
	return c, bad
}

// respond converts the machine's reply into a response or an error.
func (h *handler) respond(op operation, request proto.Message, r *machine.Reply) (proto.Message, *coorddv1.Error) {
	switch {
	case r.Code != machine.OK:
		e := ReplyError(op.node, op.verb, op.name, r)
		if r.Code == machine.CodePoolFull && op.view != nil {
			e.Message += topOwners(op.view, op.ns, op.name)
		}
		return nil, e
	case h.compose != nil:
		return h.compose(request, r)
	}
	return h.reply(op, r), nil
}
