package gateway_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

const pollHeader = "Coordd-Poll"

type sharedOperation struct {
	Method  string            `json:"method"`
	Path    string            `json:"path"`
	Headers map[string]string `json:"headers"`
	Body    any               `json:"body,omitempty"`
}

func sharedOp(what string, header ...string) sharedOperation {
	op := sharedOperation{Headers: map[string]string{}}
	op.Method, op.Path, _ = strings.Cut(what, " ")
	for pair := range slices.Chunk(header, 2) {
		op.Headers[pair[0]] = pair[1]
	}
	return op
}

type resultLine struct {
	Index, Status int
	Events        string
	Body          struct {
		Token string
		Error struct{ Code string }
	}
}

// sharedRequest reads the response of POST /operations.
type sharedRequest struct {
	t          *testing.T
	lines      *json.Decoder
	seen       []resultLine
	disconnect func()
}

func share(t *testing.T, request *http.Request, ops ...any) *sharedRequest {
	t.Helper()
	body, err := json.Marshal(map[string]any{"operations": ops})
	testenv.Must(t, err)
	request.Body, request.ContentLength = io.NopCloser(strings.NewReader(string(body))), int64(len(body))
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	response, err := http.DefaultClient.Do(request.WithContext(ctx))
	testenv.Must(t, err)
	t.Cleanup(func() { response.Body.Close() })
	if kind := response.Header.Get("Content-Type"); response.StatusCode != 200 || kind != "application/x-ndjson" {
		t.Fatalf("POST /operations returned %d with %s, want 200 with lines of JSON", response.StatusCode, kind)
	}
	return &sharedRequest{t: t, lines: json.NewDecoder(response.Body), disconnect: cancel}
}

func operationsAt(r *nodetest.Node, query string, header ...string) *http.Request {
	return r.As(header...).NewRequest(r.T.Context(), "POST /operations"+query, nil)
}

func (s *sharedRequest) await(what string, matches func(resultLine) bool) resultLine {
	s.t.Helper()
	for i := 0; ; i++ {
		if i == len(s.seen) {
			var line resultLine
			if err := s.lines.Decode(&line); err != nil {
				s.t.Fatalf("the response ended with %v after %+v, want %s", err, s.seen, what)
			}
			s.seen = append(s.seen, line)
		}
		if matches(s.seen[i]) {
			return s.seen[i]
		}
	}
}

func (s *sharedRequest) result(index int) resultLine {
	s.t.Helper()
	return s.await(fmt.Sprint("result ", index), func(l resultLine) bool { return l.Index == index && l.Status != 0 })
}

func (s *sharedRequest) want(index, status int, code string) (token string) {
	s.t.Helper()
	line := s.result(index)
	if line.Status != status || line.Body.Error.Code != code {
		s.t.Fatalf("operation %d returned %+v, want %d %s", index, line, status, code)
	}
	return line.Body.Token
}

func TestSharedResultsDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	token := acquire(t, r, "/locks/hot?ttl=1h")
	acquire(t, r, "/locks/kept?ttl=1h")
	free := sharedOp("POST /locks/a%2Fb", keyHeader, "free")
	free.Body = map[string]string{"ttl": "1h"}
	s := share(t, operationsAt(r, ""), sharedOp("POST /locks/hot?wait=1h&ttl=1h"), free,
		sharedOp("POST /locks/hot?wait=10ms"), sharedOp("PUT /locks/hot", tokenHeader, token),
		sharedOp("GET /locks/hot/events"), sharedOp("POST /locks/kept?wait=1h&ttl=1h"))
	if shared, plain := s.want(1, 200, ""), acquire(t, r, "/locks/a%2Fb?ttl=1h", keyHeader, "free"); shared != plain {
		t.Errorf("the plain retry returned the token %s, want %s", plain, shared)
	}
	s.want(2, 409, "WAIT_TIMEOUT")
	s.want(3, 200, "")
	waitQueued(r, "hot", 1)
	s.await("the stream's state", func(l resultLine) bool { return strings.Contains(l.Events, "event: ") })
	r.Do("DELETE /locks/hot", tokenHeader, token).Want(t, "the release", 200, "")
	s.want(0, 200, "")
	s.await("the release event", func(l resultLine) bool { return strings.Contains(l.Events, "RELEASED") })

	waitQueued(r, "kept", 1)
	s.disconnect()
	waitQueued(r, "kept", 0)
}

