package verb

import (
	"slices"

	"google.golang.org/protobuf/proto"
)

// Scope selects a verb's subject prefix and the nodes that respond.
type Scope uint8

// The scopes.
const (
	Client   Scope = iota // in a namespace; the leader responds
	AnyNode               // a linearizable read in a namespace; one node responds, leader or not
	Stale                 // a read in a namespace; every node responds from its local state
	Operator              // a replicated command under the operator prefix
	Admin                 // under the operator prefix; the leader runs it outside the state machine
)

// Access is the permission that a verb requires within its scope.
type Access uint8

// The access levels.
const (
	Read Access = iota + 1
	Write
)

// Session describes how a command uses the caller's session.
type Session uint8

// The session modes.
const (
	None      Session = iota // reads, operator verbs, timestamps and the batch envelope
	Required                 // needs a session and a sequence number
	Temporary                // like Required, but the HTTP gateway supplies a missing session
	Optional                 // like Required if the request specifies a session; otherwise not deduplicated
	Opens                    // opens a session
	Controls                 // acts on the session itself, without a sequence number
)

// NoRoute is the Route of a verb that HTTP callers reach only through hand-written routes.
const NoRoute = "-"

// Spec is one row of the table. Rows are shared: compare them by pointer and never modify them.
type Spec struct {
	Name      string // as in the subject
	Scope     Scope
	Access    Access
	Named     bool // the subject ends with a name
	Session   Session
	Batchable bool // allowed inside a batch
	Upkeep    bool // renews or releases; see admit.PriorityOf
	Audit     bool // the leader and the gateway record each request in the audit log

	// Since is the version of the first release with the verb. A cluster whose version limit is at
	// least Since has the verb, whichever member leads.
	Since uint32
	// Effect is the usual effect of a verb that writes in a namespace. A batch has those of its items.
	Effect StateEffect

	Unmetered    bool // exempt from the rate limits, so that the usage of a throttled namespace stays visible
	NamesCluster bool // the response has ClusterHeader, because a watcher continues from its position
	NamesVersion bool // the response has VersionHeader

	// Base is the leader read that an AnyNode or Stale verb mirrors. Such a row inherits Access,
	// Named, Request and Reply.
	Base *Spec

	// Request and Reply are prototypes; NewRequest and NewReply return messages to fill.
	Request, Reply proto.Message

	Route string // HTTP method and path below /api/v1, or NoRoute
	Doc   string // one sentence; also the summary of the route
}

var (
	rows   []*Spec
	byName = map[string]*Spec{}
)

// add registers a row. Go initializes the variables of table.go in the order of their declaration.
func add(v Spec) *Spec {
	if byName[v.Name] != nil {
		panic("verb: duplicate name " + v.Name)
	}
	if b := v.Base; b != nil {
		v.Access = b.Access
		v.Named = b.Named
		v.Request = b.Request
		v.Reply = b.Reply
	}
	rows = append(rows, &v)
	byName[v.Name] = &v
	return &v
}

// All returns every verb, in table order.
func All() []*Spec { return slices.Clone(rows) }

// In returns the verbs of the given scopes, in table order.
func In(scopes ...Scope) []*Spec {
	return slices.DeleteFunc(All(), func(v *Spec) bool { return !slices.Contains(scopes, v.Scope) })
}

// Lookup returns the verb with the given name, or nil.
func Lookup(name string) *Spec { return byName[name] }

// String returns the verb's name.
func (v *Spec) String() string { return v.Name }

// NewRequest returns an empty request message.
func (v *Spec) NewRequest() proto.Message { return v.Request.ProtoReflect().New().Interface() }

// NewReply returns an empty reply message.
func (v *Spec) NewReply() proto.Message { return v.Reply.ProtoReflect().New().Interface() }

// ForOperators reports whether the verb's subject has the operator prefix.
func (v *Spec) ForOperators() bool { return v.Scope == Operator || v.Scope == Admin }

// NeedsSession reports whether the service rejects a request without a session.
func (v *Spec) NeedsSession() bool {
	return v.Session == Required || v.Session == Temporary || v.Session == Controls
}

// Sequenced reports whether a request that names a session must carry a sequence number.
func (v *Spec) Sequenced() bool {
	return v.Session == Required || v.Session == Temporary || v.Session == Optional
}

// NoEffect reports whether a request has no observable effect if its response is lost. This
// includes TSWindow, although it requires write access, because timestamps may have gaps.
func (v *Spec) NoEffect() bool { return v.Access == Read || v == TSWindow }

// AtAnyNode returns the AnyNode verb that mirrors v, or nil if only the leader serves v.
func (v *Spec) AtAnyNode() *Spec {
	for _, other := range rows {
		if other.Base == v && other.Scope == AnyNode {
			return other
		}
	}
	return nil
}
