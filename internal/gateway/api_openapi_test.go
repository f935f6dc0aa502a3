package gateway_test

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// documentedBody is a request body or a response of the OpenAPI document.
type documentedBody struct {
	Headers map[string]any
	Content map[string]struct{ Schema *schema }
}

type documentedRoute struct {
	RequestBody documentedBody
	Responses   map[string]documentedBody
}

// apiTour sends requests to a node, and validates them and their responses with the node's document.
type apiTour struct {
	t       *testing.T
	node    *nodetest.Node
	schemas schemaSet
	routes  map[string]documentedRoute // by method and path
	seen    map[string]bool            // by route and response

	leaderFence     string // of the election "x"
	session, secret string
	seq             int
}

func newAPITour(t *testing.T, node *nodetest.Node) *apiTour {
	tour := &apiTour{t: t, node: node, routes: map[string]documentedRoute{}, seen: map[string]bool{}}
	var document struct {
		Paths      map[string]map[string]documentedRoute
		Components struct{ Schemas schemaSet }
	}
	testenv.Must(t, json.Unmarshal([]byte(tour.node.Do("GET /openapi.json").Body), &document))
	tour.schemas = document.Components.Schemas
	for path, methods := range document.Paths {
		for method, route := range methods {
			tour.routes[strings.ToUpper(method)+" "+strings.TrimPrefix(path, gateway.Base)] = route
		}
	}
	return tour
}

var placeholder = regexp.MustCompile(`\{\w+\}`)

// routeOf returns the route of a request. A literal segment sorts before a placeholder, and wins.
func (tour *apiTour) routeOf(request string) string {
	path, _, _ := strings.Cut(request, "?")
	for _, route := range slices.Sorted(maps.Keys(tour.routes)) {
		if regexp.MustCompile("^" + placeholder.ReplaceAllString(route, "[^/]+") + "$").MatchString(path) {
			return route
		}
	}
	tour.t.Fatalf("%s matches no documented route, want one", request)
	return ""
}

func (tour *apiTour) validate(what string, documented documentedBody, mediaType, text string) {
	tour.t.Helper()
	s := documented.Content[mediaType].Schema
	var value any = text
	if s == nil {
		tour.t.Errorf("%s has the media type %q, want one of %v", what, mediaType, slices.Collect(maps.Keys(documented.Content)))
		return
	}
	if strings.HasSuffix(mediaType, "json") {
		testenv.Must(tour.t, json.Unmarshal([]byte(text), &value))
	}
	if err := tour.schemas.validate(s, "body", value); err != nil {
		tour.t.Errorf("%s differs from the OpenAPI document:\n%v", what, err)
	}
}

// documentedResponse returns the description of a status, and records that it has occurred.
func (tour *apiTour) documentedResponse(request string, status int) documentedBody {
	route := tour.routeOf(request)
	key := strconv.Itoa(status)
	if status >= 400 {
		key = "default"
	}
	tour.seen[route+" "+key] = true
	return tour.routes[route].Responses[key]
}

func (tour *apiTour) send(status int, request, body string, header ...string) nodetest.Response {
	tour.t.Helper()
	if body != "" {
		tour.validate("the body of "+request, tour.routes[tour.routeOf(request)].RequestBody, "application/json", body)
	}
	response := tour.node.As().Retry(request, body, header...)
	if response.Status != status {
		tour.t.Errorf("%s returned %v, want %d", request, response, status)
	}
	tour.validateResponse(request, response)
	return response
}

func (tour *apiTour) validateResponse(request string, response nodetest.Response) {
	tour.t.Helper()
	what := fmt.Sprintf("the %d response to %s", response.Status, request)
	documented := tour.documentedResponse(request, response.Status)
	for name := range response.Header {
		if (strings.HasPrefix(name, "Coordd-") || name == "Retry-After") && documented.Headers[name] == nil {
			tour.t.Errorf("%s has the header %s, want only %v", what, name, slices.Collect(maps.Keys(documented.Headers)))
		}
	}
	mediaType, _, err := mime.ParseMediaType(response.Header.Get("Content-Type"))
	testenv.Must(tour.t, err)
	texts := []string{response.Body}
	if mediaType == "application/x-ndjson" {
		texts = strings.Split(response.Body, "\n")
	}
	for _, text := range texts {
		tour.validate(what, documented, mediaType, text)
	}
}

