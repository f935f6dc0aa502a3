package gateway

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// described is the OpenAPI description of one route.
type described struct {
	OperationID, Summary string
	Parameters           []struct {
		Name, In, Description string
		Required              bool
		Schema                map[string]any
	}
	RequestBody struct {
		Content map[string]struct {
			Schema struct{ Properties map[string]map[string]any }
		}
	}
	Responses map[string]struct {
		Description string
		Content     map[string]struct{ Schema map[string]any }
	}
}

// The description must also list each route's parameters and be readable by tools.
func TestOpenAPIListsEveryRoute(t *testing.T) {
	t.Parallel()
	text, err := description("v1")
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		OpenAPI    string
		Info       struct{ Title, Version string }
		Paths      map[string]map[string]described
		Components struct{ Schemas map[string]map[string]any }
	}
	if err := json.Unmarshal(text, &doc); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(doc.OpenAPI, "3.0.") || doc.Info.Title == "" || doc.Info.Version != "v1" {
		t.Errorf("got OpenAPI version %q, info %+v", doc.OpenAPI, doc.Info)
	}
	var listed []string
	ids := make(map[string]string)
	for path, methods := range doc.Paths {
		for method, d := range methods {
			name := strings.ToUpper(method) + " " + path
			listed = append(listed, name)
			if ids[d.OperationID] != "" || d.OperationID == "" {
				t.Errorf("%s and %s have the same operation ID %q", name, ids[d.OperationID], d.OperationID)
			}
			ids[d.OperationID] = name
			checkParameters(t, name, &d)
			if explainedRoute.MatchString(path) {
				checkDescriptions(t, name, &d)
			}
			if good := d.Responses["200"]; d.Summary == "" || good.Description == "" || len(good.Content) != 1 || d.Responses["default"].Content["application/json"].Schema["$ref"] == nil {
				t.Errorf("%s does not describe its responses: %+v", name, d)
			}
		}
	}
	want := Routes()
	slices.Sort(want)
	slices.Sort(listed)
	if !slices.Equal(listed, want) {
		t.Errorf("listed are %q,\nthere are %q", listed, want)
	}
	for _, ref := range regexp.MustCompile(`"\$ref":"([^"]*)"`).FindAllSubmatch(text, -1) {
		if name, ok := strings.CutPrefix(string(ref[1]), "#/components/schemas/"); !ok || doc.Components.Schemas[name] == nil {
			t.Errorf("%s does not resolve", ref[1])
		}
	}
}

// explainedRoute matches the routes whose parameters and headers all need a description.
var explainedRoute = regexp.MustCompile(`/(locks|elections|jobs|marks|operations)(/|$)|/v1/events$`)

func checkDescriptions(t *testing.T, route string, d *described) {
	t.Helper()
	for name, schema := range d.RequestBody.Content["application/json"].Schema.Properties {
		if schema["description"] == nil {
			t.Errorf("%s: the parameter %s has no description, want one in openapi.yaml", route, name)
		}
	}
	for _, p := range d.Parameters {
		if p.Description == "" {
			t.Errorf("%s: the %s parameter %s has no description, want one in openapi.yaml", route, p.In, p.Name)
		}
	}
}

// A misspelled scope would silently select the description of a wider scope.
func TestOpenAPIDescriptionsHaveExistingScopes(t *testing.T) {
	t.Parallel()
	var parts openAPIParts
	if err := yaml.Unmarshal(openAPIText, &parts); err != nil {
		t.Fatal(err)
	}
	for scope := range parts.Descriptions {
		matches := func(r *route) bool { return scope == r.method+" "+r.path || slices.Contains(r.pattern, scope) }
		if scope != "all" && !slices.ContainsFunc(routes, matches) {
			t.Errorf("the scope %q matches no route, want at least one", scope)
		}
	}
}

func checkParameters(t *testing.T, name string, d *described) {
	t.Helper()
	i := slices.IndexFunc(routes, func(r *route) bool { return r.String() == name })
	if i < 0 {
		return // the check of the route list reports this
	}
	want := map[string]bool{"header " + clusterHeader: false, "header " + throttledHeader: false} // true if required
	for _, m := range regexp.MustCompile(`\{(\w+)\}`).FindAllStringSubmatch(name, -1) {
		want["path "+m[1]] = true
	}
	for _, h := range routes[i].headers {
		want["header "+h] = h == tokenHeader && !slices.Contains(routes[i].headers, keyHeader)
	}
	in := "query "
	if strings.HasPrefix(name, "P") && routes[i] != operationsRoute {
		in = "body "
	}
	for p := range routes[i].known() {
		want[in+p] = false
	}
	got := make(map[string]bool)
	for p, schema := range d.RequestBody.Content["application/json"].Schema.Properties {
		if got["body "+p] = false; schema["type"] == nil {
			t.Errorf("%s: %s has no type", name, p)
		}
	}
	for _, p := range d.Parameters {
		key := fmt.Sprint(p.In, " ", p.Name)
		if _, twice := got[key]; twice || p.Schema["type"] == nil {
			t.Errorf("%s: %s is duplicated or has no type", name, key)
		}
		got[key] = p.Required
	}
	if !maps.Equal(got, want) {
		t.Errorf("%s has parameters %v, but the description lists %v", name, want, got)
	}
}

// The description declares non-string types and keeps secrets out of URLs.
func TestOpenAPIParameterTypes(t *testing.T) {
	t.Parallel()
	text, err := description("v1")
	if err != nil {
		t.Fatal(err)
	}
	var doc any
	if err := json.Unmarshal(text, &doc); err != nil {
		t.Fatal(err)
	}
	at := func(path ...string) any {
		v := doc
		for _, key := range path {
			v = v.(map[string]any)[key]
		}
		return v
	}
	schema := func(of ...string) any { return at(append([]string{"components", "schemas"}, of...)...) }
	if kind := schema("ActivitySample", "properties", "locks_per_s", "type"); kind != "number" {
		t.Errorf("the lock rate has type %v", kind)
	}
	if body := schema("BatchCommand", "properties", "body"); body == nil {
		t.Errorf("a batch's commands have no body: %v", schema("BatchCommand"))
	}
	response := at("paths", "/api/v1/status", "get", "responses", "200", "content", "application/json", "schema", "properties").(map[string]any)
	if got, want := fmt.Sprint(response["nodes"]), "map[items:map[$ref:#/components/schemas/NodeStatus] type:array]"; got != want {
		t.Errorf("the nodes of a status are %s, want %s", got, want)
	}
	for _, r := range routes {
		for _, p := range at("paths", Base+r.path, strings.ToLower(r.method), "parameters").([]any) {
			if p := p.(map[string]any); p["in"] == "query" && p["name"] == "secret" && r.method != remove { // DELETE has no body
				t.Errorf("%s accepts a secret in its URL", r)
			}
		}
	}
}
