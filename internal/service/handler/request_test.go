package handler

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/idgen"
)

// fakeNode is a Node with the default settings.
type fakeNode struct{}

func (fakeNode) Settings() Settings {
	return Settings{DefaultTTL: 15 * time.Second, BatchCommands: verb.MaxBatchCommands}
}
func (fakeNode) ClusterID() string                   { return "" }
func (fakeNode) Now(stateTime int64) int64           { return stateTime }
func (fakeNode) WallClock() (time.Time, idgen.Clock) { return time.Now(), idgen.Clock{} }
func (fakeNode) Supports(machine.Kind) bool          { return true }
func (fakeNode) MaxResponseBytes() int               { return 1 << 20 }

func (fakeNode) ShardGroups(v machine.Reader, ns string, now int64) []machine.ShardGroupInfo {
	return v.ShardGroups(ns, now)
}

// checkError checks that an error has a known code and is safe in a header.
func checkError(t *testing.T, e *coorddv1.Error) {
	t.Helper()
	if _, ok := coorddv1.LookupCode(e.Code); !ok || e.Message == "" || strings.ContainsAny(e.Message, "\r\n\x00") || !utf8.ValidString(e.Message) {
		t.Fatalf("malformed error %v", e)
	}
}

const env = `"session":"7","secret":"MDEyMzQ1Njc4OWFiY2RlZg==","seq":3`

// asCommand decodes a body into its command.
func asCommand(verbName, body string) (machine.Command, *coorddv1.Error) {
	r := &Request{Verb: verb.Lookup(verbName), Namespace: "default", Name: "x"}
	if bad := r.Decode(fakeNode{}, []byte(body)); bad != nil {
		return machine.Command{}, bad
	}
	return r.Commands[0], nil
}

