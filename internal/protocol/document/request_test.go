package document

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestBodyWithUnknownProtobufField(t *testing.T) {
	t.Parallel()
	b, err := proto.Marshal(&coorddv1.LockAcquireRequest{Session: 1, Seq: 1, Metadata: map[string]string{"a": "b"}})
	if err != nil {
		t.Fatal(err)
	}
	bad := Decode(append(b, 0xf8, 0x3f, 0x01), new(coorddv1.LockAcquireRequest)) // field 1023
	if bad.GetCode() != "BAD_REQUEST" || !strings.Contains(bad.Message, "1023") {
		t.Errorf("got %v", bad)
	}
}

func TestSplitObject(t *testing.T) {
	t.Parallel()
	f, err := SplitObject([]byte(`{"a":1,"b":{"c":[1,2]}}`))
	if err != nil || string(f["b"]) != `{"c":[1,2]}` || len(f) != 2 {
		t.Errorf("%v %v", f, err)
	}
	for _, bad := range []string{``, `[]`, `{"a":1`, `{"a":1,"a":2}`, `{"a":1}{`, `{"a":1} 2`} {
		if f, err := SplitObject([]byte(bad)); err == nil {
			t.Errorf("%s: accepted as %v", bad, f)
		}
	}
	if _, err := SplitObject([]byte(`{}`)); err != nil {
		t.Error(err)
	}
	var probe map[string]any
	if err := json.Unmarshal([]byte(`{}`), &probe); err != nil {
		t.Error(err)
	}
}

// JSON may start with white space from editors and here-documents, even if that resembles a
// protobuf message.
func TestJSONAllowsLeadingWhitespace(t *testing.T) {
	t.Parallel()
	plain := `{"prefix":"` + strings.Repeat("x", 110) + `"}`
	for _, before := range []string{"", "\n", " \t", "\uFEFF", "\uFEFF\r\n", "\n\uFEFF"} {
		for _, body := range []string{plain, plain[:3] + plain[4:], `{}`, `{ }`} {
			if got := Normalize([]byte(before + body)); body != `{}` && body != `{ }` && json.Valid([]byte(body)) && string(got) != body {
				t.Errorf("%q became %q", before+body, got)
			}
		}
		m := new(coorddv1.LockListRequest)
		if bad := Decode(Normalize([]byte(before+plain)), m); bad != nil || len(m.Prefix) != 110 {
			t.Errorf("%q: %v, %v", before, bad, m)
		}
		if bad := Decode(Normalize([]byte(before+`{"prefix":1}`)), m); bad == nil || !strings.Contains(bad.Message, "field prefix") {
			t.Errorf("%q: %v", before, bad)
		}
	}
	// Lengths that encode as white space, and one as a brace.
	for _, n := range []int{0, 9, 10, 13, 32, 123} {
		body, err := proto.Marshal(&coorddv1.LockListRequest{Prefix: strings.Repeat("{", n)})
		if err != nil {
			t.Fatal(err)
		}
		if got := Normalize(body); !bytes.Equal(got, body) {
			t.Errorf("a protobuf message with a string of %d bytes became %q", n, got)
		}
	}
}

func TestBodyErrorShowsExpectedFormat(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		`{"wait":15}`:       `wait must be a duration with a unit: use "15s" for seconds`,
		`{"wait":"1.5"}`:    `wait must be a duration with a unit: use "1.5s" for seconds`,
		`{"mode":"shared"}`: `invalid mode "shared": must be one of EXCLUSIVE, SHARED, SEMAPHORE`,
		`{"wait":"1m"}`:     `wait must be a duration such as "15s" or "0.5s", got "1m"`,
		`{"count":"-1"}`:    `count must be a non-negative integer, got "-1"`,
		`{"count":1.5}`:     `count must be a non-negative integer, got "1.5"`,
		`{"not_after":"x"}`: `not_after must be an integer, got "x"`,
		`{"metadata":"a"}`:  `metadata must be an object of strings`,
		`{"holding":"a"}`:   `holding must be an array`,
		`{"secret":"~"}`:    `secret must be base64-encoded`,
	} {
		if bad := Decode([]byte(body), new(coorddv1.LockAcquireRequest)); !strings.Contains(bad.GetMessage(), want) {
			t.Errorf("%s: %q, want %q", body, bad.GetMessage(), want)
		}
	}
}
