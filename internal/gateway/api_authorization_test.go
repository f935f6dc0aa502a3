package gateway_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// apiUsers defines users for namespaces a and b, a read-only user for a, and an admin.
const apiUsers = `
users:
  - {user: a, password: password-of-a, namespaces: [a]}
  - {user: b, password: password-of-b, namespaces: [b]}
  - {user: ro, password: password-of-ro, namespaces: [a], read_only: true}
  - {user: ops, password: password-of-ops, admin: true}
`

const (
	readerToken, operatorToken = "reader-token-0123456789", "operator-token-0123456789"
	allowedOrigin              = "https://ops.example.org"
)

func login(user string) []string { return basic(user, "password-of-"+user) }

// checkNoSecretLogged checks at the end of the test that the node's log contains no password or
// token.
func checkNoSecretLogged(t *testing.T, r *nodetest.Node, more ...string) {
	t.Helper()
	t.Cleanup(func() {
		log := r.Log.String()
		if !strings.Contains(log, "[TRACE]") {
			t.Error("the log level is not trace")
		}
		for _, user := range []string{"a", "b", "ro", "ops"} {
			more = append(more, strings.Fields(login(user)[1])[1])
		}
		for _, secret := range append(more, "password-of-", readerToken, operatorToken) {
			if strings.Contains(log, secret) {
				t.Errorf("the log has %q", secret)
			}
		}
	})
}

// withUsers enables authentication on a node.
func withUsers(t *testing.T, cfg config.Config) config.Config {
	t.Helper()
	cfg.NATSUsers = nodetest.UsersFile(t, apiUsers)
	cfg.ConsoleTokenFile = nodetest.UsersFile(t, "# of the console\n"+readerToken+"\n")
	cfg.ConsoleOperatorTokenFile = nodetest.UsersFile(t, operatorToken)
	cfg.HTTPOrigins, cfg.LogLevel = []string{allowedOrigin}, "trace"
	return cfg
}

// need is the permission that a route requires.
type need int

const (
	nothing    need = iota // public
	reading                // read a namespace
	changing               // write to a namespace
	inspecting             // read node status
	operating              // administer the cluster
)

