package gateway

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// parseWire parses a request as the HTTP server does, so that the target keeps its exact bytes.
func parseWire(t *testing.T, method, target, body string) *http.Request {
	t.Helper()
	r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(fmt.Sprintf(
		"%s %s HTTP/1.1\r\nHost: node\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n%s", method, target, len(body), body))))
	if err != nil {
		t.Fatalf("%s %s: %v", method, target, err)
	}
	return r
}

// parseCall routes a request and reads its parameters.
func parseCall(t *testing.T, method, target, body string) (*call, error) {
	t.Helper()
	c := &call{r: parseWire(t, method, target, body)}
	err := c.findRoute()
	if err == nil {
		c.params, err = readParams(httptest.NewRecorder(), c.r, c.route)
	}
	return c, err
}

// generator produces random values, and random valid encodings of them.
type generator struct{ *rand.Rand }

func (g generator) pick(from ...string) string { return from[g.IntN(len(from))] }

func (g generator) name() (name string) {
	for range 1 + g.IntN(6) {
		switch g.IntN(4) {
		case 0:
			name += string(rune(' ' + g.IntN(95)))
		case 1:
			name += string(rune(0xa0 + g.IntN(0x20000)))
		default:
			name += g.pick("/", "//", ".", "..", "%", "%2F", "%25", "|", "{", "+", " ", "?", "#", "&", "=", ";", `"`, `\`, `\ud800`, "null", "events", Base)
		}
	}
	return name
}

// segment escapes the bytes that a path segment cannot contain, and some of the others.
func (g generator) segment(name string) (s string) {
	for i := range len(name) {
		if strings.IndexByte("/%? ", name[i]) >= 0 || g.IntN(4) == 0 {
			s += fmt.Sprintf(g.pick("%%%02X", "%%%02x"), name[i])
		} else {
			s += name[i : i+1]
		}
	}
	return s
}

// jsonString encodes a string, half of the time entirely as \u escapes.
func (g generator) jsonString(text string) json.RawMessage {
	if g.IntN(2) == 0 {
		quoted, _ := json.Marshal(text)
		return quoted
	}
	quoted := []byte(`"`)
	for _, unit := range utf16.Encode([]rune(text)) {
		quoted = fmt.Appendf(quoted, `\u%04x`, unit)
	}
	return append(quoted, '"')
}

func (g generator) duration() (time.Duration, string) {
	d := time.Duration(g.Int64N(math.MaxInt64) >> g.IntN(63))
	if g.IntN(2) == 0 {
		d = d.Truncate(time.Millisecond)
	}
	zeros := strings.Repeat("0", g.IntN(12))
	return d, g.pick(d.String(), fmt.Sprintf("%dns", d), fmt.Sprintf("%d.%03d%sus", d/1e3, d%1e3, zeros),
		fmt.Sprintf("%d.%06d%sms", d/1e6, d%1e6, zeros), fmt.Sprintf("%d.%09d%ss", d/1e9, d%1e9, zeros))
}

// TestNamesAndDurationsRoundTrip sends the same values in a query, a form, JSON and a batch.
func TestNamesAndDurationsRoundTrip(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2000) {
		g := generator{rand.New(rand.NewPCG(seed, 0))}
		name, text, other := g.name(), g.name(), g.name()
		wait, waitText := g.duration()
		base := g.pick("", "http://node") + g.pick("", "/", "//", "/.", "/x/..") + Base + g.pick("", "/")
		path := base + "/elections/" + g.segment(name) + "/campaign"
		form := url.Values{"text": {text}, "wait": {waitText}}.Encode()
		body := fmt.Sprintf(`{"text":%s,"wait":%s,"delay":null}`, g.jsonString(text), g.jsonString(waitText))
		parse := func(target, body string) *call {
			c, err := parseCall(t, post, target, body)
			if err != nil || !Serves(c.r) {
				t.Fatalf("seed %d: %s %s: error %v, served %t", seed, target, body, err, Serves(c.r))
			}
			return c
		}
		check := func(via, gotName string, p params) {
			var m coorddv1.ElectionCampaignRequest
			if err := p.into(&m); err != nil || gotName != name || string(m.GetValue()) != text || m.GetWait().AsDuration() != wait || m.Delay != nil {
				t.Fatalf("seed %d, %s: got name %q, %v, error %v; want name %q, value %q, wait %s", seed, via, gotName, &m, err, name, text, waitText)
			}
		}
		for via, c := range map[string]*call{"query": parse(path+"?"+form, ""), "form": parse(path, form), "JSON": parse(path, body)} {
			check(via, c.name(), c.params)
		}

		c := parse(base+"/batch", fmt.Sprintf(`{"commands":[{"verb":"election.campaign","name":%s,"body":%s}]}`, g.jsonString(name), body))
		var commands []struct {
			Name string
			Body params
		}
		if err := json.Unmarshal(c.params[commandsParam], &commands); err != nil || len(commands) != 1 {
			t.Fatalf("seed %d: %s: %v", seed, c.params[commandsParam], err)
		}
		check("batch", commands[0].Name, commands[0].Body)

		form = url.Values{"names": {name, other}}.Encode()
		body = fmt.Sprintf(`{"names":[%s,%s]}`, g.jsonString(name), g.jsonString(other))
		for _, c := range []*call{parse(base+"/locks?"+form, ""), parse(base+"/locks", form), parse(base+"/locks", body)} {
			var m coorddv1.LockAcquireAllRequest
			if err := c.params.into(&m); err != nil || len(m.Names) != 2 || m.Names[0] != name || m.Names[1] != other {
				t.Fatalf("seed %d: got names %q, error %v; want %q, %q", seed, m.Names, err, name, other)
			}
		}
	}
}

func TestPathsKeepNames(t *testing.T) {
	t.Parallel()
	const notAPI, noRoute = "not for the API", "no route"
	for target, want := range map[string]string{
		"//api/v1/locks/orders%2F42":          "orders/42",
		"/api//v1//locks/a%252F":              "a%2F",
		"/%61pi/v1/locks/a%2Fb":               "a/b",
		"/../api/./v1/locks/a%2Fb":            "a/b",
		"http://node//api/v1/locks/eu|a%2F42": "eu|a/42",
		"/api/v1/locks/.":                     ".",
		"//api/v1/locks/..":                   "..",
		"/api/v1/locks/../why":                "..",
		"/api/v1/locks/a|b%2Fwhy":             "a|b/why",
		"/api/v1/locks//why":                  "",
		"/api/v1/locks/a/":                    noRoute,
		"/api/v1/locks//a":                    noRoute,
		"//api/v1/locks/a/../b":               noRoute,
		"/api/v1/../../metrics":               noRoute,
		"//api%2Fv1/locks/a|b":                noRoute,
		"/api/v1":                             noRoute,
		"/api/v10/locks/a":                    notAPI,
		"/x/api/v1/locks/a":                   notAPI,
		"//readyz":                            notAPI,
		"http://node":                         notAPI,
	} {
		c, err := parseCall(t, get, target, "")
		got := c.name()
		switch {
		case !Serves(c.r):
			got = notAPI
		case codeOf(err) == coorddv1.CodeNotFound:
			got = noRoute
		case err != nil:
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", target, got, want)
		}
	}
}

func TestDurationNotation(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"1.14s": "1.14s", "1118ms": "1.118s", "0": "0s", "-0.0s": "0s", "+10s": "10s", "-1.5m": "-90s", ".5h": "1800s", "1.s": "1s",
		"1h2m3s4ms5us6ns": "3723.004005006s", "1\u00b5s1\u03bcs": "0.000002s", "0.99999999999999999999s": "0.999999999s",
		"2562047h47m16.854775807s": "9223372036.854775807s", "35d": "3024000s", "1d12h": "129600s", "15": "15", "": "", "1e3s": "1e3s",
	} {
		if got := string(durationJSON(text)); got != `"`+want+`"` {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestParameterNullIsAbsentOnEveryRoute(t *testing.T) {
	t.Parallel()
	for _, r := range routes {
		all := object{}
		for name := range r.known() {
			all[name] = nil
		}
		nulls, _ := json.Marshal(all)
		for _, body := range []string{string(nulls), "null\n"} {
			c, err := parseCall(t, r.method, Base+r.path+"?namespace=n", body)
			if err != nil || len(c.params) != 1 || string(c.params[namespaceParam]) != `"n"` {
				t.Errorf("%s %s: got %s, %v", r, body, c.params, err)
			}
		}
	}
}

func TestParametersAreNormalized(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ target, body, want string }{
		{"/elections/e?text=node-1", "", `{"value":"bm9kZS0x"}`},
		{"/elections/e?text=", "", `{"value":""}`},
		{"/elections/e?text=a", `{"value":null}`, `{"value":"YQ=="}`},
		{"/elections/e", `{"value":"YQ==","text":null}`, `{"value":"YQ=="}`},
		{"/locks/a", `{"metadata":{"a":null,"b":"null"}}`, `{"metadata":{"b":"null"}}`},
		{"/locks/a?shared=True&keep_place=OFF", "", `{"keep_place":false,"shared":true}`},
		{"/locks/a?shared=False&keep_place=on", "", `{"keep_place":true,"shared":false}`},
		{"/batch", `{"commands":[{"seq":null,"verb":"lock.acquire","body":{"maxHold":"1m","wait":null,"metadata":{"wait":"1m"}}},7,{"verb":"x","body":{"wait":"1m"}}]}`,
			`{"commands":[{"body":{"maxHold":"60s","metadata":{"wait":"1m"}},"verb":"lock.acquire"},7,{"body":{"wait":"1m"},"verb":"x"}]}`},
	} {
		c, err := parseCall(t, post, Base+tc.target, tc.body)
		if got, _ := json.Marshal(c.params); err != nil || string(got) != tc.want {
			t.Errorf("%s %s: got %s, %v; want %s", tc.target, tc.body, got, err, tc.want)
		}
	}
}

func TestParametersRejectAmbiguity(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ target, body, want string }{
		{"/elections/e?text=a&value=YQ", "", "both value and text"},
		{"/elections/e?text=", `{"value":""}`, "both value and text"},
		{"/batch", `{"commands":[{"verb":"election.proclaim","body":{"text":"a","value":"YQ=="}}]}`, "command 0: both value and text"},
		{"/elections/e", `{"text":7}`, "must be a string"},
		{"/elections/e?value=10.0.0.1", "", "use text"},
		{"/locks/a?text=a", "", "unknown parameter"},
		{"/locks/a", `{"tll":null}`, "unknown parameter"},
		{"/locks?names=a&names=%FF", "", "UTF-8"},
		{"/jobs/j", "key=%FE", "UTF-8"},
		{"/ids", "{\"seq\":\"\xff\"}", "UTF-8"},
		{"/ids", `{"seq":"\ud800"}`, "surrogate"},
		{"/ids", `{"seq":"\udc00\ud800"}`, "surrogate"},
		{"/ids", `{"seq":"\`, "JSON"},
	} {
		_, err := parseCall(t, post, Base+tc.target, tc.body)
		if codeOf(err) != coorddv1.CodeBadRequest || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s %s: got %v, want %q", tc.target, tc.body, err, tc.want)
		}
	}
}

func TestRoutesHaveCompanionParameters(t *testing.T) {
	t.Parallel()
	for name, companion := range map[string]string{valueParam: textParam, "min_index": clusterParam} {
		found := 0
		for _, r := range routes {
			known := r.known()
			if _, ok := known[name]; ok {
				found++
				if _, ok := known[companion]; !ok {
					t.Errorf("%s accepts %s but not %s", r, name, companion)
				}
			}
		}
		if found == 0 {
			t.Errorf("no route for %s", name)
		}
	}
}
