package service_test

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Follows a user of the nats tool: open, acquire, get and release, in JSON.
func TestJSONRoundTrip(t *testing.T) {
	t.Parallel()
	u := alone(t)
	id, s := u.Session()

	got := u.OK(base+"lock.acquire.demo", `{`+s+`,"seq":1}`)
	if got.Str("state") != "GRANTED" || got.Num(t, "fence") == 0 {
		t.Fatalf("acquire: %v", got)
	}
	fence := got.Str("fence")
	lock := u.OK(base+"lock.get.demo", `{}`).Object("lock")
	holders := lock.List("holders")
	if lock["state"] != "HELD" || len(holders) != 1 || holders[0]["fence"] != fence || holders[0]["owner"] != "tester" {
		t.Errorf("get: %v", lock)
	}
	list := u.OK(base+"lock.list", `{"prefix":"de"}`)
	if locks := list.List("locks"); len(locks) != 1 || list.Str("next_page_token") != "" {
		t.Errorf("list: %v", list)
	}
	keepalive := u.OK(base+"session.keepalive", `{`+s+`,"ack":2}`)
	if holds := keepalive.List("holds"); len(holds) != 1 || keepalive.Num(t, "deadline") <= keepalive.Num(t, "now") || !strings.HasSuffix(keepalive.Str("safe_for"), "s") {
		t.Errorf("keepalive: %v", keepalive)
	}
	u.Fails(base+"lock.release.demo", `{`+s+`,"seq":2,"fence":999}`, "NOT_HELD")
	u.OK(base+"lock.release.demo", `{`+s+`,"seq":3,"fence":`+fence+`}`).Is(t, "state=RELEASED")
	u.OK(base+"lock.release.demo", `{`+s+`,"seq":3,"fence":`+fence+`}`).Is(t, "state=RELEASED") // retried release
	u.OK(base+"lock.get.demo", `{}`).Object("lock").Is(t, "state=FREE")                         // after release
	if got := u.OK(base+"session.close", `{`+s+`}`); got.Num(t, "released") != 0 {
		t.Errorf("close: %v", got)
	}
	u.Fails(base+"session.keepalive", `{`+s+`}`, "SESSION_EXPIRED")
	u.Fails(base+"session.keepalive", fmt.Sprintf(`{"session":%d}`, id+1000), "SESSION_UNKNOWN")
}

func TestSequences(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Session()
	u.Fails(base+"id.alloc.orders", `{"count":3}`, "SEQ_NOT_FOUND")
	u.Fails(base+"id.get.orders", `{}`, "SEQ_NOT_FOUND")
	made := u.OK(base+"id.create.orders", `{`+s+`,"seq":1,"max":"10","start":"1"}`).Object("sequence")
	made.Is(t, "next=1", "max=10", "order=CACHED") // create
	u.Fails(base+"id.create.orders", `{`+s+`,"seq":2,"max":"11"}`, "SEQ_CONFLICT")
	first := u.OK(base+"id.alloc.orders", `{`+s+`,"seq":3,"count":3}`)
	if first.Str("lo") != "1" || first.Str("count") != "3" || first["domain"].(float64) == 0 {
		t.Errorf("alloc: %v", first)
	}
	u.OK(base+"id.alloc.orders", `{`+s+`,"seq":3,"count":3}`).Is(t, "lo=1")
	u.OK(base+"id.alloc.orders", `{"count":2}`).Is(t, "lo=4") // without a session
	u.Fails(base+"id.advance.orders", `{`+s+`,"seq":4,"to":"2"}`, "SEQ_BACKWARD")
	u.OK(base+"id.advance.orders", `{`+s+`,"seq":5,"to":"10"}`).Object("sequence").Is(t, "next=10")
	u.OK(base+"id.alloc.orders", `{`+s+`,"seq":6}`)
	u.Fails(base+"id.alloc.orders", `{`+s+`,"seq":7}`, "SEQ_EXHAUSTED")
	if l := u.OK(base+"id.list", `{}`).List("sequences"); len(l) != 1 {
		t.Errorf("list: %v", l)
	}
	u.OK(base+"id.delete.orders", `{`+s+`,"seq":8}`)
	u.Fails(base+"id.get.orders", `{}`, "SEQ_NOT_FOUND")
}

