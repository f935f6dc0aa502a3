package flow

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// Unit is the fragment size, and the largest message size that is guaranteed to fit in one packet.
const Unit = 1120

// MaxMessage is the maximum message size. A 64-bit mask tracks the units of a message.
const MaxMessage = 64 * Unit

// frameHead is the maximum size of a message or fragment frame header.
const frameHead = 1 + binary.MaxVarintLen64 + 3 + 1 + 3

// ErrMalformed means that an authenticated packet is invalid.
var ErrMalformed = errors.New("flow: malformed packet")

// Frame kinds.
const (
	kindPadding = iota
	kindPing
	kindAck
	kindControl
	kindBulk
	kindFragment
)

// ack lists the received packets.
type ack struct {
	highest uint64
	run     uint64 // number of contiguous packets received below highest
	bits    uint64 // bit i is set if packet highest-run-2-i was received
	delay   time.Duration
}

// frame is a decoded frame of any kind. Fields that do not apply are zero.
type frame struct {
	kind  byte
	ack   ack
	seq   uint64
	total int // size of the whole message
	first int // index of the first unit
	body  []byte
}

// lane returns the lane of a frame that carries message data.
func (f *frame) lane() Lane {
	if f.kind == kindControl {
		return Control
	}
	return Bulk
}

func appendAck(dst []byte, a ack) []byte {
	dst = binary.AppendUvarint(append(dst, kindAck), a.highest)
	dst = binary.AppendUvarint(dst, a.run)
	dst = binary.AppendUvarint(dst, a.bits)
	return binary.AppendUvarint(dst, uint64(a.delay/time.Microsecond))
}

// appendUnfragmented appends a frame with an unfragmented message.
func appendUnfragmented(dst []byte, lane Lane, seq uint64, body []byte) []byte {
	kind := byte(kindControl)
	if lane == Bulk {
		kind = kindBulk
	}
	dst = binary.AppendUvarint(append(dst, kind), seq)
	return append(binary.AppendUvarint(dst, uint64(len(body))), body...)
}

// appendFragment appends a frame with the units [first, last) of a bulk message.
func appendFragment(dst []byte, seq uint64, body []byte, first, last int) []byte {
	dst = binary.AppendUvarint(append(dst, kindFragment), seq)
	dst = binary.AppendUvarint(dst, uint64(len(body)))
	part := body[first*Unit : min(last*Unit, len(body))]
	dst = binary.AppendUvarint(append(dst, byte(first)), uint64(len(part)))
	return append(dst, part...)
}

// next decodes the first frame in b. The frame's body aliases b.
func next(b []byte) (f frame, rest []byte, err error) {
	c := cursor{rest: b}
	f.kind = c.byte()
	switch f.kind {
	case kindPadding:
		return f, nil, nil
	case kindPing:
	case kindAck:
		f.ack = ack{highest: c.uvarint(), run: c.uvarint(), bits: c.uvarint()}
		delay := c.uvarint()
		c.check(f.ack.run < f.ack.highest && delay < uint64(time.Hour/time.Microsecond))
		f.ack.delay = time.Duration(delay) * time.Microsecond
	case kindControl, kindBulk:
		f.seq = c.uvarint()
		f.body = c.bytes(c.uvarint())
		f.total = len(f.body)
		c.check(f.seq > 0 && f.total <= MaxMessage)
	case kindFragment:
		f.seq = c.uvarint()
		total := c.uvarint()
		f.first = int(c.byte())
		f.body = c.bytes(c.uvarint())
		c.check(f.seq > 0 && total <= MaxMessage && len(f.body) > 0)
		f.total = int(total)
		end := f.first*Unit + len(f.body)
		c.check(end == f.total || (end < f.total && len(f.body)%Unit == 0))
	default:
		c.bad = true
	}
	if c.bad {
		return frame{}, nil, fmt.Errorf("%w: invalid frame of kind %d (%d bytes remaining)", ErrMalformed, f.kind, len(b))
	}
	return f, c.rest, nil
}

// cursor reads sequentially from a buffer. After the first failed read, bad is set and all reads
// return zero.
type cursor struct {
	rest []byte
	bad  bool
}

func (c *cursor) check(ok bool) { c.bad = c.bad || !ok }

func (c *cursor) byte() byte {
	if c.bad || len(c.rest) == 0 {
		c.bad = true
		return 0
	}
	b := c.rest[0]
	c.rest = c.rest[1:]
	return b
}

func (c *cursor) uvarint() uint64 {
	v, n := binary.Uvarint(c.rest)
	if c.bad || n <= 0 || (n > 1 && c.rest[n-1] == 0) {
		c.bad = true
		return 0
	}
	c.rest = c.rest[n:]
	return v
}

func (c *cursor) bytes(n uint64) []byte {
	if c.bad || n > uint64(len(c.rest)) {
		c.bad = true
		return nil
	}
	b := c.rest[:n:n]
	c.rest = c.rest[n:]
	return b
}
