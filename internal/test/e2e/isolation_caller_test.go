//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	floodNamespace = "flood"
	floodSecret    = "MDEyMzQ1Njc4OWFiY2RlZg=="
	// floodTimeout lets a slow request finish. After BUSY the node may drop requests, so a caller
	// then resends after resendTimeout.
	floodTimeout  = 20 * time.Second
	resendTimeout = time.Second
	// noResponse is the result of an attempt whose outcome is unknown.
	noResponse = "no response"
)

// fields is a request body. Requests use JSON, which costs the node more than protobuf.
type fields map[string]any

// encoded is a JSON value that a caller does not encode again for each request.
type encoded []byte

func encode(value any) encoded {
	var out encoded
	switch value := value.(type) {
	case encoded:
		return value
	case fields:
		for name, field := range value {
			out = fmt.Appendf(out, ",%q:%s", name, encode(field))
		}
		return slices.Concat(encoded("{"), out[min(1, len(out)):], encoded("}"))
	case []fields:
		for _, item := range value {
			out = fmt.Appendf(out, ",%s", encode(item))
		}
		return slices.Concat(encoded("["), out[min(1, len(out)):], encoded("]"))
	}
	out, err := json.Marshal(value)
	if err != nil {
		panic(err) // the tables contain only JSON values
	}
	return out
}

// with returns the union of two bodies.
func (f fields) with(more fields) fields {
	all := fields{}
	maps.Copy(all, f)
	maps.Copy(all, more)
	return all
}

// floodResponse is a JSON response, which is decoded only if a caller needs a field.
type floodResponse []byte

func (r floodResponse) get(name string) encoded {
	var all map[string]json.RawMessage
	_ = json.Unmarshal(r, &all) // a missing field invalidates the next request
	return encoded(all[name])
}

func (r floodResponse) text(name string) string { return string(bytes.Trim(r.get(name), `"`)) }

func (r floodResponse) results() (all []floodResponse) {
	var batch struct{ Results []json.RawMessage }
	_ = json.Unmarshal(r, &batch) // as in get
	for _, result := range batch.Results {
		all = append(all, floodResponse(result))
	}
	return all
}

// errorCodes returns the code of an error response, or the codes of a batch's failed commands.
func (r floodResponse) errorCodes() (codes []string) {
	for {
		_, rest, found := bytes.Cut(r, []byte(`{"error":{"code":"`))
		if !found {
			return codes
		}
		code, _, _ := bytes.Cut(rest, []byte(`"`))
		codes = append(codes, string(code))
		r = rest
	}
}

// floodRun is a group of concurrent callers of the flooding tenant.
type floodRun struct {
	site   *isolationSite
	entry  *floodEntry
	ctx    context.Context
	cancel context.CancelFunc
	solo   bool // one caller measures the cost of single requests

	ready     sync.WaitGroup // callers that have not reached their first measured request
	begin     chan struct{}  // closed when the flood begins
	stopped   atomic.Bool    // callers send no further request
	abandoned atomic.Bool    // the node may work on a request for which no caller waits
	done      chan struct{}  // closed when all callers have ended

	served, busy atomic.Int64 // responses to the entry's request

	mu           sync.Mutex
	invalid      error           // the first unexpected response
	sessions     map[string]bool // open sessions
	costs        []time.Duration // solo: the nodes' CPU time for each request
	requestBytes int             // solo: the size of the request
}

// start runs body in n callers.
func (r *floodRun) start(n int, body func(*floodCaller)) {
	var callers sync.WaitGroup
	r.ready.Add(n)
	for id := range n {
		c := &floodCaller{run: r, id: id, nc: r.site.conns[id%len(r.site.conns)]}
		c.markReady = sync.OnceFunc(r.ready.Done)
		callers.Go(func() {
			defer c.markReady()
			body(c)
		})
	}
	go func() {
		callers.Wait()
		close(r.done)
	}()
}

func (r *floodRun) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
}

// floodCaller sends one request at a time. Its methods end the goroutine when the run stops or a
// response is unexpected, so that entries need no error handling.
type floodCaller struct {
	run       *floodRun
	id, round int
	nc        *nats.Conn
	markReady func()
	session   *floodSession
	kept      fields // what the first round has set up for later rounds
	rejected  bool   // the pending request has received BUSY
	uncertain bool   // an attempt had no response, so a retry may find that it was executed
}

