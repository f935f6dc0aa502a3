package service

import (
	"slices"
	"strings"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/machine"
)

// SubjectKind says what a subject is for, and with that who needs it.
type SubjectKind uint8

// The kinds of subjects. Of SubjectEvents, SubjectWatch and SubjectMembers clients are listeners, and the leader alone publishes; of all
// others it is the other way round.
const (
	SubjectCommand  SubjectKind = iota + 1 // clients change something
	SubjectRead                            // clients ask how something is
	SubjectEvents                          // what happens to a session
	SubjectWatch                           // what happens to a lock
	SubjectOperator                        // operators' commands, in all namespaces
	SubjectStatus                          // the nodes' status
	SubjectNode                            // among the nodes themselves
	SubjectMembers                         // what happens to the members
)

// Subject is one row of the table of all subjects of the protocol.
type Subject struct {
	Kind SubjectKind
	// Form is the subject with <ns> and <name> in the place of namespace and name; a session or a node also is a name.
	Form string
	// Whole is set where a permission can't see which names of the namespace are meant: they stand in the body, or all of
	// them are shown.
	Whole bool
}

// In is the subject for one name of a namespace, as it stands in a message or in a permission.
func (s Subject) In(ns, name string) string { return s.with(ns, subjects.EncodeName(name)) }

// All is the pattern of the subject for all names of a namespace; "*" for all namespaces.
func (s Subject) All(ns string) string { return s.with(ns, "*") }

func (s Subject) with(ns, token string) string {
	return strings.NewReplacer("<ns>", ns, "<name>", token).Replace(s.Form)
}

// Subjects is the table, made from the verbs that the service subscribes to.
func Subjects() []Subject {
	var all []Subject
	for _, v := range slices.Concat(verbs, anyVerbs, []*verb{batchVerb, stampsVerb, staleGet, staleList}) {
		s := Subject{Kind: SubjectCommand, Form: subjects.Client("<ns>", v.name, ""), Whole: !v.named && !v.ownSession()}
		if v.read != nil {
			s.Kind = SubjectRead
		}
		if v.named {
			s.Form += ".<name>"
		}
		all = append(all, s)
	}
	for _, v := range operatorVerbs {
		s := Subject{Kind: SubjectOperator, Form: subjects.Operator(v.name, "", "")}
		if v.named {
			s.Form += ".<ns>.<name>"
		}
		all = append(all, s)
	}
	for _, v := range adminVerbs() {
		all = append(all, Subject{Kind: SubjectOperator, Form: subjects.Operator(v.name, "", "")})
	}
	return append(all,
		Subject{Kind: SubjectEvents, Form: subjects.ClientPrefix + "<ns>.evt.<name>"},
		Subject{Kind: SubjectWatch, Form: subjects.ClientPrefix + "<ns>.watch.<name>"},
		Subject{Kind: SubjectStatus, Form: subjects.NodePrefix + "<name>.status"},
		Subject{Kind: SubjectStatus, Form: subjects.ClusterStatus},
		Subject{Kind: SubjectMembers, Form: subjects.Members},
		Subject{Kind: SubjectNode, Form: subjects.NodePrefix + "<name>.probe"},
		Subject{Kind: SubjectNode, Form: beaconSubject, Whole: true})
}

// ownSession reports whether a verb without a name is about nothing but the caller's own session, or about no name at all.
func (v *verb) ownSession() bool {
	switch v.kind {
	case machine.KindSessionOpen, machine.KindSessionKeepalive, machine.KindSessionResume, machine.KindSessionClose:
		return true
	}
	return v == stampsVerb
}

// mayAnswer reports whether an answer may go to the subject that a message asks for. NATS lets a client name any, and
// does not look whether it may publish there: the node, which may, would do it in its place. Inboxes are the only subjects
// outside these that a node's permissions should have.
func (s *Service) mayAnswer(reply string) bool {
	return reply != "" && !strings.HasPrefix(reply, "coord.") && !strings.HasPrefix(reply, s.on("coord.")) && !strings.HasPrefix(reply, "$")
}
