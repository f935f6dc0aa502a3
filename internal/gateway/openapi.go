package gateway

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// object is a JSON object.
type object = map[string]any

// describe serves the OpenAPI description, which is generated from the routes and protobuf
// messages.
func describe(c *call) error {
	body, err := c.g.description()
	if err != nil {
		return err
	}
	c.wrote = true
	writeJSON(c.w, 200, body)
	return nil
}

// description builds the OpenAPI document.
func description(version string) ([]byte, error) {
	s := schemas{}
	failure := object{
		"description": "An error. The HTTP status equals the error number, " +
			"except that 408 becomes 409 and NOT_LEADER becomes 503.",
		"headers": responseHeaders,
		"content": object{"application/json": object{"schema": s.of(new(coorddv1.ErrorReply))}},
	}
	paths := object{}
	for _, r := range routes {
		path, _ := paths[Base+r.path].(object)
		if path == nil {
			path = object{}
			paths[Base+r.path] = path
		}
		path[strings.ToLower(r.method)] = s.operation(r, failure)
	}
	return json.Marshal(object{
		"openapi": "3.0.3",
		"info": object{
			"title":   "coordd",
			"version": version,
			"license": object{"name": "Apache-2.0", "url": "https://www.apache.org/licenses/LICENSE-2.0"},
			"description": "Locks with fencing tokens, elections, sessions and unique IDs. " +
				"64-bit integers are strings, durations look like 15s or 0.5s, and bytes are base64-encoded. " +
				"A null JSON parameter is treated as absent. " +
				"The parameters of a POST or PUT may be sent as a JSON object, as a form, or in the query string.",
		},
		"servers": []object{{"url": "/"}},
		"paths":   paths,
		"components": object{
			"schemas": s,
			"securitySchemes": object{
				"user":  object{"type": "http", "scheme": "basic"},
				"token": object{"type": "http", "scheme": "bearer"},
			},
		},
		"security": []object{{}, {"user": []string{}}, {"token": []string{}}},
	})
}

func (s schemas) operation(r *route, failure object) object {
	params := []object{}
	for part := range strings.SplitSeq(r.path, "/") {
		if name, ok := strings.CutPrefix(part, "{"); ok {
			params = append(params, object{
				"name":     strings.TrimSuffix(name, "}"),
				"in":       "path",
				"required": true,
				"schema":   object{"type": "string"},
			})
		}
	}
	for _, h := range r.headers {
		params = append(params, object{
			"name":     h,
			"in":       "header",
			"required": h == tokenHeader && !slices.Contains(r.headers, keyHeader),
			"schema":   object{"type": "string"},
		})
	}
	params = append(params, object{
		"name":        clusterHeader,
		"in":          "header",
		"description": parameterDescriptions[clusterParam],
		"schema":      object{"type": "string"},
	})
	known, body := r.known(), object{}
	for _, name := range slices.Sorted(maps.Keys(known)) {
		if r.method == post || r.method == put { // some are secrets, which do not belong in URLs
			body[name] = withDescription(s.parameter(known[name]), parameterDescriptions[name])
		} else {
			param := object{"name": name, "in": "query", "schema": known[name].schema()}
			params = append(params, withDescription(param, parameterDescriptions[name]))
		}
	}
	success := object{"description": "Success.", "headers": responseHeaders}
	if kind := r.mediaType; kind != "" {
		success["content"] = object{kind: object{"schema": object{"type": "string"}}}
	} else if r.out != nil {
		success["content"] = object{"application/json": object{"schema": s.response(r.out)}}
	} else if r.example != nil {
		success["content"] = object{"application/json": object{"schema": s.ofExample(r.example)}}
	}
	id := strings.NewReplacer("/", "-", "{", "", "}", "", ".", "-").Replace(strings.ToLower(r.method) + r.path)
	op := object{
		"summary":     r.summary,
		"operationId": id,
		"parameters":  params,
		"responses":   object{"200": success, "default": failure},
	}
	if len(body) > 0 {
		schema := object{"type": "object", "properties": body}
		op["requestBody"] = object{"content": object{"application/json": object{"schema": schema}}}
	}
	return op
}

// responseHeaders describes the headers of every response.
var responseHeaders = object{clusterHeader: object{
	"description": "The ID of the node's cluster. Omitted until the node has learned the ID.",
	"schema":      object{"type": "string"},
}}

