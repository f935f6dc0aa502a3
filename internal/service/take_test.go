package service

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/machine"
)

func TestATakeIsASessionWithItsLock(t *testing.T) {
	t.Parallel()
	u := alone(t)
	got := u.ok(base+"lock.take.demo", `{"ttl":"30s","owner":"me","metadata":{"job":"1"}}`)
	got.is(t, "state=GRANTED", "repeated=false", "ended=false", "ttl=30s")
	if got.str("secret") == "" || !strings.HasSuffix(got.str("safe_for"), "s") || got.num(t, "deadline") <= got.num(t, "now") {
		t.Errorf("%v", got)
	}
	s := `"session":"` + got.str("session") + `","secret":"` + got.str("secret") + `"`
	u.fails(base+"lock.take.demo", `{"wait":"0s"}`, "LOCKED")
	if all := u.ok(base+"session.list", `{}`).list("sessions"); len(all) != 1 || all[0].str("owner") != "me" {
		t.Errorf("who was refused has a session: %v", all)
	}
	msg := nats.NewMsg(base + "lock.take.demo")
	msg.Data, msg.Header["traceparent"] = []byte(`{"owner":"waiter"}`), []string{"00-aa-bb-01"}
	answer, err := u.nc.RequestMsg(msg, patience)
	check(t, err)
	waiter := u.parse(answer)
	waiter.is(t, "state=QUEUED", "position=1")
	events := u.events(waiter.num(t, "session"))
	u.ok(base+"lock.release.demo", `{`+s+`,"seq":2,"fence":`+got.str("fence")+`}`)
	e := u.message(events)
	if u.parse(e).is(t, "kind=GRANTED", "ticket=1", "name=demo"); e.Header.Get("traceparent") != "00-aa-bb-01" {
		t.Errorf("the event lost its trace: %v", e.Header)
	}

	for body, code := range map[string]string{
		`{"secret":"c2hvcnQ="}`:                   "BAD_REQUEST",
		`{"remember":"1s"}`:                       "BAD_REQUEST",
		`{"nonce":"bg==","remember":"601s"}`:      "BAD_REQUEST",
		`{"ttl":"1ms"}`:                           "BAD_REQUEST",
		`{"owner":"a\u0007"}`:                     "BAD_REQUEST",
		`{"wait":"-1s"}`:                          "BAD_REQUEST",
		`{"mode":"SEMAPHORE"}`:                    "BAD_REQUEST",
		`{"session":"1"}`:                         "BAD_REQUEST",
		`{"cluster":"feed"}`:                      "WRONG_CLUSTER",
		`{"not_after":"1"}`:                       "DEADLINE_EXCEEDED",
		`{"mode":"SEMAPHORE","limit":"2"}`:        "LIMIT_MISMATCH",
		`{"metadata":{"":"no key"}}`:              "BAD_REQUEST",
		`{"sealed":"` + long(200) + `"}`:          "BAD_REQUEST",
		`{"value":"` + long(8000) + `"}`:          "TOO_LARGE",
		`{"nonce":"` + long(100) + `"}`:           "BAD_REQUEST",
		`{"secret":"` + long(100) + `"}`:          "BAD_REQUEST",
		`{"owner":"` + long(300) + `"}`:           "BAD_REQUEST",
		`{"metadata":{"a":"` + long(5000) + `"}}`: "BAD_REQUEST",
	} {
		u.fails(base+"lock.take.demo", body, code)
	}
	u.fails(base+"lock.take.~", `{}`, "BAD_NAME")
}

func long(n int) string { return strings.Repeat("a", n) }

// Each node has a secret of its own for the same wish of a user: the first one is the session's.
func TestATakeIsRepeatedAtAnotherNode(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t)
	const wish = `"ttl":"60s","wait":"0s","nonce":"bm9uY2U=","remember":"300s"`
	first := u.ok(base+"lock.take.demo", `{`+wish+`,"secret":"MDEyMzQ1Njc4OWFiY2RlZg==","sealed":"Zmlyc3Q="}`)
	first.is(t, "state=GRANTED", "repeated=false", "secret=")

	old.stop(t)
	u = c.user(c.leader())
	const second = `{` + wish + `,"secret":"c2Vjb25kIHNlY3JldCBvZiAyMA==","sealed":"c2Vjb25k"}`
	again := u.ok(base+"lock.take.demo", second)
	again.is(t, "state=GRANTED", "repeated=true", "ended=false", "sealed=Zmlyc3Q=", "safe_for=<nil>", "secret=", "fence="+first.str("fence"), "session="+first.str("session"))
	u.fails(base+"lock.take.other", second, "REQUEST_REUSED")

	u.ok(base+"session.close", `{"session":"`+first.str("session")+`","secret":"MDEyMzQ1Njc4OWFiY2RlZg=="}`).is(t, "released=1")
	u.ok(base+"lock.take.demo", second).is(t, "state=GRANTED", "repeated=true", "ended=true", "sealed=Zmlyc3Q=", "fence="+first.str("fence"))
	u.ok(base+"lock.get.demo", `{}`).object("lock").is(t, "state=FREE")
}

// How to speak to a session is remembered as long as it lives, and not because somebody asks what became of it.
func TestTheFormatOfASessionThatIsOverIsForgotten(t *testing.T) {
	t.Parallel()
	m := machine.New()
	var f formats
	f.reset()
	ask := func(index uint64, c machine.Command) {
		t.Helper()
		data, err := machine.EncodeCommands([]machine.Command{c})
		check(t, err)
		r := m.Apply(machine.Entry{Index: index, Command: true, Data: data})
		if r.Err != nil || r.Replies[0].Code != machine.OK {
			t.Fatal(r.Err, r.Replies)
		}
		f.learn(&call{cmds: []machine.Command{c}, replies: r.Replies})
	}
	take := machine.Command{Kind: machine.KindLockTake, Namespace: "n", Name: "x", Secret: machine.SecretHash{1},
		Take: &machine.Take{TTL: machine.MinTTL, Nonce: []byte("n"), Remember: 1, Acquire: machine.Acquire{Mode: machine.Exclusive}}}
	ask(1, take)
	if len(f.protobuf) != 1 {
		t.Error("its format is not known")
	}
	ask(2, machine.Command{Kind: machine.KindSessionClose, Namespace: "n", Session: 1, Secret: take.Secret})
	ask(3, take)
	if len(f.protobuf) != 0 {
		t.Errorf("%d sessions are remembered, and there is none", len(f.protobuf))
	}
}

func TestATakeWaitsForTheEndOfARollingUpgrade(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.node.version.Store(4)
	if o := b.ask("lock.take.x", `{}`); o.code() != "BUSY" || !strings.Contains(o.object("error").str("message"), "until all members of the cluster are upgraded") {
		t.Errorf("%v", o)
	}
}
