package service_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/idgen"
)

// Every format works over plain NATS without a session or an existing sequence, and a thousand IDs
// fit in one response.
func TestIDTextFormats(t *testing.T) {
	t.Parallel()
	u := alone(t)
	began := u.wall().Add(-time.Minute)
	for format, name := range map[string]string{"": "a", "uuid": "b", "uuid7": "uuid7", "int": "c", "base32": "d", "base62": "e", "reversed": "f"} {
		all := u.Texts(name, fmt.Sprintf(`{"format":%q}`, format))
		all = append(all, u.Texts(name, fmt.Sprintf(`{"count":1000,"format":%q}`, format))...)
		if len(all) != 1001 {
			t.Fatalf("%s: %d IDs", format, len(all))
		}
		seen := map[string]bool{}
		for i, id := range all {
			p, err := idgen.Inspect(id, format)
			if err != nil || p.Number != int64(i+1) || seen[id] {
				t.Fatalf("%s: ID %d is %q: %+v, %v", format, i, id, p, err)
			}
			seen[id] = true
			if format == "uuid7" && (p.Time.Before(began) || p.Time.After(u.wall().Add(time.Minute))) {
				t.Errorf("%s is of %v", id, p.Time)
			}
			if i > 0 && format != "reversed" && format != "int" && id <= all[i-1] {
				t.Errorf("%s: %s follows %s", format, id, all[i-1])
			}
		}
	}
	u.Fails(base+"id.next.a", `{"count":1001}`, "COUNT_TOO_LARGE")
	u.Fails(base+"id.next.a", `{"format":"snowflake"}`, "BAD_REQUEST")
	u.Fails(base+"id.next.a", `{"name":"b"}`, "BAD_REQUEST")
	_, s := u.Session()
	u.OK(base+"id.create.last", `{`+s+`,"seq":1,"start":"9","max":"10"}`)
	if got := u.Texts("last", `{"count":2,"format":"int"}`); got[0] != "9" || got[1] != "10" {
		t.Errorf("a sequence with values of its own: %v", got)
	}
	u.Fails(base+"id.next.last", `{"format":"int"}`, "SEQ_EXHAUSTED")
	u.OK(base+"id.create.below", `{`+s+`,"seq":2,"min":"-5"}`)
	u.Fails(base+"id.next.below", `{"format":"reversed"}`, "BAD_REQUEST")
	u.OK(base+"id.create.round", `{`+s+`,"seq":3,"max":"10","cycle":true}`)
	u.Fails(base+"id.next.round", `{}`, "BAD_REQUEST")
	u.OK(base+"id.create.dense", `{`+s+`,"seq":4,"dense":true}`)
	u.Fails(base+"id.next.dense", `{"format":"int"}`, "BAD_REQUEST")
}

