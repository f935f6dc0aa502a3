package gateway

import (
	"net/http"
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	get    = http.MethodGet
	post   = http.MethodPost
	put    = http.MethodPut
	remove = http.MethodDelete
)

// paged maps the pagination fields of list requests to their HTTP parameter names.
var paged = map[string]string{"page_size": "limit", "page_token": "page"}

// Parameters of the lock routes.
var (
	lockFields     = []string{"ttl", "wait", "owner", "limit", "count", "delay", "max_hold", "metadata"}
	campaignFields = []string{"ttl", "wait", "owner", "value", "delay", "max_hold", "metadata"}
	lockFlags      = map[string]kind{"shared": {flag: true}, "keep_place": {flag: true}}
	waitFlags      = map[string]kind{"keep_place": {flag: true}}
	noParams       = []string{}
)

// streamParams are the parameters of streams that have no request message.
var streamParams = map[string]kind{clusterParam: {}}

const memberEventsPath = "/members/events"

// routes lists all routes.
var routes []*route

var operationsRoute = &route{method: post, path: "/operations", mediaType: jsonLines,
	summary: "Run many requests concurrently, and stream each result as a line of JSON."}

func init() {
	operationsRoute.serve = runOperations
	for _, v := range verb.All() {
		routes = append(routes, compositeRoutes[v]...)
		if v.Route != verb.NoRoute {
			routes = append(routes, passThrough(v))
		}
	}
	routes = append(routes, operationsRoute, &route{method: get, path: "/openapi.json", serve: describe,
		summary: "Get this OpenAPI description.", public: true, example: object{}})
	for _, r := range routes {
		r.name = r.String()
		forHolders := slices.Contains(r.headers, tokenHeader) || r == operationsRoute
		r.priority = admit.PriorityOf(admit.Traits{Verb: r.verb, Urgent: forHolders})
		r.pattern = strings.Split(r.path[1:], "/")
		if len(r.pattern) > maxSegments {
			panic("gateway: route " + r.name + " exceeds maxSegments")
		}
	}
}

