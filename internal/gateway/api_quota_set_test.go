package gateway_test

import (
	"strings"
	"testing"
)

func TestQuotaSetWarnsOfLikelyMistakes(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	acquire(t, r, "/locks/a?ttl=1h")
	for _, step := range []struct{ request, want string }{
		{"default?bytes=32MB&holds=1", ""},
		{"default?bytes=64.0", "a quota of 64 bytes is too small"},
		{"default?bytes=1Gi&holds=0", `below the usage of namespace "default" (holds: usage 1, limit 0)`},
		{"default?holds=5", ""},
		{"*?holds=0", ""}, // the namespace has its own limit
		{"default?reset", "holds: usage 1, limit 0"},
		{"empty?bytes=0&holds=0", ""},
	} {
		got := r.Do("POST /quotas/"+step.request).Want(t, "set the quota "+step.request, 200, "").Text("warning")
		if !strings.Contains(got, step.want) || (got == "") != (step.want == "") {
			t.Errorf("setting the quota %s returned the warning %q, want %q", step.request, got, step.want)
		}
	}
}