type floodSession struct {
	id  string
	seq int
}

func (s *floodSession) credentials() fields { return fields{"session": s.id, "secret": floodSecret} }

func (c *floodCaller) abort(format string, args ...any) {
	c.run.update(func() {
		if c.run.invalid == nil {
			c.run.invalid = fmt.Errorf(format, args...)
		}
	})
	runtime.Goexit()
}

// exchange retries attempt without a backoff until the response is final. A measured request waits
// for the flood to begin, so that every caller has prepared its state by then.
func (c *floodCaller) exchange(what string, size int, measured bool, attempt func() (floodResponse, error)) floodResponse {
	r := c.run
	if measured {
		c.awaitFlood()
	}
	for !r.stopped.Load() && r.ctx.Err() == nil {
		var before time.Duration
		if r.solo {
			before = r.site.cpu()
		}
		response, err := attempt()
		if r.solo && measured && !c.uncertain && !slices.Contains(response.errorCodes(), coorddv1.CodeBusy) {
			r.costs = append(r.costs, max(0, r.site.cpu()-before)) // a killed node has no clock
			r.requestBytes = size
		}
		switch c.classify(what, measured, response, err) {
		case "":
			if measured {
				r.served.Add(1)
			}
			c.rejected = false
			c.uncertain = false
			return response
		case coorddv1.CodeBusy:
			c.rejected = true
			r.busy.Add(1)
		default:
			c.uncertain = true
			r.abandoned.Store(true)
			pause(r.ctx, 10*time.Millisecond) // the node may be down
		}
	}
	runtime.Goexit()
	return nil
}

func (c *floodCaller) awaitFlood() {
	c.markReady()
	select {
	case <-c.run.begin:
	case <-c.run.ctx.Done():
	}
}

// classify returns "" for an expected response, and otherwise the reason for a retry.
func (c *floodCaller) classify(what string, measured bool, response floodResponse, err error) string {
	if err != nil {
		return noResponse
	}
	want := ""
	if measured {
		want = c.run.entry.want
	}
	codes := response.errorCodes()
	isError := bytes.HasPrefix(response, []byte(`{"error"`))
	if what == "POST /operations" && bytes.Count(response, []byte(`"status":429`)) < bytes.Count(response, []byte(`"status":`)) &&
		slices.Contains(codes, coorddv1.CodeBusy) {
		return "" // the node has served the other operations
	}
	for _, code := range codes {
		switch {
		case code == coorddv1.CodeBusy:
			return code
		case code == want:
		case slices.Contains([]string{"NOT_LEADER", "OUTCOME_UNKNOWN", "TIMEOUT"}, code):
			return noResponse
		case code == coorddv1.CodeTooLarge && !isError: // the batch has filled its response
		case code == coorddv1.CodeSessionExpired && what == verb.SessionClose.Name: // closed by an earlier attempt
		// Over HTTP, each extension has a new session and gets a new range, up to an hour ahead.
		case code == coorddv1.CodePoolFull && measured && c.run.entry.verb == verb.WorkerExtend:
		// The gateway resends a slow open. A copy that arrives after the close leaves an empty session.
		case code == coorddv1.CodeQuota && what == "POST /sessions" && !c.run.solo:
			return coorddv1.CodeBusy
		case c.uncertain:
			runtime.Goexit()
		default:
			at := bytes.Index(response, []byte(`{"error":{"code":"`+code))
			c.abort("%s returned %.400s, want a valid request", what, response[at:])
		}
	}
	if want != "" && !slices.Contains(codes, want) {
		c.abort("%s returned %.200s, want %s", what, response, want)
	}
	return ""
}

// hit sends the entry's verb over the entry's surface, and measures the request.
func (c *floodCaller) hit(name string, body fields) floodResponse {
	e := c.run.entry
	if e.route == "" {
		return c.send(e.verb, name, body, true)
	}
	if e.verb.Session != verb.Temporary { // the gateway's temporary session costs more
		body = c.addSession(e.verb, body)
	}
	return c.track(e.verb, body, c.hitRoute(name, body))
}

