package gateway

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// route maps a method and path to a handler.
type route struct {
	method, path string // path is relative to Base; {name} matches any segment
	summary      string // OpenAPI summary
	// verb is the NATS verb behind the route, or nil. in defines the parameters, out the response.
	verb        *verb.Spec
	in, out     proto.Message
	paramFields []string          // fields of in that are parameters; nil: all
	renamed     map[string]string // HTTP parameter names by field name, where they differ
	extra       map[string]kind   // parameters that are not fields of in
	headers     []string          // request headers that the route reads
	long        bool              // the request may wait or stream
	public      bool              // no authentication required
	mediaType   string            // media type of a non-JSON response
	example     any               // example of a response that is not a protobuf message
	serve       func(*call) error

	passesThrough bool // the route has no fallback for a cluster without its verb

	priority admit.Priority
	name     string   // cached result of String
	pattern  []string // path segments
	once     sync.Once
	all      map[string]kind // cached result of params
}

// inScope reports whether the route has a verb of the given scope.
func (r *route) inScope(s verb.Scope) bool { return r.verb != nil && r.verb.Scope == s }

// allows reports whether a role may use the route. NATS authorizes users. The gateway must restrict
// tokens itself, because on an external NATS server they use the node's own login.
func (r *route) allows(role Role) bool {
	switch {
	case role == User:
		return true
	case r.verb == verb.MemberList, r.verb == verb.MemberState: // read-only, and reveal no secrets
	case r.verb != nil && r.verb.ForOperators():
		return role == Operator
	}
	return r.method == get
}

// tokenDenial returns the error for a token that the route does not allow.
func (r *route) tokenDenial() error {
	remedy := "log in as a user that has the namespace under `namespaces`, and no `read_only`, in the users file"
	if r.verb != nil && r.verb.ForOperators() {
		remedy = "use an operator token, or log in as a user that has " + verb.AdminKey + " in the users file"
	}
	return reject(coorddv1.CodeDenied, "permission denied for this token: %s", remedy)
}

// String returns the route's name in metrics and documentation.
func (r *route) String() string { return r.method + " " + Base + r.path }

// params returns the route's parameters by name.
func (r *route) params() map[string]kind {
	all := map[string]kind{namespaceParam: {}}
	if r.in != nil {
		fields := r.in.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			name := string(fields.Get(i).Name())
			if r.paramFields != nil && !slices.Contains(r.paramFields, name) || strings.Contains(r.path, "{"+name+"}") {
				continue
			}
			if name == "min_index" && !r.inScope(verb.AnyNode) {
				continue
			}
			if other := r.renamed[name]; other != "" {
				name = other
			}
			all[name] = kindOf(fields.Get(i))
		}
	}
	maps.Copy(all, r.extra)
	if _, ok := all[valueParam]; ok {
		all[textParam] = kind{}
	}
	return all
}

// known returns the route's parameters, which are computed on first use.
func (r *route) known() map[string]kind {
	r.once.Do(func() { r.all = r.params() })
	return r.all
}

// param returns the kind of a parameter, or an error if the route has no such parameter.
func (r *route) param(name string) (kind, error) {
	if k, ok := r.known()[name]; ok {
		return k, nil
	}
	return kind{}, badRequest("unknown parameter %.100q; /api/v1/openapi.json lists the parameters of each route", name)
}

// matches reports whether path matches the route's pattern.
func (r *route) matches(path []string) bool {
	return slices.EqualFunc(r.pattern, path, func(expected, got string) bool {
		return expected == got || strings.HasPrefix(expected, "{")
	})
}

// pathParams pairs a route's pattern with the segments of a matching path.
type pathParams struct {
	pattern []string
	path    [maxSegments]string
}

// maxSegments is the number of segments in the longest route.
const maxSegments = 4

// all yields the name and value of each path parameter.
func (p *pathParams) all(yield func(name, value string) bool) {
	for i, expected := range p.pattern {
		if name, ok := strings.CutPrefix(expected, "{"); ok && !yield(strings.TrimSuffix(name, "}"), p.path[i]) {
			return
		}
	}
}

// lookup returns the value of a path parameter, and whether the route has that parameter.
func (p *pathParams) lookup(expected string) (string, bool) {
	for name, value := range p.all {
		if name == expected {
			return value, true
		}
	}
	return "", false
}

// find returns the route that matches a request and the values of the route's path parameters.
func find(method string, u *url.URL) (*route, pathParams, error) {
	path, err := splitPath(make([]string, 0, maxSegments), u)
	if err != nil {
		return nil, pathParams{}, err
	}
	if method == http.MethodHead {
		method = http.MethodGet
	}
	allowed := make([]string, 0, 8) // stays on the stack
	for _, r := range routes {
		switch {
		case !r.matches(path) || slices.Contains(allowed, r.method):
		case r.method == method:
			found := pathParams{pattern: r.pattern}
			copy(found.path[:], path)
			return r, found, nil
		case r.method == get:
			allowed = append(allowed, get, http.MethodHead)
		default:
			allowed = append(allowed, r.method)
		}
	}
	if len(allowed) == 0 {
		return nil, pathParams{}, reject(coorddv1.CodeNotFound,
			"no route for %s; see %s/openapi.json. Encode a slash in a name as %%2F, and check that no proxy decodes it",
			rawPath(u), Base)
	}
	e := badRequest("method %s is not allowed: use one of %s", method, strings.Join(allowed, ", "))
	e.status = http.StatusMethodNotAllowed
	e.allow = strings.Join(allowed, ", ")
	return nil, pathParams{}, e
}

// findRoute sets the route and the path segments of the request.
func (c *call) findRoute() (err error) {
	if c.route == nil {
		c.route, c.segment, err = find(c.r.Method, c.r.URL)
	}
	if err == nil {
		c.priority = c.route.priority
	}
	return err
}
