package flow

import (
	"math/bits"
	"time"
)

// Lane is a category of messages. Lanes do not block each other.
type Lane uint8

// Message lanes.
const (
	// Control messages are delivered on arrival, in any order.
	Control Lane = iota
	// Bulk messages are delivered in order.
	Bulk
	lanes
)

// Limits of a Conn.
const (
	// MaxWaiting limits the total size of pushed but unacknowledged bulk messages.
	MaxWaiting = 512 << 10
	// MaxHeld limits the total size of received bulk messages that are buffered for reassembly or
	// in-order delivery.
	MaxHeld = 1 << 20

	maxBulk    = 256 // messages in flight
	maxControl = 1000
)

// Config configures a Conn.
type Config struct {
	// Sizes lists packet sizes in ascending order. The path must support the first size, and the
	// larger sizes are probed. All sizes must be at least MinPacket.
	Sizes []int
	// RoundTrip is the initial RTT estimate. The default is 10 ms.
	RoundTrip time.Duration
}

// MinPacket is the minimum packet size: enough for one fragment and an acknowledgment.
const MinPacket = Unit + frameHead + 16

// Conn is one endpoint of a bidirectional message flow between two nodes. Conn is not safe for
// concurrent use.
type Conn struct {
	// Sender state.
	lanes        [lanes]outLane
	sent         ring[packet]
	freeBuffers  [][]byte // reusable buffers of acknowledged messages
	pingDue      bool
	extraPackets int // packets allowed beyond the congestion window
	size         int
	path         path
	recovery     recovery
	// unackedSince is when the sender started waiting for an acknowledgment, or negative if it is
	// not waiting.
	unackedSince time.Duration
	everAcked    bool

	// Receiver state.
	received inbox
}

// outLane holds the unacknowledged messages of a lane.
type outLane struct {
	messages ring[outgoing]
	from     uint64 // lowest sequence number that may have unsent units
	bytes    int
}

// outgoing is one unacknowledged message. Bit i of each mask represents unit i.
type outgoing struct {
	body    []byte
	unsent  uint64 // units to send or retransmit
	missing uint64 // unacknowledged units
}

// packet tracks a sent packet.
type packet struct {
	at    time.Duration
	bytes int  // bytes in flight; 0 if no acknowledgment is expected
	probe int  // probed size; 0 unless the packet is an MTU probe
	lost  bool // declared lost, possibly spuriously
	parts []part
}

// part identifies the units of a message that a packet carried.
type part struct {
	lane  Lane
	seq   uint64
	units uint64
}

// New returns an endpoint. Packet numbers start at 1 on both sides.
func New(cfg Config) *Conn {
	c := &Conn{size: cfg.Sizes[0], path: path{sizes: cfg.Sizes}, unackedSince: -1}
	c.sent.first = 1
	for i := range c.lanes {
		c.lanes[i].messages.first = 1
		c.lanes[i].from = 1
	}
	c.received.next = 1
	c.recovery = newRecovery(c.size, cfg.RoundTrip)
	return c
}

// Buffer returns a recycled buffer for the next Push, or nil.
func (c *Conn) Buffer() []byte {
	if n := len(c.freeBuffers); n > 0 {
		b := c.freeBuffers[n-1]
		c.freeBuffers = c.freeBuffers[:n-1]
		return b[:0]
	}
	return nil
}

// Room reports whether a lane can accept another message.
func (c *Conn) Room(lane Lane) bool {
	l := &c.lanes[lane]
	if lane == Control {
		return l.messages.count < maxControl
	}
	return l.messages.count < maxBulk && l.bytes+MaxMessage <= MaxWaiting
}

// Push queues a message on a lane. The caller must check Room first. The message size must not
// exceed MaxMessage on the bulk lane, or Unit on the control lane. The Conn takes ownership of
// body.
func (c *Conn) Push(lane Lane, body []byte) {
	l := &c.lanes[lane]
	units := max(1, (len(body)+Unit-1)/Unit)
	all := ^uint64(0) >> (64 - units)
	*l.messages.extend() = outgoing{body: body, unsent: all, missing: all}
	l.bytes += len(body)
}

// Ping makes the next packet ack-eliciting.
func (c *Conn) Ping() { c.pingDue = true }

// Unanswered returns how long packets have been outstanding without any acknowledgment.
func (c *Conn) Unanswered(now time.Duration) time.Duration {
	if c.unackedSince < 0 {
		return 0
	}
	return now - c.unackedSince
}

// Heard reports whether any packet has been acknowledged, which proves that the path works in both
// directions.
func (c *Conn) Heard() bool { return c.everAcked }

// RoundTrip returns the smoothed RTT, or 0 before the first sample.
func (c *Conn) RoundTrip() time.Duration { return c.recovery.smoothed }

// PacketSize returns the current maximum packet size.
func (c *Conn) PacketSize() int { return c.size }

