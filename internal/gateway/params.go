package gateway

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// params holds a request's query and body parameters as the fields of one JSON object.
type params map[string]json.RawMessage

const (
	namespaceParam   = "namespace"
	defaultNamespace = natsconn.DefaultNamespace
	clusterParam     = "cluster"
	// An election's value is given either in base64 or as plain text.
	valueParam, textParam = "value", "text"
)

// readParams reads a request's parameters and converts them to protobuf JSON notation. Handlers
// never see null values or the text parameter.
func readParams(w http.ResponseWriter, r *http.Request, at *route) (params, error) {
	p, err := readQueryAndBody(w, r, at)
	if err != nil {
		return nil, err
	}
	return p, cmp.Or(p.textToValue(), p.normalizeCommands())
}

// readQueryAndBody reads the query and the body, which is a JSON object or a form, and rejects
// unknown parameters.
func readQueryAndBody(w http.ResponseWriter, r *http.Request, at *route) (params, error) {
	p := make(params)
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, badRequest("invalid query string: %v", err)
	}
	if err := p.addForm(query, at); err != nil {
		return nil, err
	}
	if r.Body == http.NoBody || at == operationsRoute {
		return p, nil
	}
	body, err := readBody(w, r)
	if len(body) == 0 || isNull(bytes.TrimSpace(body)) {
		return p, err
	}
	if body[0] == '{' {
		return p, p.addJSON(body, at)
	}
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind != "application/x-www-form-urlencoded" {
		return nil, badRequest("request body must be a JSON object or a form")
	}
	form, err := url.ParseQuery(string(bytes.TrimRight(body, "\r\n")))
	if err != nil {
		return nil, badRequest("invalid form body: %v", err)
	}
	return p, p.addForm(form, at)
}

func readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	body, err := readAll(http.MaxBytesReader(w, r.Body, verb.MaxRequestBytes), r.ContentLength)
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, reject(coorddv1.CodeTooLarge, "request body exceeds %d bytes", large.Limit)
	} else if err != nil {
		return nil, badRequest("failed to read request body: %v", err)
	}
	return document.TrimLeadingSpace(body), nil
}

func (p params) addJSON(body []byte, at *route) error {
	if !document.ValidUnicode(body) {
		return badRequest("JSON body contains invalid UTF-8 or an unpaired surrogate")
	}
	fields, err := document.SplitObject(body)
	if err != nil {
		return badRequest("invalid JSON body: %v", err)
	}
	for name, value := range fields {
		f, err := at.param(name)
		if err != nil {
			return err
		}
		if isNull(value) {
			continue
		}
		if p[name] != nil {
			return errSetTwice(name)
		}
		if p[name], err = f.normalize(name, value); err != nil {
			return err
		}
	}
	return nil
}

func isNull(value json.RawMessage) bool { return string(value) == "null" }

func errSetTwice(name string) error {
	return badRequest("%s is set in both the query and the body", name)
}

// textToValue replaces the text parameter with the equivalent base64 value parameter.
func (p params) textToValue() error {
	raw := p[textParam]
	delete(p, textParam)
	if raw == nil || isNull(raw) {
		return nil
	}
	if p[valueParam] != nil {
		return badRequest("both value and text are set: use value for base64 or text for plain text")
	}
	var text string
	if json.Unmarshal(raw, &text) != nil {
		return badRequest("text must be a string, not %.100s", raw)
	}
	p.set(valueParam, base64.StdEncoding.EncodeToString([]byte(text)))
	return nil
}

func (p params) addForm(form url.Values, at *route) error {
	names := make([]string, 0, 8) // stays on the stack
	for name := range form {
		names = append(names, name)
	}
	slices.Sort(names) // report the same error for every request
	for _, name := range names {
		f, err := at.param(name)
		if err != nil {
			return err
		}
		if p[name] != nil {
			return errSetTwice(name)
		}
		if p[name], err = f.json(name, form[name]); err != nil {
			return err
		}
	}
	return nil
}

// kind describes the syntax of a parameter.
type kind struct {
	flag, mapping, list, duration, timestamp, bytes bool
	integer, size, unixMillis                       bool

	enumValues []string                     // allowed enum values; nil allows any string
	field      protoreflect.FieldDescriptor // corresponding message field, or nil
}

