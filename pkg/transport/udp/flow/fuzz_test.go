package flow

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv/allocs"
)

// packets returns valid packets that cover each frame kind and multi-frame packets.
func packets() (all [][]byte) {
	c := New(Config{Sizes: []int{MinPacket, 4000}})
	c.Push(Control, []byte("vote"))
	c.Push(Bulk, nil)
	c.Push(Bulk, bytes.Repeat([]byte("x"), MaxMessage))
	for now := time.Duration(0); now < time.Second; now += 20 * time.Millisecond {
		for number, p := c.Next(now, nil); number != 0; number, p = c.Next(now, nil) {
			all = append(all, p)
		}
	}
	all = append(all, appendAck(nil, ack{highest: 3, run: 1, delay: time.Millisecond}), appendAck(nil, ack{highest: 1 << 40, run: 1 << 30, bits: 1<<63 | 1}))
	return all
}

// FuzzFrames checks that every decodable frame encodes to the same bytes.
func FuzzFrames(f *testing.F) {
	for _, p := range packets() {
		f.Add(p)
		f.Add(p[:len(p)-1])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for len(b) > 0 {
			frame, rest, err := next(b)
			if err != nil {
				if !errors.Is(err, ErrMalformed) {
					t.Fatal(err)
				}
				return
			}
			var again []byte
			switch frame.kind {
			case kindPadding:
				return
			case kindPing:
				again = []byte{kindPing}
			case kindAck:
				again = appendAck(nil, frame.ack)
			case kindControl, kindBulk:
				again = appendUnfragmented(nil, frame.lane(), frame.seq, frame.body)
			case kindFragment:
				whole := make([]byte, frame.total)
				copy(whole[frame.first*Unit:], frame.body)
				again = appendFragment(nil, frame.seq, whole, frame.first, frame.first+(len(frame.body)+Unit-1)/Unit)
			}
			if !bytes.Equal(again, b[:len(b)-len(rest)]) {
				t.Fatalf("%x decodes to %+v, which encodes to %x", b[:len(b)-len(rest)], frame, again)
			}
			b = rest
		}
	})
}

// FuzzReceive feeds arbitrary packets to a Conn with messages in flight. The Conn must accept or
// reject them, stay within its limits, and send only valid packets afterwards.
func FuzzReceive(f *testing.F) {
	for i, p := range packets() {
		f.Add(p, p[:len(p)/2], uint64(i))
	}
	f.Fuzz(func(t *testing.T, first, second []byte, number uint64) {
		c := New(Config{Sizes: []int{MinPacket, 4000}})
		c.Push(Control, []byte("vote"))
		c.Push(Bulk, bytes.Repeat([]byte("y"), 5*Unit))
		for n, _ := c.Next(0, nil); n != 0; n, _ = c.Next(0, nil) {
		}
		now := time.Duration(0)
		allocs.Within(t, len(first)+len(second), MaxMessage*64+1<<20, 32, func() {
			for i, p := range [][]byte{first, second, first} {
				now += time.Millisecond
				if _, err := c.Receive(now, number+uint64(i), p); err != nil && !errors.Is(err, ErrMalformed) {
					t.Fatal(err)
				}
			}
		})
		if c.received.waitingBytes > MaxHeld+MaxMessage || c.recovery.inFlight < 0 || c.recovery.outstanding < 0 {
			t.Fatalf("%d bytes are held, %d in flight in %d packets", c.received.waitingBytes, c.recovery.inFlight, c.recovery.outstanding)
		}
		for range 20 {
			now += time.Millisecond
			for n, p := c.Next(now, nil); n != 0; n, p = c.Next(now, nil) {
				if len(p) == 0 || len(p) > 4000 {
					t.Fatalf("a packet of %d bytes", len(p))
				}
			}
		}
	})
}