func TestBodyValidation(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 5000)
	for _, tc := range []struct{ verb, body, says string }{
		{"session.open", `{"ttl":"0.5s"}`, "invalid ttl 500ms: must be between 1s and 24h0m0s"},
		{"session.open", `{"ttl":"86401s"}`, "must be between 1s and 24h0m0s"},
		{"session.open", `{"ttl":"-1s"}`, "must be between 1s and 24h0m0s"},
		{"session.open", `{"ttl":"315576000000s"}`, "ttl is out of range"},
		{"session.open", `{"ttl":"abc"}`, `"15s"`},
		{"session.open", `{"ttl":15}`, "JSON body"},
		{"session.open", `{"ttl":"15s","colour":"red"}`, `unknown field "colour"`},
		{"session.open", `{"ttl":"15s"`, "JSON body"},
		{"session.open", `{"ttl":"15s"} x`, "JSON body"},
		{"session.open", `{"ttl":"15s","ttl":"16s"}`, "JSON body"},
		{"session.open", "hello", "neither"},
		{"session.open", "[1,2]", "neither"},
		{"session.open", `{"secret":"c2hvcnQ="}`, "secret length 5: must be between 16 and 64"},
		{"session.open", `{"nonce":"YWJj"}`, "nonce requires a client-supplied secret"},
		{"session.open", `{"owner":"a\nb"}`, "owner contains the control character U+000A"},
		{"session.open", `{"owner":"` + long + `"}`, "owner too large: 5000 bytes"},
		{"session.open", `{"metadata":{"k":"` + long + `"}}`, "metadata too large: 5001 bytes (limit 4096)"},
		{"session.open", `{"metadata":{"":"v"}}`, "empty key"},
		{"session.keepalive", `{}`, "session is required"},
		{"session.keepalive", `{"session":"-1"}`, "JSON body"},
		{"session.keepalive", `{"session":"99999999999999999999"}`, "JSON body"},
		{"session.keepalive", `{"session":1,"seq":1}`, `unknown field "seq"`},
		{"lock.acquire", `{"seq":1}`, "session is required"},
		{"lock.acquire", `{"session":1}`, "seq is required"},
		{"lock.acquire", `{` + env + `,"mode":"NONSENSE"}`, "JSON body"},
		{"lock.acquire", `{` + env + `,"mode":4}`, "unknown mode 4"},
		{"lock.acquire", `{` + env + `,"mode":-1}`, "unknown mode -1"},
		{"lock.acquire", `{` + env + `,"mode":"SEMAPHORE"}`, "invalid limit 0: must be between 1 and 2147483647"},
		{"lock.acquire", `{` + env + `,"mode":"SEMAPHORE","limit":"2147483648"}`, "invalid limit 2147483648: must be between"},
		{"lock.acquire", `{` + env + `,"mode":"SEMAPHORE","limit":5,"count":6}`, "count 6 exceeds the semaphore's limit of 5"},
		{"lock.acquire", `{` + env + `,"mode":"SEMAPHORE","limit":5,"reentrant":true}`, "a semaphore is not reentrant"},
		{"lock.acquire", `{` + env + `,"count":2}`, "count 2 requires mode SEMAPHORE, got EXCLUSIVE"},
		{"lock.acquire", `{` + env + `,"mode":"SHARED","count":2}`, "requires mode SEMAPHORE, got SHARED"},
		{"lock.acquire", `{` + env + `,"limit":1}`, "limit requires mode SEMAPHORE, got EXCLUSIVE"},
		{"lock.acquire", `{` + env + `,"delay":"-1s"}`, "invalid delay -1s: must be between"},
		{"lock.acquire", `{` + env + `,"delay":"86401s"}`, "invalid delay 24h0m1s: must be between 0s (none) and 24h0m0s"},
		{"lock.acquire", `{` + env + `,"max_hold":"-1s"}`, "invalid max_hold -1s: must be between"},
		{"lock.acquire", `{` + env + `,"max_hold":"0.000001s"}`, "invalid max_hold 1µs: must be between 1ms and"},
		{"lock.acquire", `{` + env + `,"holding":[` + strings.TrimSuffix(strings.Repeat("1,", 65), ",") + `]}`, "too many fences in holding: 65 (limit 64)"},
		{"lock.acquire-all", `{` + env + `}`, "names must not be empty"},
		{"lock.acquire-all", `{` + env + `,"names":["a","b","a"]}`, `duplicate lock "a" in names`},
		{"lock.acquire-all", `{` + env + `,"names":[` + strings.TrimSuffix(strings.Repeat(`"a",`, 257), ",") + `]}`, "too many locks in names: 257 (limit 256)"},
		{"lock.acquire-all", `{` + env + `,"names":["a"],"wait":"-1s"}`, "invalid wait -1s: must be between"},
		{"lock.acquire-all", `{` + env + `,"names":["a"],"metadata":{"k":"` + long + `"}}`, "metadata too large"},
		{"lock.acquire-all", `{"seq":1,"names":["a"]}`, "session is required"},
		{"lock.hand-over", `{` + env + `,"to":4}`, "fence is required"},
		{"lock.hand-over", `{` + env + `,"fence":4}`, "to is required"},
		{"election.campaign", `{` + env + `,"metadata":{"k":"` + long + `"}}`, "metadata too large: 5001 bytes (limit 4096)"},
		{"election.campaign", `{` + env + `,"value":7}`, "JSON body"},
		{"election.campaign", `{` + env + `,"mode":"SHARED"}`, `unknown field "mode"`},
		{"election.proclaim", `{` + env + `,"value":"YQ=="}`, "fence is required"},
		{"election.resign", `{` + env + `}`, "fence is required"},
		{"barrier.wait", `{` + env + `}`, "invalid parties 0: must be between 1 and 10000"},
		{"barrier.wait", `{` + env + `,"parties":10001}`, "parties 10001"},
		{"barrier.wait", `{` + env + `,"parties":2,"wait":"-1s"}`, "wait -1s"},
		{"latch.set", `{` + env + `,"count":"9223372036854775808"}`, "invalid count 9223372036854775808: must be between"},
		{"latch.set", `{` + env + `,"count":-1}`, "JSON body"},
		{"latch.count-down", `{` + env + `,"n":"18446744073709551615"}`, "invalid n 18446744073709551615: must be between"},
		{"latch.wait", `{` + env + `,"wait":"-1s"}`, "wait -1s"},
		{"latch.wait", `{"session":1}`, "seq is required"},
		{"lock.acquire", `{` + env + `,"wait":"-1s"}`, "invalid wait -1s: must be between"},
		{"lock.acquire", `{` + env + `,"wait":"315360000001s"}`, "wait is out of range"},
		{"lock.acquire", `{` + env + `,"metadata":{"k":"` + long + `"}}`, "metadata too large"},
		{"lock.cancel", `{` + env + `}`, "ticket is required"},
		{"lock.release", `{` + env + `}`, "fence is required"},
		{"lock.force-release", `{"reason":"x"}`, "fence is required"},
		{"lock.force-release", `{"fence":1,"reason":"a\tb"}`, "control character"},
		{"id.create", `{` + env + `,"step":0}`, "step must not be 0"},
		{"id.create", `{` + env + `,"max_range":0}`, "max_range 0"},
		{"id.create", `{` + env + `,"order":"SLOW"}`, "JSON body"},
		{"id.create", `{"seq":1,"min":1}`, "session is required"},
		{"id.alloc", `{"count":-1}`, "invalid count -1: must not be negative"},
		{"id.alloc", `{"count":0}`, "invalid count 0"},
		{"id.alloc", `{"count":"0","min_count":0}`, "invalid count 0"},
		{"id.next", `{"count":0}`, "invalid count 0"},
		{"id.alloc", `{"count":5,"min_count":6}`, "min_count 6"},
		{"id.alloc", `{"seq":5}`, "seq requires a session"},
		{"id.alloc", `{"purpose":"OTHER"}`, "JSON body"},
		{"id.alloc", `{"purpose":4}`, "unknown purpose 4"},
		{"id.alloc", `{"purpose":"UUID7"}`, `the name must be uuid7, got "x"`},
		{"id.create", `{` + env + `,"dense":true,"cycle":true}`, "(dense) sequence cannot cycle"},
		{"id.create", `{` + env + `,"dense":true,"order":"CACHED"}`, "(dense) sequence cannot be CACHED"},
		{"id.reserve", `{}`, "session is required"},
		{"id.reserve", `{` + env + `,"count":2}`, `unknown field "count"`},
		{"id.confirm", `{` + env + `,"number":3}`, "fence is required"},
		{"id.confirm", `{"session":1,"fence":3}`, "seq is required"},
		{"worker.acquire", `{}`, "session is required"},
		{"worker.acquire", `{` + env + `,"window":"0.999s"}`, "invalid window 999ms: must be between 1s and 1m0s"},
		{"worker.acquire", `{` + env + `,"window":"0s"}`, "invalid window 0s: must be between"},
		{"worker.acquire", `{` + env + `,"window":"60.001s"}`, "invalid window 1m0.001s: must be between"},
		{"worker.acquire", `{` + env + `,"window":10}`, "JSON body"},
		{"worker.acquire", `{` + env + `,"workers":1025}`, "invalid workers 1025: must be between 1 and 1024"},
		{"worker.acquire", `{` + env + `,"workers":-1}`, "JSON body"},
		{"worker.extend", `{` + env + `,"worker":3}`, "lease is required"},
		{"worker.extend", `{` + env + `,"worker":1024,"lease":1}`, "invalid worker 1024: must be between 0 and 1023"},
		{"worker.release", `{` + env + `,"worker":3}`, "lease is required"},
		{"worker.accept-clock", `{}`, "clock is required"},
		{"worker.accept-clock", `{"clock":"yesterday"}`, `invalid clock "yesterday": must be an RFC 3339 time such as 2006-01-02T15:04:05Z`},
		{"worker.accept-clock", `{"clock":"2300-01-01T00:00:00Z"}`, "must be an RFC 3339 time"},
		{"worker.accept-clock", `{"clock":"1969-01-01T00:00:00Z"}`, "must be an RFC 3339 time"},
		{"worker.confirm", `{"floor":"1767225600000"}`, "old_cluster_stopped is required"},
		{"worker.confirm", `{"old_cluster_stopped":true}`, "invalid floor 0: must be a time"},
		{"worker.confirm", `{"old_cluster_stopped":true,"floor":"-1"}`, "invalid floor -1: must be a time"},
		{"id.next", `{"format":"ulid"}`, `invalid format "ulid": must be one of uuid, uuid7, int, base32, base62, reversed`},
		{"id.next", `{"format":"snowflake"}`, "lease a worker ID with worker.acquire"},
		{"id.next", `{"format":"int53"}`, "lease a worker ID with worker.acquire"},
		{"id.next", `{"format":"uuid7"}`, `the name must be uuid7, got "x"`},
		{"id.next", `{"count":-1}`, "JSON body"},
		{"id.next", `{"count":1.5}`, "JSON body"},
		{"id.next", `{"seq":5}`, "seq requires a session"},
	} {
		body, want := tc.body, tc.says
		_, bad := asCommand(tc.verb, body)
		if bad == nil || bad.Code != "BAD_REQUEST" || !strings.Contains(bad.Message, want) {
			t.Errorf("%s %.60q: %v, want BAD_REQUEST with %q", tc.verb, body, bad, want)
			continue
		}
		checkError(t, bad)
	}
}

