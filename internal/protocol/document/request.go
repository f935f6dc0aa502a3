package document

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// IsJSON distinguishes the two body formats. No protobuf message of the protocol begins with '{':
// 0x7b is field 15 with the wire type "start group".
func IsJSON(body []byte) bool { return len(body) > 0 && body[0] == '{' }

// Normalize removes the white space and byte order mark that editors and shells leave before a JSON
// object. Many protobuf messages also begin with a newline byte, so only valid JSON is trimmed.
func Normalize(body []byte) []byte {
	if len(body) == 0 || body[0] == '{' {
		return body
	}
	if plain := TrimLeadingSpace(body); IsJSON(plain) && json.Valid(plain) {
		return plain
	}
	return body
}

// TrimLeadingSpace removes leading white space and a byte order mark.
func TrimLeadingSpace(body []byte) []byte {
	return bytes.TrimLeft(bytes.TrimPrefix(bytes.TrimLeft(body, " \t\r\n"), []byte("\uFEFF")), " \t\r\n")
}

// Decode parses a JSON or protobuf body into m. Unknown fields are rejected in both formats,
// because ignoring a field could make the request unsafe.
func Decode(body []byte, m proto.Message) *coorddv1.Error {
	if IsJSON(body) {
		return decodeJSON(body, m)
	}
	if err := proto.Unmarshal(body, m); err != nil {
		// Invalid JSON, which Normalize left unchanged.
		if plain := TrimLeadingSpace(body); IsJSON(plain) {
			return decodeJSON(plain, m)
		}
		return badRequest("request body is neither a JSON object nor the protobuf message %s",
			m.ProtoReflect().Descriptor().FullName())
	}
	if unknown := m.ProtoReflect().GetUnknown(); len(unknown) > 0 {
		num, _, _ := protowire.ConsumeField(unknown)
		return unknownFieldError("unknown field number %d in %s (or the body is not protobuf; JSON must start with {)",
			max(num, 0), m.ProtoReflect().Descriptor().FullName())
	}
	return nil
}

func unknownFieldError(format string, args ...any) *coorddv1.Error {
	return verb.WithReason(badRequest(format, args...), verb.ReasonUnknownField)
}

const invalidJSON = "invalid JSON body: "

func decodeJSON(body []byte, m proto.Message) *coorddv1.Error {
	err := protojson.Unmarshal(body, m)
	if err == nil {
		return checkZeroCount(body, m)
	}
	if name, ok := unknownFieldOf(err); ok {
		return unknownFieldError("unknown field %s", Quote(name))
	}
	text := invalidField(body, m)
	if text == "" {
		text = withoutLibraryPrefix(err)
	}
	return badRequest("%s%s", invalidJSON, text)
}

// invalidField describes the first field whose value has the wrong type, or returns "".
func invalidField(body []byte, m proto.Message) string {
	fields, err := SplitObject(body)
	if err != nil {
		return ""
	}
	known := m.ProtoReflect().Descriptor().Fields()
	for i := range known.Len() {
		f := known.Get(i)
		v, present := fields[string(f.Name())]
		if !present {
			continue
		}
		singleField, _ := json.Marshal(map[string]json.RawMessage{string(f.Name()): v}) // v is valid JSON
		if protojson.Unmarshal(singleField, m.ProtoReflect().New().Interface()) != nil {
			return expectedFormat(f, v)
		}
	}
	return ""
}

// expectedFormat describes the format that a field requires instead of the value v.
func expectedFormat(f protoreflect.FieldDescriptor, v json.RawMessage) string {
	got := Quote(strings.Trim(string(v), `"`))
	kind := f.Kind().String()
	switch {
	case f.IsMap():
		return fmt.Sprintf(`%s must be an object of strings, such as {"key":"value"}`, f.Name())
	case f.IsList():
		return fmt.Sprintf("%s must be an array", f.Name())
	case f.Message() != nil && f.Message().FullName() == "google.protobuf.Duration":
		var number json.Number
		if json.Unmarshal(bytes.Trim(v, `"`), &number) == nil {
			return fmt.Sprintf(`%s must be a duration with a unit: use "%ss" for seconds`, f.Name(), number)
		}
		return fmt.Sprintf(`%s must be a duration such as "15s" or "0.5s", got %s`, f.Name(), got)
	case f.Enum() != nil:
		var words []string
		for n := range f.Enum().Values().Len() {
			if word := string(f.Enum().Values().Get(n).Name()); !strings.HasSuffix(word, "_UNSPECIFIED") {
				words = append(words, word)
			}
		}
		return fmt.Sprintf("invalid %s %s: must be one of %s", f.Name(), got, strings.Join(words, ", "))
	case f.Kind() == protoreflect.BytesKind: // do not echo the value, which may be a secret
		return fmt.Sprintf("%s must be base64-encoded", f.Name())
	case strings.HasPrefix(kind, "uint"):
		return fmt.Sprintf("%s must be a non-negative integer, got %s", f.Name(), got)
	case strings.HasPrefix(kind, "int"):
		return fmt.Sprintf("%s must be an integer, got %s", f.Name(), got)
	}
	return ""
}

// checkZeroCount rejects an explicit count of 0 in requests where an omitted count means 1. The
// caller would otherwise receive a number that it did not request. Protobuf bodies cannot
// distinguish the two cases.
func checkZeroCount(body []byte, m proto.Message) *coorddv1.Error {
	var count int64
	switch m := m.(type) {
	case *coorddv1.SequenceAllocRequest:
		count = m.Count
	case *coorddv1.IdNextRequest:
		count = int64(m.Count)
	case *coorddv1.TimestampRequest:
		count = int64(m.Count)
	default:
		return nil
	}
	if count != 0 || !bytes.Contains(body, []byte(`"count"`)) {
		return nil
	}
	if fields, err := SplitObject(body); err == nil && fields["count"] != nil && string(fields["count"]) != "null" {
		return badRequest("invalid count 0: must be at least 1 (default 1)")
	}
	return nil
}

// SingleLine replaces control characters, and the unusual spaces that protobuf deliberately puts
// into its errors, with plain spaces. The result is safe in a header.
func SingleLine(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) || unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
}

// Encode serializes m as JSON or protobuf.
func Encode(m proto.Message, asJSON bool) ([]byte, error) {
	if !asJSON {
		return proto.Marshal(m)
	}
	return From(m)
}

// DecodeJSON is Decode for JSON that the HTTP gateway assembled. Its errors do not mention JSON,
// because the caller may have sent query parameters.
func DecodeJSON(body []byte, m proto.Message) *coorddv1.Error {
	bad := decodeJSON(body, m)
	if bad != nil {
		bad.Message = strings.TrimPrefix(bad.Message, invalidJSON)
	}
	return bad
}

// Quote formats untrusted text for an error message: ASCII, on one line, and truncated.
func Quote(s string) string {
	const longest = 80
	if len(s) > longest {
		s = s[:longest] + "…"
	}
	return strconv.QuoteToASCII(s)
}

func badRequest(format string, args ...any) *coorddv1.Error {
	return coorddv1.NewError(coorddv1.CodeBadRequest, fmt.Sprintf(format, args...))
}

// ASCII replaces characters that are unsafe in a header. Some NATS clients in other languages
// disconnect or stop receiving when they get one.
func ASCII(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, s)
}
