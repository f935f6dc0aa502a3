package client

import (
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// subject returns the full subject for a verb, including the prefix. name is "" if the verb takes
// none.
func (c *config) subject(v *verb.Spec, name string) string {
	return c.prefix + subjects.Client(c.namespace, v.Name, name)
}

// lookupVerb returns the table row for a verb name. A newer cluster may support verbs that are not
// in the table. An unknown verb is treated as a read if it has the same last component as a known
// read verb.
func lookupVerb(name string) *verb.Spec {
	if v := verb.Lookup(name); v != nil {
		return v
	}
	action := "." + name[strings.LastIndexByte(name, '.')+1:]
	similarRead := func(v *verb.Spec) bool { return v.NoEffect() && strings.HasSuffix(v.Name, action) }
	if slices.ContainsFunc(verb.All(), similarRead) {
		return &verb.Spec{Name: name, Access: verb.Read}
	}
	return &verb.Spec{Name: name, Access: verb.Write}
}

// checkName validates the name of a lock, sequence or other primitive.
func checkName(noun, name string) error {
	if err := subjects.CheckName(name); err != nil {
		return localError(coorddv1.CodeBadName, "%s name %v", noun, err)
	}
	return nil
}
