package client

import (
	"context"

	"github.com/coordd/coordd/internal/session"
)

// holding is a lock, or several that were taken together: what a context may come from.
type holding interface {
	Valid() error
	chain() []*session.Hold
	end(why error) bool
}

// heldContext is the context of a holding. It looks at the clock when it is asked whether it has ended: a timer alone fires
// late after a pause.
type heldContext struct {
	context.Context
	h holding
}

// Err returns nil while the holding is valid.
func (c heldContext) Err() error {
	if err := c.Context.Err(); err != nil {
		return err
	}
	if why := c.h.Valid(); why != nil {
		c.h.end(why) // the goroutine that ended it may not have come to the context yet
	}
	return c.Context.Err()
}

type heldKey struct{}

// Value returns the holding for its key.
func (c heldContext) Value(key any) any {
	if key == (heldKey{}) {
		return c.h
	}
	return c.Context.Value(key)
}

// heldUnder returns what a context comes from and is held, the innermost first.
func heldUnder(ctx context.Context) (holds []*session.Hold) {
	under, _ := ctx.Value(heldKey{}).(holding)
	if under == nil {
		return nil
	}
	for _, h := range under.chain() {
		if h.Owner.(*Lock).Valid() == nil {
			holds = append(holds, h)
		}
	}
	return holds
}
