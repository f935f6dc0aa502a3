package flow

import (
	"math/bits"
	"time"
)

// Lane is a kind of messages; the lanes do not wait for each other.
type Lane uint8

// The lanes.
const (
	Control Lane = iota // handed out as they come
	Bulk                // handed out in their order
	lanes
)

// The bounds of a Conn.
const (
	MaxWaiting = 512 << 10 // bytes of bulk messages that were pushed and are not acknowledged
	MaxHeld    = 1 << 20   // bytes of bulk messages that were received and wait for others before them

	maxBulk    = 256 // messages under way
	maxControl = 1000
)

// Config of a Conn.
type Config struct {
	// Sizes are the sizes of packets, ascending: the first gets through for sure, and larger ones are tried. None is
	// smaller than MinPacket.
	Sizes []int
	// RoundTrip is a first guess; 0: 10 ms.
	RoundTrip time.Duration
}

// MinPacket is the least that a packet's size may be: the pieces of large messages have to fit beside an acknowledgement.
const MinPacket = Unit + frameHead + 16

// Conn is one end of a flow of messages between two nodes, both ways. It is for one goroutine at a time.
type Conn struct {
	// What is sent.
	lanes        [lanes]outLane
	sent         ring[packet]
	free         [][]byte // buffers of messages that arrived
	pingDue      bool
	extra        int // packets that may go beyond the congestion window
	size         int
	path         path
	recovery     recovery
	unackedSince time.Duration // since when something waits for an acknowledgement; < 0: nothing does
	everAcked    bool

	// What is received.
	received inbox
}

// outLane are the messages of a lane that are not acknowledged.
type outLane struct {
	messages ring[outgoing]
	from     uint64 // no message before this one has anything to send
	bytes    int
}

// outgoing is one message. Bit i of the masks is its unit i.
type outgoing struct {
	body    []byte
	unsent  uint64 // has to go, for the first time or again
	missing uint64 // is not acknowledged
}

// packet is what must be remembered of one that was sent.
type packet struct {
	at    time.Duration
	bytes int  // in flight; 0: nothing is waited for any more
	probe int  // the size that it tries; 0: it is no probe of the path
	lost  bool // as far as is known
	parts []part
}

// part says what a packet carried of a message.
type part struct {
	lane  Lane
	seq   uint64
	units uint64
}

// New makes one end. Both begin with packet 1.
func New(cfg Config) *Conn {
	c := &Conn{size: cfg.Sizes[0], path: path{sizes: cfg.Sizes}, unackedSince: -1}
	c.sent.first = 1
	for i := range c.lanes {
		c.lanes[i].messages.first, c.lanes[i].from = 1, 1
	}
	c.received.next = 1
	c.recovery = newRecovery(c.size, cfg.RoundTrip)
	return c
}

// Buffer returns memory for the next message to be pushed.
func (c *Conn) Buffer() []byte {
	if n := len(c.free); n > 0 {
		b := c.free[n-1]
		c.free = c.free[:n-1]
		return b[:0]
	}
	return nil
}

// Room reports whether a lane takes another message.
func (c *Conn) Room(lane Lane) bool {
	l := &c.lanes[lane]
	if lane == Control {
		return l.messages.count < maxControl
	}
	return l.messages.count < maxBulk && l.bytes+MaxMessage <= MaxWaiting
}

// Push adds a message to a lane that has Room. It is not larger than MaxMessage, a control message not larger than Unit.
// The memory is the Conn's from now on.
func (c *Conn) Push(lane Lane, body []byte) {
	l := &c.lanes[lane]
	units := max(1, (len(body)+Unit-1)/Unit)
	all := ^uint64(0) >> (64 - units)
	*l.messages.extend() = outgoing{body: body, unsent: all, missing: all}
	l.bytes += len(body)
}

// Ping has the next packet ask for an acknowledgement, if it carries nothing else that does.
func (c *Conn) Ping() { c.pingDue = true }

// Unanswered returns for how long packets have been sent and none was acknowledged.
func (c *Conn) Unanswered(now time.Duration) time.Duration {
	if c.unackedSince < 0 {
		return 0
	}
	return now - c.unackedSince
}

// Heard reports whether any packet was ever acknowledged: the path carries packets both ways.
func (c *Conn) Heard() bool { return c.everAcked }

// RoundTrip returns the smoothed round trip; 0: none was measured.
func (c *Conn) RoundTrip() time.Duration { return c.recovery.smoothed }

// PacketSize returns how large packets may be by now.
func (c *Conn) PacketSize() int { return c.size }

// Waiting returns how many messages are not acknowledged.
func (c *Conn) Waiting() int { return c.lanes[Control].messages.count + c.lanes[Bulk].messages.count }

// Ready reports whether Next has a packet to send now.
func (c *Conn) Ready(now time.Duration) bool {
	c.expire(now)
	at := c.path.at(c.everAcked)
	return c.hasUnsent(Control) || (c.open() && c.hasUnsent(Bulk)) || c.pingDue || c.received.ackDue(now) || (at >= 0 && now >= at)
}

// open reports whether the congestion window lets another packet go.
func (c *Conn) open() bool {
	return c.extra > 0 || c.recovery.inFlight == 0 || c.recovery.inFlight+c.size <= c.recovery.window
}

// Next appends the next packet to dst and returns its number; 0: there is none to send now. Numbers are consecutive.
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
	c.sent.count-- // record does it again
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
	if len(p.parts) == 0 { // an acknowledgement alone is not acknowledged, nor does it count as in flight
		n := c.sent.end()
		*c.sent.extend() = packet{at: now, parts: p.parts}
		c.trim(now)
		return n, dst
	}
	c.pingDue = false
	return c.record(now, dst, start, 0), dst
}

// record remembers a packet that wants to be acknowledged.
func (c *Conn) record(now time.Duration, dst []byte, start, probe int) uint64 {
	n := c.sent.end()
	p := c.sent.extend()
	p.at, p.bytes, p.probe, p.lost = now, len(dst)-start, probe, false
	if probe > 0 {
		p.parts = p.parts[:0]
	} else {
		c.recovery.inFlight += p.bytes
		c.extra = max(0, c.extra-1)
	}
	c.recovery.outstanding++
	c.recovery.lastSentAt = now
	if c.unackedSince < 0 {
		c.unackedSince = now
	}
	return n
}

// hasUnsent moves the lane's mark to the first message with something to send.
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

// fill appends what fits of a lane, up to limit.
func (c *Conn) fill(dst []byte, limit int, lane Lane, p *packet) []byte {
	for c.hasUnsent(lane) {
		seq := c.lanes[lane].from
		m := c.lanes[lane].messages.at(seq)
		room := limit - len(dst) - frameHead
		if len(m.body) <= Unit {
			if len(m.body) > room {
				break
			}
			dst = appendWhole(dst, lane, seq, m.body)
			m.unsent = 0
			p.parts = append(p.parts, part{lane, seq, 1})
			continue
		}
		first := bits.TrailingZeros64(m.unsent)
		run := bits.TrailingZeros64(^(m.unsent >> first)) // units in a row
		if min(run*Unit, len(m.body)-first*Unit) > room { // the last one may be short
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

// Deadline is when Next is to be asked again if nothing happens until then; < 0: never.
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
