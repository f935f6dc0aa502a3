package access

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestYAMLSchemaErrorsAreRecognized(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"other: 1":         `f:1: unknown key "other"`,
		"users: [hunter2]": "f:1: expected a mapping like {user: NAME, password: …}, got a string",
	} {
		dec := yaml.NewDecoder(strings.NewReader(text))
		dec.KnownFields(true)
		if got := describeError("f", dec.Decode(new(file))).Error(); got != want {
			t.Errorf("describeError for %q returned %q, want %q; update yaml_private.go", text, got, want)
		}
	}
}
