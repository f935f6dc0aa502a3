package queue

// Signal wakes the goroutine that receives from it. It is heard later, too, and once however often it was rung.
type Signal chan struct{}

// NewSignal was not rung.
func NewSignal() Signal { return make(Signal, 1) }

// Notify never blocks.
func (b Signal) Notify() {
	select {
	case b <- struct{}{}:
	default: // it will be heard for this one, too
	}
}
