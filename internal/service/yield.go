package service

import (
	"runtime"
	"time"
)

// The work after which a stage yields. The responder works longer, so that an overloaded node
// finishes requests instead of reading more of them.
const (
	intakeSlice    = time.Millisecond
	responderSlice = 8 * time.Millisecond
)

// yielder lets other goroutines run while a stage has a backlog. The stages wake each other, and Go's
// scheduler then runs a goroutine that the network has woken only once in 61 switches. A renewal
// would wait for seconds behind the connections of a flood.
type yielder struct{ worked time.Duration }

func (y *yielder) add(took, slice time.Duration) {
	y.worked += took
	if y.worked >= slice {
		y.worked = 0
		runtime.Gosched()
	}
}
