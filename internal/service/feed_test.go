package service_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// feedOf describes the events after a cursor, one per element.
func feedOf(u *user, after string) (events []string) {
	for _, e := range u.OK(base+"namespace.feed", `{"after":"`+after+`"}`).List("events") {
		events = append(events, fmt.Sprintf("%s %s %s x%s %q", e.Str("kind"), e.Str("name"), e.Str("owner"), e.Str("count"), e.Str("reason")))
	}
	return events
}

func TestFeedReportsExpiriesAndForcedReleases(t *testing.T) {
	t.Parallel()
	u := alone(t)
	first := u.OK(base+"namespace.feed", `{}`)
	if es := first.List("events"); len(es) != 1 || es[0].Str("kind") != "LEADER" || es[0].Str("name") != u.member.Node.Status().Name {
		t.Fatalf("a new cluster's feed: %v", first)
	}
	_, crashed := u.Open(`{"owner":"crashed","ttl":"10s"}`)
	_, slow := u.Open(`{"owner":"slow","ttl":"60s"}`)
	u.Open(`{"owner":"idle","ttl":"10s"}`)
	for seq := range 39 {
		var names []string
		for i := range 256 {
			names = append(names, fmt.Sprintf(`"l%d-%d"`, seq, i))
		}
		u.OK(base+"lock.acquire-all", fmt.Sprintf(`{%s,"seq":%d,"names":[%s]}`, crashed, seq+1, strings.Join(names, ",")))
	}
	u.OK(base+"lock.acquire.limited", `{`+slow+`,"seq":1,"max_hold":"20s"}`)
	force := `{"fence":"` + u.OK(base+"lock.acquire.stuck", `{`+slow+`,"seq":2}`).Str("fence") + `","reason":"ticket 7"}`
	u.OK(base+"lock.release.fine", `{`+slow+`,"seq":4,"fence":`+u.OK(base+"lock.acquire.fine", `{`+slow+`,"seq":3}`).Str("fence")+`}`)
	for range 2 {
		u.OK("coord.admin.v1.lock.force-release.default.stuck", force)
	}
	u.skip(30 * time.Second)
	u.Session() // an entry processes the deadlines

	want := []string{`FORCED stuck slow x0 "ticket 7"`, `EXPIRED l0-0 crashed x9984 "session expired"`, `EXPIRED limited slow x1 "max_hold"`}
	if got := feedOf(u.user, first.Str("cursor")); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	at, err := time.Parse(time.RFC3339Nano, u.OK(base+"stale.namespace.feed", `{"limit":1}`).List("events")[0].Str("time"))
	if err != nil || at.Before(u.began.Add(30*time.Second)) || at.After(u.wall()) {
		t.Errorf("time of the expiry: %v, %v; now is %v", at, err, u.wall())
	}
	u.Fails(base+"namespace.feed", `{"after":"x"}`, "BAD_REQUEST")
}

// lock.take cannot deadlock, because its new session holds no lock.
func TestFeedReportsEachDeadlockOnce(t *testing.T) {
	t.Parallel()
	u := alone(t)
	cursor := u.OK(base+"namespace.feed", `{}`).Str("cursor")
	_, ann := u.Open(`{"owner":"ann"}`)
	_, bob := u.Open(`{"owner":"bob"}`)
	a := u.OK(base+"lock.acquire.a", `{`+ann+`,"seq":1}`).Str("fence")
	b := u.OK(base+"lock.acquire.b", `{`+bob+`,"seq":1}`).Str("fence")
	u.OK(base+"lock.acquire.b", `{`+ann+`,"seq":2,"holding":[`+a+`]}`)
	var rejected object
	for range 2 {
		rejected = u.Fails(base+"lock.acquire.a", `{`+bob+`,"seq":2,"ack":2,"holding":[`+b+`]}`, "DEADLOCK")
		u.Fails(base+"lock.acquire-all", `{`+bob+`,"seq":3,"ack":2,"names":["a","c"],"holding":[`+b+`]}`, "DEADLOCK")
		u.Fails(base+"election.campaign.a", `{`+bob+`,"seq":4,"ack":2,"value":"djE=","holding":[`+b+`]}`, "DEADLOCK")
		u.OK(base+"batch", `{`+bob+`,"ack":2,"commands":[{"verb":"lock.acquire","name":"a","seq":5,"body":{"holding":[`+b+`]}}]}`)
	}
	if got, want := feedOf(u.user, cursor), slices.Repeat([]string{`DEADLOCK a bob x0 ""`}, 4); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	cycle := fmt.Sprint(u.OK(base+"namespace.feed", `{"limit":1}`).List("events")[0]["cycle"])
	if !strings.Contains(cycle, `ann holds "a" with fencing token`) || !strings.Contains(fmt.Sprint(rejected), cycle) {
		t.Errorf("the feed has the cycle %s, and the error was %v", cycle, rejected)
	}
}
