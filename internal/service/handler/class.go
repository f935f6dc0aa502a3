package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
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
func (r *Request) Class() (class Class) {
	if r.batch == nil {
		return classOf(r.Priority, r.handler, r.Message)
	}
	for i := range r.batch.items {
		if it := &r.batch.items[i]; it.err == nil {
			class = max(class, classOf(it.priority, it.handler, it.message))
		} else if it.priority != admit.Keepalive {
			class = max(class, Command)
		}
	}
	return class
}

func classOf(p admit.Priority, h *handler, message any) Class {
	totals, _ := message.(*coorddv1.TotalsRequest)
	switch {
	case p >= admit.Renewal:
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
	if r.batch != nil {
		return r.batch.count((*item).isRead)
	}
	if r.handler != nil && r.handler.read != nil {
		return 1
	}
	return 0
}

func (b *batch) count(matches func(*item) bool) (n int) {
	for i := range b.items {
		if matches(&b.items[i]) {
			n++
		}
	}
	return n
}

// Describe adds to a ticket what decoding has revealed.
func (r *Request) Describe(t *admit.Ticket) {
	t.Priority = r.Priority
	t.Bytes = max(t.Bytes, r.bytes)
	if r.batch != nil {
		t.Cost = r.batch.count(func(it *item) bool { return it.priority == admit.Normal })
	} else if r.Priority == admit.Normal && !r.Verb.Unmetered && !r.Verb.ForOperators() {
		t.Cost = 1
	}
	t.OpensSessions = len(r.Commands) > 0
	for i := range r.Commands {
		t.OpensSessions = t.OpensSessions && r.Commands[i].OpensSession()
	}
}

// KeepOnlyUpkeep fails the items of a batch with e, except for renewals and releases. It returns the
// size of the commands that remain.
func (r *Request) KeepOnlyUpkeep(e *coorddv1.Error) (bytes int) {
	if r.batch == nil {
		return 0
	}
	all := r.Commands
	r.Commands = all[:0]
	r.bytes = 0
	for i := range r.batch.items {
		switch it := &r.batch.items[i]; {
		case it.err != nil:
		case it.priority != admit.Normal:
			r.add(all[it.cmd])
			it.cmd = len(r.Commands) - 1
		default:
			*it = item{verb: it.verb, name: it.name, err: e, cmd: -1}
		}
	}
	clear(all[len(r.Commands):]) // frees the payloads of the failed items
	return r.bytes
}
