package document

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzSplitObject(f *testing.F) {
	for _, seed := range []string{``, `{}`, ` { } `, `[]`, `"{"`, `{"a":1}}`, `{"a":1,"\u0061":2}`, `{"":[],"b":{}}`,
		`{ "a\"" : "\\" , "b":[1,{"c":"]}:,"}] ,"d":null }`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		got, err := SplitObject(body)
		var want map[string]json.RawMessage
		d := json.NewDecoder(bytes.NewReader(body))
		if d.Decode(&want) != nil || d.More() || err != nil && strings.HasSuffix(err.Error(), "appears twice") {
			want = nil
		}
		if utf8.Valid(body) && !reflect.DeepEqual(got, want) || (got == nil) == (err == nil) {
			t.Errorf("SplitObject(%q) returned %s and %v, want %s", body, got, err, want)
		}
	})
}
