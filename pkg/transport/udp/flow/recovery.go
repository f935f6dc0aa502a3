package flow

import (
	"fmt"
	"math/bits"
	"time"
)

// Constants from RFC 9002, section 6 and appendix A.2, some of them adjusted for low-latency
// networks.
const (
	packetThreshold = 3
	granularity     = time.Millisecond
	maxAckDelay     = 5 * time.Millisecond
	maxSlack        = 20 * time.Millisecond  // maximum reordering allowance
	maxLate         = 100 * time.Millisecond // how long a packet declared lost is remembered
	// Caps the backoff, so that a recovered path is detected quickly.
	maxProbeTimeout   = 500 * time.Millisecond
	defaultInitialRTT = 10 * time.Millisecond

	minWindowPackets = 2
	maxWindow        = 128 << 10 // bytes; fits in a default socket buffer
)

// recovery is the loss detection and congestion control state of RFC 9002.
type recovery struct {
	initialRTT         time.Duration
	smoothed, variance time.Duration // smoothed is 0 before the first RTT sample
	latest             time.Duration

	outstanding int           // unacknowledged ack-eliciting packets
	lastSentAt  time.Duration // send time of the last ack-eliciting packet
	lossAt      time.Duration // loss timer; negative if no gap is known
	timeouts    int           // consecutive probe timeouts

	highest        uint64 // highest acknowledged packet
	inFlight       int    // bytes
	window         int    // bytes
	threshold      int    // slow start threshold, in bytes
	reducedAt      time.Duration
	previousWindow int // window before the last reduction

	// slack is a reordering allowance added to the loss delay of RFC 9002. The allowance grows with
	// each spurious loss and shrinks with each declared loss. While it is nonzero, the packet
	// threshold is disabled (RFC 8985, section 6.2).
	slack time.Duration
}

func newRecovery(size int, guess time.Duration) recovery {
	if guess <= 0 {
		guess = defaultInitialRTT
	}
	return recovery{initialRTT: guess, lossAt: -1, reducedAt: -1, window: 10 * size, threshold: maxWindow}
}

// probeTimeout returns the probe timeout (PTO) of RFC 9002, section 6.2.1.
func (r *recovery) probeTimeout() time.Duration {
	timeout := 3 * r.initialRTT
	if r.smoothed > 0 {
		timeout = r.smoothed + max(4*r.variance, granularity)
	}
	return min((timeout+maxAckDelay)<<min(r.timeouts, 10), maxProbeTimeout)
}

// deadline returns when expire must be called next, or a negative value if no timer is pending.
func (r *recovery) deadline() time.Duration {
	switch {
	case r.lossAt >= 0:
		return r.lossAt
	case r.outstanding > 0:
		return r.lastSentAt + r.probeTimeout()
	}
	return -1
}

// measured processes an RTT sample (RFC 9002, section 5.3).
func (r *recovery) measured(latest, delay time.Duration) {
	r.latest = max(latest, 1)
	if r.smoothed == 0 {
		r.smoothed = r.latest
		r.variance = r.latest / 2
		return
	}
	adjusted := max(r.latest-min(delay, maxAckDelay), 1)
	r.variance = (3*r.variance + (r.smoothed - adjusted).Abs()) / 4
	r.smoothed = max((7*r.smoothed+adjusted)/8, 1)
}

// expire handles an expired loss timer or probe timeout.
func (c *Conn) expire(now time.Duration) {
	r := &c.recovery
	if at := r.deadline(); at < 0 || now < at {
		return
	}
	if r.lossAt >= 0 {
		c.detectLoss(now)
		return
	}
	// Send two probe packets with the oldest unacknowledged data, regardless of the congestion
	// window (RFC 9002, section 6.2.4).
	r.timeouts++
	r.lastSentAt = now
	c.extraPackets = 2
	c.pingDue = true
	left := 2
	for n := c.sent.first; n < c.sent.end() && left > 0; n++ {
		if p := c.sent.at(n); p.bytes > 0 && p.probe == 0 {
			c.retransmit(p)
			left--
		}
	}
	switch r.timeouts {
	case 2:
		r.window = minWindowPackets * c.size
	case 3:
		c.size = c.path.fallBack(now)
	}
}

// acknowledged processes an acknowledgment.
func (c *Conn) acknowledged(now time.Duration, a ack) error {
	if a.highest >= c.sent.end() {
		return fmt.Errorf("%w: acknowledgment for packet %d, but only %d were sent", ErrMalformed, a.highest, c.sent.end()-1)
	}
	if p := c.sent.at(a.highest); p != nil && p.bytes > 0 {
		c.recovery.measured(now-p.at, a.delay)
	}
	newlyAcked, lowest := false, a.highest-a.run
	for n := max(lowest, c.sent.first); n <= a.highest; n++ {
		newlyAcked = c.arrived(now, n) || newlyAcked
	}
	for set := a.bits; set != 0; set &= set - 1 {
		if below := uint64(bits.TrailingZeros64(set)) + 2; below < lowest {
			newlyAcked = c.arrived(now, lowest-below) || newlyAcked
		}
	}
	c.recovery.highest = max(c.recovery.highest, a.highest)
	if !newlyAcked {
		return nil
	}
	c.recovery.timeouts = 0
	c.everAcked = true
	c.detectLoss(now)
	c.release()
	c.unackedSince = -1
	if c.recovery.outstanding > 0 {
		c.unackedSince = now
	}
	return nil
}