// parameterDescriptions documents the interdependent parameters.
var parameterDescriptions = map[string]string{
	valueParam:   "The election's value in base64. Cannot be combined with text.",
	textParam:    "The election's value as plain text. Cannot be combined with value.",
	"min_index":  "The index from an earlier response. Also set cluster to the value from that response.",
	clusterParam: "The expected cluster ID. Any other cluster rejects the request with WRONG_CLUSTER.",
}

func withDescription(o object, text string) object {
	if text != "" {
		o["description"] = text
	}
	return o
}

// response returns the schema of a top-level response message, as respondMessage writes it.
func (s schemas) response(m proto.Message) object {
	ref := s.of(m)
	if d := m.ProtoReflect().Descriptor(); needsCluster(d) {
		props := s[string(d.Name())].(object)["properties"].(object)
		props[clusterParam] = object{
			"type":        "string",
			"description": "The ID of the cluster that the index belongs to. Omitted until the node has learned the ID.",
		}
	}
	return ref
}

// parameter returns the schema of a parameter in a JSON body.
func (s schemas) parameter(k kind) object {
	if k.field != nil {
		return s.field(k.field)
	}
	return k.schema()
}

func (k kind) schema() object {
	switch {
	case k.flag:
		return object{"type": "boolean"}
	case k.bytes:
		return object{"type": "string", "format": "byte"}
	case k.enumValues != nil:
		return object{"type": "string", "enum": k.enumValues}
	case k.list:
		return object{"type": "array", "items": object{"type": "string"}}
	}
	return object{"type": "string"}
}

// nullable is an example of a value that may be null.
type nullable struct{ example any }

// ofExample derives a schema from an example, for a response that is not a protobuf message.
func (s schemas) ofExample(example any) object {
	switch v := example.(type) {
	case []string: // may be null
		return object{"type": "array", "items": object{"type": "string"}, "nullable": true}
	case string:
		return object{"type": "string"}
	case bool:
		return object{"type": "boolean"}
	case int:
		return object{"type": "integer"}
	case nullable:
		schema := s.ofExample(v.example)
		schema["nullable"] = true
		return schema
	case proto.Message:
		return s.of(v)
	case []any:
		return object{"type": "array", "items": s.ofExample(v[0])}
	case object:
		props := object{}
		for name, value := range v {
			props[name] = s.ofExample(value)
		}
		return object{"type": "object", "properties": props}
	}
	body, _ := json.Marshal(example) // cannot fail for the gateway's structs
	var fields object
	_ = json.Unmarshal(body, &fields)
	return s.ofExample(fields)
}

// schemas holds the schemas of protobuf messages by name.
type schemas object

// of returns a reference to a message's schema, and adds the schema if it is missing.
func (s schemas) of(m proto.Message) object { return s.message(m.ProtoReflect().Descriptor()) }

func (s schemas) message(d protoreflect.MessageDescriptor) object {
	if d.FullName() == "google.protobuf.Duration" {
		return object{"type": "string", "example": "15s"}
	}
	if d.FullName() == "google.protobuf.Timestamp" {
		return object{"type": "string", "format": "date-time"}
	}
	name := string(d.Name())
	switch _, ok := s[name]; {
	case ok:
	case name == "BatchCommand": // its JSON form differs from the message
		s[name] = s.ofExample(object{"seq": "", "verb": "", "name": "", "body": object{}})
	case name == "BatchResult":
		s[name] = object{"type": "object", "description": "The operation's response, or an object with an error field."}
	default:
		props := object{}
		s[name] = object{"type": "object", "properties": props}
		for i := range d.Fields().Len() {
			f := d.Fields().Get(i)
			props[string(f.Name())] = s.field(f)
		}
		if props[valueParam] != nil {
			props[textParam] = object{
				"type":        "string",
				"description": "The value as plain text. Absent if the value is not valid UTF-8.",
			}
		}
	}
	return object{"$ref": "#/components/schemas/" + name}
}

func (s schemas) field(f protoreflect.FieldDescriptor) object {
	switch {
	case f.IsMap():
		return object{"type": "object", "additionalProperties": s.value(f.MapValue())}
	case f.IsList():
		return object{"type": "array", "items": s.value(f)}
	}
	return s.value(f)
}

func (s schemas) value(f protoreflect.FieldDescriptor) object {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return s.message(f.Message())
	case protoreflect.BoolKind:
		return object{"type": "boolean"}
	case protoreflect.Int32Kind, protoreflect.Uint32Kind:
		return object{"type": "integer"}
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		return object{"type": "number"}
	case protoreflect.BytesKind:
		return object{"type": "string", "format": "byte"}
	case protoreflect.EnumKind:
		return object{"type": "string", "enum": kindOf(f).enumValues}
	}
	return object{"type": "string"}
}
