package admit

import (
	"bytes"
	"slices"

	"github.com/coordd/coordd/internal/protocol/verb"
)

// Priority ranks a request by the harm of its rejection.
type Priority uint8

// The priorities, from the lowest. Each includes the exemptions of the lower ones.
const (
	Normal    Priority = iota
	Release            // ends or keeps a hold: exempt from the rate limits, with extra time and memory
	Renewal            // extends a lease: has its own work queue, and may open a session at any time
	Keepalive          // renews sessions: exempt from the client's limit, with its own pools
)

// Traits holds what is known about a request.
type Traits struct {
	Verb      *verb.Spec // nil for an HTTP route with several steps
	Urgent    bool       // the request has verb.UrgentHeader, or its HTTP route serves holders
	FindsHold bool       // a lock.take that opens no session, and so can only find a hold to release
	Body      []byte     // of a batch that is not decoded yet
}

// renewalSteps are the verbs that a renewal or a release over HTTP can need.
var renewalSteps = []*verb.Spec{nil, verb.LockOnce, verb.LockWhy, verb.ElectionProclaim, verb.SessionOpen}

// upkeepItems are the verbs that raise the priority of a batch. The highest comes first.
var upkeepItems = append([]*verb.Spec{verb.SessionKeepalive}, slices.DeleteFunc(verb.All(), func(v *verb.Spec) bool {
	return !v.Upkeep || !v.Batchable || v == verb.SessionKeepalive
})...)

// PriorityOf returns the priority of a request. An undecoded batch gets that of the most urgent verb
// in its body, because both encodings spell out the verb of each item.
func PriorityOf(t Traits) Priority {
	switch v := t.Verb; {
	case v == verb.SessionKeepalive:
		return Keepalive
	case v == verb.WorkerExtend, t.Urgent && slices.Contains(renewalSteps, v):
		return Renewal
	case v != nil && v.Upkeep, t.FindsHold:
		return Release
	case v == verb.Batch:
		for _, item := range upkeepItems {
			if bytes.Contains(t.Body, []byte(item.Name)) {
				return PriorityOf(Traits{Verb: item})
			}
		}
	}
	return Normal
}

// Tenant returns the key under which a tenant's requests of this priority wait for a pool of the
// gateway. Renewals and releases wait behind no other work.
func (p Priority) Tenant(tenant string) string {
	if p != Normal {
		return "*renewals of " + tenant
	}
	return tenant
}