func TestSharedOperationsKeepTheirPermissions(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = nodetest.UsersFile(t, apiUsers+"  - {user: few, password: password-of-few, namespaces: [a, b], names: [mine]}\n")
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	r.As().Once("POST /operations", `{"operations":[{"method":"GET","path":"/locks/mine"}]}`).Want(t, "no login", 401, "DENIED")
	s := share(t, operationsAt(r, "?namespace=b", login("few")...), sharedOp("POST /locks/mine?ttl=1h"),
		sharedOp("POST /locks/other"), sharedOp("POST /locks/mine?namespace=a"), sharedOp("POST /locks/mine?namespace=c"),
		sharedOp("POST /locks/other", login("b")...))
	token := s.want(0, 200, "")
	s.want(1, 403, "DENIED")
	s.want(2, 200, "")
	s.want(3, 403, "DENIED")
	s.want(4, 400, "BAD_REQUEST")
	r.As(login("few")...).Do("PUT /locks/mine?namespace=b", tokenHeader, token).Want(t, "the renewal in the request's namespace", 200, "")

	s = share(t, operationsAt(r, "", login("ro")...), sharedOp("GET /locks/x"), sharedOp("POST /locks/x"))
	s.want(0, 200, "")
	s.want(1, 403, "DENIED")
}

func TestSharedOperationsKeepTheirRateLimit(t *testing.T) {
	t.Parallel()
	r := startThrottled(t, 1e-6)
	token := acquire(t, r, "/locks/x?ttl=1h")
	s := share(t, operationsAt(r, ""), sharedOp("POST /locks/y", "Coordd-Throttled", "0"), sharedOp("PUT /locks/x", tokenHeader, token))
	s.want(0, 429, "BUSY")
	s.want(1, 200, "")
}

func TestInvalidSharedOperations(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	for _, body := range []string{"", "{}", "[]", `{"operations":"x"}`, `{"operations":[],"other":1}`,
		`{"operations":[{}]}{}`, `{"operations":[{"method":"POST","path":"/locks/\ud800"}]}`} {
		r.As().Once("POST /operations", body).Want(t, "the body "+body, 400, "BAD_REQUEST")
	}
	r.As().Once("POST /operations", `{"operations":[{}`+strings.Repeat(",{}", 1024)+"]}").Want(t, "1,025 operations", 413, "TOO_LARGE")
	for _, op := range []any{nil, "text", []int{1}, map[string]any{"path": 1}, map[string]any{"url": "/"},
		map[string]any{"method": "GET", "path": "/locks/x", "headers": map[string]int{"A": 1}},
		sharedOp("POST /operations"), sharedOp("GET /snapshot"), sharedOp("GET /members"),
		sharedOp("GET /locks/%zz"), sharedOp("POST /locks/x?unknown=1"), sharedOp("GET /locks/x", "Large", strings.Repeat("x", 20_000))} {
		s := share(t, operationsAt(r, ""), op, sharedOp("GET /locks/x"))
		s.want(0, 400, "BAD_REQUEST")
		s.want(1, 200, "")
	}
}

func TestPollKeepsItsPlaceOnlyWhileItIsRepeated(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	token := acquire(t, r, "/locks/hot?ttl=1h")
	const wait = "POST /locks/hot?wait=1h&keep_place=true&ttl="
	r.Do("POST /locks/hot?wait=1h", pollHeader, "1s").Want(t, "a poll without keep_place", 400, "BAD_REQUEST")
	r.Do(wait+"1h", keyHeader, "bad", pollHeader, "-1s").Want(t, "a negative poll", 400, "BAD_REQUEST")
	r.As().Retry(wait+"2s", "", keyHeader, "frozen", pollHeader, "1h").Want(t, "a poll beyond half of the TTL", 202, "")
	waitQueued(r, "hot", 0)
	for _, key := range []string{"first", "second", "first"} {
		r.As().Retry(wait+"1h", "", keyHeader, key, pollHeader, "0s").Want(t, "the poll of "+key, 202, "")
	}
	r.Do("DELETE /locks/hot", tokenHeader, token).Want(t, "the release", 200, "")
	r.As().Retry(wait+"1h", "", keyHeader, "second", pollHeader, "10ms").Want(t, "the poll of the second waiter", 202, "")
	r.As().Retry(wait+"1h", "", keyHeader, "first", pollHeader, "0s").Want(t, "the poll of the first waiter", 200, "")
}

func TestPollBeyondTheLimitOfWaitsKeepsItsPlace(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	g := gateway.New(gateway.Config{Connect: r.ConnectAs, MaxLong: 2, Timeout: nodetest.RequestTimeout})
	server := httptest.NewServer(g)
	defer server.Close()
	defer g.Close()
	acquire(t, r, "/locks/hot?ttl=1h")
	var ops []any
	for i := range 8 {
		ops = append(ops, sharedOp("POST /locks/hot?wait=1h&keep_place=true&ttl=1h", keyHeader, fmt.Sprint(i), pollHeader, "1h"))
	}
	request, err := http.NewRequest("POST", server.URL+gateway.Base+"/operations", nil)
	testenv.Must(t, err)
	if line := share(t, request, ops...).await("a result", func(l resultLine) bool { return l.Status != 0 }); line.Status != 202 {
		t.Errorf("a poll beyond the limit returned %+v, want 202", line)
	}
	waitQueued(r, "hot", len(ops))
}