// kindOf returns the kind of a message field.
func kindOf(f protoreflect.FieldDescriptor) (k kind) {
	k.field = f
	k.flag = f.Kind() == protoreflect.BoolKind
	k.mapping = f.IsMap()
	k.list = f.IsList()
	k.bytes = f.Kind() == protoreflect.BytesKind
	switch f.Kind() {
	case protoreflect.Int32Kind, protoreflect.Int64Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind:
		k.integer = !k.list
	}
	// The protobuf type does not show the meaning of these fields.
	switch f.Name() {
	case "bytes":
		k.size = k.integer
	case "floor":
		k.unixMillis = f.Parent().Name() == "WorkerConfirmRequest"
	case "clock":
		k.timestamp = f.Kind() == protoreflect.StringKind
	}
	if m := f.Message(); m != nil {
		k.duration = isDuration(f)
		k.timestamp = m.FullName() == "google.protobuf.Timestamp"
	}
	if e := f.Enum(); e != nil {
		for i := range e.Values().Len() {
			if name := string(e.Values().Get(i).Name()); !strings.HasSuffix(name, "_UNSPECIFIED") {
				k.enumValues = append(k.enumValues, name)
			}
		}
	}
	return k
}

// normalize rewrites a JSON value in the notation of protobuf JSON. A string has the same syntax as
// in a query. A value of another type stays unchanged, so that decoding validates the value.
func (k kind) normalize(name string, value json.RawMessage) (json.RawMessage, error) {
	switch {
	case k.isScalar():
		if bytes.HasPrefix(value, []byte(`"`)) {
			return k.scalarJSON(name, document.Text(value))
		}
		if number := json.Number(""); k.size && json.Unmarshal(value, &number) == nil {
			return k.scalarJSON(name, number.String())
		}
	case k.mapping && bytes.Contains(value, []byte("null")):
		if entries, err := document.SplitObject(value); err == nil {
			maps.DeleteFunc(entries, func(_ string, v json.RawMessage) bool { return isNull(v) })
			value, _ = json.Marshal(entries) // cannot fail for JSON that was just parsed
		}
	}
	return value, nil
}

// json converts query or form values to JSON.
func (k kind) json(name string, texts []string) (json.RawMessage, error) {
	for _, text := range texts {
		if !utf8.ValidString(text) { // json.Marshal would silently replace the bytes
			return nil, badRequest("%s is not valid UTF-8", name)
		}
	}
	var value any
	switch {
	case k.mapping:
		m := make(map[string]string)
		for _, text := range texts {
			pairs, err := scalar.LiteralPairs(text)
			if err != nil {
				return nil, badRequest("invalid %s: %.200v", name, err)
			}
			maps.Copy(m, pairs)
		}
		value = m
	case k.list:
		value = texts
	case len(texts) != 1:
		return nil, badRequest("%s is set %d times", name, len(texts))
	case k.flag && texts[0] == "": // as in ?shared
		value = true
	case k.isScalar():
		return k.scalarJSON(name, texts[0])
	case k.bytes:
		b, err := base64.RawStdEncoding.DecodeString(asBase64.Replace(texts[0]))
		if err != nil && name == valueParam {
			return nil, badRequest("value must be base64-encoded: use text for plain text")
		} else if err != nil { // do not echo the value, which may be a secret
			return nil, badRequest("%s must be base64-encoded", name)
		}
		value = b
	default:
		value = texts[0]
	}
	return json.Marshal(value)
}

// asBase64 normalizes all base64 variants, and restores each + that form decoding turned into a
// space.
var asBase64 = strings.NewReplacer(" ", "+", "-", "+", "_", "/", "=", "")

// namespace extracts the namespace parameter, and validates it before it becomes part of a subject.
func (c *call) namespace() (string, error) {
	ns := ""
	if err := extract(c.params, namespaceParam, &ns); err != nil {
		return "", err
	}
	if ns == "" {
		return c.awaitDefaultNamespace()
	}
	if err := subjects.CheckNamespace(ns); err != nil {
		return "", reject(coorddv1.CodeBadName, "namespace %v", err)
	}
	return ns, nil
}

// extract removes a parameter and, if it was present, decodes it into to.
func extract[T any](p params, name string, to *T) error {
	value := p[name]
	delete(p, name)
	if value == nil {
		return nil
	}
	decoded := *to // a copy, so that only a present parameter costs an allocation
	if err := json.Unmarshal(value, &decoded); err != nil {
		return badRequest("invalid value for %s: %.100s", name, value)
	}
	*to = decoded
	return nil
}

// rename renames a parameter to match its protobuf field.
func (p params) rename(from, to string) {
	if value, ok := p[from]; ok {
		delete(p, from)
		p[to] = value
	}
}

// set sets a string parameter.
func (p params) set(name, value string) { p[name], _ = json.Marshal(value) } // cannot fail for a string

// into decodes the parameters into m with the same rules as the service.
func (p params) into(m proto.Message) error {
	if p.intoDirectly(m) {
		return nil
	}
	body, err := json.Marshal(p)
	if err != nil {
		return badRequest("invalid JSON body: %v", err)
	}
	return asError(document.DecodeJSON(body, m))
}
