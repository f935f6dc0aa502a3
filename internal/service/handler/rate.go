package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// RateCost returns the number of requests that a decoded request counts as in its namespace's rate.
// Renewals and releases are free, because their rejection would cost holders their locks.
func (r *Request) RateCost() (cost int) {
	switch {
	case r.batch != nil:
		for i := range r.batch.items {
			if !r.batch.items[i].isUpkeep() {
				cost++
			}
		}
		return cost
	case r.Verb.Upkeep:
		return 0
	case r.Verb == verb.LockTake && !r.Commands[0].OpensSession(): // finds a hold in order to release it
		return 0
	}
	return 1
}

func (it *item) isUpkeep() bool { return it.verb != nil && it.verb.Upkeep }

// KeepOnlyUpkeep fails the items of a batch with e, except for renewals and releases. It reports
// whether any command remains.
func (r *Request) KeepOnlyUpkeep(e *coorddv1.Error) bool {
	if r.batch == nil {
		return false
	}
	all := r.Commands
	r.Commands = all[:0]
	r.bytes = 0
	for i := range r.batch.items {
		switch it := &r.batch.items[i]; {
		case it.err != nil:
		case it.isUpkeep():
			r.add(all[it.cmd])
			it.cmd = len(r.Commands) - 1
		default:
			*it = item{verb: it.verb, name: it.name, err: e, cmd: -1}
		}
	}
	clear(all[len(r.Commands):]) // frees the payloads of the failed items
	return len(r.Commands) > 0
}
