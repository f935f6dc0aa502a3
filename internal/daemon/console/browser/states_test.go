package browser

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/console"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestConsoleShowsFailureStates uses fake status responses for cluster states that are hard to
// produce.
func TestConsoleShowsFailureStates(t *testing.T) {
	const well = `"lag":"0","term":"3","version":"1","uptime":"60s","disk_free_bytes":"1000000000","nats_connected":true`
	member := func(name, role, changes string) string {
		// For a duplicate JSON key, the last value wins.
		return `{"name":"` + name + `","role":"` + role + `","reachable":true,` + well + changes + `}`
	}
	silent := func(name string) string { return `{"name":"` + name + `"}` }
	for name, tc := range map[string]struct {
		nodes []string
		want  []string
		state string
	}{
		"healthy":       {[]string{member("n1", "leader", ""), member("n2", "follower", ""), member("n3", "follower", "")}, []string{"Healthy: 3/3 nodes up, tolerates 1 failure"}, "SERVING"},
		"one down":      {[]string{member("n1", "leader", ""), member("n2", "follower", ""), silent("n3")}, []string{"Degraded: 2/3 nodes up, tolerates no failures", "n3 is unreachable"}, "SERVING"},
		"no quorum":     {[]string{member("n1", "candidate", ""), silent("n2"), silent("n3")}, []string{"No quorum: 1/3 nodes up, 2 needed", "Holders stop when their TTL ends", "n2 and n3 are unreachable"}, "NO_QUORUM"},
		"full disk":     {[]string{member("n1", "leader", ""), member("n2", "follower", `,"disk_free_bytes":"0"`), member("n3", "follower", "")}, []string{"Degraded: 2/3 voters healthy, tolerates no failures", "n2 has a full disk", "follower, disk full"}, "SERVING"},
		"stalled":       {[]string{member("n1", "leader", `,"commit_stall":"9s"`), member("n2", "follower", ""), member("n3", "follower", "")}, []string{"Writes stalled: no entry commits", "n1 has seen no commit for"}, "STALLED"},
		"recovering":    {[]string{member("n1", "leader", ""), member("n2", "follower", `,"recovering":true`), member("n3", "follower", "")}, []string{"n2 is recovering"}, "SERVING"},
		"diverged":      {[]string{member("n1", "leader", ""), member("n2", "follower", `,"replica":{"result":"differs","index":"70"}`), member("n3", "follower", "")}, []string{"Warning", "n2 has a state that differs from the majority's at index 70", "follower, diverged"}, "SERVING"},
		"disputed":      {[]string{member("n1", "leader", `,"replica":{"result":"disputed","index":"70"}`), member("n2", "follower", ""), silent("n3")}, []string{"n1 has a state that differs from another member's at index 70"}, "SERVING"},
		"five":          {[]string{member("n1", "leader", ""), member("n2", "follower", ""), member("n3", "follower", ""), member("n4", "follower", ""), member("n5", "learner", "")}, []string{"Healthy: 4/4 nodes up, tolerates 1 failure"}, "SERVING"},
		"election":      {[]string{member("n1", "candidate", ""), member("n2", "follower", ""), silent("n3")}, []string{"Electing a leader"}, "ELECTING"},
		"partitioned":   {[]string{member("n1", "candidate", ""), member("n2", "leader", ""), member("n3", "follower", "")}, []string{"Node partitioned: n2 is the leader"}, "NO_QUORUM"},
		"deposed":       {[]string{member("n1", "leader", ""), member("n2", "leader", `,"term":"4"`), member("n3", "follower", `,"term":"4"`)}, []string{"leader n2"}, "SERVING"},
		"bound":         {[]string{member("n1", "leader", `,"version":"2"`), member("n2", "follower", ""), silent("n3")}, []string{"down since at least", "mixed versions 2, 1"}, "SERVING"},
		"alone":         {[]string{member("n1", "leader", "")}, []string{"Healthy: 1/1 nodes up, tolerates no failures"}, "SERVING"},
		"bootstrap":     {[]string{member("n1", "follower", `,"first_start":"bootstrap requires all members in --peers: n2 is missing"`), silent("n2")}, []string{"n2 is missing."}, "NO_QUORUM"},
		"handshake":     {[]string{member("n1", "candidate", `,"links":[{"name":"n2","address":"b:1","error":"TLS handshake with b:1: expired"}]`), silent("n2")}, []string{"n1 cannot reach n2 at b:1: expired"}, "NO_QUORUM"},
		"reload":        {[]string{member("n1", "leader", `,"tls":{"reload_error":"bad key"}`)}, []string{"Warning", "could not start again with its certificate files: bad key"}, "SERVING"},
		"users file":    {[]string{member("n1", "leader", `,"unusable_files":["users"]`)}, []string{"Warning", "n1 could not start again with its users file"}, "SERVING"},
		"expired CA":    {[]string{member("n1", "leader", `,"certificate_end":"2020-01-02T03:04:05Z","tls":{"expiring_ca":"CN=root"}`)}, []string{"(CN=root) that has expired"}, "SERVING"},
		"no NATS":       {[]string{member("n1", "leader", ""), member("n2", "follower", `,"nats_connected":false`), member("n3", "follower", "")}, []string{"tolerates no failures", "n2 is not connected to NATS"}, "SERVING"},
		"failing":       {[]string{member("n1", "leader", ""), member("n2", "follower", `,"disk_stalled":true`), silent("n3")}, []string{"No healthy quorum: 1/3 voters healthy, 2 needed"}, "SERVING"},
		"silent leader": {[]string{member("n1", "follower", `,"leader":"n3"`), member("n2", "follower", `,"leader":"n3"`), silent("n3")}, []string{"Health unknown: 2/3 nodes up, failure tolerance unknown"}, "SERVING"},
	} {
		t.Run(name, func(t *testing.T) {
			b := open(t, madeUp(t, statusOf(t, tc.nodes), tc.state))
			for _, want := range tc.want {
				b.shows("#members", want)
			}
		})
	}
}

