package gateway_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// namespacesOf summarizes GET /namespaces: each name with its number of locks, the request's
// namespace, whether the list is complete, and the next token.
func namespacesOf(t *testing.T, c nodetest.Caller, query string) string {
	t.Helper()
	var list struct {
		Namespaces []struct {
			Name   string
			Totals *struct{ Locks string }
		}
		Current  string
		Complete bool
		Next     string `json:"next_page_token"`
	}
	testenv.Must(t, json.Unmarshal([]byte(c.Do("GET /namespaces"+query).Want(t, "namespaces", 200, "").Body), &list))
	var names []string
	for _, n := range list.Namespaces {
		if n.Totals != nil {
			n.Name += "=" + n.Totals.Locks
		}
		names = append(names, n.Name)
	}
	return strings.TrimSpace(fmt.Sprintln(names, list.Current, list.Complete, list.Next))
}

func TestFindingRespectsPermissions(t *testing.T) {
	t.Parallel()
	cfg := withUsers(t, nodetest.SingleConfig(t, "n1"))
	cfg.NATSUsers = nodetest.UsersFile(t, apiUsers+`
  - {user: two, password: password-of-two, namespaces: [unused, a]}
  - {user: all, password: password-of-all, namespaces: ["*"], read_only: true}
  - {user: named, password: password-of-named, namespaces: [a], names: [x]}
  - {user: anywhere, password: password-of-anywhere, namespaces: ["*"], names: [x]}
  - {user: status, password: password-of-status, status: true}
`)
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	acquire(t, r, "/locks/x?ttl=1h&owner=Worker-A", login("a")...)
	acquire(t, r, "/locks/Invoice?ttl=1h&owner=billing", login("a")...)
	acquire(t, r, "/elections/invoicer?ttl=1h&text=v&owner=worker-b", login("b")...)
	a, b := r.As(login("a")...), r.As(login("b")...)

	const everything = "[a=2 b=1 default=0] default true"
	for user, want := range map[string]string{
		"a": "[a=2] a true", "ro": "[a=2] a true", "two": "[a=2 unused=0] default true", "all": everything, "ops": everything,
		"named": "[a] a true", "anywhere": "[default] default false", "status": "[] default true",
	} {
		if got := namespacesOf(t, r.As(login(user)...), ""); got != want {
			t.Errorf("%s: %s, want %s", user, got, want)
		}
	}
	reader := r.As(bearer(readerToken)...)
	for _, c := range []struct {
		as          nodetest.Caller
		query, want string
	}{
		{reader, "", everything}, {reader, "?limit=1", "[a=2] default true a"}, {reader, "?limit=2&page=a", "[b=1 default=0] default true"},
		{a, "?limit=1", "[a=2] a true"}, {a, "?page=a", "[] a true"}, {a, "?namespace=b", "[a=2] b true"},
	} {
		if got := namespacesOf(t, c.as, c.query); got != c.want {
			t.Errorf("%s: %s, want %s", c.query, got, c.want)
		}
	}
	r.Do("GET /namespaces").Want(t, "no login", 401, "DENIED")
	a.Do("GET /namespaces?page=*").Want(t, "an invalid token", 400, "BAD_REQUEST")

	id := b.Do("GET /sessions").Fields["sessions"].([]any)[0].(map[string]any)["session"].(string)
	for _, stale := range []string{"", "/stale"} {
		for path, want := range map[string]string{
			"/totals":                 `"locks":"2","holders":"2","waiters":"0","sessions":"2"`,
			"/locks?contains=VOICE":   `"locks":[{"name":"Invoice"`,
			"/locks?contains=voicer":  `"locks":[],"next_page_token":""`,
			"/sessions?contains=er-a": `"owner":"Worker-A"`,
			"/sessions?contains=er-b": `"sessions":[],"next_page_token":""`,
		} {
			if got := a.Do("GET " + stale + path); !strings.Contains(got.String(), want) {
				t.Errorf("%s%s: %v, want %s", stale, path, got, want)
			}
		}
		for _, path := range []string{"/totals?", "/sessions/" + id + "?", "/sessions?contains=w&", "/locks?contains=i&", "/sequences?contains=i&"} {
			a.Do("GET "+stale+path+"namespace=b").Want(t, path+" in another namespace", 403, "DENIED")
			r.Do("GET "+stale+path+"namespace=a", login("named")...).Want(t, path+" as a user with names", 403, "DENIED")
		}
		own := b.Do("GET "+stale+"/sessions/"+id).Want(t, "the own session", 200, "").String()
		if !strings.Contains(own, `"locks":[{"name":"invoicer","state":"HELD"`) || strings.Contains(own, "secret") {
			t.Errorf("the own session: %s", own)
		}
		foreign := a.Do("GET "+stale+"/sessions/"+id).Want(t, "a session of another namespace", 404, "NOT_FOUND").String()
		if unknown := a.Do("GET " + stale + "/sessions/987654").String(); strings.Replace(unknown, "987654", id, 1) != foreign {
			t.Errorf("the responses differ:\n%s\n%s", foreign, unknown)
		}
	}
	if got := b.Do("GET /elections?contains=CER").String(); !strings.Contains(got, `"name":"invoicer"`) {
		t.Errorf("elections: %s", got)
	}
}

func TestNamespacesWithoutUsers(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	acquire(t, r, "/locks/x?namespace=b&ttl=1h")
	r.As().Retry("POST /ids?namespace=sequences", "").Want(t, "an ID", 200, "")
	if got, want := namespacesOf(t, r.As(), ""), "[b=1 default=0 sequences=0] default true"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestNamespacesNeedNoQuorum(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.ClusterConfigs(t, 3)[0])
	r.ExpectPage("/api/v1/namespaces", 200, `"name":"default"`)
}

func TestNamespacesOnExternalNATSAreNotEnumerated(t *testing.T) {
	t.Parallel()
	may := &server.Permissions{Publish: &server.SubjectPermission{Allow: []string{"coord.v1.a.>"}}}
	users := []*server.User{{Username: "node", Password: "password-of-node"}, {Username: "a", Password: "password-of-a", Permissions: may}}
	url := nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), server.Options{Users: users}).ClientURL()
	r := nodetest.Start(t, nodetest.ExternalConfig(t, "n1", strings.Replace(url, "nats://", "nats://node:password-of-node@", 1), ""))
	r.WaitReady()
	acquire(t, r, "/locks/x?namespace=a&ttl=1h", login("a")...)
	acquire(t, r, "/locks/x?namespace=b&ttl=1h", login("node")...)
	for query, want := range map[string]string{"?namespace=a": "[a=1] a false", "?namespace=b": "[] b false", "": "[] default false"} {
		if got := namespacesOf(t, r.As(login("a")...), query); got != want {
			t.Errorf("%q: %s, want %s", query, got, want)
		}
	}
}
