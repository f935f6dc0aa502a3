package access

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/base/yamlfile"
)

func TestEmptyNamesCauseWarning(t *testing.T) {
	t.Parallel()
	const first = "users:\n- &a {user: a, password: p, namespaces: [x], names: &none []}\n" +
		"- user: b\n  password: p\n  namespaces: [x]\n  "
	for keys, want := range map[string]bool{
		"names: []":            true,
		"names: *none":         true,
		"names:\n  - # export": true,
		"<<: *a":               true,
		"<<: *a\n  names: [y]": false,
		"":                     false,
	} {
		a, err := Load(write(t, 0o600, first+keys))
		if err != nil {
			t.Fatalf("Load with %q failed: %v", keys, err)
		}
		if strings.Contains(strings.Join(a.Warnings, "\n"), "user b has an empty list of names") != want {
			t.Errorf("Load with %q returned the warnings %q, want one for user b: %t", keys, a.Warnings, want)
		}
	}
}

func TestLoadRejectsHugeCollections(t *testing.T) {
	t.Parallel()
	items := strings.Repeat("a,", yamlfile.MaxItems+1)
	var keys string
	for i := range 200 {
		keys += fmt.Sprintf("k%d: v\n", i)
	}
	for text, want := range map[string]string{
		"users: [" + items + "]":                 "too many YAML items",
		"users: [{namespaces: '" + items + "'}]": "too many YAML items",
		keys:                                     "too many keys",
		strings.Repeat("a: b\n", 2000):           `line 2: mapping key "a" already defined at line 1`,
	} {
		if _, err := Load(write(t, 0o600, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Load of %.30q returned %v, want %q", text, err, want)
		}
	}
}
