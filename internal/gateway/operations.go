package gateway

import (
	"bytes"
	"io"
	"net/http"
	"net/url"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/document"
)

// POST /operations runs many requests over one connection. Each passes through the ordinary handler,
// so no rule has a second implementation. The route is half duplex and keeps no state, because proxies
// buffer request bodies and send each request to any node.

const (
	jsonLines        = "application/x-ndjson"
	maxOperations    = 1024
	operationHeaders = 16
	// operationBytes is the memory of a running operation, which no limit on connections covers.
	operationBytes = 16 << 10
	// headDelay is how long the head of the response waits for a first line.
	headDelay = 100 * time.Millisecond
)

// shareable lists the first path segments that an operation may have. A proxy cannot see these paths,
// so they exclude the administration of the cluster.
var shareable = []string{"locks", "jobs", "elections", "ids", "sequences", "stale"}

// sharedResponse collects the lines of a request's operations.
type sharedResponse struct {
	outer *call
	wake  chan struct{}
	long  int // operations in the admit.WaitPool, whose mutex guards the field

	mu      sync.Mutex // held during a write, so a caller that stops reading blocks its operations
	lines   []byte
	running int
}

// operation is one request within a shared request, and the writer of its response.
type operation struct {
	*sharedResponse
	index, status int
	header        http.Header
	memory        admit.Lease
	finished      bool
}

func runOperations(c *call) error {
	body, err := readBody(c.w, c.r)
	if err != nil {
		return err
	}
	fields, err := document.SplitObject(body)
	list := fields["operations"]
	if err != nil {
		return badRequest("invalid JSON body: %v", err)
	} else if len(fields) != 1 || list == nil || list[0] != '[' || !document.ValidUnicode(list) {
		return badRequest("the body must be valid UTF-8, and have only the list `operations`")
	}
	var requests [][]byte
	for _, request := range document.Members(list) {
		if requests = append(requests, request); len(requests) > maxOperations {
			return reject(coorddv1.CodeTooLarge, "the request has more than %d operations", maxOperations)
		}
	}
	if !c.turn.Held() && len(requests) > admit.FewRequests { // a small body can hold many operations
		if err := c.beginTurn(); err != nil {
			return err
		}
	}
	s := &sharedResponse{outer: c, wake: make(chan struct{}, 1), running: len(requests)}
	for i, request := range requests {
		if i > 0 && i%admit.FewRequests == 0 {
			runtime.Gosched() // a thousand runnable operations would precede another tenant's request
		}
		op := &operation{sharedResponse: s, index: i, header: http.Header{}}
		if inner, err := op.admit(request); err != nil {
			writeError(op, err)
		} else {
			c.g.wg.Go(func() { op.run(inner) })
		}
	}
	c.releaseLeases()
	c.w.Header().Set("Content-Type", jsonLines)
	c.w.Header().Set("X-Accel-Buffering", "no") // nginx would buffer the lines
	c.wrote = true
	defer time.AfterFunc(headDelay, s.notify).Stop()
	for range s.wake {
		runtime.Gosched() // the results of one commit then share a write
		if !s.flush() {
			break
		}
	}
	return nil
}

// decodeOperation returns the request that an element of the list describes, or nil if it is invalid.
func decodeOperation(outer *http.Request, element []byte) *http.Request {
	if !document.IsJSON(element) {
		return nil
	}
	r := outer.WithContext(outer.Context())
	r.Method, r.URL, r.Body, r.ContentLength = "", nil, http.NoBody, 0
	r.Header = http.Header{"Authorization": outer.Header["Authorization"]}
	for field, value := range document.Members(element) {
		switch {
		case field == "body":
			r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(bytes.Clone(value))), int64(len(value))
		case len(value) > smallBody:
			return nil
		case field == "method" && value[0] == '"':
			r.Method = document.Text(value)
		case field == "path" && value[0] == '"':
			r.URL, _ = url.ParseRequestURI(Base + document.Text(value)) // nil if invalid
		case field == "headers" && value[0] == '{':
			for name, text := range document.Members(value) {
				if text[0] != '"' || len(r.Header) > operationHeaders || strings.EqualFold(name, "Authorization") {
					return nil
				}
				r.Header.Set(name, document.Text(text))
			}
		case !isNull(value):
			return nil
		}
	}
	return r
}

