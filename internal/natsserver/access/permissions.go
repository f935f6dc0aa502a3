package access

import (
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// discovery is the subject of NATS service discovery, which the nats CLI uses. It reveals no more
// than the nodes' status.
const discovery = "$SRV.>"

// permissions returns the subjects that a user may publish and subscribe to.
func (u *user) permissions() (publish, subscribe []string) {
	subscribe = []string{natsserver.InboxPrefix(u.id()) + ".>"}
	for _, s := range verb.Subjects() {
		switch s.Kind {
		case verb.SubjectCommand, verb.SubjectRead:
			switch {
			case s.Kind == verb.SubjectRead && u.Admin:
				// An admin needs to see a lock's holder before force-releasing the lock.
				publish = append(publish, s.All("*"))
			case s.Kind == verb.SubjectRead || !u.ReadOnly:
				publish = append(publish, u.subjects(s)...)
			}
		case verb.SubjectEvents:
			if u.ReadOnly {
				continue
			}
			for _, ns := range u.Namespaces { // session IDs are not known in advance
				subscribe = append(subscribe, subscribePattern(s.All(ns)))
			}
		case verb.SubjectWatch:
			if u.Admin { // an admin can read the history of every namespace anyway
				subscribe = append(subscribe, subscribePattern(s.All("*")))
			}
			for _, subject := range u.subjects(s) {
				subscribe = append(subscribe, subscribePattern(subject))
			}
		case verb.SubjectOperator:
			if u.Admin {
				publish = append(publish, verb.UserSubject(subjects.EncodeName(u.id()), s.All("*")))
			}
			if u.Admin && !(u.Audited && s.Verb.Audit) {
				publish = append(publish, s.All("*"))
			}
		case verb.SubjectStatus:
			if u.Admin || u.Status {
				publish = append(publish, s.All("*"))
			}
		case verb.SubjectMembers:
			if u.Admin || u.Status {
				subscribe = append(subscribe, s.Form)
			}
			// A watch starts with this request, which reveals no more than the status.
			if u.Status && !u.Admin {
				publish = append(publish, verb.MemberState.Subject("", ""))
			}
		case verb.SubjectNode:
		}
	}
	if u.Admin || u.Status {
		publish = append(publish, discovery)
	}
	if u.Admin {
		publish = append(publish, natsserver.StoppingSubject)
		subscribe = append(subscribe, natsserver.StoppingSubject)
	}
	return publish, subscribe
}

// reads summarizes the read subjects that permissions grants.
func (u *user) reads() natsserver.ReadAccess {
	if u.Admin {
		return natsserver.ReadAccess{Namespaces: append([]string{"*"}, u.Namespaces...)}
	}
	return natsserver.ReadAccess{Namespaces: u.Namespaces, SomeNames: len(u.Names) > 0}
}

// subjects returns the subjects of row s for the user's namespaces and names.
func (u *user) subjects(s verb.Subject) (list []string) {
	for _, ns := range u.Namespaces {
		switch {
		case len(u.Names) == 0, s.All(ns) == s.In(ns, "x") && !s.Whole:
			// All names, or a verb without a name.
			list = append(list, s.All(ns))
		case !s.Whole:
			for _, name := range u.Names {
				list = append(list, s.In(ns, name))
			}
		}
	}
	return list
}

// subscribePattern replaces a trailing * with >, so that a user can subscribe with either wildcard.
func subscribePattern(pattern string) string {
	if n := len(pattern) - 1; pattern[n] == '*' {
		return pattern[:n] + ">"
	}
	return pattern
}