// A waiter is granted the lock in the entry that frees it, and gets the event in its own encoding.
func TestLockGrantEvent(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, holder := u.Session()
	waiter, w := u.Session()
	events := u.Events(waiter)
	fence := u.OK(base+"lock.acquire.demo", `{`+holder+`,"seq":1}`).Str("fence")

	msg := nats.NewMsg(base + "lock.acquire.demo")
	msg.Data = []byte(`{` + w + `,"seq":1}`)
	msg.Header["traceparent"] = []string{"00-aa-bb-01"}
	response, err := u.Conn.RequestMsg(msg, testenv.Timeout)
	testenv.Must(t, err)
	if got := u.Parse(response); got.Str("state") != "QUEUED" || got.Str("position") != "1" || response.Header.Get("traceparent") != "00-aa-bb-01" {
		t.Fatalf("waiter: %v %v", got, response.Header)
	}
	u.Fails(base+"lock.acquire.demo", `{`+w+`,"seq":2,"wait":"0s"}`, "LOCKED")
	u.OK(base+"lock.release.demo", `{`+holder+`,"seq":2,"fence":`+fence+`}`)

	e := u.Message(events)
	got := u.Parse(e)
	if got.Str("kind") != "GRANTED" || got.Str("ticket") != "1" || got.Str("name") != "demo" || got.Num(t, "fence") == 0 || got.Str("event_seq") != "1" {
		t.Errorf("event: %v", got)
	}
	if e.Header.Get("traceparent") != "00-aa-bb-01" {
		t.Errorf("the event lost its trace: %v", e.Header)
	}
	// Resending the acquire returns the ticket's current state.
	u.OK(base+"lock.acquire.demo", `{`+w+`,"seq":1}`).Is(t, "state=GRANTED", "fence="+got.Str("fence"))
}

func TestProtobufRoundTrip(t *testing.T) {
	t.Parallel()
	u := alone(t)
	var opened [2]coorddv1.SessionOpenReply
	for i := range opened {
		open := &coorddv1.SessionOpenRequest{Ttl: durationpb.New(15 * time.Second), Owner: "pb", Secret: secret, Nonce: []byte{byte(i)}}
		for range 2 { // the retry returns the same session
			u.Responded(base+"session.open", open, &opened[i])
		}
		if len(opened[i].Secret) != 0 || opened[i].Cluster == "" || opened[i].Domain == 0 || opened[i].SafeFor.AsDuration() < 12*time.Second {
			t.Errorf("open: %v", &opened[i])
		}
	}
	if opened[0].Session == opened[1].Session {
		t.Fatal("one session for two nonces")
	}
	events := u.Events(opened[1].Session)
	var a, b coorddv1.LockAcquireReply
	req := &coorddv1.LockAcquireRequest{Session: opened[0].Session, Secret: secret, Seq: 1, Cluster: opened[0].Cluster}
	u.Responded(base+"lock.acquire.demo", req, &a)
	req.Session = opened[1].Session
	if e := u.Protobuf(base+"lock.acquire.demo", req, &b); e != nil || b.State != coorddv1.LockAcquireReply_QUEUED {
		t.Fatal(e, &b)
	}
	req.Seq, req.Wait = 2, durationpb.New(0)
	if e := u.Protobuf(base+"lock.acquire.demo", req, &b); e.GetCode() != "LOCKED" || e.GetDetails().GetHolder() != "pb" || e.GetDetails().GetFence() != a.Fence || !strings.Contains(e.Message, `lock "demo" is held by "pb"`) {
		t.Errorf("try: %v", e)
	}
	var released coorddv1.LockReleaseReply
	u.Responded(base+"lock.release.demo", &coorddv1.LockReleaseRequest{Session: opened[0].Session, Secret: secret, Seq: 2, Fence: a.Fence}, &released)
	msg := u.Message(events)
	var ev coorddv1.Event
	if err := proto.Unmarshal(msg.Data, &ev); err != nil || ev.Kind != coorddv1.Event_GRANTED || ev.Fence <= a.Fence {
		t.Errorf("event %q: %v %v", msg.Data, &ev, err)
	}
	wrong := &coorddv1.LockAcquireRequest{Session: opened[0].Session, Secret: []byte("another secret!!"), Seq: 3}
	if e := u.Protobuf(base+"lock.acquire.demo", wrong, &a); e.GetCode() != "DENIED" {
		t.Errorf("wrong secret: %v", e)
	}
	wrong.Cluster = "feed"
	if e := u.Protobuf(base+"lock.acquire.demo", wrong, &a); e.GetCode() != "WRONG_CLUSTER" {
		t.Errorf("wrong cluster: %v", e)
	}
}