// An oversized value gets TOO_LARGE, and an invalid name in a list gets BAD_NAME.
func TestBodyValidationOfValuesAndNames(t *testing.T) {
	t.Parallel()
	large := base64.StdEncoding.EncodeToString(make([]byte, 4097))
	for _, tc := range []struct{ verb, body, code, says string }{
		{"election.campaign", `{` + env + `,"value":"` + large + `"}`, "TOO_LARGE", "value too large: 4097 bytes (limit 4096)"},
		{"election.proclaim", `{` + env + `,"fence":1,"value":"` + large + `"}`, "TOO_LARGE", "value too large: 4097 bytes"},
		{"id.next", `{"count":1001}`, "COUNT_TOO_LARGE", "too many IDs for one response: 1001 (limit 1000)"},
		{"lock.acquire-all", `{` + env + `,"names":["a",""]}`, "BAD_NAME", "empty"},
		{"lock.acquire-all", `{` + env + `,"names":["a","b\nc"]}`, "BAD_NAME", "control character"},
	} {
		_, bad := asCommand(tc.verb, tc.body)
		if bad.GetCode() != tc.code || !strings.Contains(bad.GetMessage(), tc.says) {
			t.Errorf("%s %.60q: %v, want %s with %q", tc.verb, tc.body, bad, tc.code, tc.says)
			continue
		}
		checkError(t, bad)
	}
}

