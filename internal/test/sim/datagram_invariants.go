package sim

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/transport/udp/flow"
	"github.com/coordd/coordd/pkg/transport/udp/seal"
	"github.com/coordd/coordd/pkg/transport/udp/window"
)

// pendingMessages checks the guarantees of package flow: each message is delivered at most once,
// bulk messages are delivered in order, and all messages are delivered while both ends are alive.
type pendingMessages struct {
	messages [2][]posted // pushed but not yet delivered, by lane
}

// posted is a message that was pushed.
type posted struct {
	at  time.Duration
	sum fnv
}

func (o *pendingMessages) add(now time.Duration, lane flow.Lane, body []byte) {
	o.messages[lane] = append(o.messages[lane], posted{now, fnvBegin.bytes(body)})
}

// settle removes a delivered message from the pending set. It returns a description of the
// violation, if any.
func (o *pendingMessages) settle(lane flow.Lane, body []byte) (wrong string) {
	sum := fnvBegin.bytes(body)
	i := slices.IndexFunc(o.messages[lane], func(p posted) bool { return p.sum == sum })
	switch {
	case i < 0:
		return "the message is a duplicate or was never sent"
	case i > 0 && lane == flow.Bulk:
		return "the message is out of order"
	}
	o.messages[lane] = slices.Delete(o.messages[lane], i, i+1)
	return ""
}

// count returns the number of undelivered messages.
func (o *pendingMessages) count() int {
	return len(o.messages[flow.Control]) + len(o.messages[flow.Bulk])
}

// receivedSet holds the sequence numbers of the datagrams that an endpoint has received.
type receivedSet struct {
	bits    []uint64 // indexed by sequence number
	highest uint64
}

// fresh reports whether a datagram is acceptable: not yet received and within the replay window.
func (t *receivedSet) fresh(number uint64) bool {
	return number+window.Size > t.highest && (number/64 >= uint64(len(t.bits)) || t.bits[number/64]&(1<<(number%64)) == 0)
}

func (t *receivedSet) add(number uint64) {
	for uint64(len(t.bits)) <= number/64 {
		t.bits = append(t.bits, 0)
	}
	t.bits[number/64] |= 1 << (number % 64)
	t.highest = max(t.highest, number)
}

// claimedNumber returns the unauthenticated sequence number in a datagram's header.
func claimedNumber(b []byte) uint64 { return binary.LittleEndian.Uint64(b[len(seal.ID{}):]) }

// deliveryTimeout is the maximum delivery time of a message on a healthy network.
const deliveryTimeout = time.Second

// checkDatagrams verifies, well after all faults have healed, that no message is stuck in flight.
func (w *world) checkDatagrams() {
	for i := range w.udp.ends {
		for _, e := range w.udp.ends[i] {
			if !e.lives() || !e.other.lives() {
				continue
			}
			for lane, ms := range e.undelivered.messages {
				if len(ms) > 0 && w.now-ms[0].at > deliveryTimeout {
					w.fail("a message on lane %d from node %d to node %d has been in flight for %v", lane, e.node.id, e.other.node.id, w.now-ms[0].at)
				}
			}
		}
	}
}
