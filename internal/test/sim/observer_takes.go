package sim

import (
	"bytes"

	replicated "github.com/coordd/coordd/internal/machine"
)

// seenTake is the result of an executed lock.take.
type seenTake struct {
	*acquire
	sealed []byte
	until  int64 // end of its deduplication window
}

// checkTake checks the reply to a lock.take or to a retry of it.
func (o *observer) checkTake(c *replicated.Command, r *replicated.Reply) {
	nonce := string(c.Body.(*replicated.Take).Nonce)
	first := o.takes[nonce]
	if first != nil && (r.Lock == nil || r.Lock.State == replicated.StateGranted) {
		o.grantedBefore(first)
	}
	request := *c
	request.Seq, request.Body = replicated.TakeSeq, &c.Body.(*replicated.Take).Acquire
	if r.Code == replicated.OK && r.Take.Repeated {
		o.checkRepeatedTake(first, &request, r)
		return
	}
	if first != nil && o.remembers(first) {
		o.w.fail("entry %d executes lock.take %x again (%s), which already opened session %d with fence %d", o.index, nonce, r.Code, first.key.session, first.fences[0])
	}
	if r.Code != replicated.OK {
		o.checkRejection(&seenSession{}, &request, r)
		return
	}
	if o.sessions[r.Session.ID] != nil {
		o.w.fail("entry %d: lock.take opens session %d, which already exists", o.index, r.Session.ID)
	}
	o.opened(c, r)
	s := o.sessions[r.Session.ID]
	o.acquired(s, &request, r)
	o.takes[nonce] = &seenTake{acquire: s.acquires[replicated.TakeSeq], sealed: c.Body.(*replicated.Take).Sealed, until: o.now + c.Body.(*replicated.Take).Remember}
}

// checkRepeatedTake checks that a duplicate lock.take gets the result of the original.
func (o *observer) checkRepeatedTake(first *seenTake, c *replicated.Command, r *replicated.Reply) {
	if first == nil || r.Session.ID != first.key.session || !bytes.Equal(r.Take.Sealed, first.sealed) {
		o.w.fail("entry %d replies to lock.take %x with session %d, sealed %x; the original is %+v", o.index, c.Body.(*replicated.Take).Nonce, r.Session.ID, r.Take.Sealed, first)
	}
	if !r.Take.Ended {
		s := o.sessions[first.key.session]
		if s.ended {
			o.w.fail("entry %d replies to lock.take as if the ended session %d were alive", o.index, s.id)
		}
		o.acquired(s, c, r)
		return
	}
	if f := r.Lock.Fence; f == 0 || f != first.fences[0] {
		o.w.fail("entry %d reports that the hold of session %d ended with fence %d; want %d", o.index, first.key.session, f, first.fences[0])
	}
	o.w.operated("retained lock.take result returned")
}

// grantedBefore records a grant from the queue that the current entry made before this lock.take.
func (o *observer) grantedBefore(first *seenTake) {
	for i := range o.events {
		if ev := &o.events[i]; ev.Kind == replicated.EventGranted && ev.Session == first.key.session && ev.Ticket == first.key.seq {
			o.granting(o.sessions[ev.Session], ev)
		}
	}
}

// remembers reports whether a duplicate lock.take must get the original's result. That is the case
// while the original is waiting and, once it was granted, while its session lives or its
// deduplication window is open.
func (o *observer) remembers(t *seenTake) bool {
	s := o.sessions[t.key.session]
	switch {
	case t.at == 0:
		return !s.ended && t.phase == phaseQueued && t.acquire.until > o.upTo
	case !s.ended:
		return true
	}
	return t.until > o.now
}
