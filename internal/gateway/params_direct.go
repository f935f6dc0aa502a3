package gateway

import (
	"bytes"
	"encoding/json"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/coordd/coordd/internal/base/duration"
)

// intoDirectly decodes the parameters into m without building a JSON document. It handles what a
// typical lock request contains: normalized durations and strings without escapes. For any other
// parameter it returns false, and the caller must overwrite m with the general decoder, which also
// reports all errors.
func (p params) intoDirectly(m proto.Message) bool {
	proto.Reset(m)
	target := m.ProtoReflect()
	for name, value := range p {
		f := target.Descriptor().Fields().ByName(protoreflect.Name(name))
		text, ok := plainString(value)
		switch {
		case !ok || f == nil || f.IsList() || f.ContainingOneof() != nil:
			return false
		case f.Kind() == protoreflect.StringKind:
			target.Set(f, protoreflect.ValueOfString(string(text)))
		case isDuration(f):
			d, err := duration.Parse(string(text))
			if err != nil || !bytes.Equal(text, appendSeconds(make([]byte, 0, 32), int64(d))) {
				return false
			}
			target.Set(f, protoreflect.ValueOfMessage(durationpb.New(d).ProtoReflect()))
		default:
			return false
		}
	}
	return true
}

func isDuration(f protoreflect.FieldDescriptor) bool {
	return f.Message() != nil && f.Message().FullName() == "google.protobuf.Duration"
}

// plainString returns the content of a JSON string that has only printable ASCII and no escapes.
func plainString(value json.RawMessage) ([]byte, bool) {
	text, opened := bytes.CutPrefix(value, []byte(`"`))
	text, closed := bytes.CutSuffix(text, []byte(`"`))
	special := func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }
	return text, opened && closed && !bytes.ContainsFunc(text, special)
}

// durationJSON rewrites a duration such as 500ms or 1d12h in the notation of protobuf JSON, exact
// to the nanosecond. Any other text is only quoted, so that decoding reports the error.
func durationJSON(text string) json.RawMessage {
	d, err := duration.Parse(text)
	if err != nil {
		quoted, _ := json.Marshal(text) // cannot fail for a string
		return quoted
	}
	return append(appendSeconds(append(make([]byte, 0, 32), '"'), int64(d)), '"')
}

// appendSeconds appends nanoseconds as a number of seconds without trailing zeros, such as 1.5s.
func appendSeconds(b []byte, nanoseconds int64) []byte {
	ns := uint64(nanoseconds)
	if nanoseconds < 0 {
		b, ns = append(b, '-'), -ns
	}
	b = strconv.AppendUint(b, ns/1e9, 10)
	if fraction := ns % 1e9; fraction != 0 {
		// The leading 1 preserves the fraction's leading zeros, and then becomes the point.
		point := len(b)
		b = bytes.TrimRight(strconv.AppendUint(b, 1e9+fraction, 10), "0")
		b[point] = '.'
	}
	return append(b, 's')
}
