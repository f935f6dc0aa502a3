package flow

import (
	"time"

	"github.com/coordd/coordd/pkg/transport/udp/window"
)

// Message is a received message.
type Message struct {
	Lane Lane
	Body []byte
	// Owned is true if the caller owns Body. Otherwise Body aliases the packet.
	Owned bool
}

// inbox is the receiver state of a Conn.
type inbox struct {
	packets        window.Window
	contiguousFrom uint64 // start of the contiguous range that ends at the highest packet
	highestAt      time.Duration
	unacknowledged int           // ack-eliciting packets not yet acknowledged
	ackAt          time.Duration // when the acknowledgment is due

	control      window.Window // received control messages
	next         uint64        // sequence number of the next bulk message to deliver
	waiting      [maxBulk]incoming
	waitingBytes int // total size of the messages in waiting
	paused       bool

	out []Message
}

// incoming is a bulk message that is incomplete or is waiting for earlier messages.
type incoming struct {
	body    []byte // nil until the first fragment arrives
	missing uint64
}

// Shut pauses or resumes the receipt of bulk messages, to apply backpressure. While paused, the
// Conn does not acknowledge new bulk data, so the peer retransmits it.
func (c *Conn) Shut(paused bool) { c.received.paused = paused }

// Receive processes an authenticated packet and returns the deliverable messages, which are valid
// until the next call. Duplicate packets are ignored. On error, the frames before the invalid one
// have been processed.
func (c *Conn) Receive(now time.Duration, number uint64, payload []byte) ([]Message, error) {
	in := &c.received
	clear(in.out)
	in.out = in.out[:0]
	if !in.packets.Fresh(number) {
		return nil, nil
	}
	ackEliciting, accepted := false, true
	for len(payload) > 0 {
		f, rest, err := next(payload)
		if err != nil {
			return in.out, err
		}
		payload = rest
		switch f.kind {
		case kindAck:
			if err := c.acknowledged(now, f.ack); err != nil {
				return in.out, err
			}
		case kindPing:
			ackEliciting = true
		case kindControl:
			ackEliciting = true
			if in.control.Fresh(f.seq) {
				in.control.Add(f.seq)
				in.out = append(in.out, Message{Lane: Control, Body: f.body})
			}
		case kindBulk, kindFragment:
			ackEliciting = true
			accepted = in.bulk(&f) && accepted
		}
	}
	if accepted {
		in.record(now, number, ackEliciting)
	}
	return in.out, nil
}

// bulk processes a bulk message or fragment, and returns false if the receive buffer is full.
func (in *inbox) bulk(f *frame) bool {
	if f.seq < in.next {
		return true
	}
	if in.paused || f.seq >= in.next+maxBulk {
		return false
	}
	m := &in.waiting[f.seq%maxBulk]
	if f.seq == in.next && m.body == nil && f.kind == kindBulk {
		in.next = f.seq + 1
		in.out = append(in.out, Message{Lane: Bulk, Body: f.body})
		in.release()
		return true
	}
	if m.body == nil {
		// Always accept the next expected message, to guarantee progress.
		if in.waitingBytes+f.total > MaxHeld && f.seq != in.next {
			return false
		}
		in.waitingBytes += f.total
		m.body = make([]byte, f.total)
		m.missing = ^uint64(0) >> (64 - max(1, (f.total+Unit-1)/Unit))
	}
	if f.total != len(m.body) {
		return true // ignore a fragment whose total length differs from earlier fragments
	}
	copy(m.body[f.first*Unit:], f.body)
	m.missing &^= (^uint64(0) >> (64 - max(1, (len(f.body)+Unit-1)/Unit))) << f.first
	in.release()
	return true
}

// release delivers the complete messages at the head of the sequence.
func (in *inbox) release() {
	for {
		m := &in.waiting[in.next%maxBulk]
		if m.body == nil || m.missing != 0 {
			return
		}
		in.out = append(in.out, Message{Lane: Bulk, Body: m.body, Owned: true})
		in.waitingBytes -= len(m.body)
		m.body = nil
		in.next++
	}
}

// record registers a fully accepted packet. Out-of-order packets and every second packet are
// acknowledged immediately (RFC 9000, section 13.2).
func (in *inbox) record(now time.Duration, number uint64, ackEliciting bool) {
	highest := in.packets.Highest()
	in.packets.Add(number)
	if number > highest {
		in.highestAt = now
		if number != highest+1 || highest == 0 {
			in.contiguousFrom = number
		}
	}
	for in.contiguousFrom > 1 && in.packets.Has(in.contiguousFrom-1) {
		in.contiguousFrom--
	}
	if !ackEliciting {
		return
	}
	in.unacknowledged++
	if in.unacknowledged == 1 {
		in.ackAt = now + maxAckDelay
	}
	if in.unacknowledged >= 2 || number != highest+1 {
		in.ackAt = now
	}
}

// ackDue reports whether an acknowledgment must be sent now, even without other data.
func (in *inbox) ackDue(now time.Duration) bool { return in.unacknowledged > 0 && now >= in.ackAt }

// acknowledge builds an acknowledgment and resets the count of unacknowledged packets.
func (in *inbox) acknowledge(now time.Duration) ack {
	in.unacknowledged = 0
	highest := in.packets.Highest()
	lowest := max(in.contiguousFrom, 1)
	if highest >= window.Size { // older packets are outside the window
		lowest = max(lowest, highest-window.Size+1)
	}
	a := ack{highest: highest, run: highest - lowest, delay: max(now-in.highestAt, 0)}
	for i := uint64(0); i < 64 && lowest > i+2; i++ {
		if in.packets.Has(lowest - 2 - i) {
			a.bits |= 1 << i
		}
	}
	return a
}
