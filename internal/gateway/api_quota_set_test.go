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
		{"*?holds=0", "does not mean unlimited (holds)"},
		{"default?reset", "holds: usage 1, limit 0"},
		{"empty?bytes=0&holds=0", "a limit of 0 allows nothing"},
	} {
		got := r.Do("POST /quotas/"+step.request).Want(t, "set the quota "+step.request, 200, "").Text("warning")
		if !strings.Contains(got, step.want) || (got == "") != (step.want == "") {
			t.Errorf("setting the quota %s returned the warning %q, want %q", step.request, got, step.want)
		}
		if step.request[0] == '*' && strings.Contains(got, "usage") {
			t.Errorf("setting the quota %s returned %q, want no usage of a namespace with its own limit", step.request, got)
		}
	}
}

func TestInvalidValueErrorNamesRemedy(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	for request, want := range map[string]string{
		"POST /quotas/q?bytes=1.5":   "must be a whole number of bytes, or have a unit",
		"POST /locks/a?wait=forever": "wait must be at most 1h0m0s over HTTP",
	} {
		got := r.Do(request).Want(t, request, 400, "BAD_REQUEST").Text("message")
		if !strings.Contains(got, want) {
			t.Errorf("%s returned the message %q, want %q", request, got, want)
		}
	}
}