func (tour *apiTour) ok(request string, header ...string) nodetest.Response {
	tour.t.Helper()
	return tour.send(200, request, "", header...)
}

// command sends the next command of the tour's session. request ends with a query.
func (tour *apiTour) command(request string) nodetest.Response {
	tour.t.Helper()
	tour.seq++
	return tour.ok(fmt.Sprintf("%s&session=%s&secret=%s&seq=%d", request, tour.session, url.QueryEscape(tour.secret), tour.seq))
}

// withoutSuccess lists the routes that cannot succeed on a new single node.
var withoutSuccess = []string{
	"POST /members", "DELETE /members/{name}", "POST /members/{name}/replace", "POST /members/{name}/promote",
	"POST /members/{name}/standby", "POST /leader/transfer", "POST /workers/{pool}/confirm",
}

// Every documented response of every route must occur, and match its schema.
func TestOpenAPIMatchesResponses(t *testing.T) {
	t.Parallel()
	tour := newAPITour(t, readyNode(t))
	tour.holds()
	tour.jobs()
	tour.operations()
	tour.sessionCommands()
	tour.ids()
	tour.administration()
	tour.reads()
	tour.cleanUp()
	for route, documented := range tour.routes {
		tour.send(400, placeholder.ReplaceAllString(route, "1")+"?unknown=1", "")
		for status := range documented.Responses {
			if !tour.seen[route+" "+status] && !slices.Contains(withoutSuccess, route) {
				t.Errorf("no request to %s had the response %s, want one in this test", route, status)
			}
		}
	}
}

// holds leaves the lock and election "x" with a holder and a waiter.
func (tour *apiTour) holds() {
	for _, path := range []string{"/locks/y", "/elections/y", "/jobs/y"} {
		query := "?ttl=1h"
		if path == "/jobs/y" {
			query += "&key=k"
		}
		token := tour.ok("POST " + path + query).Text("token")
		tour.ok("PUT "+path, tokenHeader, token)
		tour.send(423, "POST "+path+query, "")
		tour.send(409, "POST "+path+query+"&wait=1ms", "")
		wait := path + query + "&wait=1h&keep_place"
		tour.send(202, "POST "+wait, "", keyHeader, path, "Coordd-Poll", "0s")
		tour.ok("DELETE "+wait, keyHeader, path)
		tour.ok("DELETE "+path, tokenHeader, token)
		tour.send(409, "PUT "+path, "", tokenHeader, token)
	}
	leader := tour.send(200, "POST /elections/x", `{"ttl":"1h","text":"a","owner":"ann","metadata":{"k":"v"},"max_hold":"1h","delay":"1s"}`)
	tour.leaderFence = leader.Text("fence")
	tour.send(202, "POST /locks/x", `{"ttl":"1h","wait":"1h","keep_place":true,"shared":true}`, keyHeader, "x", "Coordd-Poll", "0s")
	permit := tour.send(200, "POST /locks/permits", `{"ttl":"1h","limit":"3","count":"2"}`)
	tour.ok("POST /locks/permits/resize?limit=4")
	tour.ok("POST /locks/permits/force-release?reason=test&fence=" + permit.Text("fence"))
	tour.send(409, "GET /locks/x", "", "Coordd-Cluster", strings.Repeat("0", 31)+"1")
}

