package callopt

import (
	"context"
	"time"

	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/version"
)

// Options apply to every call of the client with a context, or with a context derived from it. Each
// function and pointer may be nil.
type Options struct {
	// Grace is the part of a lease in which the caller no longer works. Connect reads it, and the
	// client then renews its sessions before only Grace is left.
	Grace time.Duration
	// OnLookup receives the user's namespaces. Connect reads it. The client looks up its namespace
	// only for a request that needs one.
	OnLookup func(*natsconn.Namespaces)
	// OnConnect receives a function from Connect. While reconnects fail, it adds the cause to an error.
	OnConnect func(explain func(error) error)

	// FailFast reports whether a request that has not reached a leader should fail immediately.
	// Unlike a cancellation, it never interrupts an attempt, so the outcome stays known.
	FailFast func() bool
	// Relay is the retry policy of the HTTP request that the call belongs to.
	Relay *retry.Relay
	// Upkeep marks requests as steps of a renewal or a release, which the namespace's rate limit
	// exempts.
	Upkeep bool
	// BeforeDecode receives the size of a response. It may wait, and its error ends the call.
	BeforeDecode func(size int) error
	// OnOutage receives the error that interrupts a blocking request. The client then leaves the
	// message to the caller.
	OnOutage func(cause error)

	// OnWarning receives a warning about a job.
	OnWarning func(warning string)
	// Waited is how long a job's start has already waited, for example for a connection.
	Waited time.Duration
	// SnapshotFormat is the format that a snapshot download states, or 0 for none. The default is
	// that of this release, but the gateway downloads on behalf of callers of any release.
	SnapshotFormat uint32
	// TestWrite makes Operator.Node set StatusRequest.test_write.
	TestWrite bool
}

type key struct{}

// Of returns the options of ctx, or the defaults.
func Of(ctx context.Context) Options {
	if o, ok := ctx.Value(key{}).(*Options); ok {
		return *o
	}
	return Options{SnapshotFormat: version.CurrentSnapshot}
}

// With returns a context with a copy of the parent's options, which set has changed.
func With(parent context.Context, set func(*Options)) context.Context {
	return new(Context).Init(parent, set)
}

// Context is a context with options. The gateway keeps one in its state of a request, which saves
// the allocation of [With].
type Context struct {
	context.Context
	options Options
}

// Init is like [With], but returns c. The caller must call Init once, before any other method.
func (c *Context) Init(parent context.Context, set func(*Options)) context.Context {
	c.Context = parent
	c.options = Of(parent)
	set(&c.options)
	return c
}

// Value implements context.Context.
func (c *Context) Value(k any) any {
	if k == (key{}) {
		return &c.options
	}
	return c.Context.Value(k)
}