func TestBatch(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Session()
	batch := `{` + s + `,"ack":1,"commands":[
		{"seq":1,"verb":"lock.acquire","name":"a b","body":{"wait":"0s"}},
		{"seq":2,"verb":"lock.release","name":"a b","body":{"fence":"77"}},
		{"seq":3,"verb":"id.create","name":"s","body":{}},
		{"seq":4,"verb":"id.alloc","name":"s","body":{"count":"5"}},
		{"seq":5,"verb":"worker.borrow","name":"e"},
		{"verb":"lock.get","name":"a b"}]}`
	var before []object
	for range 2 { // the retry executes nothing
		got := u.OK(base+"batch", batch)
		results := got.List("results")
		if len(results) != 6 {
			t.Fatalf("%v", got)
		}
		if results[0].Str("state") != "GRANTED" || results[1].Code() != "NOT_HELD" || results[3].Str("lo") != "1" ||
			results[4].Code() != "BAD_REQUEST" || results[5].Object("lock")["state"] != "HELD" {
			t.Fatalf("%v", results)
		}
		if before != nil && before[0]["fence"] != results[0]["fence"] {
			t.Errorf("the retry got a different fence: %v, %v", before[0], results[0])
		}
		before = results
	}
	u.Fails(base+"batch", `{`+s+`,"atomic":true,"commands":[{"seq":6,"verb":"lock.get","name":"a"}]}`, "BAD_REQUEST")

	// Repeat the test in protobuf.
	opened := u.ProtobufSession()
	var reply coorddv1.BatchReply
	u.Responded(base+"batch", &coorddv1.BatchRequest{Session: opened.Session, Secret: secret, Commands: []*coorddv1.BatchCommand{
		{Seq: 1, Verb: "lock.acquire", Name: "p", Raw: raw(&coorddv1.LockAcquireRequest{})},
		{Seq: 2, Verb: "lock.acquire", Name: "a b", Raw: raw(&coorddv1.LockAcquireRequest{Wait: durationpb.New(0)})},
	}}, &reply)
	var got coorddv1.LockAcquireReply
	if len(reply.Results) != 2 || proto.Unmarshal(reply.Results[0].Raw, &got) != nil || got.State != coorddv1.LockAcquireReply_GRANTED || reply.Results[1].Error.GetCode() != "LOCKED" {
		t.Errorf("%v", &reply)
	}
}

// batchOf sends one command per seq, and returns each result's error code or else its field "lo".
func batchOf(u *single, envelope, command string, seqs ...int) (outcomes []string) {
	u.T.Helper()
	var commands []string
	for _, seq := range seqs {
		commands = append(commands, fmt.Sprintf(`{"seq":%d,%s}`, seq, command))
	}
	for _, r := range u.OK(base+"batch", `{`+envelope+`,"commands":[`+strings.Join(commands, ",")+`]}`).List("results") {
		outcomes = append(outcomes, cmp.Or(r.Code(), r.Str("lo")))
	}
	return outcomes
}

// The retry of a batch returns the results from its ack on, and executes no command again.
func TestBatchRetry(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Session()
	u.OK(base+"id.create.s", `{`+s+`,"seq":1}`)
	for _, step := range []struct {
		name, ack string
		seqs      []int
		want      []string
	}{
		{"first attempt with ack", `,"ack":2`, []int{2, 4, 3}, []string{"1", "2", "3"}},
		{"retry with ack", `,"ack":2`, []int{2, 4, 3}, []string{"1", "2", "3"}},
		{"first attempt without ack", "", []int{5, 6}, []string{"4", "5"}},
		{"retry without ack", "", []int{5, 6}, []string{"REQUEST_STALE", "5"}},
	} {
		got := batchOf(u, s+step.ack, `"verb":"id.alloc","name":"s","body":{"count":1}`, step.seqs...)
		if !slices.Equal(got, step.want) {
			t.Errorf("%s: the seqs %v returned %v, want %v", step.name, step.seqs, got, step.want)
		}
	}
}

// A batch without ack needs no room in the window, which is four requests in a cleanup session.
func TestBatchWithoutAckExceedsWindow(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Open(`{"ttl":"120s","metadata":{"coordd.cleanup":"true"}}`)
	got := batchOf(u, s, `"verb":"id.delete","name":"missing"`, 1, 2, 3, 4, 5, 6)
	if want := slices.Repeat([]string{"SEQ_NOT_FOUND"}, 6); !slices.Equal(got, want) {
		t.Errorf("a batch of six deletions returned %v, want %v", got, want)
	}
}