// statusOf returns the response of GET /status for nodes with the given JSON fields.
func statusOf(t *testing.T, texts []string) string {
	t.Helper()
	var nodes []*coorddv1.NodeStatus
	var members []*coorddv1.Member
	var names []string
	leader := ""
	for _, text := range texts {
		var fields map[string]any
		testenv.Must(t, json.Unmarshal([]byte(text), &fields))
		unique, err := json.Marshal(fields)
		testenv.Must(t, err)
		n := new(coorddv1.NodeStatus)
		testenv.Must(t, protojson.Unmarshal(unique, n))
		member := &coorddv1.Member{Name: n.Name, Role: "voter"}
		switch n.Role {
		case "learner":
			member.Role = n.Role
		case "leader":
			leader = n.Name
		}
		nodes = append(nodes, n)
		members = append(members, member)
		names = append(names, n.Name)
	}
	for _, n := range nodes {
		n.Cluster = &coorddv1.ClusterInfo{Id: "1", Name: "made-up", Term: 3}
		n.Members = members
		n.Active = names
		n.Leader = cmp.Or(n.Leader, leader)
	}
	st := document.NewStatus(nodes)
	st.LastSeen = func(string) (time.Time, bool) { return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), false }
	body, err := json.Marshal(st)
	testenv.Must(t, err)
	return string(body)
}

// TestConsoleShowsLoadingNode opens the console before and after a node has loaded its state.
func TestConsoleShowsLoadingNode(t *testing.T) {
	b := open(t, madeUp(t, "", ""))
	b.shows("#view", "state: loading")
	b.shows("#members", "This node is not ready")
}

// TestConsoleShowsQuorumWithoutStatusPermission checks the summary for a user that may not see the
// nodes.
func TestConsoleShowsQuorumWithoutStatusPermission(t *testing.T) {
	for state, want := range map[string]string{"SERVING": "Quorum available", "ELECTING": "Electing a leader", "NO_QUORUM": "No quorum"} {
		b := open(t, madeUp(t, denied, state))
		b.shows("#members", "status: true")
		b.shows("#members h1", want)
		b.titled(want)
	}
}

const denied = `{"error":{"code":"DENIED","number":403,"message":"permission denied"}}`

// emptyNamespace is a valid response for each request of the console's checks.
const emptyNamespace = `{"jobs":[],"locks":[],"groups":[],"sequences":[],"namespaces":[],"next_page_token":"",
	"quota":{"usage":{},"limits":{}}}`

var checkedPaths = []string{"/jobs", "/locks", "/shards", "/sequences", "/namespaces", "/quota"}

// madeUp serves the console with a fake API that returns the status, the state and an empty
// namespace or, without a status, reports that it is loading.
func madeUp(t *testing.T, status, state string) string {
	loading := func(context.Context) error {
		if status == "" {
			return errors.New("loading")
		}
		return nil
	}
	page := console.Handler(console.Config{Live: console.Check{Name: "process", Run: func(context.Context) error { return nil }}, Ready: []console.Check{{Name: "state", Run: loading}}, Metrics: http.NotFoundHandler()})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.HasPrefix(r.URL.Path, "/api/v1/"):
			page.ServeHTTP(w, r)
		case r.URL.Path == "/api/v1/status" && status == denied:
			w.WriteHeader(http.StatusForbidden)
			_, _ = w.Write([]byte(denied)) // the page is closed
		case r.URL.Path == "/api/v1/status" && status != "":
			_, _ = w.Write([]byte(status)) // the page is closed
		case r.URL.Path == "/api/v1/health" && status != "":
			_, _ = w.Write([]byte(`{"state":"` + state + `","login":false}`)) // the page is closed
		case r.URL.Path == "/api/v1/totals" && status != "":
			_, _ = w.Write([]byte(`{"locks":"0","holders":"0","waiters":"0","sessions":"0"}`)) // the page is closed
		case slices.Contains(checkedPaths, strings.TrimPrefix(r.URL.Path, "/api/v1")) && status != "":
			_, _ = w.Write([]byte(emptyNamespace)) // the page is closed
		default:
			w.Header().Set("Content-Type", "application/json") // or the page assumes a proxy's error
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = w.Write([]byte(`{"error":{"code":"NOT_LEADER","number":421,"message":"this node is loading its state","retryable":true}}`))
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}
