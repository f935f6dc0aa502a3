package document

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// Options are the protojson options for all JSON documents.
var Options = protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}

// scratch has room for most documents. protojson would otherwise allocate several times their size.
type scratch [8 << 10]byte

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// spareBytes lets a caller append a field, such as the cluster ID, without a copy.
const spareBytes = 64

// From returns the JSON document of m in field order, omitting the fields named in without.
func From(m proto.Message, without ...string) (json.RawMessage, error) {
	buffer := scratches.Get().(*scratch)
	defer scratches.Put(buffer)
	b, err := Options.MarshalAppend(buffer[:0], m)
	if err != nil {
		return nil, fmt.Errorf("failed to encode response: %w", err)
	}
	var out bytes.Buffer
	out.Grow(len(b) + spareBytes)
	if err := json.Compact(&out, b); err != nil { // protojson randomizes its white space
		return nil, fmt.Errorf("failed to encode response: %w", err)
	}
	if len(without) == 0 {
		return out.Bytes(), nil
	}
	fields, err := Fields(out.Bytes())
	if err != nil {
		return nil, err
	}
	return Object(slices.DeleteFunc(fields, func(f Field) bool { return slices.Contains(without, f.Key) }))
}

// Field is one key and value of an ordered JSON object.
type Field struct {
	Key   string
	Value json.RawMessage
}

// Fields parses a JSON object and preserves the order of its fields.
func Fields(doc []byte) (fields []Field, err error) {
	d := json.NewDecoder(bytes.NewReader(doc))
	if t, err := d.Token(); err != nil {
		return nil, fmt.Errorf("failed to parse response: %w", err)
	} else if t != json.Delim('{') {
		return nil, errors.New("failed to parse response: not a JSON object")
	}
	for d.More() {
		k, err := d.Token()
		if err != nil {
			return nil, fmt.Errorf("failed to parse response: %w", err)
		}
		key, _ := k.(string) // keys are always strings
		var v json.RawMessage
		if err := d.Decode(&v); err != nil {
			return nil, fmt.Errorf("failed to parse response: %w", err)
		}
		fields = append(fields, Field{key, v})
	}
	return fields, nil
}

// Object encodes fields as a JSON object. It is the inverse of Fields.
func Object(fields []Field) (json.RawMessage, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, f := range fields {
		if i > 0 {
			b.WriteByte(',')
		}
		k, err := json.Marshal(f.Key)
		if err != nil {
			return nil, err
		}
		b.Write(k)
		b.WriteByte(':')
		b.Write(f.Value)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}
