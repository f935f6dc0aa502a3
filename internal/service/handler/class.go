package handler

import (
	"bytes"
	"slices"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Class is the cost class of a request. Each class has its own queues, so that a backlog in one
// does not delay the others.
type Class uint8

// The classes, from the most urgent to the most expensive.
const (
	Renewal Class = iota // keeps a lease
	Command              // any other write
	Lookup               // a read of one object
	Scan                 // a read whose cost grows with the state
	NumClasses
)

// Class returns the class of a decoded request. A batch has the class of its most expensive item.
func (r *Request) Class() Class {
	if r.batch == nil {
		return classOf(r.Verb, r.handler, r.Message)
	}
	class := Renewal
	for i := range r.batch.items {
		if it := &r.batch.items[i]; it.err == nil {
			class = max(class, classOf(it.verb, it.handler, it.message))
		} else if it.verb != verb.SessionKeepalive {
			class = max(class, Command)
		}
	}
	return class
}

func classOf(v *verb.Spec, h *handler, message any) Class {
	totals, _ := message.(*coorddv1.TotalsRequest)
	switch {
	case v == verb.SessionKeepalive, v == verb.WorkerExtend:
		return Renewal
	case h == nil || h.read == nil:
		return Command
	case h.scans, totals.GetHealth():
		return Scan
	}
	return Lookup
}

// Reads returns the number of reads in a decoded request.
func (r *Request) Reads() int {
	if r.batch == nil {
		if r.handler != nil && r.handler.read != nil {
			return 1
		}
		return 0
	}
	reads := 0
	for i := range r.batch.items {
		if r.batch.items[i].isRead() {
			reads++
		}
	}
	return reads
}

// HasUpkeep reports whether a decoded request contains a renewal or a release.
func (r *Request) HasUpkeep() bool {
	if r.batch == nil {
		return r.RateCost() == 0
	}
	return r.RateCost() < len(r.batch.items)
}

var upkeepVerbs = slices.DeleteFunc(verb.All(), func(v *verb.Spec) bool { return !v.Upkeep })

// MayRenew reports, without decoding the body, whether a request may contain a keepalive.
func MayRenew(v *verb.Spec, body []byte) bool { return mayContain(v, body, verb.SessionKeepalive) }

// MayHaveUpkeep is like MayRenew, for all renewals and releases.
func MayHaveUpkeep(v *verb.Spec, body []byte) bool {
	return slices.ContainsFunc(upkeepVerbs, func(item *verb.Spec) bool { return mayContain(v, body, item) })
}

// mayContain relies on both encodings of a batch spelling out the verb of each item.
func mayContain(v *verb.Spec, body []byte, item *verb.Spec) bool {
	return v == item || v == verb.Batch && bytes.Contains(body, []byte(item.Name))
}
