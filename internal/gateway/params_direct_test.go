package gateway

import (
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/protocol/document"
)

// The direct decoder may decline any input, but must agree with the general decoder on the rest.
func TestDirectDecodingMatchesGeneralDecoding(t *testing.T) {
	t.Parallel()
	values := []string{`"15s"`, `"0s"`, `"-0s"`, `"-1.5s"`, `"0.000000001s"`, `"1.50s"`, `"015s"`, `"+1s"`, `".5s"`, `"1m"`,
		`"0"`, `"9223372036.854775807s"`, `"-9223372036.854775808s"`, `"315576000000s"`, `"1.0000000001s"`, `""`, `"`,
		`"a <b> & c"`, `"a\"b"`, `"\u0041"`, `"é"`, `"SHARED"`, `"YQ=="`, `15`, `true`, `null`, `["a"]`, `{"a":"b"}`}
	direct := 0
	for _, r := range routes {
		if r.in == nil {
			continue
		}
		fields := r.in.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			for _, value := range values {
				p := params{string(fields.Get(i).Name()): json.RawMessage(value)}
				got, want := r.in.ProtoReflect().New().Interface(), r.in.ProtoReflect().New().Interface()
				if !p.intoDirectly(got) {
					continue
				}
				direct++
				body, _ := json.Marshal(p)
				if bad := document.DecodeJSON(body, want); bad != nil || !proto.Equal(got, want) {
					t.Errorf("%v with %s: decoded %v, want %v (error %v)", r, body, got, want, bad)
				}
			}
		}
	}
	if direct == 0 {
		t.Error("no input was decoded directly")
	}
}
