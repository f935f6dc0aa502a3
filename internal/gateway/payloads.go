package gateway

import (
	"bytes"

	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// smallPayload is the memory for metadata and a value that the limit on connections covers.
	smallPayload = 4 << 10
	// metadataKeyBytes is the memory of a key in the maps of the gateway and of the state machine.
	metadataKeyBytes = 200
	// tlsBufferBytes is the most that a payload adds to the TLS buffer of its connection, which never shrinks.
	tlsBufferBytes = 16 << 10
	// quotesPerKey counts the quotation marks of a key and its value in JSON.
	quotesPerKey = 4
)

// reservePayload reserves the memory of an acquire's metadata and value on a node with a memory limit.
// A wait keeps them for long, so they must not use the memory for large bodies, which listings need.
// The request is rejected before the expensive decoding.
func (c *call) reservePayload() error {
	if c.route.verb != verb.LockTake || c.g.cfg.MemoryLimit == 0 {
		return nil
	}
	metadata := c.params["metadata"]
	keys := min(bytes.Count(metadata, []byte{'"'})/quotesPerKey, verb.MaxMetadataBytes)
	amount := keys*metadataKeyBytes + bodyCopies*(len(metadata)+len(c.params[valueParam])) - smallPayload
	if amount <= 0 {
		return nil
	}
	amount += min(amount, tlsBufferBytes)
	var ok bool
	if c.payload, ok = c.g.limits.Payloads.Acquire(c.ctx, c.tenant, amount, 0); !ok {
		c.params = nil // the rejection is delayed
		return c.overloaded(errPayloads)
	}
	if c.turn.Held() {
		return nil
	}
	return c.beginTurn() // hundreds of keys fit into a small body, and take milliseconds to decode
}