func TestLockForceRelease(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Session()
	fence := u.OK(base+"lock.acquire.demo", `{`+s+`,"seq":1}`).Str("fence")
	const force = "coord.admin.v1.lock.force-release.default.demo"
	u.Fails(force, `{"fence":"12345"}`, "NOT_HELD")
	u.OK(force, `{"fence":"`+fence+`","reason":"stuck"}`).Is(t, "state=DELAYED")
	if l := u.OK(base+"lock.get.demo", `{}`).Object("lock"); l["state"] != "DELAYED" || l["delayed_for"] == nil {
		t.Errorf("%v", l)
	}
	u.OK(force, `{"fence":"`+fence+`","now":true}`).Is(t, "state=RELEASED")
}

// A cancel that overtakes its acquire prevents the grant, and a queued acquire can be cancelled.
func TestLockCancel(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, a := u.Session()
	_, b := u.Session()
	u.OK(base+"lock.cancel.demo", `{`+a+`,"seq":2,"ack":1,"ticket":"1"}`).Is(t, "state=CANCELLED")
	u.OK(base+"lock.acquire.demo", `{`+a+`,"seq":1,"ack":1}`).Is(t, "state=CANCELLED")
	fence := u.OK(base+"lock.acquire.demo", `{`+a+`,"seq":3,"ack":1}`).Str("fence")
	u.OK(base+"lock.cancel.demo", `{`+a+`,"seq":4,"ack":1,"ticket":"3"}`).Is(t, "state=ALREADY_GRANTED", "fence="+fence)
	u.OK(base+"lock.acquire.demo", `{`+b+`,"seq":1,"ack":1}`)
	u.OK(base+"lock.cancel.demo", `{`+b+`,"seq":2,"ack":1,"ticket":"1"}`).Is(t, "state=CANCELLED")
	u.OK(base+"lock.acquire.demo", `{`+b+`,"seq":1,"ack":1}`).Is(t, "state=CANCELLED")
}

// A resumed session gets new fencing tokens, and the old process is rejected.
func TestSessionResume(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Session()
	fence := u.OK(base+"lock.acquire.demo", `{`+s+`,"seq":1}`).Num(t, "fence")
	got := u.OK(base+"session.resume", `{`+s+`,"nonce":"YWJj"}`)
	hold := got.List("holds")[0]
	if got.Str("generation") != "1" || hold.Num(t, "fence") <= fence || got.Str("highest_seq") != "1" {
		t.Errorf("%v", got)
	}
	u.OK(base+"session.resume", `{`+s+`,"nonce":"YWJj"}`).Is(t, "generation=1") // retry
	u.Fails(base+"session.keepalive", `{`+s+`}`, "SESSION_EXPIRED")
	u.OK(base+"session.keepalive", `{`+s+`,"generation":1}`)
}

