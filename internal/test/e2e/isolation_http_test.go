//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/coordd/coordd/internal/gateway"
)

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// hitRoute sends a request to the entry's route, and measures the request. header has pairs of
// names and values.
func (c *floodCaller) hitRoute(name string, body fields, header ...string) floodResponse {
	return c.sendHTTP(c.run.entry.route, name, body, header, true)
}

// callRoute sends a request over HTTP that prepares or restores state.
func (c *floodCaller) callRoute(route, name string, body fields, header ...string) floodResponse {
	return c.sendHTTP(route, name, body, header, false)
}

func (c *floodCaller) sendHTTP(route, name string, body fields, header []string, measured bool) floodResponse {
	if measured && c.round == 0 { // the TLS handshake precedes the flood
		c.callRoute("GET /health", "", nil)
	}
	method, path, data := httpForm(route, name, body)
	return c.exchange(route, len(data), measured, func() (floodResponse, error) {
		response, err := c.roundTrip(method, path, data, header)
		if err != nil {
			return nil, err
		}
		return readHTTPResponse(response)
	})
}

// httpForm converts the fields of a verb to a request. A path parameter is the field of that name,
// or else name.
func httpForm(route, name string, body fields) (method, path string, data []byte) {
	body = body.with(nil)
	method, path, _ = strings.Cut(route, " ")
	path = pathParameter.ReplaceAllStringFunc(path, func(parameter string) string {
		field := strings.Trim(parameter, "{}")
		value, ok := body[field]
		if !ok {
			return url.PathEscape(name)
		}
		delete(body, field)
		return url.PathEscape(fmt.Sprint(value))
	})
	if size, ok := body["page_size"]; ok {
		body["limit"] = size
		delete(body, "page_size")
	}
	if len(body) == 0 {
		return method, path, nil
	}
	return method, path, encode(body)
}

func (c *floodCaller) roundTrip(method, path string, data []byte, header []string) (*http.Response, error) {
	site := c.run.site
	request, err := http.NewRequestWithContext(c.run.ctx, method, site.entrance.HTTPURL+gateway.Base+path,
		bytes.NewReader(data))
	if err != nil {
		c.abort("failed to create %s %s: %v", method, path, err)
	}
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	return site.httpClient(c.id).Do(request)
}

// readHTTPResponse gives every failure the form of an API error.
func readHTTPResponse(response *http.Response) (floodResponse, error) {
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK && !bytes.HasPrefix(body, []byte(`{"error"`)) {
		body = fmt.Appendf(nil, `{"error":{"code":"%d","message":%q}}`, response.StatusCode, body)
	}
	return body, err
}

// stream opens the entry's stream after the event lastID, and reads until visit returns false for
// the ID of an event. The streams are open before the flood begins, unless the node rejects them.
func (c *floodCaller) stream(name string, body fields, lastID string, visit func(id string) bool) {
	route := c.run.entry.route
	method, path, data := httpForm(route, name, body)
	var header []string
	if lastID != "" {
		header = []string{"Last-Event-ID", lastID}
	}
	var events io.ReadCloser
	c.exchange(route, len(data), c.run.solo || c.round > 0, func() (floodResponse, error) {
		defer c.markReady()
		response, err := c.roundTrip(method, path, data, header)
		if err != nil {
			return nil, err
		}
		if response.StatusCode != http.StatusOK {
			defer c.awaitFlood()
			return readHTTPResponse(response)
		}
		events = response.Body
		return nil, nil
	})
	defer events.Close()
	if c.run.solo {
		return
	}
	if c.round == 0 {
		c.run.served.Add(1)
	}
	for lines := bufio.NewScanner(events); lines.Scan() && !c.run.stopped.Load(); {
		if lines.Text() == "event: ERROR" && lines.Scan() && !strings.Contains(lines.Text(), `"retryable":true`) {
			c.abort("%s sent the error %.300s, want events", route, lines.Text())
		}
		if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok && !visit(id) {
			return
		}
	}
}
