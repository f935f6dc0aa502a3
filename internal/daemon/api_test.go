package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
)

// told is an answer of the HTTP API.
type told struct {
	status int
	header http.Header
	body   string
	fields map[string]any // of the JSON object in it
}

func (a told) String() string { return fmt.Sprintf("%d %s", a.status, a.body) }

// text is a field of the answer, "" if it is none or no text. Of an error these are its code and the like.
func (a told) text(field string) string {
	from := a.fields
	if e, ok := from["error"].(map[string]any); ok {
		from = e
	}
	s, _ := from[field].(string)
	return s
}

// caller asks one node.
type caller struct {
	r      *running
	header []string // names and values, with each request
	from   string   // its address, "" for any
}

// as returns a caller that says who it is.
func (r *running) as(header ...string) caller { return caller{r: r, header: header} }

// basic and bearer are Authorization headers.
func basic(user, password string) []string {
	req := http.Request{Header: http.Header{}}
	req.SetBasicAuth(user, password)
	return []string{"Authorization", req.Header.Get("Authorization")}
}

func bearer(token string) []string { return []string{"Authorization", "Bearer " + token} }

// request makes a request; what is a method and a path below the API's base, with its query.
func (c caller) request(ctx context.Context, what string, body io.Reader, header ...string) *http.Request {
	c.r.t.Helper()
	method, path, _ := strings.Cut(what, " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.r.d.cfg.HTTPListen+gateway.Base+path, body)
	if err != nil {
		c.r.t.Fatal(err)
	}
	header = append(header[:len(header):len(header)], c.header...)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	return req
}

// try sends a request with a body and returns what is answered.
func (c caller) try(ctx context.Context, what, body string, header ...string) (a told, err error) {
	c.r.t.Helper()
	dialer := &net.Dialer{}
	if c.from != "" {
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(c.from)}
	}
	alone := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dialer.DialContext}}
	resp, err := alone.Do(c.request(ctx, what, strings.NewReader(body), header...))
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") { // which does not end
		return told{status: resp.StatusCode, header: resp.Header}, nil
	}
	text, err := io.ReadAll(resp.Body)
	a = told{status: resp.StatusCode, header: resp.Header, body: strings.TrimSpace(string(text))}
	_ = json.Unmarshal(text, &a.fields) // what is no object has no fields
	return a, err
}

// send sends a request. A GET or HEAD is retried while the node is unavailable: some routes have
// short fixed timeouts.
func (c caller) send(what, body string, header ...string) told {
	c.r.t.Helper()
	if strings.HasPrefix(what, "GET ") || strings.HasPrefix(what, "HEAD ") {
		return c.retry(what, body, header...)
	}
	return c.once(what, body, header...)
}

// retry sends a request until the status is neither 503 nor 504. Any goroutine may call it.
func (c caller) retry(what, body string, header ...string) (a told) {
	c.r.t.Helper()
	err := testenv.Poll("a response to "+what, func() error {
		if a = c.once(what, body, header...); unavailable(a.status) {
			return errors.New(a.String())
		}
		return nil
	})
	if err != nil {
		c.r.t.Error(err)
	}
	return a
}

func unavailable(status int) bool {
	return status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// open sends a request through client, with retries as in retry. The caller closes the body.
func (c caller) open(ctx context.Context, client *http.Client, what string, header ...string) (resp *http.Response, err error) {
	timeout := testenv.Poll("a response to "+what, func() error {
		if resp, err = client.Do(c.request(ctx, what, nil, header...)); err != nil || !unavailable(resp.StatusCode) {
			return nil
		}
		resp.Body.Close()
		return errors.New(resp.Status)
	})
	return resp, cmp.Or(err, timeout)
}

// once sends a request without retries.
func (c caller) once(what, body string, header ...string) told {
	c.r.t.Helper()
	ctx, cancel := context.WithTimeout(c.r.t.Context(), testenv.Timeout)
	defer cancel()
	a, err := c.try(ctx, what, body, header...)
	if err != nil {
		c.r.t.Errorf("%s at %s: %v", what, c.r.d.cfg.Name, err)
	}
	return a
}

func (c caller) ask(what string, header ...string) told {
	c.r.t.Helper()
	return c.send(what, "", header...)
}

func (r *running) ask(what string, header ...string) told {
	r.t.Helper()
	return r.as().ask(what, header...)
}

// want demands an answer: a status, and the code of an error or "".
func (a told) want(t *testing.T, what string, status int, code string) told {
	t.Helper()
	if a.status != status || a.text("code") != code {
		t.Errorf("%s: %v, want %d %s", what, a, status, code)
	}
	return a
}

// askGateway asks a gateway that no server is around of.
func askGateway(t *testing.T, g *gateway.Gateway, method, path string, status int) {
	t.Helper()
	w := httptest.NewRecorder()
	g.ServeHTTP(w, httptest.NewRequest(method, gateway.Base+path, nil))
	if w.Code != status {
		t.Errorf("%s %s: %d %s", method, path, w.Code, w.Body)
	}
}
