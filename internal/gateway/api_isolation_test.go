package gateway_test

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

// foreign is part of the other tenant's namespace, and of its names, owners, values and reasons.
const foreign = "zebra"

const isolationUsers = apiUsers + `  - {user: zebra, password: password-of-zebra, namespaces: [zebra]}
  - {user: named, password: password-of-named, namespaces: [a], names: [own]}
`

// clusterWide matches the only fields that may change when another namespace is active: the log
// index and clocks. docs/security.md lists them.
var clusterWide = regexp.MustCompile(`"(index|now|time|clock_seen|age|expires_in|safe_for)":"[^"]*"|"explanation":\[.*\]`)

// populate creates one of everything under a name, in the namespace of the user with the same
// name. It returns a session that holds locks, an ID, and a time in a worker lease.
func populate(t *testing.T, r *nodetest.Node, user, name, text string) (session, id, leased string) {
	t.Helper()
	do := func(what string, header ...string) nodetest.Response {
		t.Helper()
		return r.As(login(user)...).Do(what, header...).Want(t, what, 200, "")
	}
	terms := "?ttl=1h&owner=" + text
	open := func() string {
		s := do("POST /sessions" + terms)
		session = s.Text("session")
		return "?session=" + session + "&secret=" + strings.NewReplacer("+", "%2B").Replace(s.Text("secret"))
	}
	// An explicit session outlives its locks, so the lists do not change during the test.
	earlier := open()
	fence := do("POST /locks/" + name + "/acquire" + earlier + "&seq=1").Text("fence")
	do("POST /locks/" + name + "/done" + earlier + "&seq=2&fence=" + fence + "&key=" + text)
	do("POST /jobs/" + name + "-running" + terms + "&key=" + text)
	do("POST /elections/" + name + "-election" + terms + "&text=" + text)
	fence = do("POST /locks/" + name + "/acquire" + earlier + "&seq=3").Text("fence")
	r.Do("POST /locks/"+name+"/force-release?now=true&namespace="+user+"&fence="+fence+"&reason="+text, login("ops")...).Want(t, "a forced release", 200, "")
	do("POST /ids?format=int&seq=" + name)
	id = fmt.Sprint(do("POST /ids?seq=" + name).Fields["ids"].([]any)[0])

	first, second := open(), open()
	a := do("POST /locks/" + name + "-other/acquire" + first + "&seq=1").Text("fence")
	b := do("POST /locks/" + name + "/acquire" + second + "&seq=1").Text("fence")
	lease := do("POST /workers/" + name + "/acquire" + second + "&seq=2&window=1m&first_window=1m")
	leased = lease.Text("ts_lo")
	// An open lease would expire during the test.
	do("POST /workers/" + name + "/release" + second + "&seq=3&worker=0&lease=" + lease.Text("lease") + "&unused_from=" + lease.Text("ts_hi"))
	do("POST /locks/" + name + "/acquire" + first + "&seq=2&holding=" + a)
	r.Do("POST /locks/"+name+"-other/acquire"+second+"&seq=4&holding="+b, login(user)...).Want(t, "a deadlock", 409, "DEADLOCK")
	do("POST /locks/" + name + "-expiring/acquire" + second + "&seq=5&max_hold=1ms")
	testenv.Eventually(t, "the expiry", func() bool { return strings.Contains(do("GET /feed").Body, name+"-expiring") })

	cl, err := client.Connect(t.Context(), "nats://"+user+":password-of-"+user+"@"+r.Config().NATSListen, client.WithNamespace(user), client.WithOwner(text), client.WithTTL(time.Hour))
	testenv.Must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() { cancel(); running.Wait(); _ = cl.Close() })
	owned := make(chan struct{}, 1)
	running.Go(func() {
		_ = cl.Shards(name, 1, client.ShardWorker(text)).Run(ctx, func(ctx context.Context, _ int, _ *client.Lock) error { // ends with the test
			owned <- struct{}{}
			<-ctx.Done()
			return nil
		})
	})
	testenv.Eventually(t, "the shard to be owned", func() bool { return len(owned) > 0 })
	return session, id, leased
}

// readRoutes returns the path of every GET route in the OpenAPI description.
func readRoutes(t *testing.T, r *nodetest.Node) (paths []string) {
	for path, item := range r.Do("GET /openapi.json").Want(t, "the description", 200, "").Fields["paths"].(map[string]any) {
		path = strings.TrimPrefix(path, gateway.Base)
		if _, ok := item.(map[string]any)["get"]; ok && path != "/openapi.json" {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// eventStreams collects the text of open event streams.
type eventStreams struct {
	mu   sync.Mutex
	text map[string]string // by user and request
}

func (s *eventStreams) follow(t *testing.T, r *nodetest.Node, user, what string) {
	ctx, cancel := context.WithCancel(context.Background())
	resp, err := r.As(login(user)...).Open(ctx, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, what)
	testenv.Must(t, err)
	done := make(chan struct{})
	t.Cleanup(func() { cancel(); <-done })
	go func() {
		defer close(done)
		defer resp.Body.Close()
		for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
			s.mu.Lock()
			s.text[user+": "+what] += lines.Text() + "\n"
			s.mu.Unlock()
		}
	}()
}

func (s *eventStreams) received() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.text)
}

