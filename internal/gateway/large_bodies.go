package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// smallBody is the size up to which a body needs no share of the memory or the CPU. It fits every
	// renewal and release, including an election's value.
	smallBody = 8 << 10
	// bodyCopies is how many times a body is in memory while it is decoded or encoded.
	bodyCopies = 3
	// A response's size is unknown until it arrives, so a request reserves these amounts in advance.
	listingReserve = 1 << 20
	batchReserve   = 256 << 10
	// maxBodyWait is how long a request waits for memory or CPU. The server's read timeout includes it.
	maxBodyWait = 5 * time.Second
)

// responseReserve returns the memory to reserve for a response of the route.
func (r *route) responseReserve() int {
	if r.verb == verb.Batch {
		return batchReserve
	}
	if _, paged := r.known()["limit"]; paged && r.method == get {
		return listingReserve
	}
	return 0
}

// admitBody reserves the memory for a large request or response. It receives a large request, and
// then waits for a turn to decode it, which lasts until endTurn.
func (c *call) admitBody() error {
	size := c.bodySize()
	amount := c.route.responseReserve()
	if size > smallBody {
		amount += bodyCopies * size
	} else if c.route.verb == verb.Batch {
		c.prioritizeBatch(size)
	}
	if amount == 0 || size <= smallBody && c.priority != admit.Normal {
		return nil
	}
	if err := c.chargeConnection(); err != nil {
		return err
	}
	if err := c.reserve(c.ctx, amount, maxBodyWait); err != nil || size <= smallBody {
		return err
	}
	c.prefetch(size + 1)
	return c.beginTurn()
}

// prioritizeBatch gives a small batch the lowest priority of its items.
func (c *call) prioritizeBatch(size int) {
	var batch struct{ Commands []struct{ Verb string } }
	if json.Unmarshal(c.prefetch(size+1), &batch) != nil { // readParams reports the error
		return
	}
	c.priority = admit.Keepalive
	for _, command := range batch.Commands {
		c.priority = min(c.priority, admit.PriorityOf(admit.Traits{Verb: verb.Lookup(command.Verb)}))
	}
}

// bodySize returns an upper bound of the bytes that the gateway reads of the request's body.
func (c *call) bodySize() int {
	switch {
	case c.r.Body == http.NoBody:
		return 0
	case c.r.ContentLength >= 0:
		return int(min(c.r.ContentLength, verb.MaxRequestBytes))
	case len(c.prefetch(smallBody+1)) <= smallBody:
		return smallBody
	}
	return verb.MaxRequestBytes
}

// prefetch moves up to limit bytes of the body into memory, and returns them.
func (c *call) prefetch(limit int) []byte {
	start, err := readAll(io.LimitReader(c.r.Body, int64(limit)), c.r.ContentLength)
	var rest io.Reader = c.r.Body
	if err != nil {
		rest = failedReader{err}
	}
	c.r = c.r.WithContext(c.r.Context()) // the server inspects the original's body
	c.r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(start), rest))
	return start
}

// readAll reads a body of the declared size, or -1, into one buffer. Growing the buffer would double
// the garbage of a flood. admitBody has reserved the memory.
func readAll(body io.Reader, size int64) ([]byte, error) {
	b := bytes.NewBuffer(make([]byte, 0, min(max(size, 0), verb.MaxRequestBytes)+bytes.MinRead))
	_, err := b.ReadFrom(body)
	return b.Bytes(), err
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

func (c *call) reserve(ctx context.Context, amount int, patience time.Duration) error {
	var ok bool
	if c.memory, ok = c.g.limits.Bodies.Acquire(ctx, c.priority.Tenant(c.tenant), amount, patience); !ok {
		return c.overloaded(errLargeBodies)
	}
	return nil
}

// retainBytes sets the memory that the request keeps until its caller has read the response.
func (c *call) retainBytes(size int) {
	if size <= smallBody {
		size = 0
	}
	if !c.memory.Held() {
		c.memory = c.g.limits.Bodies.Lease(c.tenant)
	}
	c.memory.Resize(size)
}

// beginTurn waits until the tenant may use a CPU for a large body.
func (c *call) beginTurn() error {
	var ok bool
	if c.turn, ok = c.g.limits.BodyTurn(c.ctx, c.priority.Tenant(c.tenant), maxBodyWait); !ok {
		return c.overloaded(errLargeBodies)
	}
	return nil
}

// endTurn must precede every wait for the network.
func (c *call) endTurn() { c.turn.Release() }

// admitResponse waits for a turn to encode a large response. Only a read can be rejected, because
// BUSY means that a request had no effect. A renewal or a release never waits.
func (c *call) admitResponse(size int) error {
	c.endTurn()
	if size <= smallBody || c.priority != admit.Normal {
		return nil
	}
	if c.route.method != get {
		c.retainBytes(bodyCopies * size)
		c.turn, _ = c.g.limits.BodyTurn(c.ctx, c.tenant, maxBodyWait)
		return nil
	}
	if !c.memory.Held() {
		// Waiting would keep the response in memory.
		if err := c.reserve(c.ctx, bodyCopies*size, 0); err != nil {
			return err
		}
	}
	c.retainBytes(bodyCopies * size)
	return c.beginTurn()
}

// shrinkParams returns the memory of a request that may last long, by dropping its body's padding.
func (c *call) shrinkParams() {
	if !c.memory.Held() {
		return
	}
	size := 0
	for name, value := range c.params {
		var compact bytes.Buffer
		if json.Compact(&compact, value) == nil {
			c.params[name] = bytes.Clone(compact.Bytes())
		}
		size += len(c.params[name])
	}
	c.r.Body = http.NoBody
	// Valid parameters are smaller, and reservePayload bounds their total.
	if size <= 2*smallBody {
		size = 0
	}
	c.retainBytes(bodyCopies * size)
}

func (c *call) releaseLeases() {
	c.turn.Release()
	c.memory.Release()
	c.payload.Release()
}
