package gateway

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

const eventStream = "text/event-stream"

// unavailable responds to a request that arrives while the node is loading or stopping. The
// response includes the CORS headers, because a browser would otherwise close its EventSource
// permanently.
func (g *Gateway) unavailable(w http.ResponseWriter, r *http.Request, err error) {
	c := &call{g: g, w: w, r: r, ctx: r.Context()}
	maps.Copy(w.Header(), safeHeaders)
	switch done, denied := c.checkOrigin(); {
	case denied != nil:
		writeError(w, denied)
	case !done:
		_ = c.findRoute() // unknown routes also respond with err
		c.reject(err)
	}
}

// reject responds with err. An EventSource closes permanently on any status but 200, so after a
// temporary error a stream request gets an empty stream that makes the client reconnect.
func (c *call) reject(err error) {
	stream := c.route != nil && c.route.mediaType == eventStream
	eventSource := strings.Contains(c.r.Header.Get("Accept"), eventStream)
	reconnect := stream && (transient(err) || errors.Is(err, client.ErrClosed))
	if !reconnect || codeOf(err) == coorddv1.CodeBusy && !eventSource {
		writeError(c.w, err)
		return
	}
	adviseReconnect(c.w, errorOf(err))
	s := &sse{c: c}
	s.printf(": %s %q\n\n", codeOf(err), errorOf(err).GetMessage())
	if c.r.Header.Get(lastEventHeader) == "" && slices.Contains(c.route.headers, lastEventHeader) {
		s.printf("id: %s\n\n", noPosition)
	}
}
