package gateway

import (
	"context"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// errNoQuorum is the response to a request that was not executed because this node has no quorum.
var errNoQuorum = reject(coorddv1.CodeNotLeader, "this node has no quorum: retry later or on another node")

// noQuorum reports whether this node has had no leader for much longer than an election takes.
func (g *Gateway) noQuorum() bool { return g.cfg.NoQuorum != nil && g.cfg.NoQuorum() }

// shouldFailFast reports whether a request that has not reached a leader should fail with 503
// immediately.
func (g *Gateway) shouldFailFast() bool { return g.ctx.Err() != nil || g.noQuorum() }

// failFast returns a context that makes the client stop waiting for a leader once shouldFailFast
// reports true.
func (g *Gateway) failFast(ctx context.Context) context.Context {
	return callopt.With(ctx, func(o *callopt.Options) { o.FailFast = g.shouldFailFast })
}

// requireQuorum rejects a request that needs the leader while this node has no quorum. Nothing has
// been sent at that point, so the caller can safely retry on another node.
func (c *call) requireQuorum() error {
	if c.g.noQuorum() && c.route.needsLeader() {
		return errNoQuorum
	}
	return nil
}

// needsLeader reports whether a route fails without a leader. Event streams wait for a leader
// instead.
func (r *route) needsLeader() bool {
	switch {
	case r.public, r == operationsRoute, r.path == "/namespaces", r.mediaType == "text/event-stream":
		return false
	case r.method == post && r.path == "/jobs/{name}": // beginJob decides from the parameters
		return false
	case r.inScope(verb.Stale), r.inScope(verb.AnyNode):
		return false
	}
	return !r.readsStatus()
}

func (r *route) readsStatus() bool {
	return r.path == "/status" || r.path == "/activity" || r.path == "/nodes/{name}/status"
}
