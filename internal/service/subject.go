package service

import (
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

// parseSubject extracts the namespace and name from the subject of a client request for verb v.
func parseSubject(v *verb.Spec, subject string) (ns, name string, e *coorddv1.Error) {
	rest, ok := strings.CutPrefix(subject, subjects.ClientPrefix)
	if !ok {
		return "", "", handler.BadName("invalid subject %s: must start with %s",
			document.Quote(subject), subjects.ClientPrefix)
	}
	ns, rest, _ = strings.Cut(rest, ".")
	if e := checkNamespace(ns); e != nil {
		return "", "", e
	}
	rest, ok = strings.CutPrefix(rest, v.Name)
	token, more := strings.CutPrefix(rest, ".")
	switch {
	case !ok:
		return "", "", handler.BadName("subject %s does not match verb %s", document.Quote(subject), v.Name)
	case !v.Named && rest == "":
		return ns, "", nil
	case !v.Named:
		return "", "", handler.BadName("%s does not accept a name", v.Name)
	case !more || token == "":
		return "", "", handler.BadName("name is required: the subject must end with %s.<name>", v.Name)
	}
	name, e = decodeName(token)
	return ns, name, e
}

// parseOperatorSubject extracts the namespace and name from coord.admin.v1.<verb>.<ns>.<name>. Both
// are empty for a verb without a name.
func parseOperatorSubject(v *verb.Spec, subject string) (ns, name string, e *coorddv1.Error) {
	_, subject = verb.SplitUserSubject(subject)
	rest, ok := strings.CutPrefix(subject, subjects.Operator(v.Name, "", ""))
	if ok && v.Named {
		rest, ok = strings.CutPrefix(rest, ".")
	}
	switch {
	case !ok || !v.Named && rest != "":
		return "", "", handler.BadName("subject %s does not match verb %s", document.Quote(subject), v.Name)
	case !v.Named:
		return "", "", nil
	}
	ns, token, _ := strings.Cut(rest, ".")
	if e := checkNamespace(ns); e != nil {
		return "", "", e
	}
	if token == "" {
		return "", "", handler.BadName("name is required: the subject must end with %s.<namespace>.<name>", v.Name)
	}
	name, e = decodeName(token)
	return ns, name, e
}

func decodeName(token string) (string, *coorddv1.Error) {
	name, err := subjects.DecodeName(token)
	if err != nil {
		return "", handler.BadName("%v", err)
	}
	return name, nil
}

func checkNamespace(ns string) *coorddv1.Error {
	if err := subjects.CheckNamespace(ns); err != nil {
		return handler.BadName("invalid namespace: %v", err)
	}
	return nil
}

// addPrefix prepends the configured subject prefix; trimPrefix removes it.
func (s *Service) addPrefix(subject string) string { return s.cfg.SubjectPrefix + subject }
func (s *Service) trimPrefix(subject string) string {
	return strings.TrimPrefix(subject, s.cfg.SubjectPrefix)
}

// validReplySubject reports whether a response may be sent to a reply subject. NATS lets a client
// name any reply subject without checking its publish permissions, so the node could be made to
// publish on the client's behalf. Apart from the subjects rejected here, a node should be permitted
// to publish only to inboxes.
func (s *Service) validReplySubject(reply string) bool {
	return reply != "" && !strings.HasPrefix(reply, "coord.") && !strings.HasPrefix(reply, s.addPrefix("coord.")) &&
		!strings.HasPrefix(reply, "$")
}
