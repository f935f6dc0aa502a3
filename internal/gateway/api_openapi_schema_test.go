package gateway_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// schema is the part of an OpenAPI schema that the document uses.
type schema struct {
	Ref                  string `json:"$ref"`
	Type, Format         string
	Nullable             bool
	Enum, Required       []string
	Items                *schema
	Properties           map[string]*schema
	AdditionalProperties *schema
}

// schemaSet has the named schemas of a document.
type schemaSet map[string]*schema

// validate is stricter than OpenAPI: an object with properties may have no other field.
func (set schemaSet) validate(s *schema, at string, value any) error {
	switch {
	case s.Ref != "":
		return set.validate(set[strings.TrimPrefix(s.Ref, "#/components/schemas/")], at, value)
	case value == nil && s.Nullable:
		return nil
	}
	var errs []error
	matches := false
	switch v := value.(type) {
	case bool:
		matches = s.Type == "boolean"
	case float64:
		matches = s.Type == "number" || s.Type == "integer" && v == math.Trunc(v)
	case string:
		matches = s.Type == "string" && hasFormat(v, s.Format) && (s.Enum == nil || slices.Contains(s.Enum, v))
	case []any:
		matches = s.Type == "array"
		for i := 0; matches && i < len(v); i++ {
			errs = append(errs, set.validate(s.Items, fmt.Sprintf("%s[%d]", at, i), v[i]))
		}
	case map[string]any:
		matches = s.Type == "object"
		errs = set.validateFields(s, at, v)
	}
	if !matches {
		return fmt.Errorf("%s is %#v, want the type %s %s %v", at, value, s.Type, s.Format, s.Enum)
	}
	return errors.Join(errs...)
}

func (set schemaSet) validateFields(s *schema, at string, fields map[string]any) (errs []error) {
	for _, name := range s.Required {
		if _, ok := fields[name]; !ok {
			errs = append(errs, fmt.Errorf("%s.%s is missing, want a value", at, name))
		}
	}
	for name, value := range fields {
		switch {
		case s.Properties[name] != nil:
			errs = append(errs, set.validate(s.Properties[name], at+"."+name, value))
		case s.AdditionalProperties != nil:
			errs = append(errs, set.validate(s.AdditionalProperties, at+"."+name, value))
		case len(s.Properties) > 0:
			errs = append(errs, fmt.Errorf("%s.%s is undocumented, want a property in the schema", at, name))
		}
	}
	return errs
}

func hasFormat(text, format string) bool {
	var err error
	switch format {
	case "byte":
		_, err = base64.StdEncoding.DecodeString(text)
	case "date-time":
		_, err = time.Parse(time.RFC3339, text)
	}
	return err == nil
}

func TestOpenAPICheckDetectsWrongField(t *testing.T) {
	t.Parallel()
	var set schemaSet
	testenv.Must(t, json.Unmarshal([]byte(`{
		"Lock": {"type": "object", "required": ["state"], "properties": {
			"state": {"type": "string", "enum": ["FREE"]},
			"holders": {"type": "array", "items": {"$ref": "#/components/schemas/Holder"}}}},
		"Holder": {"type": "object", "properties": {
			"fence": {"type": "string"}, "count": {"type": "integer"}, "since": {"type": "string", "format": "date-time"}}}
	}`), &set))
	for body, want := range map[string]string{
		`{"state":"FREE","holders":[{"fence":"1","count":1}]}`: "<nil>",
		`{"state":"FREE","holders":[{"owner":"ann"}]}`:         "body.holders[0].owner is undocumented",
		`{"state":"FREE","holders":[{"fence":1}]}`:             "body.holders[0].fence is 1",
		`{"state":"FREE","holders":[{"count":1.5}]}`:           "body.holders[0].count is 1.5",
		`{"state":"FREE","holders":[{"since":"noon"}]}`:        `body.holders[0].since is "noon"`,
		`{"state":"FREE","holders":null}`:                      "body.holders is <nil>",
		`{"state":"OPEN"}`:                                     `body.state is "OPEN"`,
		`{}`:                                                   "body.state is missing",
	} {
		var value any
		testenv.Must(t, json.Unmarshal([]byte(body), &value))
		if got := fmt.Sprint(set.validate(set["Lock"], "body", value)); !strings.HasPrefix(got, want) {
			t.Errorf("validate(%s) returned %s, want %s", body, got, want)
		}
	}
}
