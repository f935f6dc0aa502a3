package queue

// Bell wakes the goroutine that receives from it. It is heard later, too, and once however often it was rung.
type Bell chan struct{}

// NewBell was not rung.
func NewBell() Bell { return make(Bell, 1) }

// Ring never blocks.
func (b Bell) Ring() {
	select {
	case b <- struct{}{}:
	default: // it will be heard for this one, too
	}
}