func TestBodyParsing(t *testing.T) {
	t.Parallel()
	secret := HashSecret([]byte("0123456789abcdef"))
	for _, tc := range []struct {
		verb, body string
		check      func(c machine.Command) bool
	}{
		{"session.open", `{}`, func(c machine.Command) bool {
			return c.Body.(*machine.Open).TTL == int64(15*time.Second) && c.Session == 0
		}},
		{"session.open", `{"ttl":"1s","owner":"me"}`, func(c machine.Command) bool {
			return c.Body.(*machine.Open).TTL == 1e9 && c.Body.(*machine.Open).Owner == "me"
		}},
		{"session.open", `{"ttl":"86400s"}`, func(c machine.Command) bool { return c.Body.(*machine.Open).TTL == int64(24*time.Hour) }},
		{"lock.acquire", `{` + env + `}`, func(c machine.Command) bool {
			return c.Session == 7 && c.Seq == 3 && c.Secret == secret && c.Body.(*machine.Acquire).Wait == machine.NoWaitLimit && c.Body.(*machine.Acquire).Mode == machine.Exclusive
		}},
		{"lock.acquire", `{` + env + `,"wait":"0s","ack":"2","not_after":"99","events_seen":4,"generation":1,"mode":"EXCLUSIVE","count":1,"holding":["9007199254740993",5]}`,
			func(c machine.Command) bool {
				return c.Body.(*machine.Acquire).Wait == 0 && c.Ack == 2 && c.NotAfter == 99 && c.EventsSeen == 4 && c.Generation == 1
			}},
		{"lock.acquire", `{` + env + `,"wait":"0.250s"}`, func(c machine.Command) bool { return c.Body.(*machine.Acquire).Wait == 250e6 }},
		{"lock.acquire", `{` + env + `,"mode":"SHARED","reentrant":true,"holding":[3],"delay":"2s","max_hold":"60s"}`, func(c machine.Command) bool {
			a := c.Body.(*machine.Acquire)
			return a.Mode == machine.Shared && a.Reentrant && len(a.Holding) == 1 && a.Holding[0] == 3 && a.Delay == 2e9 && a.MaxHold == 60e9
		}},
		{"lock.acquire", `{` + env + `,"mode":"SEMAPHORE","limit":"5","count":"5"}`, func(c machine.Command) bool {
			return c.Body.(*machine.Acquire).Mode == machine.Semaphore && c.Body.(*machine.Acquire).Limit == 5 && c.Body.(*machine.Acquire).Count == 5
		}},
		{"lock.acquire-all", `{` + env + `,"names":["b","a b"],"wait":"0s","max_hold":"1s"}`, func(c machine.Command) bool {
			a := c.Body.(*machine.AcquireAll)
			return len(a.Names) == 2 && a.Names[0] == "b" && a.Names[1] == "a b" && a.Wait == 0 && a.MaxHold == 1e9
		}},
		{"lock.hand-over", `{` + env + `,"fence":4,"to":"5"}`, func(c machine.Command) bool { return *c.Body.(*machine.HandOver) == machine.HandOver{Fence: 4, To: 5} }},
		{"election.campaign", `{` + env + `,"value":"YWI=","metadata":{"a":"b"}}`, func(c machine.Command) bool {
			a := c.Body.(*machine.Acquire)
			return c.Kind == machine.KindLockAcquire && a.Mode == machine.Exclusive && string(a.Value) == "ab" && a.Wait == machine.NoWaitLimit && a.Metadata["a"] == "b"
		}},
		{"election.proclaim", `{` + env + `,"fence":4,"value":"YWI="}`, func(c machine.Command) bool {
			return c.Body.(*machine.Proclaim).Fence == 4 && string(c.Body.(*machine.Proclaim).Value) == "ab"
		}},
		{"election.resign", `{` + env + `,"fence":4}`, func(c machine.Command) bool {
			return c.Kind == machine.KindLockRelease && c.Body.(*machine.Release).Fence == 4
		}},
		{"barrier.wait", `{` + env + `,"parties":3,"wait":"1s"}`, func(c machine.Command) bool {
			return *c.Body.(*machine.BarrierWait) == machine.BarrierWait{Parties: 3, Wait: 1e9}
		}},
		{"latch.set", `{` + env + `}`, func(c machine.Command) bool { return c.Body.(*machine.LatchSet).Count == 0 }},
		{"latch.count-down", `{` + env + `,"n":2}`, func(c machine.Command) bool { return c.Body.(*machine.LatchCountDown).N == 2 }},
		{"latch.wait", `{` + env + `}`, func(c machine.Command) bool { return c.Body.(*machine.LatchWait).Wait == machine.NoWaitLimit }},
		{"lock.release", `{` + env + `,"fence":"9007199254740993"}`, func(c machine.Command) bool { return c.Body.(*machine.Release).Fence == 9007199254740993 }},
		{"lock.cancel", `{` + env + `,"ticket":2}`, func(c machine.Command) bool { return c.Body.(*machine.Cancel).Ticket == 2 }},
		{"id.create", `{` + env + `,"min":-5,"start":0,"order":"STRICT","max":"9"}`, func(c machine.Command) bool {
			s := c.Body.(*machine.SeqCreate)
			return s.HasMin && s.Min == -5 && s.HasStart && s.Start == 0 && s.Strict && s.Max == 9
		}},
		{"id.alloc", `{}`, func(c machine.Command) bool {
			return c.Body.(*machine.SeqAlloc).Count == 1 && c.Session == 0 && c.Seq == 0
		}},
		{"id.alloc", `{"count":"10","min_count":3}`, func(c machine.Command) bool {
			return c.Body.(*machine.SeqAlloc).Count == 10 && c.Body.(*machine.SeqAlloc).MinCount == 3
		}},
		{"id.alloc", `{"purpose":"UUID"}`, func(c machine.Command) bool { return c.Body.(*machine.SeqAlloc).Purpose == machine.ForUUIDs }},
		{"id.alloc", `{"purpose":"NUMBER"}`, func(c machine.Command) bool { return c.Body.(*machine.SeqAlloc).Purpose == machine.ForNumbers }},
		{"id.create", `{` + env + `,"dense":true,"order":"STRICT"}`, func(c machine.Command) bool {
			return c.Body.(*machine.SeqCreate).Dense && c.Body.(*machine.SeqCreate).Strict
		}},
		{"id.reserve", `{` + env + `}`, func(c machine.Command) bool { return c.Kind == machine.KindSeqReserve && c.Seq == 3 }},
		{"id.confirm", `{` + env + `,"number":"-4","fence":"5","give_back":true}`, func(c machine.Command) bool {
			return *c.Body.(*machine.SeqConfirm) == machine.SeqConfirm{Number: -4, Fence: 5, GiveBack: true}
		}},
		{"worker.acquire", `{` + env + `}`, func(c machine.Command) bool { return *c.Body.(*machine.WorkerAcquire) == machine.WorkerAcquire{} }},
		{"worker.acquire", `{` + env + `,"workers":64,"window":"60s"}`, func(c machine.Command) bool {
			return *c.Body.(*machine.WorkerAcquire) == machine.WorkerAcquire{Workers: 64, Window: int64(time.Minute)}
		}},
		{"worker.extend", `{` + env + `,"worker":1023,"lease":"9"}`, func(c machine.Command) bool {
			return c.Kind == machine.KindWorkerExtend && *c.Body.(*machine.WorkerLease) == machine.WorkerLease{Worker: 1023, Lease: 9}
		}},
		{"worker.release", `{` + env + `,"lease":9}`, func(c machine.Command) bool {
			return c.Kind == machine.KindWorkerRelease && c.Body.(*machine.WorkerLease).Lease == 9
		}},
		{"id.next", `{}`, func(c machine.Command) bool {
			return c.Kind == machine.KindSeqAlloc && *c.Body.(*machine.SeqAlloc) == machine.SeqAlloc{Count: 1, Purpose: machine.ForUUIDs, Make: true}
		}},
		{"id.next", `{` + env + `,"count":1000,"format":"base62"}`, func(c machine.Command) bool {
			return c.Seq == 3 && *c.Body.(*machine.SeqAlloc) == machine.SeqAlloc{Count: 1000, Make: true}
		}},
		{"worker.accept-clock", `{"clock":"2026-01-01T01:00:00.5+01:00"}`, func(c machine.Command) bool {
			return c.Body.(*machine.AcceptClock).Clock == 1767225600_500000000 && c.Session == 0
		}},
		{"worker.confirm", `{"floor":"1767225600000","old_cluster_stopped":true}`, func(c machine.Command) bool {
			return c.Body.(*machine.WorkerConfirm).Floor == 1767225600000 && c.Name == "x"
		}},
		{"lock.force-release", `{"fence":3,"reason":"stuck","now":true}`, func(c machine.Command) bool {
			return c.Body.(*machine.Force).Fence == 3 && c.Body.(*machine.Force).Now && c.Name == "x" && c.Namespace == "default"
		}},
	} {
		c, bad := asCommand(tc.verb, tc.body)
		if bad != nil || !tc.check(c) {
			t.Errorf("%s %s: %v, %+v", tc.verb, tc.body, bad, c)
		}
	}
}