// call sends a request over NATS that prepares or restores state.
func (c *floodCaller) call(v *verb.Spec, name string, body fields) floodResponse {
	return c.send(v, name, body, false)
}

func (c *floodCaller) send(v *verb.Spec, name string, body fields, measured bool) floodResponse {
	body = c.addSession(v, body)
	subject := v.Subject(floodNamespace, name)
	data := encode(body)
	return c.track(v, body, c.exchange(v.Name, len(data), measured, func() (floodResponse, error) {
		ctx, cancel := context.WithTimeout(c.run.ctx, c.timeout())
		defer cancel()
		if measured && c.run.entry.want == coorddv1.CodeDenied {
			return c.publishDenied(ctx, subject, data)
		}
		msg, err := c.nc.RequestWithContext(ctx, subject, data)
		if err != nil {
			return nil, err
		}
		return msg.Data, nil
	}))
}

func (c *floodCaller) timeout() time.Duration {
	if c.rejected && !c.run.solo {
		return resendTimeout
	}
	return floodTimeout
}

// publishDenied translates the NATS server's rejection, which precedes the response to a flush.
func (c *floodCaller) publishDenied(ctx context.Context, subject string, data []byte) (floodResponse, error) {
	if err := errors.Join(c.nc.PublishRequest(subject, c.nc.NewRespInbox(), data), c.nc.FlushWithContext(ctx)); err != nil {
		return nil, err
	}
	err := c.nc.LastError()
	if !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), subject) {
		return floodResponse("no permission error"), nil
	}
	return floodResponse(`{"error":{"code":"DENIED"}}`), nil
}

// track records the sessions that the run must close when it ends.
func (c *floodCaller) track(v *verb.Spec, body fields, response floodResponse) floodResponse {
	switch {
	case v.Session == verb.Opens:
		id := response.text("session")
		c.run.update(func() { c.run.sessions[id] = true })
	case v == verb.SessionClose:
		c.run.update(func() { delete(c.run.sessions, fmt.Sprint(body["session"])) })
	}
	return response
}

// addSession adds the caller's session to a request that needs a session and names none.
func (c *floodCaller) addSession(v *verb.Spec, body fields) fields {
	if !v.NeedsSession() || body["session"] != nil {
		return body
	}
	body = body.with(c.ownSession().credentials())
	if v.Sequenced() {
		c.session.seq++
		body["seq"] = c.session.seq
	}
	return body
}

func (c *floodCaller) ownSession() *floodSession {
	if c.session == nil {
		c.open(nil)
	}
	return c.session
}

// open gives the caller a new session.
func (c *floodCaller) open(body fields) *floodSession {
	opened := c.call(verb.SessionOpen, "", fields{"ttl": "3600s", "secret": floodSecret}.with(body))
	c.session = &floodSession{id: opened.text("session")}
	return c.session
}

// forgetSession drops a session that a batch has closed.
func (c *floodCaller) forgetSession() {
	c.run.update(func() { delete(c.run.sessions, c.session.id) })
	c.session = nil
}

func (c *floodCaller) closeSession() {
	c.call(verb.SessionClose, "", nil)
	c.session = nil
}

func batchCommand(v *verb.Spec, name string, body fields) fields {
	return fields{"verb": v.Name, "name": name, "body": body}
}

// batchOf returns a batch of n commands in the caller's session.
func (c *floodCaller) batchOf(n int, command func(i int) fields) fields {
	s := c.ownSession()
	body := s.credentials().with(fields{"ack": s.seq + 1})
	commands := make([]fields, n)
	for i := range commands {
		s.seq++
		commands[i] = command(i).with(fields{"seq": s.seq})
	}
	return body.with(fields{"commands": encode(commands)})
}

// callAll executes n commands, in batches of the given size.
func (c *floodCaller) callAll(n, size int, command func(i int) fields) (results []floodResponse) {
	for first := 0; first < n; first += size {
		batch := c.batchOf(min(size, n-first), func(i int) fields { return command(first + i) })
		results = append(results, c.call(verb.Batch, "", batch).results()...)
	}
	return results
}

// once returns what setUp returned in the caller's first round.
func (c *floodCaller) once(setUp func() fields) fields {
	if c.kept == nil {
		c.kept = fields{}.with(setUp())
	}
	return c.kept
}
