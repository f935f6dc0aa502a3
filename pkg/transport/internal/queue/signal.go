package queue

// Signal wakes the goroutine that receives from it. A notification stays pending until received,
// and repeated notifications coalesce.
type Signal chan struct{}

// NewSignal returns a Signal with no pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify never blocks.
func (b Signal) Notify() {
	select {
	case b <- struct{}{}:
	default: // it will be heard for this one, too
	}
}
