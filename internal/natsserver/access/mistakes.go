package access

import (
	"errors"
	"fmt"
	"io"

	"go.yaml.in/yaml/v3"

	"github.com/coordd/coordd/internal/base/scalar"
)

// variableWarnings describes each value under n that has an unexpanded variable. key is the key of n.
func variableWarnings(path, key string, n *yaml.Node) (warnings []string) {
	if n.Kind == yaml.ScalarNode && scalar.MayHaveVariable(n.Value) {
		return []string{scalar.VariableWarning(fmt.Sprintf("%s:%d: the value of %s", path, n.Line, key))}
	}
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			key = child.Value
			continue
		}
		warnings = append(warnings, variableWarnings(path, key, child)...)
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