// compositeRoutes are the hand-written routes, which do not map to exactly one verb. The key only
// determines the order: each group precedes the route of that verb.
var compositeRoutes = map[*verb.Spec][]*route{
	verb.LockTake: {
		{method: post, path: "/locks/{name}", serve: acquireHold,
			summary: "Acquire a lock, optionally waiting for it.",
			verb:    verb.LockTake, in: new(coorddv1.LockTakeRequest), paramFields: lockFields,
			extra: lockFlags, headers: []string{keyHeader, pollHeader}, long: true, example: new(held)},
		{method: put, path: "/locks/{name}", serve: renewHold,
			summary: "Renew a lock.",
			headers: []string{tokenHeader}, example: &renewed{RenewOffset: "0s"}},
		{method: remove, path: "/locks/{name}", serve: releaseHold,
			summary: "Release a lock, or cancel the POST with the same Idempotency-Key and parameters.",
			in:      new(coorddv1.LockTakeRequest), paramFields: lockFields, extra: lockFlags,
			headers: []string{tokenHeader, keyHeader, releaseHeader}, example: object{"name": "", "state": ""}},
	},
	verb.LockChanges: {
		{method: get, path: "/locks/{name}/events", serve: lockEvents,
			summary: "Stream the events of a lock or election.",
			headers: []string{lastEventHeader}, long: true, mediaType: "text/event-stream",
			extra: streamParams},
		{method: get, path: "/events", serve: allEvents,
			summary: "Stream the events of all locks and elections with a name prefix.",
			verb:    verb.LockChanges, in: new(coorddv1.LockChangesRequest),
			paramFields: []string{"prefix", "cluster"}, headers: []string{lastEventHeader}, long: true,
			mediaType: "text/event-stream"},
	},
	verb.LockOnce: {
		{method: post, path: "/jobs/{name}", serve: beginJob,
			summary: "Acquire the lock for a job, unless the job with that key is done.",
			verb:    verb.LockTake, in: new(coorddv1.LockTakeRequest), paramFields: jobFields,
			extra: jobParams, headers: []string{keyHeader, pollHeader}, long: true, example: jobBegun},
		{method: put, path: "/jobs/{name}", serve: renewHold,
			summary: "Renew a job's lock.",
			headers: []string{tokenHeader}, example: &renewed{RenewOffset: "0s"}},
		{method: post, path: "/jobs/{name}/done", serve: finishJob,
			summary: "Mark a job as done, and release its lock.",
			in:      new(coorddv1.LockDoneRequest), paramFields: []string{"key", "keep"},
			headers: []string{tokenHeader, releaseHeader}, example: jobDone},
		{method: post, path: "/jobs/{name}/fail", serve: failJob,
			summary: "Record why a job failed, and release its lock.",
			in:      new(coorddv1.LockFailRequest), paramFields: []string{"exit_code", "reason"},
			headers: []string{tokenHeader, releaseHeader}, example: object{"name": "", "state": ""}},
		{method: remove, path: "/jobs/{name}", serve: abandonJob,
			summary: "Release a failed job's lock, or cancel the POST with the same Idempotency-Key and parameters.",
			in:      new(coorddv1.LockTakeRequest), paramFields: jobFields, extra: jobParams,
			headers: []string{tokenHeader, keyHeader, releaseHeader}, example: object{"name": "", "state": ""}},
	},
	verb.ElectionObserve: {
		{method: post, path: "/elections/{name}", serve: acquireHold,
			summary: "Campaign for leadership.",
			verb:    verb.LockTake, in: new(coorddv1.LockTakeRequest), paramFields: campaignFields,
			extra: waitFlags, headers: []string{keyHeader, pollHeader}, long: true, example: new(held)},
		{method: put, path: "/elections/{name}", serve: renewHold,
			summary: "Renew leadership, and optionally proclaim a new value.",
			in:      new(coorddv1.ElectionProclaimRequest), paramFields: []string{"value"},
			headers: []string{tokenHeader}, example: &renewed{RenewOffset: "0s"}},
		{method: remove, path: "/elections/{name}", serve: releaseHold,
			summary: "Resign, or cancel the campaign with the same Idempotency-Key and parameters.",
			in:      new(coorddv1.LockTakeRequest), paramFields: campaignFields, extra: waitFlags,
			headers: []string{tokenHeader, keyHeader, releaseHeader}, example: object{"name": "", "state": ""}},
		{method: get, path: "/elections", serve: elections,
			summary: "List elections.",
			verb:    verb.LockList, in: new(coorddv1.LockListRequest),
			paramFields: []string{"prefix", "contains", "page_size", "page_token", "order", "cluster"},
			out:         new(coorddv1.LockListReply), renamed: paged},
		{method: get, path: "/elections/{name}/events", serve: lockEvents,
			summary: "Stream the events of an election.",
			headers: []string{lastEventHeader}, long: true, mediaType: "text/event-stream",
			extra: streamParams},
	},
	verb.IDInspect: {
		{method: post, path: "/ids", serve: generateIDs,
			summary: "Generate IDs.",
			verb:    verb.IDNext, in: new(coorddv1.IdNextRequest), paramFields: []string{"count", "format"},
			extra: map[string]kind{"seq": {}, "pool": {}}, headers: []string{keyHeader},
			example: &idsResponse{IDs: []string{""}}},
	},
	verb.SessionResume: {
		{method: get, path: "/sessions/{session}/events", serve: sessionEvents,
			summary: "Stream a session's events: locks granted, locks lost and queued requests that ended.",
			long:    true, mediaType: "text/event-stream", headers: []string{lastEventHeader},
			extra: streamParams},
	},
	verb.NamespaceTotals: {namespacesRoute},
	verb.MemberList: {
		{method: get, path: "/status", serve: clusterStatus,
			summary: "Show the status of all nodes, like coordd status.",
			example: object{
				"cluster":  new(coorddv1.ClusterInfo),
				"nodes":    []any{new(coorddv1.NodeStatus)},
				"active":   []any{""},
				"proposed": []string(nil),
				"learners": []string(nil),
				"upgrade":  new(coorddv1.UpgradeStatus),
				"health":   healthExample,
			}},
		{method: get, path: "/health", serve: health, public: true,
			summary: "Show whether this node has a leader, and whether it has users or tokens.",
			example: object{"state": "", "leader_contact": "", "login": false}},
		{method: get, path: "/activity", serve: activity,
			summary: "Show the lock rate and commit latency over the last few minutes.",
			out:     new(coorddv1.Activity)},
		{method: get, path: "/nodes/{name}/status", serve: operate(nodeStatus),
			summary: "Show the status of one node.",
			in:      new(coorddv1.StatusRequest), paramFields: noParams, out: new(coorddv1.NodeStatus)},
	},
	verb.MemberAdd: {
		{method: get, path: memberEventsPath, serve: memberEvents,
			summary: "Stream changes of leader, membership and readiness.",
			long:    true, mediaType: "text/event-stream", extra: streamParams},
	},
	verb.SnapshotSave: {
		{method: get, path: "/snapshot", serve: saveSnapshot,
			summary: "Download a current snapshot for coordd snapshot restore.",
			verb:    verb.SnapshotSave, in: new(coorddv1.SnapshotSaveRequest), paramFields: []string{"format"},
			long: true, mediaType: "application/octet-stream"},
	},
}