// arrived marks packet n as acknowledged, and returns false if the packet was not outstanding.
func (c *Conn) arrived(now time.Duration, n uint64) bool {
	p := c.sent.at(n)
	if p == nil || p.bytes == 0 {
		if p != nil && p.lost {
			p.lost = false
			c.recovery.undoSpuriousLoss(now-p.at, p.at)
		}
		return false
	}
	c.recovery.outstanding--
	if p.probe > 0 {
		p.bytes = 0
		c.size = c.path.probeSucceeded(now, p.probe)
		return true
	}
	c.recovery.grow(p, c.size)
	c.recovery.inFlight -= p.bytes
	p.bytes = 0
	for _, part := range p.parts {
		if m := c.lanes[part.lane].messages.at(part.seq); m != nil {
			m.missing &^= part.units
			m.unsent &^= part.units
		}
	}
	return true
}

// undoSpuriousLoss reverts the congestion response to a spurious loss (RFC 4015).
func (r *recovery) undoSpuriousLoss(elapsed, sent time.Duration) {
	r.slack = min(max(2*r.slack, elapsed-r.smoothed, granularity), maxSlack)
	if sent <= r.reducedAt {
		r.window = max(r.window, r.previousWindow)
		r.previousWindow = 0
	}
}

// grow increases the congestion window, unless the sender is in recovery or underutilizes the
// window (RFC 9002, sections 7.3 and 7.8).
func (r *recovery) grow(p *packet, size int) {
	if p.at <= r.reducedAt || 2*r.inFlight < r.window {
		return
	}
	if r.window < r.threshold {
		r.window += p.bytes
	} else {
		r.window += size * p.bytes / r.window
	}
	r.window = min(r.window, maxWindow)
}

// release recycles the fully acknowledged messages at the head of each lane.
func (c *Conn) release() {
	for i := range c.lanes {
		l := &c.lanes[i]
		for l.messages.count > 0 && l.messages.at(l.messages.first).missing == 0 {
			m := l.messages.at(l.messages.first)
			l.bytes -= len(m.body)
			c.freeBuffers = append(c.freeBuffers, m.body)
			m.body = nil
			l.messages.drop()
		}
	}
}

// detectLoss declares packets lost by the packet and time thresholds (RFC 9002, section 6.1).
func (c *Conn) detectLoss(now time.Duration) {
	r := &c.recovery
	r.lossAt = -1
	lossDelay := max(9*max(r.latest, r.smoothed)/8, granularity) + r.slack
	for n := c.sent.first; n < min(r.highest, c.sent.end()); n++ {
		p := c.sent.at(n)
		switch {
		case p.bytes == 0:
		case (r.highest-n >= packetThreshold && r.slack == 0) || now >= p.at+lossDelay:
			c.declareLost(now, p)
		case r.lossAt < 0 || p.at+lossDelay < r.lossAt:
			r.lossAt = p.at + lossDelay
		}
	}
	c.trim(now)
}

// declareLost declares a packet lost and schedules its contents for retransmission.
func (c *Conn) declareLost(now time.Duration, p *packet) {
	r := &c.recovery
	r.outstanding--
	// A lost MTU probe was probably too large, and does not signal congestion (RFC 8899, section
	// 3).
	if p.probe > 0 {
		p.bytes = 0
		c.path.failed(now)
		return
	}
	r.inFlight -= p.bytes
	p.bytes = 0
	p.lost = true
	r.slack -= r.slack / 16
	if r.slack < granularity {
		r.slack = 0
	}
	c.retransmit(p)
	if p.at > r.reducedAt {
		r.reducedAt = now
		r.previousWindow = r.window
		r.threshold = max(r.window/2, minWindowPackets*c.size)
		r.window = r.threshold
	}
}

// retransmit schedules the unacknowledged contents of a packet for retransmission.
func (c *Conn) retransmit(p *packet) {
	for _, part := range p.parts {
		l := &c.lanes[part.lane]
		if m := l.messages.at(part.seq); m != nil && m.missing&part.units != 0 {
			m.unsent |= part.units & m.missing
			l.from = min(l.from, part.seq)
		}
	}
}

// trim discards the oldest packets that no longer need tracking.
func (c *Conn) trim(now time.Duration) {
	for c.sent.count > 0 {
		if p := c.sent.at(c.sent.first); p.bytes > 0 || (p.lost && now-p.at < maxLate) {
			return
		}
		c.sent.drop()
	}
}
