package sim

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/transport/udp/flow"
	"github.com/coordd/coordd/pkg/transport/udp/seal"
	"github.com/coordd/coordd/pkg/transport/udp/window"
)

// pendingMessages is what the promises of package flow are held against: each message arrives at most once, bulk in its order, and as
// long as both ends live everything arrives.
type pendingMessages struct {
	messages [2][]posted // by lane: those that were pushed and have not arrived
}

// posted is a message that was pushed.
type posted struct {
	at  time.Duration
	sum fnv
}

func (o *pendingMessages) add(now time.Duration, lane flow.Lane, body []byte) {
	o.messages[lane] = append(o.messages[lane], posted{now, fnvBegin.bytes(body)})
}

// settle takes a message that arrived from what is owed, and returns what is wrong with it.
func (o *pendingMessages) settle(lane flow.Lane, body []byte) (wrong string) {
	sum := fnvBegin.bytes(body)
	i := slices.IndexFunc(o.messages[lane], func(p posted) bool { return p.sum == sum })
	switch {
	case i < 0:
		return "it was handed out before, or never sent"
	case i > 0 && lane == flow.Bulk:
		return "others go before it"
	}
	o.messages[lane] = slices.Delete(o.messages[lane], i, i+1)
	return ""
}

// count returns how many messages have not arrived.
func (o *pendingMessages) count() int {
	return len(o.messages[flow.Control]) + len(o.messages[flow.Bulk])
}

// receivedSet holds the numbers of the datagrams that an end received.
type receivedSet struct {
	bits    []uint64 // by number
	highest uint64
}

// fresh reports whether a datagram may be taken: it was not yet, and is not too old to tell.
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

// claimedNumber is the number that a datagram says it has.
func claimedNumber(b []byte) uint64 { return binary.LittleEndian.Uint64(b[len(seal.ID{}):]) }

// deliveryTimeout is how long a message may take while nothing is wrong.
const deliveryTimeout = time.Second

// checkDatagrams is for when everything has healed since long: nothing that was pushed is still under way.
func (w *world) checkDatagrams() {
	for i := range w.udp.ends {
		for _, e := range w.udp.ends[i] {
			if !e.lives() || !e.other.lives() {
				continue
			}
			for lane, ms := range e.undelivered.messages {
				if len(ms) > 0 && w.now-ms[0].at > deliveryTimeout {
					w.fail("a message of lane %d from node %d to node %d is under way since %v", lane, e.node.id, e.other.node.id, w.now-ms[0].at)
				}
			}
		}
	}
}