// Each invalid request is rejected immediately with the right code and has no side effects.
func TestRequestValidationOverNATS(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Session()
	name := func(n string) string { return "~" + base64.RawURLEncoding.EncodeToString([]byte(n)) }
	for _, tc := range []struct{ subject, body, code string }{
		{"lock.acquire.~", `{` + s + `,"seq":1}`, "BAD_NAME"},
		{"lock.acquire", `{` + s + `,"seq":1}`, "BAD_NAME"},
		{"lock.acquire." + strings.Repeat("x", 513), `{` + s + `,"seq":1}`, "BAD_NAME"},
		{"lock.acquire." + name("a\tb"), `{` + s + `,"seq":1}`, "BAD_NAME"},
		{"lock.acquire." + name("plain"), `{` + s + `,"seq":1}`, "BAD_NAME"},
		{"lock.acquire.a.b", `{` + s + `,"seq":1}`, "BAD_NAME"},
		{"lock.acquire.a~b", `{` + s + `,"seq":1}`, "BAD_NAME"},
		{"session.open", `{"ttl":"0.1s"}`, "BAD_REQUEST"},
		{"session.open", `{"ttl":"90000s"}`, "BAD_REQUEST"},
		{"session.open", `{"tll":"15s"}`, "BAD_REQUEST"},
		{"session.open", `{"ttl":"15s"`, "BAD_REQUEST"},
		{"lock.acquire.a", `{"session":"4711","seq":1}`, "SESSION_UNKNOWN"},
		{"lock.acquire.a", `{` + strings.Replace(s, `"secret":"`, `"secret":"AAAA`, 1) + `,"seq":1}`, "DENIED"},
		{"lock.acquire.a", `{` + s + `}`, "BAD_REQUEST"},
		{"lock.acquire.a", `{` + s + `,"seq":1,"mode":"SHARED","limit":3}`, "BAD_REQUEST"},
		{"lock.acquire.a", `{` + s + `,"seq":1,"cluster":"other"}`, "WRONG_CLUSTER"},
		{"lock.release.a", `{` + s + `,"seq":2,"ack":1,"fence":"5"}`, "NOT_HELD"},
		{"batch", `{` + s + `,"commands":[]}`, "BAD_REQUEST"},
		{"session.open", `{"owner":"` + strings.Repeat("x", 256<<10) + `"}`, "TOO_LARGE"},
	} {
		u.Fails(base+tc.subject, tc.body, tc.code)
	}
	u.Fails("coord.v1.a/b.session.open", `{}`, "BAD_NAME")
	// A body that is neither JSON nor protobuf gets a protobuf response.
	var reply coorddv1.SessionOpenReply
	msg := u.Must(base+"session.open", []byte("hello"))
	var e coorddv1.ErrorReply
	if err := proto.Unmarshal(msg.Data, &e); err != nil || e.Error.GetCode() != "BAD_REQUEST" {
		t.Errorf("%q: %v %v", msg.Data, &e, err)
	}
	if e := u.Protobuf(base+"session.open", &coorddv1.SessionOpenRequest{Ttl: durationpb.New(time.Millisecond)}, &reply); e.GetCode() != "BAD_REQUEST" {
		t.Errorf("%v", e)
	}
	// Seq 1 never reached the log, so it is still usable. Once used, it cannot be reused for
	// another command.
	u.OK(base+"lock.acquire.a", `{`+s+`,"seq":1,"ack":1}`)
	u.Fails(base+"lock.acquire.b", `{`+s+`,"seq":1,"ack":1}`, "REQUEST_REUSED")
	u.Fails(base+"lock.acquire.b", `{`+s+`,"seq":2000,"ack":1}`, "WINDOW_FULL")
	u.OK(base+"lock.acquire.b", `{`+s+`,"seq":5,"ack":5}`)
	u.Fails(base+"lock.acquire.c", `{`+s+`,"seq":3,"ack":3}`, "REQUEST_STALE")
	u.Fails(base+"lock.acquire.c", `{`+s+`,"seq":6,"not_after":"1"}`, "DEADLINE_EXCEEDED")
	// Unknown verbs have no subscriber.
	if _, err := u.Conn.Request(base+"worker.borrow.x", []byte("{}"), testenv.Timeout); err == nil {
		t.Error("got a response to an unknown verb")
	}
}

func TestLockWaitTimesOutWhenIdle(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, holder := u.Session()
	waiter, w := u.Session()
	events := u.Events(waiter)
	u.OK(base+"lock.acquire.demo", `{`+holder+`,"seq":1}`)
	wait := `{` + w + `,"seq":1,"wait":"0.300s"}`
	u.OK(base+"lock.acquire.demo", wait)
	u.advance(290 * time.Millisecond)
	u.OK(base+"lock.acquire.demo", wait).Is(t, "state=QUEUED") // the wait does not end early
	u.advance(10 * time.Millisecond)
	// The cluster is idle, so the leader's tick times out the wait.
	u.Next(events).Is(t, "kind=TIMED_OUT", "ticket=1")
}

func TestSessionExpiresWhenIdle(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Open(`{"ttl":"1s"}`)
	_, waiter := u.Session()
	u.OK(base+"lock.acquire.demo", `{`+s+`,"seq":1}`)
	u.OK(base+"lock.acquire.demo", `{`+waiter+`,"seq":1}`)
	testenv.Eventually(t, "the lock to pass on", func() bool {
		u.skip(time.Second)
		return u.OK(base+"lock.acquire.demo", `{`+waiter+`,"seq":1}`).Str("state") == "GRANTED"
	})
	u.Fails(base+"session.keepalive", `{`+s+`}`, "SESSION_EXPIRED")
}