func TestJSONResponses(t *testing.T) {
	t.Parallel()
	b, err := document.Encode(&coorddv1.LockAcquireReply{Index: 9007199254740993, State: coorddv1.LockAcquireReply_GRANTED, Fence: 7}, true)
	if want := `{"index":"9007199254740993","state":"GRANTED","fence":"7","until":"0","position":"0","holders":[],"fences":[]}`; err != nil || string(b) != want {
		t.Errorf("%s %v\nwant %s", b, err, want)
	}
	b, err = document.Encode(&coorddv1.SessionOpenReply{Session: 1, Secret: []byte("0123456789abcdef"), Ttl: durationpb.New(15 * time.Second)}, true)
	if err != nil || !strings.Contains(string(b), `"ttl":"15s"`) || !strings.Contains(string(b), `"secret":"MDEyMzQ1Njc4OWFiY2RlZg=="`) {
		t.Errorf("%s %v", b, err)
	}
}

// No input may panic. An accepted command must be within the limits and encodable for the log, and
// an accepted read must have an encodable response.
func FuzzRequest(f *testing.F) {
	verbs := slices.DeleteFunc(verb.In(verb.Client), func(v *verb.Spec) bool { return v == verb.Batch || v == verb.TSWindow })
	for i := range verbs {
		f.Add(uint8(i), []byte{})
		f.Add(uint8(i), []byte(`{`+env+`}`))
		f.Add(uint8(i), []byte(`{"ttl":"15s","owner":"me","metadata":{"a":"b"},"count":"5"}`))
	}
	if b, err := proto.Marshal(&coorddv1.LockAcquireRequest{Session: 7, Seq: 1, Wait: durationpb.New(time.Second), Metadata: map[string]string{"a": "b"}}); err == nil {
		f.Add(uint8(slices.Index(verbs, verb.LockAcquire)), b)
	}
	for i, v := range verbs {
		for _, body := range idBodies[v.Name] {
			f.Add(uint8(i), []byte(body))
		}
	}
	empty, history := machine.NewReplica().View(), NewHistory(0)
	f.Add(uint8(0), []byte("{"))
	f.Add(uint8(0), []byte(`{"metadata":{"a":null}}`))
	f.Fuzz(func(t *testing.T, which uint8, body []byte) {
		v := verbs[int(which)%len(verbs)]
		r := &Request{Verb: v, Namespace: "default", Name: "x", JSON: true}
		switch bad := r.Decode(fakeNode{}, body); {
		case bad != nil:
			checkError(t, bad)
		case v.Access == verb.Read:
			r.View, r.History = empty, history.Of("default")
			if r.Class() != Scan && !v.Batchable { // the service executes these on the live state
				r.View = machine.NewReplica().Live()
				r.Feed = NewFeed()
			}
			if _, bad, err := r.Encode(fakeNode{}, nil); bad != nil {
				checkError(t, bad)
			} else if err != nil {
				t.Fatalf("cannot encode the response to an accepted read: %v", err)
			}
		default:
			checkEncodes(t, r.Commands)
		}
	})
}