// admit validates the operation, reserves its memory, and returns its call.
func (op *operation) admit(element []byte) (*call, error) {
	outer := op.outer
	r := decodeOperation(outer.r, element)
	if r == nil || r.URL == nil {
		return nil, badRequest("invalid operation: send a method, a path, and optionally a body and a few headers other than Authorization")
	}
	c := &call{g: outer.g, w: op, r: r, ctx: outer.g.ctx, arrived: outer.arrived, operation: op}
	if err := c.findRoute(); err != nil {
		return nil, err
	}
	if !slices.Contains(shareable, c.route.pattern[0]) || c.route.verb != nil && c.route.verb.ForOperators() {
		return nil, badRequest("%s cannot share a request", c.route)
	}
	size := operationBytes + len(element)
	var ok bool
	if op.memory, ok = c.g.limits.Operations.Acquire(c.ctx, c.priority.Tenant(outer.tenant), size, 0); !ok {
		return nil, outer.overloaded(errOperations)
	}
	return c, nil
}

func (op *operation) run(c *call) {
	defer func() {
		if failure := recover(); failure != nil { // as net/http does for a plain request
			c.g.cfg.Logger.Error("panic in a shared operation", "error", failure, "stack", string(debug.Stack()))
			writeError(op, reject(coorddv1.CodeOutcomeUnknown, "the operation failed in this node"))
		}
		op.writeLine(`"status":200,"body":null`, nil, true) // the end of a stream
		op.memory.Release()
	}()
	c.handle()
}

// Header implements http.ResponseWriter, as do WriteHeader and Write.
func (op *operation) Header() http.Header { return op.header }

func (op *operation) WriteHeader(status int) { op.status = status }

// Write receives either a whole response, or a part of an event stream.
func (op *operation) Write(b []byte) (int, error) {
	switch op.header.Get("Content-Type") {
	case eventStream:
		op.writeLine(`"events":`, appendString(nil, b), false)
	case jsonContentType[0]:
		op.writeLine(`"status":`+strconv.Itoa(op.status)+`,"body":`, bytes.TrimSpace(b), true)
	default:
		writeError(op, reject(coorddv1.CodeOutcomeUnknown, "failed to encode the response"))
	}
	return len(b), nil
}

// FlushError reports a disconnect to an http.ResponseController. Every line is flushed anyway.
func (op *operation) FlushError() error { return op.outer.r.Context().Err() }

func (op *operation) writeLine(fields string, value []byte, final bool) {
	op.mu.Lock()
	defer op.mu.Unlock()
	if op.finished {
		return
	}
	op.lines = strconv.AppendInt(append(op.lines, `{"index":`...), int64(op.index), 10)
	op.lines = append(append(append(append(op.lines, ','), fields...), value...), "}\n"...)
	if op.finished = final; final {
		op.running--
	}
	op.notify()
}

func (s *sharedResponse) notify() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// flush sends the collected lines, and reports whether more follow. A failed write cancels the
// request's context, which ends the waits and streams.
func (s *sharedResponse) flush() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outer.retainBytes(len(s.lines))
	defer s.outer.retainBytes(0)
	control := http.NewResponseController(s.outer.w)
	_ = control.SetWriteDeadline(time.Now().Add(slowReader))
	_, _ = s.outer.w.Write(s.lines)
	s.lines = nil
	if s.running > 0 {
		_ = control.Flush()
		_ = control.SetWriteDeadline(time.Time{}) // HTTP/2 would reset a silent stream
	}
	return s.running > 0
}
