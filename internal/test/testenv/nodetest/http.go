package nodetest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Response is a response of the HTTP API.
type Response struct {
	Status int
	Header http.Header
	Body   string
	Fields map[string]any // of the JSON object in it
}

func (a Response) String() string { return fmt.Sprintf("%d %s", a.Status, a.Body) }

// Text returns a string field of the body or of its error object, or "" if there is none.
func (a Response) Text(field string) string {
	from := a.Fields
	if e, ok := from["error"].(map[string]any); ok {
		from = e
	}
	s, _ := from[field].(string)
	return s
}

// Caller sends HTTP API requests to one node.
type Caller struct {
	Node   *Node
	Header []string // names and values, with each request
	From   string   // its address, "" for any
}

// As returns a Caller that sends the header names and values with each request.
func (r *Node) As(header ...string) Caller { return Caller{Node: r, Header: header} }

// NewRequest builds a request. what has the form "METHOD /path?query", relative to the API's base.
func (c Caller) NewRequest(ctx context.Context, what string, body io.Reader, header ...string) *http.Request {
	c.Node.T.Helper()
	method, path, _ := strings.Cut(what, " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.Node.Config().HTTPListen+gateway.Base+path, body)
	if err != nil {
		c.Node.T.Fatal(err)
	}
	header = append(header[:len(header):len(header)], c.Header...)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	return req
}

// Try sends one request and returns the response or the transport error.
func (c Caller) Try(ctx context.Context, what, body string, header ...string) (a Response, err error) {
	c.Node.T.Helper()
	dialer := &net.Dialer{}
	if c.From != "" {
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(c.From)}
	}
	alone := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dialer.DialContext}}
	resp, err := alone.Do(c.NewRequest(ctx, what, strings.NewReader(body), header...))
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") { // which does not end
		return Response{Status: resp.StatusCode, Header: resp.Header}, nil
	}
	text, err := io.ReadAll(resp.Body)
	a = Response{Status: resp.StatusCode, Header: resp.Header, Body: strings.TrimSpace(string(text))}
	_ = json.Unmarshal(text, &a.Fields) // what is no object has no fields
	return a, err
}

// Send sends a request. A GET or HEAD is retried while the node is unavailable: some routes have
// short fixed timeouts.
func (c Caller) Send(what, body string, header ...string) Response {
	c.Node.T.Helper()
	if strings.HasPrefix(what, "GET ") || strings.HasPrefix(what, "HEAD ") {
		return c.Retry(what, body, header...)
	}
	return c.Once(what, body, header...)
}

// Retry sends a request until the status is neither 503 nor 504. Any goroutine may call it.
func (c Caller) Retry(what, body string, header ...string) (a Response) {
	c.Node.T.Helper()
	err := testenv.Poll("a response to "+what, func() error {
		if a = c.Once(what, body, header...); Unavailable(a.Status) {
			return errors.New(a.String())
		}
		return nil
	})
	if err != nil {
		c.Node.T.Error(err)
	}
	return a
}

// Unavailable reports whether status is 503 or 504.
func Unavailable(status int) bool {
	return status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// Open sends a request through client and retries like Retry. The caller closes the body.
func (c Caller) Open(ctx context.Context, client *http.Client, what string, header ...string) (resp *http.Response, err error) {
	timeout := testenv.Poll("a response to "+what, func() error {
		if resp, err = client.Do(c.NewRequest(ctx, what, nil, header...)); err != nil || !Unavailable(resp.StatusCode) {
			return nil
		}
		resp.Body.Close()
		return errors.New(resp.Status)
	})
	return resp, cmp.Or(err, timeout)
}

// Once sends a request without retries.
func (c Caller) Once(what, body string, header ...string) Response {
	c.Node.T.Helper()
	ctx, cancel := context.WithTimeout(c.Node.T.Context(), testenv.Timeout)
	defer cancel()
	a, err := c.Try(ctx, what, body, header...)
	if err != nil {
		c.Node.T.Errorf("%s at %s: %v", what, c.Node.Config().Name, err)
	}
	return a
}

// Do is Send without a body.
func (c Caller) Do(what string, header ...string) Response {
	c.Node.T.Helper()
	return c.Send(what, "", header...)
}

// Do sends an anonymous request without a body. See [Caller.Send].
func (r *Node) Do(what string, header ...string) Response {
	r.T.Helper()
	return r.As().Do(what, header...)
}

// Want checks the status and the error code, which is "" on success.
func (a Response) Want(t *testing.T, what string, status int, code string) Response {
	t.Helper()
	if a.Status != status || a.Text("code") != code {
		t.Errorf("%s: %v, want %d %s", what, a, status, code)
	}
	return a
}