// apiRoutes lists the required permission and sample parameters of each route.
var apiRoutes = map[string]struct {
	need need
	with string
}{
	"GET /openapi.json": {nothing, ""}, "GET /health": {nothing, ""},

	"POST /locks/{name}": {changing, "ttl=1s"}, "PUT /locks/{name}": {changing, ""}, "DELETE /locks/{name}": {changing, ""},
	"GET /locks/{name}": {reading, ""}, "GET /locks": {reading, "prefix=t"}, "GET /locks/{name}/events": {reading, ""}, "GET /events": {reading, "prefix=t"}, "GET /locks/{name}/why": {reading, ""},
	"GET /any/locks": {reading, ""}, "GET /any/locks/{name}": {reading, ""}, "GET /any/sequences/{name}": {reading, ""},
	"GET /stale/locks": {reading, ""}, "GET /stale/locks/{name}": {reading, ""},
	"POST /locks/{name}/acquire": {changing, ""}, "POST /locks": {changing, ""}, "POST /locks/{name}/cancel": {changing, ""}, "POST /locks/{name}/release": {changing, ""},
	"POST /locks/{name}/hand-over": {changing, ""}, "POST /locks/{name}/resize": {changing, "limit=2"}, "POST /locks/{name}/force-release": {operating, "fence=1&reason=test"},

	"POST /jobs/{name}": {changing, "key=k&ttl=1s"}, "PUT /jobs/{name}": {changing, ""}, "DELETE /jobs/{name}": {changing, ""}, "POST /jobs/{name}/done": {changing, "key=k"},
	"GET /jobs/{name}": {reading, "key=k"}, "GET /marks": {reading, ""}, "DELETE /marks/{name}": {changing, "key=k"}, "POST /locks/{name}/done": {changing, ""},
	"POST /jobs/{name}/fail": {changing, "exit_code=1"}, "POST /locks/{name}/fail": {changing, ""},
	"GET /jobs/{name}/record": {reading, ""}, "GET /stale/jobs/{name}/record": {reading, ""},
	"DELETE /jobs/{name}/record": {changing, ""},

	"DELETE /shards/{group}": {changing, ""}, "POST /shards/{group}/report": {changing, ""},

	"POST /elections/{name}": {changing, "ttl=1s&value=aGlkZGVu"}, "PUT /elections/{name}": {changing, ""}, "DELETE /elections/{name}": {changing, ""},
	"GET /elections": {reading, ""}, "GET /elections/{name}": {reading, ""}, "GET /elections/{name}/events": {reading, ""},
	"POST /elections/{name}/campaign": {changing, ""}, "POST /elections/{name}/proclaim": {changing, ""}, "POST /elections/{name}/resign": {changing, ""}, "POST /elections/{name}/hand-over": {changing, ""},
	"POST /barriers/{name}/wait": {changing, ""}, "POST /latches/{name}/wait": {changing, ""}, "POST /latches/{name}/set": {changing, "count=2"}, "POST /latches/{name}/count-down": {changing, ""},

	"POST /ids": {changing, ""}, "GET /ids/{id}": {reading, ""}, "POST /timestamps": {changing, "count=1"},
	"GET /sequences": {reading, ""}, "GET /sequences/{name}": {reading, ""}, "POST /sequences/{name}": {changing, ""}, "DELETE /sequences/{name}": {changing, ""},
	"POST /sequences/{name}/alloc": {changing, "count=1"}, "POST /sequences/{name}/next": {changing, "count=1"}, "POST /sequences/{name}/advance": {changing, "to=9"},
	"POST /sequences/{name}/reserve": {changing, ""}, "POST /sequences/{name}/confirm": {changing, ""}, "GET /sequences/{name}/whose": {reading, "number=1"},
	"GET /workers": {reading, ""}, "GET /workers/{pool}": {reading, ""}, "GET /workers/{pool}/whose": {reading, ""},
	"POST /workers/{pool}/acquire": {changing, ""}, "POST /workers/{pool}/extend": {changing, ""}, "POST /workers/{pool}/release": {changing, ""}, "POST /workers/{pool}/confirm": {operating, ""},

	"GET /sessions": {reading, ""}, "POST /sessions": {changing, "ttl=1s"}, "PUT /sessions/{session}": {changing, ""}, "DELETE /sessions/{session}": {changing, ""},
	"GET /sessions/{session}/events":  {changing, ""}, // only for users that can write
	"POST /sessions/{session}/resume": {changing, ""}, "POST /batch": {changing, ""},

	"GET /namespaces": {reading, ""}, "GET /totals": {reading, ""}, "GET /feed": {reading, ""}, "GET /sessions/{session}": {reading, ""},
	"GET /jobs": {reading, ""}, "GET /shards": {reading, ""}, "GET /shards/{group}": {reading, ""},
	"GET /stale/totals": {reading, ""}, "GET /stale/feed": {reading, ""}, "GET /stale/sessions": {reading, ""}, "GET /stale/sessions/{session}": {reading, ""},
	"GET /stale/jobs": {reading, ""}, "GET /stale/shards": {reading, ""}, "GET /stale/shards/{group}": {reading, ""},
	"GET /stale/sequences": {reading, ""}, "GET /stale/locks/{name}/why": {reading, ""},

	"GET /quota": {reading, ""}, "GET /quotas": {operating, ""}, "POST /quotas/{namespace}": {operating, "reset"},

	"GET /status": {inspecting, ""}, "GET /activity": {inspecting, ""}, "GET /nodes/{name}/status": {inspecting, ""}, "GET /members": {inspecting, ""},
	"GET /members/state": {inspecting, ""}, "GET /members/events": {inspecting, ""},
	"POST /members": {operating, "name=n2"}, "DELETE /members/{name}": {operating, ""}, "POST /members/{name}/replace": {operating, ""}, "POST /members/{name}/promote": {operating, ""},
	"POST /members/{name}/standby": {operating, ""}, "POST /leader/transfer": {operating, "to=nobody"}, "POST /upgrade/finish": {operating, ""}, "POST /clock/accept": {operating, ""}, "GET /snapshot": {operating, ""},

	"POST /fence/advance": {operating, "above=1"},

	"POST /snapshot/compact": {operating, "member=unknown"},
}

// routesWithPermission omits POST /operations: see TestSharedOperationsKeepTheirPermissions.
func routesWithPermission() []string {
	return slices.DeleteFunc(gateway.Routes(), func(route string) bool { return strings.HasSuffix(route, "/operations") })
}

