package service

import (
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/fenceset"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/verb"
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

	chargedBytes int // see byteLimiter

	known []fenceset.Digest // from verb.HoldsHeader, one per command; may be nil
}

// atAnyNode reports whether the call is a read that followers serve too.
func (c *call) atAnyNode() bool { return c.Verb.Scope == verb.AnyNode }

// atLeader reports whether this node admitted the call as the leader.
func (c *call) atLeader() bool { return c.counted && !c.atAnyNode() }
