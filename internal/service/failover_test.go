//go:build integration

package service_test

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"testing"
)

// After the leader stops, retries get the same responses from the new leader.
func TestLeaderFailoverKeepsResponses(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t)
	_, s := u.Session()
	first := u.OK(base+"lock.acquire.demo", `{`+s+`,"seq":1,"ack":1}`)
	u.OK(base+"id.create.n", `{`+s+`,"seq":2,"ack":1}`)
	ids := u.OK(base+"id.alloc.n", `{`+s+`,"seq":3,"ack":1,"count":4}`)

	c.stopLeader(old)
	again := u.OK(base+"lock.acquire.demo", `{`+s+`,"seq":1,"ack":1}`)
	if again.Str("fence") != first.Str("fence") {
		t.Errorf("retried acquire: got fence %s, want %s", again.Str("fence"), first.Str("fence"))
	}
	if same := u.OK(base+"id.alloc.n", `{`+s+`,"seq":3,"ack":1,"count":4}`); same.Str("lo") != ids.Str("lo") {
		t.Errorf("retried alloc: got %v, want %v", same, ids)
	}
	if next := u.OK(base+"id.alloc.n", `{`+s+`,"seq":4,"ack":1}`); next.Str("lo") != "5" {
		t.Errorf("the next alloc got %v", next)
	}
	if c.leader() == old {
		t.Error("a stopped member leads")
	}
}

// A waiter that was granted the lock as the leader failed gets the event from the next leader.
func TestLockGrantSurvivesFailover(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t)
	_, holder := u.Session()
	waiter, w := u.Session()
	events := u.Events(waiter)
	c.awaitInterest(events.Subject)
	fence := u.OK(base+"lock.acquire.demo", `{`+holder+`,"seq":1}`).Str("fence")
	u.OK(base+"lock.acquire.demo", `{`+w+`,"seq":1}`)
	u.OK(base+"lock.release.demo", `{`+holder+`,"seq":2,"fence":`+fence+`}`)
	c.stopLeader(old)
	c.leader()
	// Both leaders publish the event, with the same number and fencing token.
	for i := range 2 {
		msg := u.Message(events)
		if got := u.Parse(msg); got.Str("kind") != "GRANTED" || got.Str("event_seq") != "1" {
			t.Errorf("event %d: %v", i, got)
		}
	}
}

// A watcher on another member's server receives transitions, including those that the new leader
// resends.
func TestWatchAcrossRoutesAndLeaders(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t)
	_, s := u.Session()
	watch := u.Subscribe(base + "watch.demo")
	c.awaitInterest(base + "watch.demo")
	u.OK(base+"lock.acquire.demo", `{`+s+`,"seq":1}`)
	first := u.Next(watch)
	first.Is(t, "kind=GRANTED", "number=1")
	c.stopLeader(old)
	c.leader()
	u.Next(watch).Is(t, "kind=GRANTED", "number=1", "index="+first.Str("index"))
}

// pages reads lock.changes from a position to the end.
func pages(u *user, index uint64, ordinal, size int, prefix string) (all []object, complete bool) {
	u.T.Helper()
	for complete = true; ; {
		o := u.OK(base+"lock.changes", fmt.Sprintf(`{"prefix":%q,"after_index":%d,"after_ordinal":%d,"page_size":%d}`, prefix, index, ordinal, size))
		all = append(all, o.List("changes")...)
		complete = complete && o["complete"] == true
		if o["more"] != true {
			return all, complete
		}
		last := all[len(all)-1]
		index, ordinal = last.Num(u.T, "index"), int(last["ordinal"].(float64))
	}
}

// A stream can resume from any position without gaps or duplicates, with any page size and across a
// failover.
func TestChangesResumeAfterStreamBreak(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t)
	_, s := u.Session()
	_, other := u.Session()
	watch := u.Subscribe(base + "watch.>")
	c.awaitInterest(base + "watch.a")
	begin := u.OK(base+"lock.get.a", `{}`).Num(t, "index")
	// One entry each: two grants; a waiter; a release and the resulting grant.
	u.OK(base+"lock.acquire-all", `{`+s+`,"seq":1,"names":["a","b"]}`)
	u.OK(base+"lock.acquire.a", `{`+other+`,"seq":1}`)
	fence := u.OK(base+"lock.get.a", `{}`).Object("lock").List("holders")[0].Str("fence")
	u.OK(base+"lock.release.a", `{`+s+`,"seq":2,"fence":`+fence+`}`)
	// A new leader publishes recent changes again, so they can arrive twice and out of order.
	byPlace := func(a, b object) int {
		return cmp.Or(cmp.Compare(a.Num(t, "index"), b.Num(t, "index")), cmp.Compare(a["ordinal"].(float64), b["ordinal"].(float64)))
	}
	var seen []object
	for len(seen) < 5 {
		change := u.Next(watch)
		i, found := slices.BinarySearchFunc(seen, change, byPlace)
		if !found {
			seen = slices.Insert(seen, i, change)
		}
		if (found || i != len(seen)-1) && c.leaderships.Load() == 1 {
			t.Errorf("the only leader published a change twice or out of order: %v", change)
		}
	}
	from := func(where string) {
		t.Helper()
		for i := range len(seen) + 1 {
			index, ordinal := begin, 0
			if i > 0 {
				index, ordinal = seen[i-1].Num(t, "index"), int(seen[i-1]["ordinal"].(float64))
			}
			for size := 1; size < 4; size++ {
				if got, complete := pages(u, index, ordinal, size, ""); !complete || !slices.EqualFunc(got, seen[i:], func(a, b object) bool { return reflect.DeepEqual(a, b) }) {
					t.Fatalf("%s, behind %d of them: %v, complete %t, want %v", where, i, got, complete, seen[i:])
				}
			}
		}
	}
	from("at the leader")
	c.stopLeader(old)
	c.leader()
	from("at the next one")
	if got, _ := pages(u, begin, 0, 9, "b"); len(got) != 1 || got[0].Str("name") != "b" {
		t.Errorf("of b: %v", got)
	}
}

