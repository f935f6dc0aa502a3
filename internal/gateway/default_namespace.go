package gateway

import (
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const defaultNamespacePoll = 10 * time.Millisecond

var errUnknownDefault = reject(coorddv1.CodeNotLeader,
	"this node needs a leader to confirm the user's default namespace: retry later or on another node")

func (c *call) defaultNamespace() (ns string, known bool) {
	if c.operation != nil {
		return c.operation.outer.ns, true
	}
	if c.g.cfg.DefaultNamespace == nil {
		return defaultNamespace, true
	}
	return c.g.cfg.DefaultNamespace(c.login.User)
}

// awaitDefaultNamespace waits until this node knows the user's default namespace. Only a read that may
// be stale accepts a guess, so that the console works in an outage.
func (c *call) awaitDefaultNamespace() (string, error) {
	for {
		ns, known := c.defaultNamespace()
		if known || !c.route.usesNamespace() {
			return ns, nil
		}
		c.endTurn()
		if c.g.noQuorum() && (c.route.inScope(verb.Stale) || c.route.path == "/namespaces") {
			return ns, nil
		}
		// A holder must have time left to renew at another node.
		if c.g.noQuorum() || time.Since(c.arrived) > c.g.cfg.Timeout/2 || !c.sleep(c.g.ctx, defaultNamespacePoll) {
			return "", errUnknownDefault
		}
	}
}

func (r *route) usesNamespace() bool {
	return !r.public && !r.inScope(verb.Admin) && !r.readsStatus() && r.path != memberEventsPath
}
