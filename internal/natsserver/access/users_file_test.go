package access

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/test/testenv"
)

func write(t *testing.T, mode os.FileMode, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "users.yaml")
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestUserFileValidation checks that each error names the remedy and reveals no secret.
func TestUserFileValidation(t *testing.T) {
	t.Parallel()
	k, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	seed, err := k.Seed()
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"":                                    "list them under the key users",
		"users: []":                           "list them under the key users",
		"usres: []":                           `users.yaml:1: unknown key "usres"`,
		"users:\n  - {user: a, pass: hush}":   `users.yaml:2: unknown key "pass"`,
		"users: hush":                         "users.yaml:1: users must be a list",
		"users:\n  - a:hush":                  "users.yaml:2: expected a mapping like {user: NAME, password: …}, got a string",
		"users:\n  - user: a\n   pass: hush":  "yaml: line ",
		"users: [{user: a, namespaces: [a]}]": "missing password",
		"users: [{user: a.b, password: hush, namespaces: [a]}]":                                           "A-Za-z0-9_-",
		"users: [{user: coordd, password: hush, namespaces: [a]}]":                                        "reserved for the nodes: choose another",
		"users: [{user: a, password: hush}]":                                                              "set namespaces",
		"users: [{user: a, password: hush, namespaces: [a.b]}]":                                           "a.b",
		"users: [{user: a, password: hush, namespaces: [a], names: ['']}]":                                "each entry in names must be 1 to",
		"users: [{user: a, password: hush, admin: true, read_only: true}]":                                "require namespaces",
		"users: [{user: a, password: hush, namespaces: [a], default_namespace: b}]":                       "add it to namespaces",
		"users: [{user: a, password: hush, namespaces: ['*'], default_namespace: '*'}]":                   "invalid default_namespace",
		"users: [{user: a, password: hush, namespaces: [a], default_namespace: ''}]":                      "invalid default_namespace",
		"users: [{user: a, password: $2a$hush, namespaces: [a]}]":                                         "bcrypt",
		"users: [{user: a, password: hush, namespaces: [a]}, {user: a, password: hush, namespaces: [b]}]": "listed twice",
		"users: [{nkey: UNONE, namespaces: [a]}]":                                                         "not a valid public user key",
		"users: [{nkey: " + string(seed) + ", namespaces: [a]}]":                                          "which starts with U",
		"users:\n  - {user: a, password: hush, namespaces: [a],\n    names: x}":                           "users.yaml:3: names must be a list: write [x, y]",
		"users: [{user: a, password: hush, namespaces: ' , '}]":                                           "set namespaces",
		"users: [{user: a, password: hush, namespaces: *}]":                                               "line 1 has an unquoted *",
		"{operator: a.jwt, accounts: b.jwt}":                                                              "accounts must be a list",
		"users: [{user: a, password: hush, namespaces: [a], read_only: hush}]":                            "line 1: read_only must be true or false",
		"users: [{user: a, password: hush, namespaces: {a: b}}]":                                          "expected a list like [x, y], got a mapping",
		"users: [{user: [a], password: hush}]":                                                            "expected a string, got a list",
		"- {user: a, password: hush}":                                                                     "expected a mapping with the key users, got a list",
		"operator: missing.jwt":                                                                           "missing.jwt",
		"accounts: [a.jwt]":                                                                               "require operator",
		"{operator: a.jwt, users: [{user: a, password: hush, namespaces: [a]}]}":                          "users and operator are mutually exclusive",
	} {
		path := write(t, 0o600, text)
		if _, err := Load(path); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), filepath.Dir(path)) ||
			strings.Contains(err.Error(), "hush") || strings.Contains(err.Error(), string(seed)) {
			t.Errorf("%s\n\tgot  %v\n\twant %s", text, err, want)
		}
	}
	open := write(t, 0o644, "users: [{user: a, password: hush, namespaces: [a]}]")
	if _, err := Load(open); err == nil || !strings.Contains(err.Error(), "chmod 600 "+open) {
		t.Errorf("a file that others can read: %v", err)
	}
}

// TestUsersFileReadableByOwnGroup uses the mode of a Kubernetes Secret with fsGroup.
func TestUsersFileReadableByOwnGroup(t *testing.T) {
	t.Parallel()
	path := write(t, 0o440, "users: [{user: a, password: hush, namespaces: [a]}]")
	if err := errors.Join(os.Chown(path, -1, os.Getegid()), os.Chmod(path, 0o440)); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(path); err != nil {
		t.Error(err)
	}
}