// expandRoute builds a request for a route and a name.
func expandRoute(t *testing.T, route, name string) (what string, of need) {
	t.Helper()
	pattern := strings.Replace(route, " "+gateway.Base, " ", 1)
	r, ok := apiRoutes[pattern]
	if !ok {
		t.Fatalf("add %q to apiRoutes with its permission and parameters", pattern)
	}
	path := strings.NewReplacer("{name}", name, "{pool}", name, "{group}", name, "{namespace}", name, "{session}", "999999999999", "{id}", "12345").Replace(pattern)
	return path + "?" + strings.TrimPrefix(r.with+"&namespace=a", "&"), r.need
}

// TestAPIPermissionsOnEveryRoute calls every route with every kind of login.
func TestAPIPermissionsOnEveryRoute(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, withUsers(t, nodetest.SingleConfig(t, "n1")))
	nodetest.WaitLeader([]*nodetest.Node{r})
	a := r.As(login("a")...)
	tokens := map[string]string{}
	for _, kind := range []string{"locks", "elections"} {
		made := a.Do("POST /"+kind+"/there-"+kind+"?ttl=1h&owner=hidden&metadata=what=hidden,once=k").Want(t, "take", 200, "")
		tokens[kind] = made.Text("token")
	}
	checkNoSecretLogged(t, r, tokens["locks"], tokens["elections"])
	const ok, unknown, refused = 0, 401, 403
	for who, v := range map[string]struct {
		header []string
		want   [5]int // indexed by need
	}{
		"anonymous":             {nil, [5]int{ok, unknown, unknown, unknown, unknown}},
		"its user":              {login("a"), [5]int{ok, ok, ok, refused, refused}},
		"another's user":        {login("b"), [5]int{ok, refused, refused, refused, refused}},
		"read-only user":        {login("ro"), [5]int{ok, ok, refused, refused, refused}},
		"an operator":           {login("ops"), [5]int{ok, ok, refused, ok, ok}},
		"the reader's token":    {bearer(readerToken), [5]int{ok, ok, refused, ok, refused}},
		"the operator's token":  {bearer(operatorToken), [5]int{ok, ok, refused, ok, ok}},
		"another page":          {append(login("a"), "Origin", "https://evil.example"), [5]int{refused, refused, refused, refused, refused}},
		"a page without origin": {append(login("a"), "Origin", "null"), [5]int{refused, refused, refused, refused, refused}},
		"a page's picture":      {append(login("a"), "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "no-cors"), [5]int{refused, refused, refused, refused, refused}},
		"its user on a page":    {append(login("a"), "Origin", allowedOrigin), [5]int{ok, ok, ok, refused, refused}},
		"a wrong password":      {basic("a", "password-of-b"), [5]int{ok, unknown, unknown, unknown, unknown}},
		"a wrong token":         {bearer("nobody's-token-0123456789"), [5]int{unknown, unknown, unknown, unknown, unknown}},
	} {
		t.Run(who, func(t *testing.T) {
			t.Parallel()
			c := r.As(v.header...)
			for i, route := range routesWithPermission() {
				if strings.HasPrefix(who, "a wrong") {
					c.From = fmt.Sprintf("127.0.1.%d", i+1) // each address gets a few attempts
				}
				what, of := expandRoute(t, route, "there-locks")
				// Every user may list their own namespaces.
				if v.want[of] == ok || who == "another's user" && strings.HasSuffix(route, "/namespaces") {
					if of != reading { // leave the shared names unchanged
						what, _ = expandRoute(t, route, "spare")
					}
					// An unknown node costs a timeout.
					what = strings.Replace(what, "/nodes/spare/", "/nodes/n1/", 1)
					var got nodetest.Response
					testenv.Eventually(t, "a response to "+what, func() bool { got = c.Do(what); return got.Status < 500 }) // may time out under load
					if got.Status == unknown || got.Status == refused {
						t.Errorf("%s was rejected: %v", what, got)
					}
					continue
				}
				kind := "locks"
				if strings.Contains(route, "/elections") {
					kind = "elections"
					what = strings.Replace(what, "there-locks", "there-elections", 1)
				}
				got := c.Do(what, tokenHeader, tokens[kind]).Want(t, what, v.want[of], "DENIED")
				if strings.Contains(got.Body, "hidden") {
					t.Errorf("%s leaks data: %v", what, got)
				}
				// A missing name must get the same rejection.
				other, _ := expandRoute(t, route, "missing")
				if strings.HasPrefix(route, "GET ") && strings.Contains(what, "there-") {
					missing := c.Do(other)
					if missing.Status != got.Status || strings.ReplaceAll(missing.Body, "missing", "there-"+kind) != got.Body {
						t.Errorf("%s: %v, but for a missing name: %v", what, got, missing)
					}
				}
			}
		})
	}
}
