package gateway_test

import (
	"fmt"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// Each rejection names the fault, and the request changes nothing.
func TestAPIRejectsInvalidRequests(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	old := acquire(t, r, "/locks/x?ttl=1h")
	r.Do("DELETE /locks/x", tokenHeader, old)
	token, other := acquire(t, r, "/locks/x?ttl=1h"), acquire(t, r, "/locks/y?ttl=1h")
	forged := "A" + strings.Repeat("B", len(token)-1)
	changed, secret := []byte(token), len(token)/2
	changed[secret] = map[bool]byte{true: 'B', false: 'A'}[token[secret] == 'A']
	const long = 300 << 10
	t.Run("group", func(t *testing.T) {
		for what, c := range map[string]struct {
			ask, body string
			header    []string
			status    int
			code, say string // say is a substring of the message
		}{
			"token missing":             {"PUT /locks/x", "", nil, 400, "BAD_REQUEST", "Coordd-Token"},
			"token of another lock":     {"PUT /locks/x", "", []string{tokenHeader, other}, 409, "NOT_HELD", `"x"`},
			"token of an old hold":      {"PUT /locks/x", "", []string{tokenHeader, old}, 409, "NOT_HELD", `"x"`},
			"token of another space":    {"PUT /locks/x?namespace=b", "", []string{tokenHeader, token}, 409, "NOT_HELD", `"x"`},
			"token that is none":        {"PUT /locks/x", "", []string{tokenHeader, "hello"}, 400, "BAD_REQUEST", "Coordd-Token"},
			"token forged":              {"DELETE /locks/x", "", []string{tokenHeader, forged}, 400, "BAD_REQUEST", "Coordd-Token"},
			"token with another bit":    {"DELETE /locks/x", "", []string{tokenHeader, string(changed)}, 409, "NOT_HELD", `"x"`},
			"ttl too short":             {"POST /locks/z?ttl=10ms", "", nil, 400, "BAD_REQUEST", "ttl"},
			"ttl too long":              {"POST /locks/z?ttl=25h", "", nil, 400, "BAD_REQUEST", "ttl"},
			"ttl negative":              {"POST /locks/z?ttl=-5s", "", nil, 400, "BAD_REQUEST", "ttl"},
			"ttl without unit":          {"POST /locks/z?ttl=15", "", nil, 400, "BAD_REQUEST", `"15s"`},
			"ttl as a number":           {"POST /locks/z", `{"ttl":15}`, nil, 400, "BAD_REQUEST", `"15s"`},
			"ttl twice":                 {"POST /locks/z?ttl=15s&ttl=16s", "", nil, 400, "BAD_REQUEST", "ttl"},
			"ttl in query and body":     {"POST /locks/z?ttl=15s", `{"ttl":"15s"}`, nil, 400, "BAD_REQUEST", "ttl"},
			"wait too long":             {"POST /locks/x?wait=2h", "", nil, 400, "BAD_REQUEST", "wait"},
			"wait negative":             {"POST /locks/x?wait=-1s", "", nil, 400, "BAD_REQUEST", "wait"},
			"parameter unknown":         {"POST /locks/z?tll=15s", "", nil, 400, "BAD_REQUEST", `"tll"`},
			"field unknown":             {"POST /locks/z", `{"tll":"15s"}`, nil, 400, "BAD_REQUEST", `"tll"`},
			"field of the session":      {"POST /locks/z", `{"secret":"aGk="}`, nil, 400, "BAD_REQUEST", `"secret"`},
			"parameter on a read":       {"GET /locks/x?ttl=3s", "", nil, 400, "BAD_REQUEST", `"ttl"`},
			"shared and limit":          {"POST /locks/z?shared=true&limit=3", "", nil, 400, "BAD_REQUEST", "limit"},
			"shared is no flag":         {"POST /locks/z?shared=maybe", "", nil, 400, "BAD_REQUEST", "shared"},
			"metadata is no pair":       {"POST /locks/z?metadata=x", "", nil, 400, "BAD_REQUEST", "metadata"},
			"limit is no number":        {"POST /locks/z?limit=many", "", nil, 400, "BAD_REQUEST", `limit must be a non-negative integer, got "many"`},
			"limit of a page":           {"GET /locks?limit=many", "", nil, 400, "BAD_REQUEST", `limit must be a non-negative integer, got "many"`},
			"page that is none":         {"GET /locks?page=2", "", nil, 400, "BAD_REQUEST", "invalid page: a token is valid only with"},
			"wait is no time":           {"POST /locks/z?wait=soon", "", nil, 400, "BAD_REQUEST", `wait must be a duration such as "15s"`},
			"JSON cut":                  {"POST /locks/z", `{"ttl":"15s"`, nil, 400, "BAD_REQUEST", "JSON"},
			"JSON twice":                {"POST /locks/z", `{"ttl":"15s"}{}`, nil, 400, "BAD_REQUEST", "JSON"},
			"JSON list":                 {"POST /locks/z", `["ttl"]`, nil, 400, "BAD_REQUEST", "JSON"},
			"no JSON":                   {"POST /locks/z", "hello", nil, 400, "BAD_REQUEST", "JSON"},
			"body too large":            {"POST /locks/z", `{"owner":"` + strings.Repeat("x", long) + `"}`, nil, 413, "TOO_LARGE", "bytes"},
			"owner too long":            {"POST /locks/z?owner=" + strings.Repeat("x", 257), "", nil, 400, "BAD_REQUEST", "owner"},
			"key empty":                 {"POST /locks/z", "", []string{keyHeader, ""}, 400, "BAD_REQUEST", keyHeader},
			"key empty on allocation":   {"POST /sequences/z/alloc?count=1", "", []string{keyHeader, ""}, 400, "BAD_REQUEST", keyHeader},
			"key too long":              {"POST /locks/z", "", []string{keyHeader, strings.Repeat("k", 256)}, 400, "BAD_REQUEST", keyHeader},
			"name empty":                {"POST /locks/", "", nil, 400, "BAD_NAME", "empty"},
			"name too long":             {"POST /locks/" + strings.Repeat("n", 513), "", nil, 400, "BAD_NAME", "512"},
			"name of an empty election": {"GET /elections/", "", nil, 400, "BAD_NAME", "empty"},
			"namespace":                 {"POST /locks/z?namespace=a.b", "", nil, 400, "BAD_NAME", "namespace"},
			"namespace with wildcard":   {"GET /locks?namespace=*", "", nil, 400, "BAD_NAME", "namespace"},
			"path not encoded":          {"POST /locks/a/b/c/d", "", nil, 404, "NOT_FOUND", "/api/v1/openapi.json"},
			"no route":                  {"GET /lock/x", "", nil, 404, "NOT_FOUND", "/api/v1/openapi.json"},
			"session is no number":      {"PUT /sessions/x", "", nil, 400, "BAD_REQUEST", "session"},
			"IDs: too many":             {"POST /ids?count=1001", "", nil, 413, "COUNT_TOO_LARGE", "1000"},
			"IDs: none":                 {"POST /ids?count=0", "", nil, 400, "BAD_REQUEST", "count"},
			"IDs: format":               {"POST /ids?format=rot13", "", nil, 400, "BAD_REQUEST", "rot13"},
			"IDs: pool and sequence":    {"POST /ids?format=snowflake&seq=x", "", nil, 400, "BAD_REQUEST", "pool"},
			"event that is none":        {"GET /locks/x/events", "", []string{"Last-Event-ID", "yesterday"}, 400, "BAD_REQUEST", "Last-Event-ID"},
			"no leader to be":           {"POST /leader/transfer?to=nobody", "", nil, 404, "NOT_FOUND", "nobody"},
			"scheme unknown":            {"GET /locks/x", "", []string{"Authorization", "Digest x"}, 401, "DENIED", "Basic"},
			"Basic without a name":      {"GET /locks/x", "", []string{"Authorization", "Basic OnB3"}, 401, "DENIED", "Basic"},
		} {
			t.Run(what, func(t *testing.T) {
				t.Parallel()
				if a := r.As().Send(c.ask, c.body, c.header...).Want(t, c.ask[:min(80, len(c.ask))], c.status, c.code); !strings.Contains(a.Text("message"), c.say) {
					t.Errorf("%q does not contain %q", a.Text("message"), c.say)
				}
			})
		}
		t.Run("methods", func(t *testing.T) {
			t.Parallel()
			for what, allow := range map[string]string{"PATCH /locks/x": "POST, PUT, DELETE, GET, HEAD", "POST /members/x": "DELETE", "GET /ids": "POST", "OPTIONS /status": "GET, HEAD"} {
				if a := r.Do(what).Want(t, what, 405, "BAD_REQUEST"); a.Header.Get("Allow") != allow {
					t.Errorf("%s: allowed is %q, want %q", what, a.Header.Get("Allow"), allow)
				}
			}
			if a := r.Do("HEAD /locks/x"); a.Status != 200 || a.Body != "" {
				t.Errorf("HEAD: %v", a)
			}
		})
	})
	r.Do("PUT /locks/x", tokenHeader, token).Want(t, "the lock as before", 200, "")
	if a := r.Do("GET /locks/z"); !strings.Contains(a.Body, `"FREE"`) {
		t.Errorf("a lock was acquired: %v", a)
	}
}

// TestLockNamesWithSpecialCharacters acquires locks whose names have a special meaning in paths,
// subjects or HTML.
func TestLockNamesWithSpecialCharacters(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	for _, name := range []string{"a/b/c", "..", ".", "a.b", "100%", "%2F", "a b", " ", "ö/日本", "*", ">", "~x", "+", "?q=1", "#", "a&b=c", "<script>", `"`, `\`, "events", "why", strings.Repeat("n", 512)} {
		// Clients would resolve dot segments.
		path := "/locks/" + strings.ReplaceAll(url.PathEscape(name), ".", "%2E")
		a := r.Do("POST "+path+"?ttl=1h").Want(t, name, 200, "")
		if a.Text("name") != name {
			t.Errorf("%q became %q", name, a.Text("name"))
		}
		lock, _ := r.Do("GET " + path).Fields["lock"].(map[string]any)
		if lock["name"] != name || lock["state"] != "HELD" {
			t.Errorf("%q: %v", name, lock)
		}
		r.Do("GET "+path+"/why").Want(t, "why "+name, 200, "")
		r.Do("DELETE "+path, tokenHeader, a.Text("token")).Want(t, "release "+name, 200, "")
	}
}

func TestParametersInQueryFormAndJSON(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	const form = "application/x-www-form-urlencoded"
	for i, c := range []struct{ query, body, kind string }{
		{"?ttl=500s&limit=3&count=2&metadata=job=nightly,host=h1&owner=me", "", ""},
		{"", "ttl=500s&limit=3&count=2&metadata=job=nightly&metadata=host=h1&owner=me\n", form},
		{"", ` {"ttl":"500s","limit":"3","count":2,"metadata":{"job":"nightly","host":"h1"},"owner":"me"}`, "application/json"},
		// Curl -d sends this content type.
		{"?owner=me&limit=3", `{"ttl":"8m20s","count":"2","metadata":{"job":"nightly","host":"h1"}}`, form},
	} {
		name := fmt.Sprint("/locks/s", i)
		r.As().Send("POST "+name+c.query, c.body, "Content-Type", c.kind).Want(t, c.query+c.body, 200, "")
		lock, _ := r.Do("GET " + name).Fields["lock"].(map[string]any)
		holders, _ := lock["holders"].([]any)
		if len(holders) != 1 {
			t.Fatalf("%v: %v", c, lock)
		}
		h := holders[0].(map[string]any)
		left, err := time.ParseDuration(h["expires_in"].(string))
		if m, _ := h["metadata"].(map[string]any); h["mode"] != "SEMAPHORE" || h["count"] != "2" || h["owner"] != "me" || lock["limit"] != "3" || m["job"] != "nightly" || m["host"] != "h1" ||
			err != nil || left > 500*time.Second || left < 500*time.Second-testenv.Timeout {
			t.Errorf("%v: %v", c, lock)
		}
	}
}

// JavaScript would round large numbers.
func TestAPIEncodesLargeNumbersAsStrings(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	const large, next = "9007199254740993", "9007199254740994" // 2^53 + 1
	r.Do("POST /sequences/big?min="+large).Want(t, "make it", 200, "")
	if a := r.Do("POST /ids?seq=big&count=2&format=int").Want(t, "draw", 200, ""); fmt.Sprint(a.Fields["ids"]) != "["+large+" "+next+"]" {
		t.Errorf("generated: %v", a)
	}
	a := r.As().Send("POST /sequences/big/alloc", `{"count":1}`).Want(t, "take a range", 200, "")
	if a.Text("lo") != "9007199254740995" {
		t.Errorf("range: %v", a)
	}
	flake := r.Do("POST /ids?format=snowflake").Want(t, "a snowflake", 200, "")
	ids, _ := flake.Fields["ids"].([]any)
	if len(ids) != 1 {
		t.Fatalf("snowflakes: %v", flake)
	}
	if id, ok := ids[0].(string); !ok || len(id) < 17 {
		t.Errorf("snowflake: %v", flake)
	}
}

// TestAPIPathsAreNeverRedirected spells one lock's path in ways that a ServeMux would redirect.
func TestAPIPathsAreNeverRedirected(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	acquire(t, r, "/locks/eu%7Corders%2F42?ttl=1h")
	for target, want := range map[string]int{
		"/api/v1/locks/eu|orders%2F42":                  423,
		"//api/v1/locks/eu%7Corders%2F42":               423,
		"/./api//v1//locks/eu|orders%2f42":              423,
		"http://localhost//api/v1/locks/eu|orders%2F42": 423,
		"//api/v1/locks/eu%7Corders%2F42/":              404,
		"//api/v1/locks/x/../eu%7Corders%2F42":          404,
	} {
		w, req := httptest.NewRecorder(), httptest.NewRequest("POST", target, nil)
		req.Host = "localhost"
		if r.HTTPServer().Handler.ServeHTTP(w, req); w.Code != want {
			t.Errorf("%s: %d %s, want %d", target, w.Code, w.Body, want)
		}
	}
}

func TestElectionValueAsText(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	token := acquire(t, r, "/elections/e?ttl=1h&wait=1.14s&text=node-1")
	r.As().Send("PUT /elections/e", `{"value":null,"text":null}`, tokenHeader, token).Want(t, "renew", 200, "")
	for _, path := range []string{"/elections/e", "/elections", "/locks/e"} {
		if a := r.Do("GET " + path); !strings.Contains(a.Body, `"value":"bm9kZS0x","text":"node-1"`) {
			t.Errorf("%s: %v", path, a)
		}
	}
}

func TestBatchCommandsFollowParameterRules(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	s := r.Do("POST /sessions?ttl=1h").Want(t, "open", 200, "")
	a := r.As().Send("POST /batch", fmt.Sprintf(`{"session":%q,"secret":%q,"atomic":null,"commands":[
		{"seq":1,"verb":"election.campaign","name":"e","body":{"wait":"1m","text":"node-1","value":null}},
		{"seq":null,"verb":"election.observe","name":"e","body":null}]}`, s.Text("session"), s.Text("secret"))).Want(t, "batch", 200, "")
	if !strings.Contains(a.Body, `"GRANTED"`) || !strings.Contains(a.Body, `"value":"bm9kZS0x","text":"node-1"`) || a.Text("cluster") != s.Text("cluster") {
		t.Errorf("batch: %v", a)
	}
}

// checkIndexCluster reads from one node with an index and either the right or a wrong cluster ID.
func checkIndexCluster(t *testing.T, r *nodetest.Node, written nodetest.Response) {
	t.Helper()
	cluster := r.Service().Cluster()
	if cluster == "" || written.Text("cluster") != cluster {
		t.Fatalf("%v does not name cluster %q", written, cluster)
	}
	for _, path := range []string{"/any/locks", "/any/locks/x", "/any/sequences/s"} {
		if a := r.Do("GET "+path+"?min_index="+written.Text("index")+"&cluster="+cluster).Want(t, path, 200, ""); a.Text("cluster") != cluster {
			t.Errorf("%s: %v does not name the cluster", path, a)
		}
		for _, index := range []string{"1", "999999999"} {
			if a := r.Do("GET " + path + "?cluster=0123&min_index=" + index); a.Text("code") != "WRONG_CLUSTER" {
				t.Errorf("%s at index %s of another cluster: %v", path, index, a)
			}
		}
	}
}

func TestClusterParameterIsChecked(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	checkIndexCluster(t, r, r.Do("POST /sequences/s"))
	for _, what := range []string{"GET /locks", "GET /stale/locks", "POST /members/n1/promote", "POST /members/n1/standby", "POST /leader/transfer"} {
		if a := r.Do(what + "?cluster=0123"); a.Text("code") != "WRONG_CLUSTER" {
			t.Errorf("%s: %v", what, a)
		}
	}
}
