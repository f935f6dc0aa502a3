package service

import (
	"fmt"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/document"
)

// parseSubject takes the namespace and the name out of the subject of a client's request, v being the verb
// whose subscription it came by.
func parseSubject(v *verb, subject string) (ns, name string, e *coorddv1.Error) {
	rest, ok := strings.CutPrefix(subject, subjects.ClientPrefix)
	if !ok {
		return "", "", badName("the subject %s does not begin with %s", document.Quote(subject), subjects.ClientPrefix)
	}
	ns, rest, _ = strings.Cut(rest, ".")
	if e := checkNamespace(ns); e != nil {
		return "", "", e
	}
	rest, ok = strings.CutPrefix(rest, v.name)
	token, more := strings.CutPrefix(rest, ".")
	switch {
	case !ok:
		return "", "", badName("the subject %s is not one of %s", document.Quote(subject), v.name)
	case !v.named && rest == "":
		return ns, "", nil
	case !v.named:
		return "", "", badName("%s takes no name", v.name)
	case !more || token == "":
		return "", "", badName("the name is missing: the subject ends with %s.<name>", v.name)
	}
	name, e = decodeName(token)
	return ns, name, e
}

// parseOperators takes namespace and name out of coord.admin.v1.<verb>.<ns>.<name>, v being the verb; of a verb that is not
// named both are empty.
func parseOperators(v *verb, subject string) (ns, name string, e *coorddv1.Error) {
	rest, ok := strings.CutPrefix(subject, subjects.Operator(v.name, "", ""))
	if ok && v.named {
		rest, ok = strings.CutPrefix(rest, ".")
	}
	switch {
	case !ok || !v.named && rest != "":
		return "", "", badName("the subject %s is not one of %s", document.Quote(subject), v.name)
	case !v.named:
		return "", "", nil
	}
	ns, token, _ := strings.Cut(rest, ".")
	if e := checkNamespace(ns); e != nil {
		return "", "", e
	}
	if token == "" {
		return "", "", badName("the name is missing: the subject ends with %s.<namespace>.<name>", v.name)
	}
	name, e = decodeName(token)
	return ns, name, e
}

func decodeName(token string) (string, *coorddv1.Error) {
	name, err := subjects.DecodeName(token)
	if err != nil {
		return "", badName("%v", err)
	}
	return name, nil
}

func checkName(name string) *coorddv1.Error {
	if err := subjects.CheckName(name); err != nil {
		return badName("the name %v", err)
	}
	return nil
}

func checkNamespace(ns string) *coorddv1.Error {
	if err := subjects.CheckNamespace(ns); err != nil {
		return badName("the namespace %v", err)
	}
	return nil
}

// on is a subject as NATS has it, off the reverse.
func (s *Service) on(subject string) string  { return s.cfg.SubjectPrefix + subject }
func (s *Service) off(subject string) string { return strings.TrimPrefix(subject, s.cfg.SubjectPrefix) }

func refuse(code, format string, args ...any) *coorddv1.Error {
	return coorddv1.NewError(code, fmt.Sprintf(format, args...))
}

func badName(format string, args ...any) *coorddv1.Error {
	return refuse(coorddv1.CodeBadName, format, args...)
}

func badRequest(format string, args ...any) *coorddv1.Error {
	return refuse(coorddv1.CodeBadRequest, format, args...)
}
