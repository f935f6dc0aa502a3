package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// smallBody is the size up to which a body needs no share of the memory or the CPU. It fits every
	// renewal and release, including an election's value.
	smallBody = 8 << 10
	// maxBodyBytes is the memory for larger requests and responses, which the tenants share.
	maxBodyBytes = 256 << 20
	// bodyCopies is how many times a body is in memory while it is decoded or encoded.
	bodyCopies = 3
	// A response's size is unknown until it arrives, so a request reserves these amounts in advance.
	listingReserve = 1 << 20
	batchReserve   = 256 << 10
	// maxBodyWait is how long a request waits for memory or CPU. The server's read timeout includes it.
	maxBodyWait = 5 * time.Second
)

var errLargeBodies = reject(coorddv1.CodeBusy,
	"too many large requests and responses on this node: this namespace exceeds its share")

// bodyMemory returns the memory for large bodies under a memory limit, which may be 0 for none.
func bodyMemory(limit uint64) int {
	if limit == 0 {
		return maxBodyBytes
	}
	return int(min(maxBodyBytes, limit/16))
}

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
	}
	if amount == 0 || c.isUpkeepBatch(size) {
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

// isUpkeepBatch reports whether the request is a small batch of only renewals and releases.
func (c *call) isUpkeepBatch(size int) bool {
	if c.route.verb != verb.Batch || size > smallBody {
		return false
	}
	var batch struct{ Commands []struct{ Verb string } }
	if json.Unmarshal(c.prefetch(size+1), &batch) != nil { // readParams reports the error
		return false
	}
	for _, command := range batch.Commands {
		if v := verb.Lookup(command.Verb); v == nil || !v.Upkeep {
			return false
		}
	}
	c.upkeepBatch = true
	return true
}

// renewsOrReleases is like route.renewsOrReleases, but includes batches once the body is admitted.
func (c *call) renewsOrReleases() bool { return c.upkeepBatch || c.route.renewsOrReleases() }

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
	start, err := io.ReadAll(io.LimitReader(c.r.Body, int64(limit)))
	var rest io.Reader = c.r.Body
	if err != nil {
		rest = failedReader{err}
	}
	c.r = c.r.WithContext(c.r.Context()) // the server inspects the original's body
	c.r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(start), rest))
	return start
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

func (c *call) reserve(ctx context.Context, amount int, patience time.Duration) error {
	var ok bool
	if c.memory, ok = c.g.memory.acquire(ctx, c.route.queueOf(c.tenant), amount, patience); !ok {
		return c.overloaded(errLargeBodies)
	}
	return nil
}

// retainBytes sets the memory that the request keeps until its caller has read the response.
func (c *call) retainBytes(size int) {
	if size <= smallBody {
		size = 0
	}
	if c.memory.amount == 0 {
		c.memory.tenant = c.tenant
	}
	c.g.memory.resize(&c.memory, size)
}

// beginTurn waits until the tenant may use a CPU for a large body.
func (c *call) beginTurn() error {
	var ok bool
	if c.turn, ok = c.g.turns.acquire(c.ctx, c.route.queueOf(c.tenant), 1, maxBodyWait); !ok {
		return c.overloaded(errLargeBodies)
	}
	return nil
}

// endTurn must precede every wait for the network.
func (c *call) endTurn() {
	if c.turn.amount != 0 {
		c.g.turns.resize(&c.turn, 0)
	}
}

// admitResponse waits for a turn to encode a large response. Only a read can be rejected, because
// BUSY means that a request had no effect. A renewal or a release never waits.
func (c *call) admitResponse(size int) error {
	c.endTurn()
	if size <= smallBody || c.renewsOrReleases() {
		return nil
	}
	if c.route.method != get {
		c.retainBytes(bodyCopies * size)
		c.turn, _ = c.g.turns.acquire(c.ctx, c.tenant, 1, maxBodyWait)
		return nil
	}
	if c.memory.amount == 0 {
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
	if c.memory.amount == 0 {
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

func (c *call) releaseBudgets() {
	c.endTurn()
	c.retainBytes(0)
	c.g.crowd.resize(&c.place, 0)
	c.g.payloads.resize(&c.payload, 0)
}
