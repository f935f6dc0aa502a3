package yamlfile

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestYAMLErrorsNameTheCause(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"a: b\nc:\n\td: e\n":      "line 3 is indented with a tab",
		"```yaml\na: b\n```\n":    "line 1 is a Markdown code fence",
		"a: b\nc:\u00a0d\ne: f\n": "line 2 contains a non-ASCII space",
		"a: b\nc: [d, *]\n":       `line 2 has an unquoted *`,
		"a: *\n":                  `write "*"`,
		"a:\n  - *\n":             "line 2 has an unquoted *",
		"a: [\n":                  "yaml: ",
	} {
		_, _, err := Parse([]byte(text))
		if err == nil {
			t.Errorf("%q is read", text)
		} else if !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestYAMLKeyWithoutValueIsDetected(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"": "", "a: 1\nb: [x, {c: d}]\n": "", "a:\n": "a", "a: 1\nb:\n  - c: ~\n": "c"} {
		var doc yaml.Node
		if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
			t.Fatal(err)
		}
		if key, line := FirstWithoutValue(&doc); key != want || (line > 0) != (want != "") {
			t.Errorf("%q: %q on line %d, want %q", text, key, line, want)
		}
	}
}
