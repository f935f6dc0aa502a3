package verb

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

func TestDenialNamesRemedy(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		subject   string
		permitted []string
		want, not string
	}{
		{"coord.v1.a.lock.acquire.~YSBi", nil, "`namespaces: [a]` (with no `read_only` and \"a b\" in any `names`) in", ""},
		{subjects.Client("a", "lock.acquire", "shards/g/m/w.1"), nil, "no `read_only` and no `names`", "any `names`"},
		{subjects.Client("a", "watch", "shards/g/g/0"), nil, "(with no `names`)", "any `names`"},
		{subjects.Client("a", "watch", "shards/plain"), nil, "in any `names`", "no `names`"},
		{"coord.v1.a.watch.>", nil, "`namespaces: [a]` (with no `names`) in", ""},
		{"coord.v1.a.lock.list", nil, `if "a" is not the intended namespace, set WithNamespace; to`, ""},
		{"coord.v1.a.lock.list", []string{"b", "c"}, "set WithNamespace (the user has b, c); to", ""},
		{"coord.v1.a.lock.list", []string{"a"}, "no `names`", "WithNamespace"},
		{"coord.v1.a.session.open", []string{"*"}, "no `read_only`", "WithNamespace"},
		{"coord.as.v1.ops.member.add", nil, AdminKey, "WithNamespace"},
		{"blue.coord.v1.a.lock.list", nil, "remove the subject prefix", "`namespaces"},
		{"coord.v1.a.lock.gte.x", nil, "check the verb", "`namespaces"},
	} {
		got := Denial(Publish, tc.subject, tc.permitted)
		if !strings.Contains(got, tc.subject) || !strings.Contains(got, tc.want) {
			t.Errorf("Denial(%s, %v) returned %q, want the subject and %q", tc.subject, tc.permitted, got, tc.want)
		}
		if tc.not != "" && strings.Contains(got, tc.not) {
			t.Errorf("Denial(%s, %v) returned %q, want no %q", tc.subject, tc.permitted, got, tc.not)
		}
	}
}
