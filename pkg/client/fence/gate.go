package fence

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
)

// Mode is the mode in which a lock is held. It determines which newer holds make a fence stale.
type Mode string

// Lock modes, with the same values as in the protocol (api/coordd/v1).
const (
	// ModeExclusive is the mode of a lock with a single holder.
	ModeExclusive Mode = "EXCLUSIVE"
	// ModeShared is the mode of a read lock.
	ModeShared Mode = "SHARED"
	// ModeSemaphore is the mode of semaphore permits, which cannot be fenced.
	ModeSemaphore Mode = "SEMAPHORE"
)

// Hold is the fencing token and mode of a lock holder. *client.Lock implements it. Use [Exclusive]
// or [Shared] to build a Hold from a token received in a request.
type Hold interface {
	Fence() uint64
	Mode() Mode
}

// Exclusive is the fencing token of an exclusive hold. It implements [Hold].
type Exclusive uint64

// Fence returns the fencing token.
func (f Exclusive) Fence() uint64 { return uint64(f) }

// Mode returns ModeExclusive.
func (f Exclusive) Mode() Mode { return ModeExclusive }

// Shared is the fencing token of a shared hold. It implements [Hold].
type Shared uint64

// Fence returns the fencing token.
func (f Shared) Fence() uint64 { return uint64(f) }

// Mode returns ModeShared.
func (f Shared) Mode() Mode { return ModeShared }

var (
	// ErrStale means that the lock is no longer held. It is matched by *[StaleError], and by the
	// error that [Validate] returns for a lock that is no longer valid.
	ErrStale = errors.New("stale fencing token")
	// ErrNoFence means that a fencing token is missing or invalid. Valid tokens range from 1 to
	// 2^53-1.
	ErrNoFence = errors.New("missing or invalid fencing token")
	// ErrNoGate means that a lock's mode is neither exclusive nor shared. Semaphore holders run
	// concurrently, so one holder's token does not invalidate another's.
	ErrNoGate = errors.New("only exclusive and shared holds can be fenced")
)

// StaleError is returned for a holder that has been superseded: the resource has already seen a
// newer, conflicting holder.
type StaleError struct {
	Fence uint64 // token of the rejected hold
	Mode  Mode
	Seen  uint64 // newer token that caused the rejection
}

// Error describes the rejected hold and the fence that superseded it.
func (e *StaleError) Error() string {
	return fmt.Sprintf("stale %s hold: fence %d is superseded by fence %d",
		strings.ToLower(string(e.Mode)), e.Fence, e.Seen)
}

// Is reports whether target is [ErrStale].
func (e *StaleError) Is(target error) bool { return target == ErrStale }

// Gate protects an in-process resource by rejecting stale lock holders. The zero value is ready to
// use. A Gate is safe for concurrent use and must not be copied after first use.
type Gate struct {
	actions sync.RWMutex // held during an action: for writing if exclusive, for reading if shared

	mu        sync.Mutex
	exclusive uint64 // highest fence of an exclusive hold
	newest    uint64 // highest fence of any hold
}

// Check records the hold's fence, or rejects the hold with *[StaleError], [ErrNoFence] or
// [ErrNoGate]. Check does not protect what the caller does next, because a newer holder may pass in
// the meantime. Use [Gate.Do] unless the resource compares fences again itself.
func (g *Gate) Check(h Hold) error { return g.Do(h, func() error { return nil }) }

// Do checks the hold like [Gate.Check] and, if the hold is accepted, calls act and returns its
// error. Conflicting holds are blocked until act returns: shared holds run concurrently, and an
// exclusive hold runs alone. act must not use the gate.
func (g *Gate) Do(h Hold, act func() error) error {
	fence, mode := h.Fence(), h.Mode()
	switch mode {
	case ModeExclusive:
		g.actions.Lock()
		defer g.actions.Unlock()
	case ModeShared:
		g.actions.RLock()
		defer g.actions.RUnlock()
	default:
		return fmt.Errorf("%w: got mode %q", ErrNoGate, mode)
	}
	if err := g.admit(fence, mode); err != nil {
		return err
	}
	return act()
}

// admit checks a fence against those already seen and records it. An exclusive hold is granted only
// after all earlier holds have ended, so any higher fence makes it stale. Only a later exclusive
// hold makes a shared hold stale, because shared holds can overlap.
func (g *Gate) admit(fence uint64, mode Mode) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	seen := g.newest
	if mode == ModeShared {
		seen = g.exclusive
	}
	switch {
	case fence == 0:
		return ErrNoFence
	case fence < seen:
		return &StaleError{Fence: fence, Mode: mode, Seen: seen}
	}
	g.newest = max(g.newest, fence)
	if mode == ModeExclusive {
		g.exclusive = fence
	}
	return nil
}

// Seen returns the highest fence accepted from an exclusive hold and the highest accepted from any
// hold. Each is 0 if no such hold was accepted.
func (g *Gate) Seen() (exclusive, newest uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.exclusive, g.newest
}

// MarshalText encodes the two values of [Gate.Seen], separated by a space. A persistent resource
// must store them with its data, because a gate that loses its state accepts stale holders again.
func (g *Gate) MarshalText() ([]byte, error) {
	exclusive, newest := g.Seen()
	return fmt.Appendf(nil, "%d %d", exclusive, newest), nil
}

// UnmarshalText restores the state written by MarshalText. It never lowers the fences that the gate
// has already seen.
func (g *Gate) UnmarshalText(text []byte) error {
	var exclusive, newest uint64
	n, err := fmt.Sscanf(string(text), "%d %d", &exclusive, &newest)
	if err != nil || n != 2 || exclusive > newest || !bytes.Equal(text, fmt.Appendf(nil, "%d %d", exclusive, newest)) {
		return fmt.Errorf("invalid gate state %.40q", text)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.exclusive = max(g.exclusive, exclusive)
	g.newest = max(g.newest, newest)
	return nil
}
