package service

import (
	"cmp"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
)

// call is a request in flight. It is owned by one goroutine at a time, passing from the
// subscription handler to the batcher, the applier and the responder.
type call struct {
	handler.Request

	inbox   string // reply subject; if empty, no response is sent
	trace   string // traceparent header, if any
	locate  bool   // the request has verb.LocateHeader
	urgent  bool   // the request has verb.UrgentHeader
	rank    rank   // at the rate limit
	counted bool   // included in the count of requests in flight
	arrived time.Time
	client  *clientLimit    // the client's limit; nil if the call is not counted
	failed  *coorddv1.Error // sent instead of a response
	audit   *auditState     // nil unless the call has an audited command

	bodyBytes    int
	chargedBytes int // see byteLimiter

	class  handler.Class
	cost   policy.Cost
	gate   gate   // nil unless the call waits at a gate or has entered it
	renews uint64 // the first session of a keepalive call
	reader reader // starts a read

	known []fenceset.Digest // from verb.HoldsHeader, one per command; may be nil
}

// atAnyNode reports whether the call is a read that followers serve too.
func (c *call) atAnyNode() bool { return c.Verb.Scope == verb.AnyNode || c.Verb.Scope == verb.Stale }

// atLeader reports whether this node admitted the call as the leader.
func (c *call) atLeader() bool { return c.counted && !c.atAnyNode() }

// tenant returns the namespace whose share the call uses. Operators have their own share.
func (c *call) tenant() string {
	if c.Verb.ForOperators() {
		return ""
	}
	return c.Namespace
}

func (c *call) flow() flowKey { return flowKey{cmp.Or(c.cost.Tenant, c.tenant()), c.class} }

// isRenewalStep reports whether the call is a step of a renewal or a release over HTTP.
func (c *call) isRenewalStep() bool {
	switch c.Verb {
	case verb.LockOnce, verb.LockWhy, verb.ElectionProclaim, verb.SessionOpen:
		return c.urgent
	}
	return false
}

// classify sets the class and the cost of a decoded call.
func (c *call) classify() {
	c.class = c.Class()
	if c.isRenewalStep() {
		c.class = handler.Renewal
	}
	c.cost = policy.NewCost(c.Commands, c.Bytes(), c.Reads())
	c.cost.Tenant = c.tenant()
	c.cost.Upkeep = c.class == handler.Renewal || c.HasUpkeep()
}

// Cost describes the call to a policy.Gate.
func (c *call) Cost() *policy.Cost { return &c.cost }

func (c *call) leaveGate() {
	if g := c.gate; g != nil {
		c.gate = nil
		g.leave(c)
	}
}
