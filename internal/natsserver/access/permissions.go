package access

import (
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/verb"
)

// discovery is what the nats tool asks services with: it shows the nodes, and no more than their status does.
const discovery = "$SRV.>"

// permissions lists what a user may publish and subscribe to.
func (u *user) permissions() (publish, subscribe []string) {
	subscribe = []string{natsserver.InboxPrefix(u.id()) + ".>"}
	for _, s := range verb.Subjects() {
		switch s.Kind {
		case verb.SubjectCommand, verb.SubjectRead:
			switch {
			case s.Kind == verb.SubjectRead && u.Admin: // who takes a lock away has to see whose it is
				publish = append(publish, s.All("*"))
			case s.Kind == verb.SubjectRead || !u.ReadOnly:
				publish = append(publish, u.subjects(s)...)
			}
		case verb.SubjectEvents:
			if u.ReadOnly {
				continue
			}
			for _, ns := range u.Namespaces { // sessions have no names that could be known before
				subscribe = append(subscribe, subscribePattern(s.All(ns)))
			}
		case verb.SubjectWatch:
			if u.Admin { // who may ask what happened anywhere
				subscribe = append(subscribe, subscribePattern(s.All("*")))
			}
			for _, subject := range u.subjects(s) {
				subscribe = append(subscribe, subscribePattern(subject))
			}
		case verb.SubjectOperator:
			if u.Admin {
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
			if u.Status && !u.Admin { // a watch begins with it, and it shows no more than the status does
				publish = append(publish, verb.MemberState.Subject("", ""))
			}
		case verb.SubjectNode:
		}
	}
	if u.Admin || u.Status {
		publish = append(publish, discovery)
	}
	return publish, subscribe
}

// subjects are those of a row that are about the user's namespaces and names.
func (u *user) subjects(s verb.Subject) (list []string) {
	for _, ns := range u.Namespaces {
		switch {
		case len(u.Names) == 0, s.All(ns) == s.In(ns, "x") && !s.Whole: // all names, or a verb that has none
			list = append(list, s.All(ns))
		case !s.Whole:
			for _, name := range u.Names {
				list = append(list, s.In(ns, name))
			}
		}
	}
	return list
}

// subscribePattern lets somebody who may hear all subjects of a pattern subscribe to them with > as well.
func subscribePattern(pattern string) string {
	if n := len(pattern) - 1; pattern[n] == '*' {
		return pattern[:n] + ">"
	}
	return pattern
}