// id.inspect reports an ID's parts and recipient, but only within its namespace.
func TestIDInspectReportsOrigin(t *testing.T) {
	t.Parallel()
	u := alone(t)
	id, s := u.Session()
	u.Texts("n", `{"count":3}`)
	mine := u.Texts("n", `{`+s+`,"seq":1,"count":2}`)
	v7 := u.Texts("uuid7", `{`+s+`,"seq":2,"format":"uuid7"}`)
	inspect := func(ns, text, format string) (parts, origin object) {
		t.Helper()
		o := u.OK("coord.v1."+ns+".id.inspect", fmt.Sprintf(`{"id":%q,"format":%q}`, text, format))
		return o.Object("parts"), o.Object("origin")
	}
	first := u.OK(base+"id.get.n", `{}`).Object("sequence").Num(t, "sequence_id")
	p, o := inspect("default", mine[1], "")
	if p.Str("layout") != "uuid8" || p.Str("number") != "5" || p["own_domain"] != true || p["sequence_id"] != float64(first) || p.Str("id") != mine[1] {
		t.Errorf("id.inspect returned the parts %v, want number 5 of sequence %d in the own domain", p, first)
	}
	wall, err := time.Parse(time.RFC3339Nano, o.Str("wall"))
	if o["known"] != true || o.Num(t, "session") != id || o.Str("owner") != "tester" || o.Str("name") != "n" || o.Str("lo") != "4" || o.Str("count") != "2" ||
		o.Num(t, "index") == 0 || err != nil || time.Since(wall).Abs() > time.Hour {
		t.Errorf("origin %v (%v)", o, err)
	}
	p, o = inspect("default", v7[0], "uuid7")
	if p.Str("layout") != "uuid7" || p.Str("number") != "1" || p.Str("time") == "" || o["known"] != true || o.Num(t, "session") != id {
		t.Errorf("version 7: %v, %v", p, o)
	}
	for _, text := range []string{mine[0], v7[0]} {
		if p, o := inspect("other", text, ""); o["known"] != false || o.Str("owner") != "" || p["own_domain"] != true {
			t.Errorf("another namespace sees %v, %v", p, o)
		}
	}
	foreign := idgen.V8(4, uint16(p["domain"].(float64))^1, 1)
	if p, o := inspect("default", foreign.String(), ""); o["known"] != false || p["own_domain"] != false {
		t.Errorf("one of another cluster: %v, %v", p, o)
	}
	if p, o := inspect("default", "7344128316604416", "snowflake"); p.Str("layout") != "snowflake" || p.Str("time") == "" || o["known"] != false {
		t.Errorf("a snowflake: %v, %v", p, o)
	}
	mistyped := mine[0][:35] + "0"
	if mistyped == mine[0] {
		mistyped = mine[0][:35] + "1"
	}
	for _, bad := range []string{`{}`, `{"id":""}`, `{"id":"x"}`, `{"id":"9223372036854775808"}`, `{"id":"5","format":"ulid"}`,
		`{"id":"` + strings.Repeat("5", 5000) + `"}`, `{"id":"` + mistyped + `","format":"uuid"}`, `{"id":"` + mine[0] + `","format":"uuid7"}`} {
		u.Fails(base+"id.inspect", bad, "BAD_REQUEST")
	}

	whose := func(ns, name, body string) object {
		t.Helper()
		return u.OK("coord.v1."+ns+".id.whose."+name, body).Object("origin")
	}
	if o := whose("default", "n", `{"number":"4"}`); o["known"] != true || o.Num(t, "session") != id {
		t.Errorf("whose 4: %v", o)
	}
	whose("default", "n", fmt.Sprintf(`{"number":3,"sequence_id":"%d","generation":"1"}`, first)).Is(t, "known=true", "session=0")
	for _, body := range []string{`{"number":"6"}`, `{"number":"4","generation":"2"}`,
		fmt.Sprintf(`{"number":"4","sequence_id":"%d"}`, first+1)} {
		if o := whose("default", "n", body); o["known"] != false {
			t.Errorf("whose %s: %v", body, o)
		}
	}
	u.Fails(base+"id.whose.none", `{"number":"4"}`, "SEQ_NOT_FOUND")
	u.Fails("coord.v1.other.id.whose.n", `{"number":"4"}`, "SEQ_NOT_FOUND")
	whose("other", "n", fmt.Sprintf(`{"number":"4","sequence_id":"%d"}`, first)).Is(t, "known=false") // another namespace
}

// Each number from a gapless sequence is either confirmed once or returned.
func TestDenseSequence(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, a := u.Session()
	_, b := u.Session()
	seq := map[string]int{}
	do := func(session, verb, fields string) object {
		t.Helper()
		seq[session]++
		return u.OK(base+verb, fmt.Sprintf(`{%s,"seq":%d%s}`, session, seq[session], fields))
	}
	wantError := func(session, verb, fields, code string) {
		t.Helper()
		seq[session]++
		u.Fails(base+verb, fmt.Sprintf(`{%s,"seq":%d%s}`, session, seq[session], fields), code)
	}
	made := do(a, "id.create.inv", `,"dense":true,"max":"3"`).Object("sequence")
	made.Is(t, "dense=true", "reserved=0", "order=STRICT")
	wantError(a, "id.create.inv", `,"max":"3"`, "SEQ_CONFLICT")
	wantError(a, "id.alloc.inv", ``, "BAD_REQUEST")
	first := do(a, "id.reserve.inv", ``)
	if again := u.OK(base+"id.reserve.inv", fmt.Sprintf(`{%s,"seq":%d}`, a, seq[a])); again.Str("number") != "1" || again.Str("fence") != first.Str("fence") {
		t.Errorf("retry: got %v, want %v", again, first)
	}
	second := do(b, "id.reserve.inv", ``)
	if first.Str("number") != "1" || second.Str("number") != "2" || second.Num(t, "fence") <= first.Num(t, "fence") || first.Str("sequence_id") != made.Str("sequence_id") {
		t.Errorf("id.reserve returned %v and %v, want numbers 1 and 2 of %v with increasing tokens", first, second, made)
	}
	confirm := func(o object, rest string) string {
		return fmt.Sprintf(`,"number":%q,"fence":%q%s`, o.Str("number"), o.Str("fence"), rest)
	}
	wantError(b, "id.confirm.inv", confirm(first, ``), "NOT_HELD")
	wantError(a, "id.confirm.inv", fmt.Sprintf(`,"number":"1","fence":%q`, second.Str("fence")), "NOT_HELD")
	do(a, "id.confirm.inv", confirm(first, `,"give_back":true`)).Is(t, "state=GIVEN_BACK")
	wantError(a, "id.confirm.inv", confirm(first, ``), "NOT_HELD")
	u.OK(base+"id.get.inv", `{}`).Object("sequence").Is(t, "reserved=1", "returned=1")
	third := do(b, "id.reserve.inv", ``)
	if third.Str("number") != "1" || third.Num(t, "fence") <= second.Num(t, "fence") {
		t.Errorf("got %v, want the returned number first", third)
	}
	do(b, "id.confirm.inv", confirm(third, ``)).Is(t, "state=CONFIRMED")
	u.OK(base+"session.close", `{`+b+`}`)
	do(a, "id.reserve.inv", ``).Is(t, "number=2") // reissues the number of the closed session
	do(a, "id.reserve.inv", ``)
	wantError(a, "id.reserve.inv", ``, "SEQ_EXHAUSTED")
	wantError(a, "id.reserve.none", ``, "SEQ_NOT_FOUND")
	u.Fails(base+"id.reserve.inv", `{}`, "BAD_REQUEST")
}

