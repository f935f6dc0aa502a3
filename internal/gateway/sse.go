package gateway

import (
	"fmt"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
)

const (
	// keepAliveAfter is the idle time after which a stream sends a comment, to keep proxies from
	// timing out and to detect disconnected clients. A stream checks it at least every
	// pollInterval.
	keepAliveAfter = 10 * time.Second
	// slowReader is a stream's write timeout.
	slowReader = 30 * time.Second

	gapEvent = "GAP"
)

// sse writes server-sent events. Its methods ignore write errors, which flush reports.
type sse struct {
	c       *call
	wroteAt time.Time
}

// begin sends the response header, once.
func (s *sse) begin() {
	if s.c.wrote {
		return
	}
	h := s.c.w.Header()
	h.Set("Content-Type", eventStream)
	h.Set("X-Accel-Buffering", "no") // nginx would buffer the events
	s.c.wrote = true
	s.c.w.WriteHeader(http.StatusOK)
	s.printf("retry: 1000\n\n")
}

func (s *sse) printf(format string, args ...any) {
	s.begin()
	s.wroteAt = time.Now()
	// Extend the write deadline, because a large update can overflow the buffer before the flush.
	timeout := slowReader
	if s.c.ctx.Err() != nil { // a shutdown may be waiting
		timeout = closeTimeout
	}
	_ = http.NewResponseController(s.c.w).SetWriteDeadline(s.wroteAt.Add(timeout))
	_, _ = fmt.Fprintf(s.c.w, format, args...)
}

// event writes one event. An empty id leaves the client's last event ID unchanged.
func (s *sse) event(kind, id string, data proto.Message) {
	body := []byte(`{}`)
	if data != nil {
		if encoded, err := document.From(data); err != nil {
			kind = gapEvent
		} else if body = withText(encoded); needsCluster(data.ProtoReflect().Descriptor()) {
			cluster := s.c.g.cfg.Cluster()
			body = withCluster(body, cluster)
		}
	}
	if id != "" {
		s.printf("id: %s\n", id)
	}
	s.printf("event: %s\ndata: %s\n\n", kind, body)
}

// flush sends the buffered output, or a comment if the stream has been idle. It reports whether the
// client is still reading.
func (s *sse) flush() bool {
	s.begin()
	if time.Since(s.wroteAt) >= keepAliveAfter {
		s.printf(":\n\n")
	}
	return s.c.r.Method != http.MethodHead && http.NewResponseController(s.c.w).Flush() == nil
}

// end returns the handler's result for a stream that fails with err. Once the header has been sent,
// a permanent error becomes an ERROR event; after a transient error the client reconnects.
func (s *sse) end(err error) error {
	if !s.c.wrote {
		return err
	}
	if !transient(err) {
		s.event("ERROR", "", &coorddv1.ErrorReply{Error: errorOf(s.c.rewordForHTTP(err))})
	}
	return nil
}
