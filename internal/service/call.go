package service

import (
	"cmp"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

// call is a request in flight. It is owned by one goroutine at a time, passing from the intake to
// the batcher, the applier and the responder.
type call struct {
	handler.Request

	ticket admit.Ticket
	role   role
	trace  string          // traceparent header, if any
	failed *coorddv1.Error // sent instead of a response
	audit  *auditState     // nil unless the call has an audited command
	locate bool            // the request has verb.LocateHeader

	class  handler.Class
	cost   backlog.Cost
	queue  workQueue // nil unless the call waits or runs in one
	renews uint64    // the first session of a keepalive call

	known []fenceset.Digest // from verb.HoldsHeader, one per command; may be nil
}

// workQueue is the owner of a backlog.WorkQueue.
type workQueue interface {
	// leave must be called once, when the call has been processed or dropped.
	leave(*call)
}

// isKeepalive reports whether the call is a keepalive, or a decoded batch of only keepalives.
func (c *call) isKeepalive() bool { return c.Priority == admit.Keepalive }

// atLeader reports whether this node admitted the call to its log or its reads as the leader.
func (c *call) atLeader() bool {
	return c.ticket.InFlight() && (c.Verb.Scope == verb.Client || c.Verb.Scope == verb.Operator)
}

func (c *call) flow() flowKey { return flowKey{cmp.Or(c.cost.Tenant, c.ticket.Tenant), c.class} }

// classify sets the class and the cost of an admitted call.
func (c *call) classify() {
	c.class = c.Class()
	c.cost = backlog.NewCost(c.Commands, c.Bytes(), c.Reads())
	c.cost.Tenant = c.ticket.Tenant
	c.cost.Upkeep = c.Priority != admit.Normal
}

// Cost describes the call to a backlog.WorkQueue.
func (c *call) Cost() *backlog.Cost { return &c.cost }

func (c *call) leaveQueue() {
	if q := c.queue; q != nil {
		c.queue = nil
		q.leave(c)
	}
}
