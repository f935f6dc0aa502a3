package yamlfile

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// Each pair of entries shows that the first one neither hides items nor adds any.
func TestCountItemsAgreesWithParser(t *testing.T) {
	t.Parallel()
	entries := []string{
		"a: b", "a:", "a: it's, [b - c", `a: 5" disk`, "a: b#c", "a: b # it's: [c, d", "# - a: [b, 'c",
		`a: "b, \" [c: # \\"`, "a: 'b'', [c: '", "a: \"b\n  - c, d\"", "a: b\n  'c, [d\n  - e",
		"a: |\n  - b: [c\n\n  'd", "a: >- # b\n  \"c: d", "a: |", "a:\n- b: |\n    c: d\n  e: [f, g]",
		"a:\n  - - b\n    - c\n  -\n  - -1", "a: &x [b, c]", "a: !!seq [b, c]", "&y a:\n  b: c", "? a",
		"a: [it's, b c, # d, e\n  f]", `a: {"b":["c,",{"d":1}],e: 'f,'}`, "a: [http://b:1, c]", "a: {b, c}",
		"\"a\":\n  b: [c, d]", "a: # b\n  - c", "a: &z\n  - b", "a: [b\n  'c, d]", "a: [b: c, d: e]",
	}
	for _, first := range entries {
		for _, second := range entries {
			for _, lineBreak := range []string{"\n", "\r\n", "\r"} {
				text := strings.ReplaceAll("---\n"+first+"\n"+second+"\nz: [1, 2]", "\n", lineBreak)
				doc, _, err := Parse([]byte(text))
				if err != nil {
					t.Fatalf("Parse(%q) failed: %v", text, err)
				}
				want := countExpanded(doc.Content[0], make(map[*yaml.Node]int))
				if got := countItems(text); got != want {
					t.Errorf("countItems(%q) = %d, want %d", text, got, want)
				}
			}
		}
	}
}

// The test is not parallel, because it measures allocations.
func TestParseRejectsTooManyItemsWithLittleMemory(t *testing.T) {
	many := func(item string) string { return strings.Repeat(item, MaxItems+1) }
	aliases := "- &a0 [x]\n"
	for i := range 100 {
		aliases += fmt.Sprintf("- &a%d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for name, text := range map[string]string{
		"flow list":       "a: [" + many("b,") + "]",
		"flow mapping":    "{" + many("b,") + "}",
		"block list":      many("-\n"),
		"block mapping":   many("a: b\n"),
		"nesting":         many("["),
		"second document": "a: b\n--- [" + many("b,") + "]",
		"UTF-16":          "\xff\xfe" + many("-\x00\n\x00"),
		"aliases":         aliases,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, err := Parse([]byte(text))
		runtime.ReadMemStats(&after)
		if mib := (after.TotalAlloc - before.TotalAlloc) >> 20; !errors.Is(err, ErrTooManyItems) || mib > 64 {
			t.Errorf("%s: Parse allocated %d MiB and returned %v, want at most 64 MiB and ErrTooManyItems", name, mib, err)
		}
	}
}

func TestParseAcceptsLargeFiles(t *testing.T) {
	t.Parallel()
	commas := strings.Repeat(",", MaxItems+1)
	for name, text := range map[string]string{
		"users":   "users:\n" + strings.Repeat("- {user: u12345, password: secret, namespaces: [a]}\n", 80_000),
		"comment": "a: [b] # [" + commas,
		"string":  "a: ['" + commas + "']",
	} {
		if _, _, err := Parse([]byte(text)); err != nil {
			t.Errorf("%s: Parse returned %v, want no error", name, err)
		}
	}
}
