//go:build e2e

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// longFloodCallers is the number of concurrent waits or streams.
	longFloodCallers = 2000
	// changers is the number of callers that cause events for the streams.
	changers = 32
	// overLongLimit exceeds the waits and streams that a node admits.
	overLongLimit = 7000
)

// forRoutes returns a copy of an entry for each route.
func forRoutes(e floodEntry, routes ...string) (all []floodEntry) {
	for _, e.route = range routes {
		all = append(all, e)
	}
	return all
}

// stepRoute is like step, for routes.
func (c *floodCaller) stepRoute(route, name string, body fields, header ...string) floodResponse {
	return c.sendHTTP(route, name, body, header, route == c.run.entry.route)
}

// holdRound acquires a lock with an idempotency key, and ends the hold through the route end. If the
// entry's route renews, the round repeats the renewal instead.
func holdRound(path string, request, renewal fields, end string, result fields) func(*floodCaller) {
	return func(c *floodCaller) {
		name := longName(fmt.Sprint(c.run.entry.name(), c.run.solo), c.id)
		hold := c.once(func() fields {
			key := rand.Text()
			held := c.stepRoute("POST "+path, name, request.with(fields{"ttl": "60s", "owner": longOwner}),
				"Idempotency-Key", key)
			return fields{"header": []string{"Coordd-Token", held.text("token"), "Idempotency-Release", key}}
		})
		header := hold["header"].([]string)
		if c.run.entry.route == "PUT "+path {
			c.hitRoute(name, renewal, header[:2]...)
			return
		}
		c.stepRoute(end, name, result, header...)
		c.kept = nil
		if end == "POST /jobs/{name}/done" {
			c.call(verb.LockUnmark, name, fields{"all": true})
		}
	}
}

// waitRound queues all callers for one lock, which each releases when it is granted.
func waitRound(path string, request fields) func(*floodCaller) {
	return func(c *floodCaller) {
		name := longName(c.run.entry.name(), 0)
		held := c.hitRoute(name, request.with(fields{"ttl": "60s", "wait": "1h", "owner": longOwner}))
		c.callRoute("DELETE "+path, name, nil, "Coordd-Token", held.text("token"))
	}
}

// streamRound divides the callers. A few cause changes, a few reconnect to replay all events since
// their first, and the others read their streams.
func streamRound(open func(c *floodCaller) (name string, body fields), change func(*floodCaller)) func(*floodCaller) {
	const replayers = 64
	return func(c *floodCaller) {
		if !c.run.solo && c.id < changers {
			c.ownSession()
			c.awaitFlood()
			change(c)
			return
		}
		name, body := open(c)
		position := c.once(func() fields { return fields{"first": ""} })
		c.stream(name, body, position["first"].(string), func(id string) bool {
			if position["first"] == "" {
				position["first"] = id
			}
			return c.id >= changers+replayers
		})
	}
}

func streamEntries() []floodEntry {
	watched := longName("watched/", 0)
	ofLock := func(*floodCaller) (string, fields) { return watched, nil }
	withPrefix := func(prefix string) func(*floodCaller) (string, fields) {
		return func(*floodCaller) (string, fields) { return "", fields{"prefix": prefix} }
	}
	share := func(c *floodCaller) {
		c.call(verb.LockRelease, watched, fenceOf(c.call(verb.LockAcquire, watched, fields{"mode": "SHARED"})))
	}
	proclaim := func(c *floodCaller) {
		if c.id > 0 { // only the leader can proclaim
			c.call(verb.ElectionCampaign, watched, fields{"value": longValue})
			c.call(verb.LockCancel, watched, fields{"ticket": c.session.seq})
			return
		}
		if granted := c.call(verb.ElectionCampaign, watched,
			fields{"value": longValue}); granted.text("state") == "GRANTED" {
			for {
				c.call(verb.ElectionProclaim, watched, fenceOf(granted).with(fields{"value": longValue}))
			}
		}
		c.closeSession()
	}
	// Each wait that times out is an event of the watched session.
	ofSession := func(c *floodCaller) (string, fields) { return "", fields{"session": c.state().watched.id} }
	timeOut := func(c *floodCaller) {
		if c.id > 0 {
			share(c)
			return
		}
		c.session = c.state().watched
		c.callAll(64, 64, func(i int) fields {
			return batchCommand(verb.LockAcquire, longName("held/", i), fields{"wait": "0.001s"})
		})
	}
	replay := func(c *floodCaller) {
		oldest := c.once(func() fields {
			changes := c.call(verb.LockChanges, "", fields{"after_index": 1, "page_size": 1}).get("changes")
			return fields{"id": floodResponse(bytes.Trim(changes, "[]")).text("index") + ".0"}
		})
		events := 0
		c.stream("", nil, oldest["id"].(string), func(string) bool {
			events++
			return c.round > 0 && events < maxPage
		})
	}
	stream := func(route, label string, callers int, round func(*floodCaller)) floodEntry {
		return floodEntry{route: route, label: label, fixture: holdsFixture, callers: callers, round: round}
	}
	return []floodEntry{
		stream("GET /locks/{name}/events", "", longFloodCallers, streamRound(ofLock, share)),
		stream("GET /elections/{name}/events", "", longFloodCallers, streamRound(ofLock, proclaim)),
		stream("GET /events", "matching", longFloodCallers, streamRound(withPrefix("watched/"), share)),
		stream("GET /events", "unrelated", longFloodCallers, streamRound(withPrefix("unrelated/"), share)),
		stream("GET /events", "replay", httpFloodCallers, replay),
		stream("GET /events", "limit", overLongLimit, streamRound(withPrefix("unrelated/"), share)),
		stream("GET /sessions/{session}/events", "", longFloodCallers, streamRound(ofSession, timeOut)),
	}
}

