package verb

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/shard"
)

// The keys of the users file that grant cluster-wide permissions, as messages quote them.
const (
	AdminKey  = "`admin: true`"
	StatusKey = "`status: true`"
)

// The actions that NATS can deny.
const (
	Publish   = "publish to"
	Subscribe = "subscribe to"
)

// SetNamespace is the remedy for a wrong namespace in the Go client. Other interfaces replace it with
// their own.
const SetNamespace = "set WithNamespace"

// Denial returns the message for an action that NATS has denied. A client cannot always know where its
// permissions come from, so the message has the remedies for both the users file and an external
// server. permitted lists the user's namespaces, if they are known.
func Denial(action, subject string, permitted []string) string {
	text := fmt.Sprintf("NATS user is not permitted to %s %s", action, subject)
	if namespace, _, ok := splitClientSubject(subject); ok {
		text += NamespaceHint(namespace, SetNamespace, permitted)
	}
	switch keys := Keys(subject); {
	case keys != "":
		return fmt.Sprintf("%s; to allow the request, give the user %s in the users file, "+
			"or grant that permission on an external NATS server", text, keys)
	case Keys(withoutPrefix(subject)) != "":
		return text + "; grant that permission on the external NATS server, " +
			"or remove the subject prefix if the nodes have a users file"
	}
	return text + "; no key of the users file allows this subject: check the verb, " +
		"or grant that permission on an external NATS server"
}

// NamespaceHint returns the part of a [Denial] that suggests another namespace, or "" if the user is
// known to have this one.
func NamespaceHint(namespace, remedy string, permitted []string) string {
	if slices.Contains(permitted, namespace) || slices.Contains(permitted, "*") {
		return ""
	}
	hint := fmt.Sprintf("; if %q is not the intended namespace, %s", namespace, remedy)
	if len(permitted) > 0 {
		hint += " (the user has " + strings.Join(permitted, ", ") + ")"
	}
	return hint
}

var subjectRows = sync.OnceValue(Subjects)

// Keys describes the least that an entry of the users file needs for a subject. It returns "" if no
// entry allows the subject.
func Keys(subject string) string {
	s, namespace, name := rowOf(subject)
	if s.Verb == MemberState { // a watch of the members starts with this request
		return StatusKey
	}
	switch s.Kind {
	case SubjectOperator:
		return AdminKey
	case SubjectStatus, SubjectMembers:
		return StatusKey
	case SubjectCommand, SubjectRead, SubjectEvents, SubjectWatch:
		return s.namespaceKeys(namespace, name)
	case SubjectNode:
	}
	return ""
}

// IsAdminInNamespace reports whether subject belongs to an administrative verb that takes a namespace.
func IsAdminInNamespace(subject string) bool {
	s, namespace, _ := rowOf(subject)
	return s.Kind == SubjectOperator && namespace != ""
}

// rowOf returns the row of a subject and the tokens in its placeholders, or zero values.
func rowOf(subject string) (row Subject, namespace, name string) {
	_, subject = SplitUserSubject(subject)
	for _, s := range subjectRows() {
		if namespace, name, ok := s.match(subject); ok {
			return s, namespace, name
		}
	}
	return Subject{}, "", ""
}

// namespaceKeys also names the keys that would take the permission away. token is the name in the
// subject, if any.
func (s Subject) namespaceKeys(namespace, token string) string {
	var limits []string
	if s.Kind == SubjectCommand || s.Kind == SubjectEvents {
		limits = append(limits, "no `read_only`")
	}
	name, err := subjects.DecodeName(token)
	_, inShardGroup := shard.Parse(name) // workers and observers also list the locks of their group
	switch {
	case s.Whole, token == ">", token == "*", inShardGroup:
		limits = append(limits, "no `names`")
	case s.Kind != SubjectEvents && token != "" && err == nil:
		limits = append(limits, fmt.Sprintf("%q in any `names`", name))
	}
	keys := "`namespaces: [" + namespace + "]`"
	if len(limits) > 0 {
		keys += " (with " + strings.Join(limits, " and ") + ")"
	}
	return keys
}

// match returns the tokens that fill the row's placeholders, if the subject belongs to the row.
func (s Subject) match(subject string) (namespace, name string, ok bool) {
	form := strings.Split(s.Form, ".")
	tokens := strings.Split(subject, ".")
	if len(form) != len(tokens) {
		return "", "", false
	}
	for i, token := range tokens {
		switch form[i] {
		case "<ns>":
			namespace = token
		case "<name>":
			name = token
		case token:
		default:
			return "", "", false
		}
	}
	return namespace, name, true
}

// splitClientSubject ignores the cluster's prefix.
func splitClientSubject(subject string) (namespace, rest string, ok bool) {
	if _, rest, ok = strings.Cut(subject, subjects.ClientPrefix); !ok {
		return "", "", false
	}
	return strings.Cut(rest, ".")
}

// withoutPrefix removes the cluster's prefix from a subject.
func withoutPrefix(subject string) string {
	if i := strings.LastIndex(subject, ".coord."); i >= 0 {
		return subject[i+1:]
	}
	return subject
}