// Waiting returns the number of unacknowledged messages.
func (c *Conn) Waiting() int { return c.lanes[Control].messages.count + c.lanes[Bulk].messages.count }

// Ready reports whether Next has a packet to send now.
func (c *Conn) Ready(now time.Duration) bool {
	c.expire(now)
	at := c.path.at(c.everAcked)
	return c.hasUnsent(Control) || (c.open() && c.hasUnsent(Bulk)) || c.pingDue ||
		c.received.ackDue(now) || (at >= 0 && now >= at)
}

// open reports whether the congestion window allows another packet.
func (c *Conn) open() bool {
	return c.extraPackets > 0 || c.recovery.inFlight == 0 || c.recovery.inFlight+c.size <= c.recovery.window
}

// Next appends the next packet to dst and returns its number, or 0 if no packet is ready. Packet
// numbers are consecutive.
func (c *Conn) Next(now time.Duration, dst []byte) (number uint64, out []byte) {
	if !c.Ready(now) {
		return 0, dst
	}
	start := len(dst)
	if p := c.path.due(now, c.everAcked); p > 0 {
		dst = append(dst, kindPing)
		dst = append(dst, make([]byte, p-1)...)
		return c.record(now, dst, start, p), dst
	}
	control, bulk := c.hasUnsent(Control), c.open() && c.hasUnsent(Bulk)
	if c.received.unacknowledged > 0 {
		dst = appendAck(dst, c.received.acknowledge(now))
	}
	p := c.sent.extend()
	p.parts = p.parts[:0]
	c.sent.count-- // undo extend; the slot is claimed again below
	limit := start + c.size
	if control {
		dst = c.fill(dst, limit, Control, p)
	}
	if bulk {
		dst = c.fill(dst, limit, Bulk, p)
	}
	if c.pingDue && len(p.parts) == 0 {
		dst = append(dst, kindPing)
		c.pingDue = false
		return c.record(now, dst, start, 0), dst
	}
	// An ACK-only packet is not acknowledged and does not count as in flight.
	if len(p.parts) == 0 {
		n := c.sent.end()
		*c.sent.extend() = packet{at: now, parts: p.parts}
		c.trim(now)
		return n, dst
	}
	c.pingDue = false
	return c.record(now, dst, start, 0), dst
}

// record tracks an ack-eliciting packet.
func (c *Conn) record(now time.Duration, dst []byte, start, probe int) uint64 {
	n := c.sent.end()
	p := c.sent.extend()
	p.at = now
	p.bytes = len(dst) - start
	p.probe = probe
	p.lost = false
	if probe > 0 {
		p.parts = p.parts[:0]
	} else {
		c.recovery.inFlight += p.bytes
		c.extraPackets = max(0, c.extraPackets-1)
	}
	c.recovery.outstanding++
	c.recovery.lastSentAt = now
	if c.unackedSince < 0 {
		c.unackedSince = now
	}
	return n
}

// hasUnsent advances the lane's cursor to the first message with unsent units, and reports whether
// such a message exists.
func (c *Conn) hasUnsent(lane Lane) bool {
	l := &c.lanes[lane]
	l.from = max(l.from, l.messages.first)
	for ; l.from < l.messages.end(); l.from++ {
		if l.messages.at(l.from).unsent != 0 {
			return true
		}
	}
	return false
}

// fill appends a lane's unsent data to dst, up to a length of limit.
func (c *Conn) fill(dst []byte, limit int, lane Lane, p *packet) []byte {
	for c.hasUnsent(lane) {
		seq := c.lanes[lane].from
		m := c.lanes[lane].messages.at(seq)
		room := limit - len(dst) - frameHead
		if len(m.body) <= Unit {
			if len(m.body) > room {
				break
			}
			dst = appendUnfragmented(dst, lane, seq, m.body)
			m.unsent = 0
			p.parts = append(p.parts, part{lane, seq, 1})
			continue
		}
		first := bits.TrailingZeros64(m.unsent)
		run := bits.TrailingZeros64(^(m.unsent >> first)) // consecutive unsent units
		if min(run*Unit, len(m.body)-first*Unit) > room { // the last unit may be short
			run = room / Unit
		}
		if run <= 0 {
			break
		}
		units := (^uint64(0) >> (64 - run)) << first
		dst = appendFragment(dst, seq, m.body, first, first+run)
		m.unsent &^= units
		p.parts = append(p.parts, part{lane, seq, units})
	}
	return dst
}

// Deadline returns when Next must be called again, or a negative value if no timer is pending.
func (c *Conn) Deadline() time.Duration {
	at := time.Duration(-1)
	earlier := func(t time.Duration) {
		if t >= 0 && (at < 0 || t < at) {
			at = t
		}
	}
	if c.received.unacknowledged > 0 {
		earlier(c.received.ackAt)
	}
	earlier(c.recovery.deadline())
	earlier(c.path.at(c.everAcked))
	return at
}
