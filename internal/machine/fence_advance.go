package machine

import (
	"math"
	"time"

	"github.com/coordd/coordd/pkg/idgen"
)

// MaxUnconfirmedFence is the highest counter whose next token fits in a signed 32-bit column.
const MaxUnconfirmedFence = 1<<31 - 2

// FenceAdvance is the command to make all later fencing tokens greater than Above.
type FenceAdvance struct {
	Above   uint64
	Clock   int64 // the operator's clock in Unix nanoseconds; must be within a minute of the entry's
	Confirm bool  // allows the first tokens that exceed 32 bits
}

func (b *FenceAdvance) fields(f fields, _ byte) fields {
	f.uint(&b.Above)
	f.int(&b.Clock)
	f.bool(&b.Confirm)
	return f
}

func (m *Machine) advanceFence(c *Command, _ uint64) Reply {
	if m.pastDeadline(c) {
		return m.deadlineExceeded()
	}
	b := c.Body.(*FenceAdvance)
	// Only validate the clocks: an advance must not accept a clock jump for IDs.
	var scratch idgen.Clock
	if err := scratch.Accept(m.moment(), b.Clock); err != nil {
		return m.reject(err)
	}
	counter := m.locks.Fence()
	if b.Above <= counter {
		return m.ok()
	}
	ceiling := fenceCeiling(min(m.wall, b.Clock))
	if b.Above > ceiling {
		r := m.fail(CodeBadRequest, "fencing token %d exceeds the current ceiling of %d, "+
			"above which a restored backup could issue lower tokens; choose a lower value", b.Above, ceiling)
		r.Detail.Fence = ceiling
		return r
	}
	crosses32Bits := counter <= math.MaxInt32 && b.Above > MaxUnconfirmedFence
	if crosses32Bits && !b.Confirm {
		r := m.fail(CodeBadRequest, "fencing tokens above %d would overflow 32-bit columns in every namespace; "+
			"check that all resources store 64-bit tokens, then set confirm", b.Above)
		r.Detail.Fence = MaxUnconfirmedFence
		return r
	}
	m.locks.SetCounters(b.Above, m.locks.Arrivals())
	return m.ok()
}

// fenceCeiling returns the counter that [Machine.Renew] would have chosen one minute before wall.
// A backup from before the advance does not contain the advance, so only the time of the restore
// keeps the restored counter above the issued tokens. The minute allows for the restoring host's
// clock.
func fenceCeiling(wall int64) uint64 {
	sinceEpoch := wall - idgen.MaxClockApart - idgen.Epoch*int64(time.Millisecond)
	return uint64(max(sinceEpoch, 0)/int64(time.Second)) * fencesPerSecond
}