// Each node generates a different secret for the same request; the session keeps the first.
func TestTakeRetryAtAnotherNode(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t)
	const wish = `"ttl":"60s","wait":"0s","nonce":"bm9uY2U=","remember":"300s"`
	first := u.OK(base+"lock.take.demo", `{`+wish+`,"secret":"MDEyMzQ1Njc4OWFiY2RlZg==","sealed":"Zmlyc3Q="}`)
	first.Is(t, "state=GRANTED", "secret=")
	if !u.Retried {
		first.Is(t, "repeated=false")
	}

	c.stopLeader(old)
	u = c.user(c.leader())
	const second = `{` + wish + `,"secret":"c2Vjb25kIHNlY3JldCBvZiAyMA==","sealed":"c2Vjb25k"}`
	again := u.OK(base+"lock.take.demo", second)
	again.Is(t, "state=GRANTED", "repeated=true", "ended=false", "sealed=Zmlyc3Q=", "safe_for=<nil>", "secret=", "fence="+first.Str("fence"), "session="+first.Str("session"))
	u.Fails(base+"lock.take.other", second, "REQUEST_REUSED")

	closed := u.Must(base+"session.close", []byte(`{"session":"`+first.Str("session")+`","secret":"MDEyMzQ1Njc4OWFiY2RlZg=="}`))
	if !u.Retried {
		u.Parse(closed).Is(t, "released=1")
	}
	u.OK(base+"lock.take.demo", second).Is(t, "state=GRANTED", "repeated=true", "ended=true", "sealed=Zmlyc3Q=", "fence="+first.Str("fence"))
	u.OK(base+"lock.get.demo", `{}`).Object("lock").Is(t, "state=FREE")
}

// A retried session request gets the same IDs, even from the next leader.
func TestIDTextsAreStableAcrossRetries(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t)
	_, s := u.Session()
	request := func(seq int, name, format string) string {
		return fmt.Sprint(u.Texts(name, fmt.Sprintf(`{%s,"seq":%d,"ack":1,"count":3,"format":%q}`, s, seq, format)))
	}
	uuids, v7s := request(1, "s", "uuid"), request(2, "uuid7", "uuid7")
	if again := request(2, "uuid7", "uuid7"); again != v7s {
		t.Errorf("retry: got %s, want %s", again, v7s)
	}
	c.stopLeader(old)
	if again := request(1, "s", "uuid"); again != uuids {
		t.Errorf("retry: got %s, want %s", again, uuids)
	}
	if again := request(2, "uuid7", "uuid7"); again != v7s {
		t.Errorf("retry: got %s, want %s", again, v7s)
	}
	u.Fails(base+"id.next.s", `{`+s+`,"seq":1,"ack":1,"count":4}`, "REQUEST_REUSED")
	if next := request(3, "s", "uuid"); next == uuids {
		t.Errorf("another request gets the same: %s", next)
	}
}

// Leases survive a failover, and the next leader returns the same response to a retry.
func TestWorkersAcrossLeaders(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t)
	_, s := u.Session()
	first := u.OK(base+"worker.acquire.eu", `{`+s+`,"seq":1,"ack":1}`)
	stamp := u.OK(base+"ts.window", `{"count":100}`)
	c.stopLeader(old)
	if again := u.OK(base+"worker.acquire.eu", `{`+s+`,"seq":1,"ack":1}`); fmt.Sprint(again) != fmt.Sprint(first) {
		t.Errorf("retry: got %v, want %v", again, first)
	}
	if second := u.OK(base+"worker.acquire.eu", `{`+s+`,"seq":2,"ack":1}`); second["worker"] != 1.0 || second.Str("lease") == first.Str("lease") {
		t.Errorf("%v", second)
	}
	if next := u.OK(base+"ts.window", `{}`); next.Num(t, "lo") < stamp.Num(t, "lo")+100 {
		t.Errorf("a timestamp of the next leader is %v, after %v", next, stamp)
	}
}

func TestFeedSurvivesFailover(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t)
	_, s := u.Session()
	fence := u.OK(base+"lock.acquire.demo", `{`+s+`,"seq":1}`).Str("fence")
	u.OK("coord.admin.v1.lock.force-release.default.demo", `{"fence":"`+fence+`"}`)
	before := u.OK(base+"namespace.feed", `{}`)
	forced := func(o object) []object {
		return slices.DeleteFunc(o.List("events"), func(e object) bool { return e.Str("kind") != "FORCED" })
	}

	c.stopLeader(old)
	u.Session()
	if after := u.OK(base+"namespace.feed", `{}`); len(forced(after)) != 1 || !reflect.DeepEqual(forced(after), forced(before)) {
		t.Errorf("before the failover: %v\nafter: %v", before, after)
	}
	news := u.OK(base+"namespace.feed", `{"after":"`+before.Str("cursor")+`"}`)
	es := news.List("events")
	if len(es) == 0 || news["missed"] != false || es[len(es)-1].Str("name") == "" || es[len(es)-1].Str("name") == old.Node.Status().Name {
		t.Errorf("events since the failover: %v", news)
	}
}
