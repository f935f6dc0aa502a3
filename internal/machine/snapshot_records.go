package machine

import (
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// This file lists the fields of snapshot records. Fields guarded by has(version) are absent from
// snapshots of earlier versions.

func sequenceFields(f *fields, key *string, q *idgen.Sequence) {
	f.string(key)
	f.uint32(&q.ID)
	f.uint(&q.Generation)
	f.int(&q.Next)
	f.bool(&q.Exhausted)
	f.int(&q.Min)
	f.int(&q.Max)
	f.int(&q.Step)
	f.int(&q.Start)
	f.bool(&q.Cycle)
	f.bool(&q.Strict)
	f.int(&q.MaxRange)
	if f.has(3) {
		f.bool(&q.Dense)
		f.bool(&q.Restored)
	}
}

func (s *session) fields(f *fields) {
	f.uint(&s.id)
	f.string(&s.namespace)
	f.digest((*digest)(&s.secret))
	f.digest(&s.nonce)
	f.uint(&s.openHash)
	f.string(&s.owner)
	f.stringMap(&s.metadata)
	f.int(&s.ttl)
	f.int(&s.deadline)
	f.int(&s.renewed)
	f.uint(&s.generation)
	n := uint64(len(s.resumes))
	f.uint(&n)
	if n > maxResumes && f.reads {
		f.r.fail("too many resumes")
		return
	}
	if f.reads && n > 0 {
		s.resumes = make([]resumed, n)
	}
	for i := range s.resumes {
		f.digest(&s.resumes[i].nonce)
		f.uint(&s.resumes[i].generation)
	}
	f.uint(&s.floor)
	f.uint(&s.highest)
	f.uint(&s.eventSeq)
	f.uint(&s.eventsSeen)
}

func holdFields(f *fields, h *locks.Hold) {
	f.uint(&h.Session)
	f.uint(&h.Ticket)
	f.uint(&h.Fence)
	f.int(&h.Since)
	f.int(&h.DelayedUntil)
	f.stringMap(&h.Metadata)
	if f.has(2) {
		enum(f, &h.Mode)
		f.uint(&h.Permits)
		f.uint(&h.Entries)
		f.int(&h.Until)
		f.int(&h.Delay)
		f.bytes(&h.Value)
	}
}

// waiterFields encodes or decodes a waiter. The last field is set for a multi-lock waiter, whose
// lock names are stored in its ticket.
func waiterFields(f *fields, w *locks.Waiter, several *bool) {
	f.uint(&w.Arrival)
	f.uint(&w.Session)
	f.uint(&w.Ticket)
	f.int(&w.Since)
	f.int(&w.Until)
	f.stringMap(&w.Metadata)
	if f.has(2) {
		enum(f, &w.Mode)
		f.uint(&w.Permits)
		f.int(&w.Delay)
		f.int(&w.MaxHold)
		f.bytes(&w.Value)
		f.uints(&w.Holding)
		f.bool(several)
	}
}

func partyFields(f *fields, p *locks.Party) {
	f.uint(&p.Arrival)
	f.uint(&p.Session)
	f.uint(&p.Ticket)
	f.int(&p.Since)
	f.int(&p.Until)
}

func poolFields(f *fields, key *string, q *idgen.Pool) {
	f.string(key)
	f.uint32(&q.Workers)
	f.int(&q.Floor)
	f.bool(&q.Restored)
}

func slotFields(f *fields, worker *uint32, s *idgen.Slot) {
	f.uint32(worker)
	f.uint(&s.Lease)
	f.int(&s.Floor)
	f.int(&s.Lo)
	f.int(&s.Window)
	f.int(&s.GrantedAt)
	f.int(&s.Until)
	f.uint(&s.Session)
	f.uint(&s.Generation)
	f.string(&s.Owner)
}

func openFields(f *fields, o *idgen.OpenNumber) {
	f.string(&o.Key)
	f.int(&o.Number)
	f.uint(&o.Session)
	f.uint(&o.Fence)
}

// ownerFields encodes or decodes the recipient and the time of an allocation.
func (o *Origin) ownerFields(f *fields) {
	f.string(&o.Namespace)
	f.string(&o.Name)
	f.uint(&o.Index)
	f.uint(&o.Session)
	f.string(&o.Owner)
	f.int(&o.At)
	f.int(&o.Wall)
}

func (o *Origin) rangeFields(f *fields) {
	o.ownerFields(f)
	f.int(&o.Lo)
	f.int(&o.Count)
	f.int(&o.Step)
	f.uint(&o.SequenceID)
	f.uint(&o.Generation)
	enum(f, &o.Purpose)
}

func (o *Origin) rectangleFields(f *fields) {
	o.ownerFields(f)
	f.uint32(&o.Worker)
	f.int(&o.TsLo)
	f.int(&o.TsHi)
}

// fields encodes or decodes a transition, excluding its number and lock.
func (k *Transition) fields(f *fields) {
	enum(f, &k.Kind)
	enum(f, &k.Mode)
	f.uint(&k.Count)
	f.int(&k.At)
	f.uint(&k.Index)
	f.uint(&k.Session)
	f.string(&k.Owner)
	f.uint(&k.Ticket)
	f.uint(&k.Fence)
	f.int(&k.Until)
	f.string(&k.Reason)
}