// jobs leaves the job "j" with a failed and a completed attempt.
func (tour *apiTour) jobs() {
	start := fmt.Sprintf(`{"ttl":"1h","cron":"0 0 29 2 *","timezone":"UTC","by_time":true,"time":%q,"elapsed":"1s"}`,
		time.Now().Format(time.RFC3339))
	failing := tour.send(200, "POST /jobs/j", start)
	tour.send(200, "POST /jobs/j/fail", `{"exit_code":3,"reason":"disk full"}`, tokenHeader, failing.Text("token"))
	job := tour.send(200, "POST /jobs/j", start)
	tour.ok("GET /jobs/j?key=" + job.Text("key"))
	tour.ok("POST /jobs/j/done?key="+job.Text("key"), tokenHeader, job.Text("token"))
	tour.send(200, "POST /jobs/j", start)
	tour.ok("GET /jobs/j?key=" + job.Text("key"))
	tour.ok("POST /jobs/late?ttl=1h&key=2020-01-01T00:00:00Z/cron/24h")
}

// operations also validates each result as the response of its own route.
func (tour *apiTour) operations() {
	requests := []string{"POST /locks/shared", "POST /locks/x", "POST /locks/x?wait=1h&keep_place", "GET /locks/x"}
	var operations []any
	for _, request := range requests {
		method, path, _ := strings.Cut(request, " ")
		operation := map[string]any{"method": method, "path": path}
		if method == "POST" {
			operation["body"] = map[string]string{"ttl": "1h"}
		}
		if strings.Contains(path, "wait") {
			operation["headers"] = map[string]string{keyHeader: "shared", "Coordd-Poll": "0s"}
		}
		operations = append(operations, operation)
	}
	body, err := json.Marshal(map[string]any{"operations": operations})
	testenv.Must(tour.t, err)
	statuses := make([]int, len(requests))
	for text := range strings.Lines(tour.send(200, "POST /operations", string(body)).Body) {
		var line struct {
			Index, Status int
			Body          json.RawMessage
		}
		testenv.Must(tour.t, json.Unmarshal([]byte(text), &line))
		statuses[line.Index] = line.Status
		request := requests[line.Index]
		tour.validate("the result of "+request, tour.documentedResponse(request, line.Status), "application/json", string(line.Body))
	}
	if want := []int{200, 423, 202, 200}; !slices.Equal(statuses, want) {
		tour.t.Errorf("the operations returned %v, want %v", statuses, want)
	}

	stream := strings.NewReader(`{"operations":[{"method":"GET","path":"/locks/x/events"}]}`)
	response, err := http.DefaultClient.Do(tour.node.As().NewRequest(tour.t.Context(), "POST /operations", stream))
	testenv.Must(tour.t, err)
	defer response.Body.Close()
	line, err := bufio.NewReader(response.Body).ReadString('\n')
	if err != nil || !strings.Contains(line, `"events"`) {
		tour.t.Fatalf("the shared stream returned %q, %v; want a line with events", line, err)
	}
	tour.validate("the line of a stream", tour.documentedResponse("POST /operations", 200), "application/x-ndjson", line)
}

func (tour *apiTour) sessionCommands() {
	opened := tour.ok("POST /sessions?ttl=1h&owner=tour")
	tour.session = opened.Text("session")
	tour.secret = opened.Text("secret")
	acquire := func(request string) string { return "fence=" + tour.command(request).Text("fence") }

	tour.command("POST /locks/s/release?" + acquire("POST /locks/s/acquire?"))
	tour.command("POST /locks/s/fail?" + acquire("POST /locks/s/acquire?"))
	tour.command("POST /locks/s/done?key=k&" + acquire("POST /locks/s/acquire?"))
	tour.command("POST /locks?names=a&names=b")
	tour.command("POST /locks/x/acquire?")
	ticket := tour.seq
	tour.command("POST /locks/x/hand-over?to=" + tour.session + "&fence=" + tour.leaderFence)
	tour.command("POST /elections/x/hand-over?to=" + tour.session + "&fence=" + tour.leaderFence)
	tour.command(fmt.Sprint("POST /locks/x/cancel?ticket=", ticket))
	leader := acquire("POST /elections/s/campaign?text=a")
	tour.command("POST /elections/s/proclaim?text=b&" + leader)
	tour.command("POST /elections/s/resign?" + leader)

	tour.command("POST /barriers/x/wait?parties=2")
	tour.ok("POST /latches/x/set?count=2")
	tour.command("POST /latches/x/wait?")
	tour.ok("POST /latches/x/count-down")
	tour.command("POST /shards/x/report?count=1&worker=w&phase=WAITING")
	tour.seq++
	tour.send(200, "POST /batch", fmt.Sprintf(
		`{"session":%q,"secret":%q,"commands":[{"seq":"%d","verb":"lock.acquire","name":"c","body":{}}]}`,
		tour.session, tour.secret, tour.seq))
	tour.ok("PUT /sessions/" + tour.session + "?secret=" + url.QueryEscape(tour.secret))
}