func TestJobOverNATS(t *testing.T) {
	t.Parallel()
	u := alone(t)
	var s string
	for _, key := range []string{"a", "b"} {
		got := u.OK(base+"lock.take.nightly", `{"ttl":"600s","owner":"me","metadata":{"once":"`+key+`"}}`)
		s = `"session":"` + got.Str("session") + `","secret":"` + got.Str("secret") + `"`
		job := `"key":"` + key + `","fence":` + got.Str("fence")
		u.OK(base+"lock.once.nightly", `{`+job+`}`).Object("running").Is(t, "owner=me")
		u.OK(base+"lock.done.nightly", `{`+s+`,"seq":2,`+job+`}`).Is(t, "fence="+got.Str("fence"))
		u.OK(base+"lock.once.nightly", `{`+job+`}`).Object("mark").Is(t, "owner=me", "key="+key)
	}
	first := u.OK(base+"lock.marks", `{"page_size":1}`)
	first.List("marks")[0].Is(t, "key=a")
	u.OK(base+"lock.marks", `{"page_token":"`+first.Str("next_page_token")+`"}`).List("marks")[0].Is(t, "key=b")
	u.Fails(base+"lock.once.nightly", `{"key":"c","fence":1}`, "NOT_HELD")
	for _, body := range []string{`{}`, `{"key":"k","per":"60s"}`, `{"per":"0s"}`, `{"per":"60s","keep":"59s"}`, `{"per":"1.5s"}`, `{"key":"k","keep":"0s"}`, `{"key":"` + strings.Repeat("k", 513) + `"}`} {
		u.Fails(base+"lock.once.nightly", body, "BAD_REQUEST")
	}
	u.Fails(base+"lock.unmark.nightly", `{`+s+`,"seq":3}`, "BAD_REQUEST")
	u.Fails(base+"lock.unmark.nightly", `{`+s+`,"seq":3,"key":"a","all":true}`, "BAD_REQUEST")
	u.OK(base+"lock.unmark.nightly", `{`+s+`,"seq":3,"all":true}`).Is(t, "deleted=2")
}

func TestTakeCreatesSessionAndLock(t *testing.T) {
	t.Parallel()
	u := alone(t)
	got := u.OK(base+"lock.take.demo", `{"ttl":"30s","owner":"me","metadata":{"job":"1"}}`)
	got.Is(t, "state=GRANTED", "repeated=false", "ended=false", "ttl=30s")
	if got.Str("secret") == "" || !strings.HasSuffix(got.Str("safe_for"), "s") || got.Num(t, "deadline") <= got.Num(t, "now") {
		t.Errorf("%v", got)
	}
	s := `"session":"` + got.Str("session") + `","secret":"` + got.Str("secret") + `"`
	u.Fails(base+"lock.take.demo", `{"wait":"0s"}`, "LOCKED")
	if all := u.OK(base+"session.list", `{}`).List("sessions"); len(all) != 1 || all[0].Str("owner") != "me" {
		t.Errorf("a rejected take left a session: %v", all)
	}
	msg := nats.NewMsg(base + "lock.take.demo")
	msg.Data, msg.Header["traceparent"] = []byte(`{"owner":"waiter"}`), []string{"00-aa-bb-01"}
	response, err := u.Conn.RequestMsg(msg, testenv.Timeout)
	testenv.Must(t, err)
	waiter := u.Parse(response)
	waiter.Is(t, "state=QUEUED", "position=1")
	events := u.Events(waiter.Num(t, "session"))
	u.OK(base+"lock.release.demo", `{`+s+`,"seq":2,"fence":`+got.Str("fence")+`}`)
	e := u.Message(events)
	if u.Parse(e).Is(t, "kind=GRANTED", "ticket=1", "name=demo"); e.Header.Get("traceparent") != "00-aa-bb-01" {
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
		u.Fails(base+"lock.take.demo", body, code)
	}
	u.Fails(base+"lock.take.~", `{}`, "BAD_NAME")
}

func TestChangesFromInvalidPosition(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Session()
	u.OK(base+"lock.acquire.a", `{`+s+`,"seq":1}`)
	// A new cluster's history is complete; a future position is not.
	o := u.OK(base+"lock.changes", `{}`)
	o.Is(t, "complete=true", "more=false")
	if len(o.List("changes")) != 1 {
		t.Errorf("%v", o)
	}
	u.OK(base+"lock.changes", `{"after_index":1000000}`).Is(t, "complete=false", "changes=[]")
	u.Fails(base+"lock.changes", `{"after_ordinal":1}`, "BAD_REQUEST")
	u.OK(base+"batch", `{`+s+`,"commands":[{"verb":"lock.changes"}]}`).List("results")[0].Is(t, "complete=true")
}

func long(n int) string { return strings.Repeat("a", n) }
