package gateway

import (
	_ "embed"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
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
	c.g.limits.Pace(c.ctx, c.tenant) // the response is large, and needs no login
	c.wrote = true
	writeJSON(c.w, 200, slices.Clip(body)) // all requests share the body
	return nil
}

//go:embed openapi.yaml
var openAPIText []byte

// openAPIParts is openapi.yaml, which explains its fields.
type openAPIParts struct {
	Document, Schemas, Downtime, Headers, Queued, Failure object
	Descriptions                                          map[string]map[string]string
}

// description builds the OpenAPI document.
func description(version string) ([]byte, error) {
	var parts openAPIParts
	if err := yaml.Unmarshal(openAPIText, &parts); err != nil {
		return nil, err
	}
	s := schemas(parts.Schemas)
	parts.Failure["content"] = content(jsonContentType[0], s.of(new(coorddv1.ErrorReply)))
	paths := object{}
	for _, r := range routes {
		if paths[Base+r.path] == nil {
			paths[Base+r.path] = object{}
		}
		paths[Base+r.path].(object)[strings.ToLower(r.method)] = s.operation(r, &parts)
	}
	maps.Copy(s["NodeStatus"].(object)["properties"].(object), parts.Downtime)
	parts.Document["paths"] = paths
	parts.Document["info"].(object)["version"] = version
	parts.Document["components"].(object)["schemas"] = s
	return json.Marshal(parts.Document)
}

// explain returns the description of a route's parameter or header, or "".
func (parts *openAPIParts) explain(r *route, name string) string {
	if name == "limit" && r.renamed != nil {
		name = "page_size"
	}
	for _, scope := range slices.Concat([]string{r.method + " " + r.path}, r.pattern, []string{"all"}) {
		if text := parts.Descriptions[scope][name]; text != "" {
			return text
		}
	}
	return ""
}

func content(mediaType string, schema object) object {
	return object{mediaType: object{"schema": schema}}
}

func reference(name string) object { return object{"$ref": "#/components/schemas/" + name} }

func (s schemas) operation(r *route, parts *openAPIParts) object {
	var params []object
	add := func(name, in string, required bool, k kind) {
		param := object{"name": name, "in": in, "required": required, "schema": k.schema()}
		params = append(params, withDescription(param, parts.explain(r, name)))
	}
	for name := range (&pathParams{pattern: r.pattern}).all {
		add(name, "path", true, kind{})
	}
	for _, h := range slices.Concat(r.headers, []string{clusterHeader, throttledHeader}) {
		add(h, "header", h == tokenHeader && !slices.Contains(r.headers, keyHeader), kind{})
	}
	known, body := r.known(), object{}
	for _, name := range slices.Sorted(maps.Keys(known)) {
		if (r.method == post || r.method == put) && r != operationsRoute { // secrets do not belong in URLs
			body[name] = withDescription(s.parameter(known[name]), parts.explain(r, name))
		} else {
			add(name, "query", false, known[name])
		}
	}
	success := object{"description": "Success.", "headers": parts.Headers}
	responses := object{"200": success, "default": parts.Failure}
	if slices.Contains(r.headers, pollHeader) {
		responses["202"] = parts.Queued
	}
	id := strings.NewReplacer("/", "-", "{", "", "}", "", ".", "-").Replace(strings.ToLower(r.method) + r.path)
	op := object{"summary": r.summary, "operationId": id, "parameters": params, "responses": responses}
	if len(body) > 0 {
		op["requestBody"] = object{"content": content(jsonContentType[0], object{"type": "object", "properties": body})}
	}
	switch {
	case r == operationsRoute:
		op["requestBody"] = object{"required": true, "content": content(jsonContentType[0], reference("Operations"))}
		success["content"] = content(r.mediaType, reference("OperationLine"))
	case r.mediaType != "":
		success["content"] = content(r.mediaType, object{"type": "string"})
	case r.out != nil:
		success["content"] = content(jsonContentType[0], s.response(r.out))
	default:
		success["content"] = content(jsonContentType[0], s.ofExample(r.example))
	}
	return op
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
	if s[name] == nil {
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
	return reference(name)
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
		names := kindOf(f).enumValues
		if zero := string(f.Enum().Values().Get(0).Name()); zero != names[0] { // a response may have it
			names = append(names, zero)
		}
		return object{"type": "string", "enum": names}
	}
	return object{"type": "string"}
}
