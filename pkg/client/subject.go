package client

import (
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/verb"
)

// subject returns the subject of a verb as the cluster has it; name is "" for verbs that have none.
func (c *config) subject(v *verb.Spec, name string) string {
	return c.prefix + subjects.Client(c.namespace, v.Name, name)
}

// lookupVerb returns the row of a verb that a caller names. A newer cluster may know verbs that the
// table lacks; such a verb counts as a read if it ends like a known one.
func lookupVerb(name string) *verb.Spec {
	if v := verb.Lookup(name); v != nil {
		return v
	}
	action := "." + name[strings.LastIndexByte(name, '.')+1:]
	if slices.ContainsFunc(verb.All(), func(v *verb.Spec) bool { return v.NoEffect() && strings.HasSuffix(v.Name, action) }) {
		return &verb.Spec{Name: name, Access: verb.Read}
	}
	return &verb.Spec{Name: name, Access: verb.Write}
}

// checkName says what is wrong with the name of a lock or sequence.
func checkName(what, name string) error {
	if err := subjects.CheckName(name); err != nil {
		return localError(coorddv1.CodeBadName, "%s name %v", what, err)
	}
	return nil
}
