package nodetest

import (
	"regexp"
	"strings"
	"testing"
)

// KeyUsers is a users file with the user "outsider", which has none of the permissions that a test
// needs, and one user for each key. Every password is "secret".
const KeyUsers = `users:
  - {user: outsider, password: secret, namespaces: [x, y]}
  - {user: namespaces, password: secret, namespaces: [a]}
  - {user: status, password: secret, status: true}
  - {user: admin, password: secret, admin: true}
`

var usersFileKey = regexp.MustCompile("`(admin: true|status: true|namespaces: \\[a\\])`")

// UserWithKey returns the user of [KeyUsers] that has exactly the first key that a denial names.
func UserWithKey(t *testing.T, operation, denial string) string {
	t.Helper()
	match := usersFileKey.FindStringSubmatch(denial)
	if match == nil {
		t.Fatalf("%s returned %q, want a denial that names a key of the users file", operation, denial)
	}
	user, _, _ := strings.Cut(match[1], ":")
	return user
}
