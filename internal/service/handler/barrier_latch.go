package handler

import (
	"math"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindCommand(verb.BarrierWait, machine.KindBarrierWait, buildBarrierWait, replyAcquire)
	bindCommand(verb.LatchSet, machine.KindLatchSet, buildLatchSet, replyLatch)
	bindCommand(verb.LatchCountDown, machine.KindLatchCountDown, buildLatchCountDown, replyLatch)
	bindCommand(verb.LatchWait, machine.KindLatchWait, buildLatchWait, replyAcquire)
}

func buildBarrierWait(_ operation, m *coorddv1.BarrierWaitRequest) (machine.Body, *coorddv1.Error) {
	wait, bad := lockWait(m.Wait)
	if bad == nil {
		bad = badRequestIf(machine.CheckParties(m.Parties))
	}
	return &machine.BarrierWait{Parties: m.Parties, Wait: wait}, bad
}

// checkLatch validates a latch's count or decrement.
func checkLatch(field string, n uint64) *coorddv1.Error {
	if n > math.MaxInt64 {
		return BadRequest("invalid %s %d: must be between 0 and %d", field, n, int64(math.MaxInt64))
	}
	return nil
}

func buildLatchSet(_ operation, m *coorddv1.LatchSetRequest) (machine.Body, *coorddv1.Error) {
	return &machine.LatchSet{Count: m.Count}, checkLatch("count", m.Count)
}

func buildLatchCountDown(_ operation, m *coorddv1.LatchCountDownRequest) (machine.Body, *coorddv1.Error) {
	return &machine.LatchCountDown{N: m.N}, checkLatch("n", m.N)
}

func buildLatchWait(_ operation, m *coorddv1.LatchWaitRequest) (machine.Body, *coorddv1.Error) {
	wait, bad := lockWait(m.Wait)
	return &machine.LatchWait{Wait: wait}, bad
}

func replyLatch(_ operation, r *machine.Reply) *coorddv1.LatchReply {
	return &coorddv1.LatchReply{Index: r.Index, Count: r.Latch}
}
