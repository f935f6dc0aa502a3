package access

import (
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// TestDenialKeysMatchPermissions checks for every subject that the keys in a denial are sufficient,
// and that each restriction is mentioned exactly if it would deny the subject.
func TestDenialKeysMatchPermissions(t *testing.T) {
	t.Parallel()
	billing := stringList{"billing"}
	for _, s := range verb.Subjects() {
		subject := s.In("billing", "a lock")
		keys := verb.Keys(subject)
		allows := func(u user) bool {
			u.User = "u"
			publish, subscribe := u.permissions()
			return slices.ContainsFunc(append(publish, subscribe...), func(filter string) bool {
				return natsserver.Matches(filter, subject)
			})
		}
		check := func(u user, want bool) {
			t.Helper()
			if got := allows(u); got != want {
				t.Errorf("a denial of %s names %q, and %+v allows the subject: %v, want %v", subject, keys, u, got, want)
			}
		}
		switch {
		case keys == "":
			check(user{Admin: true, Status: true, Namespaces: stringList{"*"}}, false)
		case keys == verb.StatusKey:
			check(user{Status: true}, true)
			check(user{Namespaces: stringList{"*"}}, false)
		case keys == verb.AdminKey:
			check(user{Admin: true}, true)
			check(user{Status: true, Namespaces: stringList{"*"}}, false)
		case strings.HasPrefix(keys, "`namespaces: [billing]`"):
			check(user{Namespaces: billing}, true)
			check(user{Namespaces: stringList{"other"}, Status: true}, false)
			check(user{Namespaces: billing, ReadOnly: true}, !strings.Contains(keys, "no `read_only`"))
			check(user{Namespaces: billing, Names: []string{"a lock"}}, !strings.Contains(keys, "no `names`"))
			check(user{Namespaces: billing, Names: []string{"other"}}, !strings.Contains(keys, "`names`"))
		default:
			t.Errorf("a denial of %s names %q, want a key of the users file", subject, keys)
		}
	}
}