func (tour *apiTour) ids() {
	id := tour.ok("POST /ids").Fields["ids"].([]any)[0]
	tour.ok(fmt.Sprint("GET /ids/", id))
	tour.ok("POST /sequences/x")
	tour.ok("POST /sequences/x/alloc?count=2")
	tour.ok("POST /sequences/x/next")
	tour.ok("POST /sequences/x/advance?to=100")
	tour.ok("GET /sequences/x/whose?number=1")
	tour.ok("POST /sequences/dense?dense")
	reserved := tour.command("POST /sequences/dense/reserve?")
	tour.command("POST /sequences/dense/confirm?number=" + reserved.Text("number") + "&fence=" + reserved.Text("fence"))
	tour.ok("POST /timestamps")

	lease := tour.command("POST /workers/x/acquire?")
	worker := fmt.Sprint("worker=", lease.Fields["worker"], "&lease=", lease.Fields["lease"])
	tour.command("POST /workers/x/extend?" + worker)
	tour.ok(fmt.Sprint("GET /workers/x/whose?worker=", lease.Fields["worker"], "&timestamp=", time.Now().UnixMilli()))
	tour.command("POST /workers/x/release?" + worker)
}

func (tour *apiTour) administration() {
	tour.ok("POST /quotas/default?holds=1000")
	clock := "clock=" + time.Now().UTC().Format(time.RFC3339)
	tour.ok("POST /clock/accept?" + clock)
	tour.ok("POST /fence/advance?above=1000&" + clock)
	tour.ok("POST /upgrade/finish")
	tour.ok("POST /snapshot/compact")
}

// reads visits the remaining GET routes, which find the state of the earlier steps.
func (tour *apiTour) reads() {
	for route := range tour.routes {
		if !strings.HasPrefix(route, "GET ") || tour.seen[route+" 200"] {
			continue
		}
		path := strings.NewReplacer("{session}", tour.session, "/nodes/{name}", "/nodes/n1", "/jobs/{name}", "/jobs/j").Replace(route)
		tour.ok(placeholder.ReplaceAllString(path, "x"))
	}
	tour.ok("GET /elections/none")
	tour.ok("GET /shards/none")
	tour.ok("GET /jobs/none/record")
	tour.ok("GET /totals?health=true")
	tour.ok("GET /namespaces?health=true")
	tour.ok("GET /locks?collapse_shards=true")
}

func (tour *apiTour) cleanUp() {
	resumed := tour.ok("POST /sessions/" + tour.session + "/resume?secret=" + url.QueryEscape(tour.secret))
	secret := url.QueryEscape(cmp.Or(resumed.Text("secret"), tour.secret))
	tour.ok("DELETE /sessions/" + tour.session + "?secret=" + secret + "&generation=" + resumed.Text("generation"))
	tour.ok("DELETE /shards/x")
	tour.ok("DELETE /sequences/x")
	tour.ok("DELETE /marks/j?all")
	tour.ok("DELETE /jobs/j/record")
}
