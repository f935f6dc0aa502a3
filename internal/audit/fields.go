package audit

import (
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// maxTextBytes is the length of the longest valid name. Longer values are truncated.
const maxTextBytes = 512

// Fields holds alternating keys and values. Add any string from a request with Text.
type Fields []any

// Text appends a string, unless the string is empty.
func (f Fields) Text(key, value string) Fields {
	if value == "" {
		return f
	}
	if len(value) > maxTextBytes {
		value = value[:maxTextBytes] + "…"
	}
	value = strings.Clone(value) // a queued record must not retain the request
	// hclog's text format escapes neither newlines nor backslashes in a plain string.
	if strconv.Quote(value) != `"`+value+`"` {
		return append(f, key, hclog.Quote(value))
	}
	return append(f, key, value)
}

// User appends the sender of a request.
func (f Fields) User(name string, verified bool) Fields {
	if name == "" {
		return append(f, "user", "", "verified", verified)
	}
	return append(f.Text("user", name), "verified", verified)
}

// textKeys lists the string fields of requests that are safe to log, with their keys.
var textKeys = map[protoreflect.Name]string{
	"address":   "peer_address",
	"clock":     "clock",
	"group":     "name",
	"key":       "key",
	"member":    "member",
	"name":      "member",
	"namespace": "namespace",
	"reason":    "reason",
	"snapshot":  "snapshot",
	"to":        "to",
}

// deliveryFields control the delivery of a request, and not its effect.
var deliveryFields = []protoreflect.Name{"generation", "ack", "not_after", "events_seen", "min_index", "wait"}

// Command returns the fields that describe a command. request may be nil.
func Command(verb, namespace, name string, request proto.Message) Fields {
	f := Fields{"verb", verb}.Text("namespace", namespace).Text("name", name)
	if request == nil {
		return f
	}
	return f.parameters("", request.ProtoReflect())
}

// parameters appends the integers, the booleans and the listed strings of a message. Other fields
// may hold secrets.
func (f Fields) parameters(prefix string, m protoreflect.Message) Fields {
	all := m.Descriptor().Fields()
	for i := range all.Len() {
		field := all.Get(i)
		if slices.Contains(deliveryFields, field.Name()) || field.HasPresence() && !m.Has(field) {
			continue
		}
		key := prefix + string(field.Name())
		switch value := m.Get(field).Interface().(type) {
		case bool, int32, int64, uint32, uint64:
			f = append(f, key, value)
		case string:
			if listed := textKeys[field.Name()]; listed != "" {
				f = f.Text(prefix+listed, value)
			}
		case protoreflect.Message:
			f = f.parameters(key+"_", value)
		}
	}
	return f
}