// TestNamespaceListFormats covers the common ways of writing a list.
func TestNamespaceListFormats(t *testing.T) {
	t.Parallel()
	for _, form := range []string{"[a, b]", "a, b", "a b", "'a,b'", "|\n      a\n      b", "\n      - a\n      - b"} {
		text := "users:\n  - user: u\n    password: hush\n    namespaces: " + form + "\n"
		got, err := Load(write(t, 0o600, text))
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		for _, subject := range []string{"coord.v1.a.batch", "coord.v1.b.batch"} {
			if !slices.Contains(got.Users[0].Publish, subject) {
				t.Errorf("%s: %s is missing in %q", text, subject, got.Users[0].Publish)
			}
		}
	}
}

// TestUserPermissions checks the literal subjects that docs/security.md lists.
func TestUserPermissions(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		u           user
		yes, no     []string
		hears, deaf []string
	}{
		"a namespace": {user{User: "u", Namespaces: []string{"a"}},
			[]string{"coord.v1.a.lock.acquire.*", "coord.v1.a.batch", "coord.v1.a.lock.acquire-all", "coord.v1.a.ts.window"},
			[]string{"coord.v1.*.batch", "coord.v1.a.evt.*", "coord.cluster.v1.status", "coord.admin.v1.member.list"},
			[]string{"_INBOX.u.>", "coord.v1.a.evt.>", "coord.v1.a.watch.>"}, nil},
		"names": {user{User: "u", Namespaces: []string{"a", "b"}, Names: []string{"x", "y z"}},
			[]string{"coord.v1.a.lock.acquire.x", "coord.v1.b.lock.acquire.~eSB6", "coord.v1.b.session.open", "coord.v1.a.ts.window"},
			[]string{"coord.v1.a.batch", "coord.v1.a.lock.acquire.*", "coord.v1.a.lock.acquire-all", "coord.v1.a.lock.list", "coord.v1.a.session.list"},
			[]string{"coord.v1.a.watch.x", "coord.v1.a.evt.>"}, []string{"coord.v1.a.watch.>"}},
		"reading": {user{User: "u", Namespaces: []string{"a"}, ReadOnly: true},
			[]string{"coord.v1.a.lock.get.*", "coord.v1.a.stale.lock.list", "coord.v1.a.id.whose.*"},
			[]string{"coord.v1.a.session.open", "coord.v1.a.batch", "coord.v1.a.id.next.*", "coord.v1.a.ts.window"},
			[]string{"coord.v1.a.watch.>"}, []string{"coord.v1.a.evt.>"}},
		"operating": {user{User: "u", Admin: true},
			[]string{"coord.admin.v1.lock.force-release.*.*", "coord.admin.v1.snapshot.save", "coord.cluster.v1.status", "coord.node.v1.*.status"},
			[]string{"coord.v1.*.lock.acquire.*", "coord.node.v1.*.probe"}, []string{"coord.v1.*.watch.>"}, []string{"coord.v1.*.evt.>"}},
		"looking": {user{User: "u", Status: true}, []string{"coord.cluster.v1.status", "coord.admin.v1.member.state"},
			[]string{"coord.admin.v1.member.list", "coord.cluster.v1.members", natsserver.StoppingSubject},
			[]string{"coord.cluster.v1.members"}, []string{natsserver.StoppingSubject}},
	} {
		publish, subscribe := c.u.permissions()
		for _, list := range []struct {
			in, subjects []string
			want         bool
		}{{publish, c.yes, true}, {publish, c.no, false}, {subscribe, c.hears, true}, {subscribe, c.deaf, false}} {
			for _, s := range list.subjects {
				if slices.Contains(list.in, s) != list.want {
					t.Errorf("%s: %s allowed: %v", what, s, !list.want)
				}
			}
		}
	}
}

// TestUserFileInGuideLoads loads the example in docs/security.md.
func TestUserFileInGuideLoads(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(guide), "```yaml\nusers:\n")
	text, _, found := strings.Cut(rest, "```")
	a, err := Load(write(t, 0o600, "users:\n"+text))
	if err != nil || !found || len(a.Users) != 5+len(console()) {
		t.Errorf("%v", err)
	}
}

// This test is not parallel, because the process remembers only one file.
func TestLoadParsesOnlyChangedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.yaml")
	load := func(password string) *natsserver.User {
		testenv.Must(t, os.WriteFile(path, []byte("users: [{user: a, status: true, password: "+password+"}]"), 0o600))
		a, err := Load(path)
		testenv.Must(t, err)
		return &a.Users[0]
	}
	if first := load("one"); load("one") != first {
		t.Error("Load parsed an unchanged file again, want the earlier users")
	}
	if got := load("two").Password; got != "two" {
		t.Errorf("Load of a changed file returned the password %q, want two", got)
	}
}
