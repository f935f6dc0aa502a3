package gateway_test

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// TestAPIDenialNamesSufficientKey calls every route without permission, and then as a user that has
// only the key in the denial.
func TestAPIDenialNamesSufficientKey(t *testing.T) {
	t.Parallel()
	cfg := withUsers(t, nodetest.SingleConfig(t, "n1"))
	cfg.NATSUsers = nodetest.UsersFile(t, nodetest.KeyUsers)
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	owner := r.As(basic("namespaces", "secret")...)
	tokens := map[bool]string{
		false: owner.Do("POST /locks/held?ttl=1h").Want(t, "lock", 200, "").Text("token"),
		true:  owner.Do("POST /elections/led?ttl=1h").Want(t, "campaign", 200, "").Text("token"),
	}
	for _, route := range routesWithPermission() {
		election := strings.Contains(route, "/elections")
		what, of := expandRoute(t, route, map[bool]string{false: "held", true: "led"}[election])
		if of == nothing || strings.HasSuffix(route, "/namespaces") {
			continue
		}
		denial := r.As(basic("outsider", "secret")...).Do(what, tokenHeader, tokens[election]).Want(t, what, 403, "DENIED")
		user := nodetest.UserWithKey(t, what, denial.Body)
		const hint = "set the namespace parameter (the user has x, y)"
		if user == "namespaces" && !strings.Contains(denial.Body, hint) {
			t.Errorf("%s returned %v, want the hint %q", what, denial, hint)
		}
		if of == changing || of == operating {
			if got := r.As(bearer(readerToken)...).Do(what); got.Status == 403 && !strings.Contains(got.Body, "`"+user) {
				t.Errorf("%s with a token returned %v, want the key %s", what, got, user)
			}
		}
		what, _ = expandRoute(t, route, "spare")
		what = strings.Replace(what, "/nodes/spare/", "/nodes/n1/", 1)
		var got nodetest.Response
		testenv.Eventually(t, "a response to "+what, func() bool {
			got = r.As(basic(user, "secret")...).Do(what)
			return got.Status < 500
		})
		if got.Status == 401 || got.Status == 403 {
			t.Errorf("%s with the key %s returned %v, want no denial", what, user, got)
		}
	}
}
