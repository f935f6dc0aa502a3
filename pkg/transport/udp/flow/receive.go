package flow

import (
	"time"

	"github.com/coordd/coordd/pkg/transport/udp/window"
)

// Message is one that arrived.
type Message struct {
	Lane Lane
	Body []byte
	// Owned is true when Body has memory of its own; otherwise it is a part of the packet.
	Owned bool
}

// inbox is the receiving side of a Conn.
type inbox struct {
	packets        window.Window
	contiguousFrom uint64 // every number from this one to the highest came
	highestAt      time.Duration
	unacknowledged int           // packets that ask for an acknowledgement
	ackAt          time.Duration // when it has to go

	control window.Window // the messages that came
	next    uint64        // the bulk message that is handed out next
	waiting [maxBulk]incoming
	held    int // bytes of them
	shut    bool

	out []Message
}

// incoming is a bulk message that is not whole yet, or waits for others before it.
type incoming struct {
	body    []byte // nil: nothing of it came
	missing uint64
}

// Shut has bulk messages refused, or taken again: their receiver has enough to do. What is refused is not acknowledged,
// and so comes again.
func (c *Conn) Shut(shut bool) { c.received.shut = shut }

// Receive takes an authentic packet and returns the messages that can be handed out now; they are valid until the next
// call. A packet that comes twice does nothing. With an error, what stands before the damage was taken.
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

// bulk takes a bulk message or a part of one; false: there is no room for it.
func (in *inbox) bulk(f *frame) bool {
	if f.seq < in.next {
		return true
	}
	if in.shut || f.seq >= in.next+maxBulk {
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
		// The next one is always taken, or nothing would ever go on.
		if in.held+f.total > MaxHeld && f.seq != in.next {
			return false
		}
		in.held += f.total
		m.body = make([]byte, f.total)
		m.missing = ^uint64(0) >> (64 - max(1, (f.total+Unit-1)/Unit))
	}
	if f.total != len(m.body) {
		return true // a message does not change its length: the first word counts
	}
	copy(m.body[f.first*Unit:], f.body)
	m.missing &^= (^uint64(0) >> (64 - max(1, (len(f.body)+Unit-1)/Unit))) << f.first
	in.release()
	return true
}

// release hands out the messages that are whole and next.
func (in *inbox) release() {
	for {
		m := &in.waiting[in.next%maxBulk]
		if m.body == nil || m.missing != 0 {
			return
		}
		in.out = append(in.out, Message{Lane: Bulk, Body: m.body, Owned: true})
		in.held -= len(m.body)
		m.body = nil
		in.next++
	}
}

// record enters a packet that was taken whole. It is acknowledged at once where something is missing before it, and with
// every second one (RFC 9000, section 13.2).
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

// ackDue reports whether an acknowledgement has to go, with something else or alone.
func (in *inbox) ackDue(now time.Duration) bool { return in.unacknowledged > 0 && now >= in.ackAt }

// acknowledge returns what came; nothing is left to be acknowledged.
func (in *inbox) acknowledge(now time.Duration) ack {
	in.unacknowledged = 0
	highest := in.packets.Highest()
	lowest := max(in.contiguousFrom, 1)
	if highest >= window.Size { // of what is older nothing is known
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