// idBodies holds sample bodies for each ID verb.
var idBodies = map[string][]string{
	"id.create":      {`{` + env + `,"min":"1","max":"9","step":"2","start":"3","cycle":true,"order":"STRICT","max_range":"4","dense":true}`},
	"id.alloc":       {`{"count":"9223372036854775807","min_count":"1","purpose":"UUID"}`, `{"purpose":"UUID7"}`},
	"id.next":        {`{"count":1000,"format":"base62"}`, `{` + env + `,"format":"uuid7"}`, `{"format":"snowflake"}`},
	"id.confirm":     {`{` + env + `,"number":"-1","fence":"18446744073709551615","give_back":true}`},
	"id.inspect":     {`{"id":"00000000-0000-8006-95a8-580000052e3d"}`, `{"id":"018f0000-0000-7000-8000-000000000001","format":"uuid7"}`, `{"id":"-5","format":"reversed"}`, `{"id":"00000000000000000"}`},
	"id.whose":       {`{"number":"1","sequence_id":"16777216","generation":"1"}`},
	"worker.acquire": {`{` + env + `,"workers":1024,"window":"10s"}`, `{` + env + `,"window":"-10s"}`},
	"worker.extend":  {`{` + env + `,"worker":1023,"lease":"1"}`},
	"worker.release": {`{` + env + `,"worker":1023,"lease":"1"}`},
	"worker.whose":   {`{"worker":4294967295,"timestamp":"-9223372036854775808"}`},
	"worker.list":    {`{"prefix":"a","page_size":1,"page_token":"YQ"}`},
}

func checkEncodes(t *testing.T, cs []machine.Command) {
	t.Helper()
	data, err := machine.EncodeCommands(cs)
	if err != nil {
		t.Fatalf("an accepted command can't be encoded: %v", err)
	}
	if _, err := machine.DecodeCommands(data); err != nil {
		t.Fatalf("an encoded command can't be decoded: %v", err)
	}
}