// routeEntries are the routes that do not pass one verb through.
func routeEntries() []floodEntry {
	const lock, election, job = "/locks/{name}", "/elections/{name}", "/jobs/{name}"
	constant := func(f *floodFixture, label, name string, body fields, routes ...string) []floodEntry {
		return forRoutes(floodEntry{fixture: f, label: label, round: func(c *floodCaller) { c.hitRoute(name, body) }},
			routes...)
	}
	// A hold over HTTP outlasts its caller, so these entries use the fixture that is fastest to rebuild.
	holds := func(round func(*floodCaller), routes ...string) []floodEntry {
		return forRoutes(floodEntry{fixture: emptyFixture, round: round}, routes...)
	}
	waits := func(path, label string, request fields) []floodEntry {
		e := floodEntry{fixture: emptyFixture, label: label, callers: longFloodCallers, heavy: true,
			round: waitRound(path, request)}
		return forRoutes(e, "POST "+path)
	}
	shared := func(f *floodFixture, label, method, path, want string) []floodEntry {
		operations := slices.Repeat([]fields{{"method": method, "path": path}}, 1024)
		entries := constant(f, label, "", fields{"operations": operations}, "POST /operations")
		entries[0].want = want
		return entries
	}
	large := fields{"metadata": fullMetadata}
	value := fields{"value": longValue}
	keyed := fields{"key": longName("", 0)}
	scheduled := fields{"cron": floodCron, "timezone": floodZone, "by_time": true}
	failure := fields{"reason": padded(128, "", 0), "exit_code": 1}
	return slices.Concat(
		holds(holdRound(lock, large, nil, "DELETE "+lock, nil), "POST "+lock, "PUT "+lock, "DELETE "+lock),
		holds(holdRound(election, large.with(value), value, "DELETE "+election, nil),
			"POST "+election, "PUT "+election, "DELETE "+election),
		holds(holdRound(job, scheduled, nil, "DELETE "+job, nil), "POST "+job, "PUT "+job, "DELETE "+job),
		holds(holdRound(job, keyed, nil, "POST "+job+"/done", keyed), "POST "+job+"/done"),
		holds(holdRound(job, keyed, nil, "POST "+job+"/fail", failure), "POST "+job+"/fail"),
		waits(lock, "waits", nil),
		waits(lock, "large-waits", large),
		waits(lock, "small-body-waits", fields{"metadata": metadataOf(700, "v")}),
		waits(election, "few-keys-waits", value.with(fields{"metadata": metadataOf(32, strings.Repeat("v", 125))})),
		waits(election, "waits", value),
		waits(election, "large-waits", large.with(value)),
		waits(job, "waits", scheduled),
		streamEntries(),
		forRoutes(floodEntry{fixture: emptyFixture, label: "small", want: coorddv1.CodeBadRequest,
			round: func(c *floodCaller) { c.hitRoute("", fields{"operations": make([]int, 1024)}) }}, "POST /operations"),
		shared(holdsFixture, "reads", "GET", "/locks/shared", ""),
		shared(emptyFixture, "invalid", "POST", "/unknown", coorddv1.CodeNotFound),
		shared(emptyFixture, "renewals", "PUT", "/locks/shared", coorddv1.CodeBadRequest),
		shared(holdsFixture, "listings", "GET", "/locks?limit=10", ""),
		shared(emptyFixture, "waits", "POST", "/locks/shared?ttl=1s&wait=100ms", coorddv1.CodeWaitTimeout),

		constant(holdsFixture, "", "", fullSearch, "GET /elections"),
		constant(idsFixture, "uuid7", "", fields{"count": 1000, "format": "uuid7"}, "POST /ids"),
		constant(emptyFixture, "snowflake", "", fields{"count": 1000, "format": "snowflake"}, "POST /ids"),
		constant(jobsFixture, "", "", fields{"health": true, "limit": maxPage}, "GET /namespaces"),
		constant(holdsFixture, "", "", nil, "GET /openapi.json", "GET /health"),
		forRoutes(floodEntry{fixture: holdsFixture, want: coorddv1.CodeDenied,
			round: func(c *floodCaller) { c.hitRoute("n1", nil) }},
			"GET /snapshot", "GET /members/events", "GET /status", "GET /activity", "GET /nodes/{name}/status"),
	)
}
