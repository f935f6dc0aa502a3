package service

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
)

// isJSON tells the two formats of a body apart: no message of ours begins with '{' in protobuf (0x7b is
// field 15 with the wire type "start group").
func isJSON(body []byte) bool { return len(body) > 0 && body[0] == '{' }

// plainBody takes from before a JSON object what editors, shells and here-documents leave there: white space and a byte order mark.
// A line end is also how many protobuf messages begin, whose second byte is then a length: what is whole JSON is meant as that.
func plainBody(body []byte) []byte {
	if len(body) == 0 || body[0] == '{' {
		return body
	}
	if plain := AfterSpace(body); isJSON(plain) && json.Valid(plain) {
		return plain
	}
	return body
}

// AfterSpace returns a body without the white space and the byte order mark that it begins with.
func AfterSpace(body []byte) []byte {
	return bytes.TrimLeft(bytes.TrimPrefix(bytes.TrimLeft(body, " \t\r\n"), []byte("\uFEFF")), " \t\r\n")
}

// decodeBody reads a body into m. What a message does not know is an error in both formats: a field that was
// silently left out might have been the one that makes a request safe.
func decodeBody(body []byte, m proto.Message) *coorddv1.Error {
	if isJSON(body) {
		return decodeJSON(body, m)
	}
	if err := proto.Unmarshal(body, m); err != nil {
		if plain := AfterSpace(body); isJSON(plain) { // and is not whole, or plainBody would have known it
			return decodeJSON(plain, m)
		}
		return badRequest("the body is neither a JSON object nor the protobuf message %s", m.ProtoReflect().Descriptor().FullName())
	}
	if unknown := m.ProtoReflect().GetUnknown(); len(unknown) > 0 {
		num, _, _ := protowire.ConsumeField(unknown)
		return badRequest("unknown field number %d in %s (or the body is not protobuf; JSON begins with {)",
			max(num, 0), m.ProtoReflect().Descriptor().FullName())
	}
	return nil
}

const wrongJSON = "the JSON body is not right: "

var unknownField = regexp.MustCompile(`unknown field "([^"]*)"`)

func decodeJSON(body []byte, m proto.Message) *coorddv1.Error {
	err := protojson.Unmarshal(body, m)
	if err == nil {
		return checkZeroCount(body, m)
	}
	if f := unknownField.FindStringSubmatch(err.Error()); f != nil {
		return badRequest("unknown field %s", quote(f[1]))
	}
	text := wrongForm(body, m)
	if text == "" {
		text = plainSpaces(strings.TrimPrefix(plainSpaces(err.Error()), "proto: "))
	}
	return badRequest("%s%s", wrongJSON, text)
}

// wrongForm finds the field whose value is not of its kind, and says how that is written. Empty: it is something else.
func wrongForm(body []byte, m proto.Message) string {
	fields, err := SplitObject(body)
	if err != nil {
		return ""
	}
	known := m.ProtoReflect().Descriptor().Fields()
	for i := range known.Len() {
		f := known.Get(i)
		v, given := fields[string(f.Name())]
		if !given {
			continue
		}
		alone, _ := json.Marshal(map[string]json.RawMessage{string(f.Name()): v}) // it was just read
		if protojson.Unmarshal(alone, m.ProtoReflect().New().Interface()) != nil {
			return rightForm(f, v)
		}
	}
	return ""
}

// rightForm says how a field is written that has another value.
func rightForm(f protoreflect.FieldDescriptor, v json.RawMessage) string {
	got := quote(strings.Trim(string(v), `"`))
	kind := f.Kind().String()
	switch {
	case f.IsMap():
		return fmt.Sprintf(`%s is an object of texts: {"key":"value"}`, f.Name())
	case f.IsList():
		return fmt.Sprintf("%s is a list", f.Name())
	case f.Message() != nil && f.Message().FullName() == "google.protobuf.Duration":
		var number json.Number
		if json.Unmarshal(bytes.Trim(v, `"`), &number) == nil {
			return fmt.Sprintf(`%s is a duration and has no unit: write "%ss" for seconds`, f.Name(), number)
		}
		return fmt.Sprintf(`%s is a duration, written "15s" or "0.5s", and not %s`, f.Name(), got)
	case f.Enum() != nil:
		var words []string
		for n := range f.Enum().Values().Len() {
			if word := string(f.Enum().Values().Get(n).Name()); !strings.HasSuffix(word, "_UNSPECIFIED") {
				words = append(words, word)
			}
		}
		return fmt.Sprintf("%s %s is none of %s", f.Name(), got, strings.Join(words, ", "))
	case f.Kind() == protoreflect.BytesKind: // it may be a secret
		return fmt.Sprintf("%s is not written in base64", f.Name())
	case strings.HasPrefix(kind, "uint"):
		return fmt.Sprintf("%s is a whole number from 0 on, and not %s", f.Name(), got)
	case strings.HasPrefix(kind, "int"):
		return fmt.Sprintf("%s is a whole number, and not %s", f.Name(), got)
	}
	return ""
}

// checkZeroCount refuses a count of 0 where one that is left out stands for 1: who writes a 0 wants no numbers, and would
// get one. In protobuf the two are the same.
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
		return badRequest("count is 0: ask for 1 at the least, or leave it out for 1")
	}
	return nil
}

// plainSpaces replaces the odd spaces that protobuf puts into its messages on purpose, and anything that does
// not belong into a header.
func plainSpaces(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) || unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
}

// encodeBody writes m in the format that was asked for.
func encodeBody(m proto.Message, asJSON bool) ([]byte, error) {
	if !asJSON {
		return proto.Marshal(m)
	}
	return document.From(m)
}

// DecodeJSON reads a message as the service reads requests, for whoever speaks for others to it. They may not have written JSON, and are
// told what is wrong without a word of that.
func DecodeJSON(body []byte, m proto.Message) *coorddv1.Error {
	bad := decodeJSON(body, m)
	if bad != nil {
		bad.Message = strings.TrimPrefix(bad.Message, wrongJSON)
	}
	return bad
}

var errNotObject = errors.New("not a JSON object")

// SplitObject reads the fields of one JSON object without looking into them. A field that comes twice is an
// error, as it is to protojson.
func SplitObject(body []byte) (map[string]json.RawMessage, error) {
	d := json.NewDecoder(bytes.NewReader(body))
	if t, err := d.Token(); err != nil {
		return nil, err
	} else if t != json.Delim('{') {
		return nil, errNotObject
	}
	fields := make(map[string]json.RawMessage)
	for d.More() {
		t, err := d.Token()
		if err != nil {
			return nil, err
		}
		key, _ := t.(string)
		var v json.RawMessage
		if err := d.Decode(&v); err != nil {
			return nil, err
		}
		if _, ok := fields[key]; ok {
			return nil, errors.New("the field " + quote(key) + " comes twice")
		}
		fields[key] = v
	}
	if _, err := d.Token(); err != nil {
		return nil, err
	}
	if d.More() {
		return nil, errors.New("something follows the JSON object")
	}
	return fields, nil
}
