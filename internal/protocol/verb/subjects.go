package verb

import (
	"strings"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// BeaconSubject is the subject that leaders use to announce themselves on an external NATS server,
// so that two clusters can detect each other. It cannot collide with a node name.
const BeaconSubject = subjects.NodePrefix + "~leader.probe"

// Subject returns the subject of a request, without the cluster's prefix. name is "" if the verb
// is not Named.
func (v *Spec) Subject(namespace, name string) string {
	if v.ForOperators() {
		return subjects.Operator(v.Name, namespace, name)
	}
	return subjects.Client(namespace, v.Name, name)
}

// SubjectKind is the purpose of a subject, which determines the users that need it.
type SubjectKind uint8

// The kinds of subjects. The leader publishes on SubjectEvents, SubjectWatch and SubjectMembers,
// and clients subscribe. On all others, callers publish requests.
const (
	SubjectCommand  SubjectKind = iota + 1 // client writes
	SubjectRead                            // client reads
	SubjectEvents                          // session events
	SubjectWatch                           // lock events
	SubjectOperator                        // operator requests, in all namespaces
	SubjectStatus                          // node status
	SubjectNode                            // between nodes
	SubjectMembers                         // membership events
)

// Subject is one row of the table of all subjects of the protocol.
type Subject struct {
	Kind SubjectKind
	Verb *Spec // nil if the subject belongs to no verb
	// Form is the subject with the placeholders <ns> and <name>. Sessions and nodes count as names.
	Form string
	// Whole is set if the request requires permission for the whole namespace, because the names
	// are in the request body or the response includes all names.
	Whole bool
}

// In returns the subject for one name in a namespace.
func (s Subject) In(ns, name string) string { return s.with(ns, subjects.EncodeName(name)) }

// All returns the pattern that matches all names in a namespace. ns is "*" for all namespaces.
func (s Subject) All(ns string) string { return s.with(ns, "*") }

func (s Subject) with(ns, token string) string {
	return strings.NewReplacer("<ns>", ns, "<name>", token).Replace(s.Form)
}

// Subjects returns all subjects of the protocol.
func Subjects() []Subject {
	var all []Subject
	for _, v := range In(Client, AnyNode, Stale) {
		s := Subject{Kind: SubjectCommand, Verb: v, Form: v.Subject("<ns>", "")}
		if v.Access == Read {
			s.Kind = SubjectRead
		}
		if v.Named {
			s.Form += ".<name>"
		} else { // timestamp and session requests do not refer to a name
			s.Whole = v.Session != Opens && v.Session != Controls && v != TSWindow
		}
		all = append(all, s)
	}
	for _, v := range In(Operator, Admin) {
		s := Subject{Kind: SubjectOperator, Verb: v, Form: v.Subject("", "")}
		if v.Named {
			s.Form += ".<ns>.<name>"
		}
		all = append(all, s)
	}
	return append(all,
		Subject{Kind: SubjectEvents, Form: subjects.ClientPrefix + "<ns>.evt.<name>"},
		Subject{Kind: SubjectWatch, Form: subjects.ClientPrefix + "<ns>.watch.<name>"},
		Subject{Kind: SubjectStatus, Form: subjects.NodePrefix + "<name>.status"},
		Subject{Kind: SubjectStatus, Form: subjects.ClusterStatus},
		Subject{Kind: SubjectMembers, Form: subjects.Members},
		Subject{Kind: SubjectNode, Form: subjects.NodePrefix + "<name>.probe"},
		Subject{Kind: SubjectNode, Form: BeaconSubject, Whole: true})
}

// HoldsHeader describes the holds that the sender of a keepalive knows: one fenceset.Digest per
// command. It is not a protobuf field, because released nodes reject unknown fields.
const HoldsHeader = "Coordd-Holds"

// ClusterHeader holds the cluster ID in each published transition, and in the responses of the verbs
// for which [Spec.NamesCluster] is true. A watcher has no session from which to learn the ID.
const ClusterHeader = "Coordd-Cluster"

// VersionHeader holds the cluster's version limit in the successful responses of the verbs for which
// [Spec.NamesVersion] is true. A header on every response would slow down all requests.
const VersionHeader = "Coordd-Version"

// A request with LocateHeader gets a response with LeaderServerHeader, the name of the leader's
// embedded NATS server, if the leader responds.
const (
	LocateHeader       = "Coordd-Locate"
	LeaderServerHeader = "Coordd-Leader-Server"
)

// UrgentHeader marks a keepalive that a caller waits for, so that the leader does not delay it.
// On lock.once, lock.why, election.proclaim and session.open, the header marks a step of a renewal
// or a release, which the namespace's rate limit exempts.
const UrgentHeader = "Coordd-Urgent"

// ThrottledHeader marks a retry that has paused for the rate limit. Such a request has priority over
// new ones, which would otherwise use its turn.
const ThrottledHeader = "Coordd-Throttled"

// The values of ThrottledHeader. The rate limit charges a step, but never rejects it, because it has
// admitted the first step of the same HTTP request.
const ThrottledRetry, ThrottledStep = "true", "step"
