package client

import (
	"context"
	"fmt"
	"sync"
)

// closer lets concurrent Close calls share one release. A program may exit as soon as any of them
// returns. The zero value is ready to use.
type closer struct {
	mu   sync.Mutex
	done chan struct{} // nil until begin
	err  error         // constant once done is closed
}

// begin reports whether the caller is the first. The first caller must call finish.
func (c *closer) begin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done != nil {
		return false
	}
	c.done = make(chan struct{})
	return true
}

func (c *closer) finish(err error) {
	c.err = err
	close(c.done)
}

// wait returns the result of the Close call in flight, or nil if no call is in flight.
func (c *closer) wait(ctx context.Context) error {
	c.mu.Lock()
	done := c.done
	c.mu.Unlock()
	if done == nil {
		return nil
	}
	select {
	case <-done:
		return nil
	default:
	}
	select {
	case <-done:
		return c.err
	case <-ctx.Done():
		return fmt.Errorf("another Close call is in flight: %w", chain(ErrOutcomeUnknown, contextError(ctx)))
	}
}