// One batch can use several sequences, in JSON and in protobuf.
func TestIDsInABatch(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Session()
	got := u.OK(base+"batch", `{`+s+`,"ack":1,"commands":[
		{"seq":1,"verb":"id.create","name":"d","body":{"dense":true}},
		{"seq":2,"verb":"id.reserve","name":"d"},
		{"seq":3,"verb":"id.create","name":"a b"},
		{"seq":4,"verb":"id.alloc","name":"a b","body":{"count":"5"}},
		{"seq":5,"verb":"id.alloc","name":"uuid7","body":{"count":"7","purpose":"UUID7"}},
		{"seq":6,"verb":"id.next","name":"n","body":{"count":999,"format":"base62"}},
		{"seq":7,"verb":"id.next","name":"m"},
		{"seq":8,"verb":"id.next","name":"m"},
		{"verb":"id.whose","name":"n","body":{"number":"999"}},
		{"verb":"id.inspect","body":{"id":"5"}}]}`)
	r := got.List("results")
	if r[1].Str("number") != "1" || r[3].Str("lo") != "1" || r[4].Str("count") != "7" || r[4].Str("sequence_id") != "0" || r[4].Str("step") != "1" ||
		len(r[5]["ids"].([]any)) != 999 || len(r[6]["ids"].([]any)) != 1 || r[7].Code() != "COUNT_TOO_LARGE" {
		t.Errorf("%v", got)
	}
	for i := 1; i < 7; i++ {
		if r[i].Str("index") != got.Str("index") {
			t.Errorf("result %d is of entry %s, the batch of %s", i, r[i].Str("index"), got.Str("index"))
		}
	}
	if o := r[8].Object("origin"); o["known"] != true || o.Str("index") != got.Str("index") {
		t.Errorf("%v", r[8])
	}
	if p := r[9].Object("parts"); p.Str("layout") != "int" {
		t.Errorf("%v", r[9])
	}
}

// A name comes only from the subject and has one encoding, so a permission on a subject is a
// permission on the name.
func TestSequenceNamesComeFromSubject(t *testing.T) {
	t.Parallel()
	u := alone(t)
	_, s := u.Session()
	for _, tc := range []struct{ subject, body, code string }{
		{"id.next", `{}`, "BAD_NAME"}, {"id.next.a.b", `{}`, "BAD_NAME"}, {"id.next.~YQ", `{}`, "BAD_NAME"}, {"id.next.~dXVpZDc", `{"format":"uuid7"}`, "BAD_NAME"},
		{"id.next.mine", `{"format":"uuid7"}`, "BAD_REQUEST"}, {"id.alloc.mine", `{"purpose":"UUID7"}`, "BAD_REQUEST"}, {"id.next.mine", `{"sequence":"other"}`, "BAD_REQUEST"},
		{"id.reserve", `{` + s + `,"seq":1}`, "BAD_NAME"}, {"id.whose", `{"number":1}`, "BAD_NAME"},
		{"worker.acquire", `{` + s + `,"seq":1}`, "BAD_NAME"}, {"worker.acquire.a.b", `{` + s + `,"seq":1}`, "BAD_NAME"}, {"worker.extend.~", `{` + s + `,"seq":1,"lease":1}`, "BAD_NAME"},
	} {
		u.Fails(base+tc.subject, tc.body, tc.code)
	}
	if ids := u.Texts("~YSBi", `{"format":"int"}`); ids[0] != "1" {
		t.Errorf("%v", ids)
	}
	u.OK(base+"id.get.~YSBi", `{}`).Object("sequence").Is(t, "name=a b")
}
