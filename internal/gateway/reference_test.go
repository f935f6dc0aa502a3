package gateway

import (
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv/refpage"
)

// envelope lists the parameters that all session commands share. The page refers to them by one
// word.
var envelope = []string{"session", "secret", "seq", "generation", "ack", "not_after", "events_seen"}

// row returns the cells that describe a route.
func (r *route) row() []string {
	var params, headers []string
	known := r.known()
	_, secret := known["secret"]
	for _, name := range slices.Sorted(maps.Keys(known)) {
		switch {
		case name == namespaceParam, name == clusterParam, secret && slices.Contains(envelope, name):
		default:
			params = append(params, "`"+name+"`")
		}
	}
	if secret {
		params = append(params, "*session*")
	}
	for _, h := range r.headers {
		headers = append(headers, "`"+h+"`")
	}
	return []string{"`" + r.method + " " + r.path + "`", refpage.Escape(strings.TrimSuffix(r.summary, ".")),
		strings.Join(params, ", "), strings.Join(headers, ", ")}
}

// routeSections groups the routes by the first segment of their paths.
var routeSections = []struct {
	title    string
	segments []string
}{
	{"Locks and semaphores", []string{"locks", "events"}},
	{"Run-once jobs", []string{"jobs", "marks"}},
	{"Shards", []string{"shards"}},
	{"Leader election", []string{"elections"}},
	{"Barriers and latches", []string{"barriers", "latches"}},
	{"Sessions and batches", []string{"sessions", "batch", "operations"}},
	{"IDs, sequences and timestamps", []string{"ids", "sequences", "timestamps"}},
	{"Worker pools", []string{"workers", "clock"}},
	{"Namespaces", []string{"namespaces", "totals", "feed", "quota", "quotas"}},
	{"Cluster administration", []string{"members", "leader", "snapshot", "upgrade", "fence"}},
	{"Status and discovery", []string{"health", "status", "nodes", "activity", "openapi.json"}},
}

// isVariant reports whether a route repeats another one for followers or for stale reads.
func isVariant(r *route) bool {
	return strings.HasPrefix(r.path, "/any/") || strings.HasPrefix(r.path, "/stale/")
}

// variants lists the routes whose paths have a prefix.
func variants(prefix string) string {
	var all []string
	for _, r := range routes {
		if strings.HasPrefix(r.path, prefix) {
			all = append(all, "`"+r.method+" "+r.path+"`")
		}
	}
	return strings.Join(all, ", ")
}

func TestReferenceRoutes(t *testing.T) {
	t.Parallel()
	p := refpage.New("HTTP API routes")
	p.Text("Every node serves these REST endpoints under `"+Base+"`. The [HTTP guide](../http.md) explains",
		"how to use them. `GET "+Base+"/openapi.json` returns the OpenAPI specification, with all",
		"parameter types and responses, and requires no authentication.")
	p.Text("The tables omit the `"+namespaceParam+"` parameter and the",
		"[`"+clusterHeader+"` header](http.md#stay-with-one-cluster). *session* stands for the",
		"[fields of a session request](../protocol.md#session-requests-and-retries):",
		"`"+strings.Join(envelope, "`, `")+"`. `POST /batch` takes [a document](../protocol.md#batches) with a `seq` in each command.")
	rest := slices.DeleteFunc(slices.Clone(routes), isVariant)
	for _, s := range routeSections {
		p.Text("##", s.title)
		p.Table("Route", "Description", "Parameters", "Headers")
		for _, segment := range s.segments {
			matches := func(r *route) bool { return strings.HasPrefix(r.path+"/", "/"+segment+"/") }
			for _, r := range rest {
				if matches(r) {
					p.Row(r.row()...)
				}
			}
			rest = slices.DeleteFunc(rest, matches)
		}
	}
	if len(rest) > 0 {
		t.Fatalf("routes without a section: %v; add them to routeSections", rest)
	}
	p.Text("## Follower reads and stale reads")
	p.Text("These routes have the parameters of the route without their first segment.")
	p.Text("Any node serves", variants("/any/")+".", "The read is linearizable, unless you add",
		"[`min_index` and `cluster`](http.md#follower-reads).")
	p.Text("A node's local, possibly stale state serves", variants("/stale/")+".", "These reads work without a leader.")
	p.Check(t, "routes.md")
}

// A client that has only HTTP must be able to use every verb.
func TestRoutesCoverEveryVerb(t *testing.T) {
	t.Parallel()
	for _, v := range verb.All() {
		if v.Route == verb.NoRoute {
			continue
		}
		method, path, _ := strings.Cut(v.Route, " ")
		if r, _, err := find(method, &url.URL{Path: Base + path}); err != nil || r.verb != v {
			t.Errorf("%s: route %q leads to %v, error %v", v, v.Route, r, err)
		}
	}
}
