package admit

import "github.com/coordd/coordd/internal/protocol/verb"

// Limit is one reason to reject a request with BUSY.
type Limit struct {
	// Message is the text of the rejection. For a limit of the Controller, it is a format with the
	// arguments node, namespace and rate.
	Message string
	Quota   string // the kind that the metric of quota rejections counts, or ""
	Rate    bool   // the rejection assigns a turn, and counts as a rate limit instead of an overload
	// Delayed slows the retries of a tenant that exceeds its share, because clients retry BUSY within
	// milliseconds.
	Delayed bool

	admits       func(*Controller, *Ticket) bool // nil if another stage applies the limit
	sparesUpkeep bool                            // the renewals and releases of a rejected batch still run
}

const aboveShare = " on this node: this namespace exceeds its share"

// The limits, in the order in which a request passes them. docs/reference/resources.md describes the
// same rows.
var (
	// At the gateway:
	Operations  = add(Limit{Message: "too many shared operations" + aboveShare})
	Logins      = add(Limit{Message: "too many distinct logins on this node"})
	Connections = add(Limit{Message: "this namespace exceeds its share of the node's HTTP connections"})
	LargeBodies = add(Limit{Message: "too many large requests and responses" + aboveShare})
	Payloads    = add(Limit{Message: "too many requests with large metadata or values" + aboveShare, Delayed: true})
	Waits       = add(Limit{Message: "too many waiting or streaming requests" + aboveShare, Delayed: true})
	StreamReads = add(Limit{Message: "too many streams of this namespace are reading on this node"})

	// At the node that executes the request, before decoding:
	ClientRequests = add(Limit{Message: "too many requests in flight from this client to node %[1]s",
		Quota: verb.QuotaClient, admits: (*Controller).admitsClient})
	Undecoded = add(Limit{Message: "namespace %[2]s sends more requests than node %[1]s can decode",
		Delayed: true})

	// After decoding:
	ClientRate = add(Limit{Message: "this client exceeded its rate limit of %[3]v requests per second",
		Quota: verb.QuotaClient, Rate: true, sparesUpkeep: true, admits: (*Controller).admitsClientRate})
	NamespaceRate = add(Limit{Message: "namespace %[2]s exceeded its rate limit of %[3]v requests per second",
		Quota: verb.QuotaRate, Rate: true, sparesUpkeep: true, admits: (*Controller).admitsNamespaceRate})
	NewSessions = add(Limit{Message: "leader %[1]s is overloaded and renews existing sessions first; retry later",
		Delayed: true, admits: (*Controller).admitsSessions})
	Bytes = add(Limit{Message: "node %[1]s has too many request bytes in flight",
		Delayed: true, sparesUpkeep: true, admits: (*Controller).admitsBytes})
	Requests = add(Limit{Message: "node %[1]s has too many requests in flight",
		Delayed: true, admits: (*Controller).admitsRequest})
	Work = add(Limit{Message: "namespace %[2]s sends more requests than node %[1]s can serve",
		Delayed: true})
	Proposals = add(Limit{Message: "leader %[1]s is overloaded: its log accepts no more entries"})

	// An administrative request passes only this limit.
	AdminRequests = add(Limit{Message: "leader %[1]s has too many admin requests in flight"})
)

// Limits lists all limits in order.
var Limits []*Limit

func add(l Limit) *Limit {
	Limits = append(Limits, &l)
	return &l
}
