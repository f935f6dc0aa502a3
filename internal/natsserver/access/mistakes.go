package access

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/base/yamlfile"
)

// valueWarnings describes each value under n that is probably a mistake. key is the key of n.
func valueWarnings(path, key string, n *yaml.Node) (warnings []string) {
	if n.Kind == yaml.ScalarNode {
		if warning := valueWarning(fmt.Sprintf("%s:%d: the value of %s", path, n.Line, key), key, n); warning != "" {
			return []string{warning}
		}
	}
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			key = child.Value
			continue
		}
		warnings = append(warnings, valueWarnings(path, key, child)...)
	}
	return warnings
}

// valueWarning never includes the value, which may be a secret.
func valueWarning(setting, key string, n *yaml.Node) string {
	switch {
	case scalar.MayHaveVariable(n.Value):
		return scalar.VariableWarning(setting)
	case key == "names" && strings.Contains(n.Value, "*"):
		return setting + " contains *, which matches only itself: list each name, or omit names to allow all"
	case key == "password" && scalar.IsPadded(n.Value):
		return scalar.PaddingWarning(setting)
	}
	return yamlfile.TagWarning(setting, n)
}

// emptyNamesWarnings uses the decoded users, because aliases, merges and null items also yield an
// empty list.
func (f *file) emptyNamesWarnings(path string) (warnings []string) {
	for _, u := range f.Users {
		if u.Names != nil && len(u.Names) == 0 && len(u.Namespaces) > 0 {
			warnings = append(warnings, fmt.Sprintf("%s: user %s has an empty list of names, which allows every name: "+
				"remove the user to revoke its access, or omit names to allow all", path, u.id()))
		}
	}
	return warnings
}

// ignoredDocuments returns a warning if dec has another document with contents.
func ignoredDocuments(path string, dec *yaml.Decoder) []string {
	for {
		var doc yaml.Node
		err := dec.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil || doc.Content[0].Tag != "!!null" {
			return []string{path + ": ignoring the text after the first YAML document: " +
				"remove the line ---, and list all users under one key"}
		}
	}
}
