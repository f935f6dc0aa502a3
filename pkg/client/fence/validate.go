package fence

import "fmt"

// maxFence is the largest fence that a cluster grants. A resource that recorded a larger value
// would reject all holders forever.
const maxFence = 1<<53 - 1

// Validate performs the checks that do not require access to the resource. It returns:
//
//   - [ErrNoFence] if h is nil or its fence is out of range;
//   - [ErrNoGate] if h is a semaphore hold;
//   - [ErrStale], wrapped with the cause, if h has a Valid method, as *client.Lock does, and that
//     method returns an error.
func Validate(h Hold) error {
	if h == nil || h.Fence() == 0 {
		return ErrNoFence
	}
	if h.Fence() > maxFence {
		return fmt.Errorf("fence %d must be below 2^53: %w", h.Fence(), ErrNoFence)
	}
	if mode := h.Mode(); mode != ModeExclusive && mode != ModeShared {
		return fmt.Errorf("%w: got mode %.40q", ErrNoGate, mode)
	}
	if l, ok := h.(interface{ Valid() error }); ok {
		if cause := l.Valid(); cause != nil {
			return fmt.Errorf("fence %d: %w: %w", h.Fence(), ErrStale, cause)
		}
	}
	return nil
}