// Every GET route responds the same to the users of one namespace before and after another
// namespace is filled. That covers names, counts, cursors and errors, also of future routes.
func TestReadRoutesRevealNothingOfAnotherNamespace(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = nodetest.UsersFile(t, isolationUsers)
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	populate(t, r, "a", "unlisted", "ann")
	session, id, leased := populate(t, r, "a", "own", "ann")
	last, err := strconv.Atoi(r.Do("POST /sessions?ttl=1h", login("a")...).Text("session"))
	testenv.Must(t, err)

	fill := func(path, name, session, namespace string) string {
		query := "?namespace=" + namespace
		switch path {
		case "/jobs/{name}":
			query += "&key=ann"
		case "/sequences/{name}/whose":
			query += "&number=1"
		case "/workers/{pool}/whose":
			query += "&worker=0&timestamp=" + leased
		}
		return "GET " + strings.NewReplacer("{name}", name, "{group}", name, "{pool}", name, "{session}", session, "{id}", id).Replace(path) + query
	}
	routes := readRoutes(t, r)
	var requests []string
	for _, path := range routes {
		for _, namespace := range []string{"", "a", foreign, "*"} {
			requests = append(requests, fill(path, "own", session, namespace), fill(path, "unlisted", session, namespace))
			for next := last + 1; next < last+10; next++ { // the other namespace's future sessions
				requests = append(requests, fill(path, foreign, strconv.Itoa(next), namespace))
			}
		}
		// A route that rejects these requests as malformed would pass without being tested.
		if a := r.Do(fill(path, "own", session, "a"), login("a")...); a.Status != 200 && a.Status != 403 && !strings.HasSuffix(path, "/{session}/events") {
			t.Errorf("%s: %v; add the route's parameters to this test", path, a)
		}
	}
	slices.Sort(requests)
	requests = slices.Compact(requests)
	streams := &eventStreams{text: map[string]string{}}
	walk := func(follow bool) map[string]string {
		responses := map[string]string{}
		for _, user := range []string{"a", "ro", "named"} {
			for _, what := range requests {
				a := r.Do(what, login(user)...)
				responses[user+": "+what] = clusterWide.ReplaceAllString(a.String(), "")
				if !strings.Contains(what, foreign) && strings.Contains(a.Body, foreign) {
					t.Errorf("%s: %s reveals the other namespace: %v", user, what, a)
				}
				if user == "named" && !strings.Contains(what, "unlisted") && strings.Contains(a.Body, "unlisted") {
					t.Errorf("%s: %s reveals a name that the user may not use: %v", user, what, a)
				}
				if follow && strings.HasPrefix(a.Header.Get("Content-Type"), "text/event-stream") {
					streams.follow(t, r, user, what)
				}
			}
		}
		return responses
	}

	before := walk(true)
	populate(t, r, foreign, foreign, foreign)
	populate(t, r, foreign, "own", foreign) // the same names in both namespaces
	for what, after := range walk(false) {
		if after != before[what] {
			t.Errorf("%s changed with the other namespace:\nbefore: %s\nafter:  %s", what, before[what], after)
		}
	}

	// Events arrive in order, so a leaked event would precede this one.
	r.Do("POST /locks/last?ttl=1h", login("a")...).Want(t, "the last acquire", 200, "")
	testenv.Must(t, testenv.Poll("the last event", func() error {
		if text := streams.received()["ro: GET /events?namespace=a"]; !strings.Contains(text, `"last"`) {
			return fmt.Errorf("the stream has only %q", text)
		}
		return nil
	}))
	for what, text := range streams.received() {
		if strings.Contains(text, `"owner":"`+foreign) || !strings.Contains(what, foreign) && strings.Contains(text, foreign) {
			t.Errorf("%s streams an event of the other namespace: %s", what, text)
		}
	}

	// The other tenant does see the data, so the requests above could have revealed it.
	for _, path := range []string{"/locks", "/elections", "/sessions", "/sequences", "/marks", "/workers", "/jobs", "/shards", "/feed", "/stale/feed"} {
		if a := r.Do("GET "+path, login(foreign)...); !slices.Contains(routes, path) || !strings.Contains(a.Body, foreign) {
			t.Errorf("GET %s in the other namespace: %v", path, a)
		}
	}
}
