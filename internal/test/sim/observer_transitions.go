package sim

import (
	replicated "github.com/coordd/coordd/internal/machine"
)

// kinds is a set of transition kinds.
type kinds uint16

// endings are the transitions that end a hold or start its lock-delay.
const endings kinds = 1<<replicated.TransitionReleased | 1<<replicated.TransitionExpired | 1<<replicated.TransitionForced |
	1<<replicated.TransitionHandedOver | 1<<replicated.TransitionRefenced

// changes checks the transitions reported to a lock's watchers: each grant must appear exactly
// once, and the numbering must have no gaps.
func (o *observer) changes(cs []replicated.Change) {
	w := o.w
	for i := range cs {
		c := &cs[i]
		l := o.lock(c.Name)
		l.touched = true
		if c.Number != 0 {
			if c.Number != 1 && c.Number != l.number+1 {
				w.fail("entry %d: transition %d of %s comes after %d", o.index, c.Number, l.name, l.number)
			}
			l.number = c.Number
		}
		if c.Ordinal != uint32(i+1) {
			w.fail("entry %d reports transition %d of %s with ordinal %d", o.index, i+1, l.name, c.Ordinal)
		}
		if c.Index != o.index || c.At != o.now {
			w.fail("entry %d at %d reports a transition of %s at %d in entry %d", o.index, o.now, l.name, c.At, c.Index)
		}
		if c.Kind == replicated.TransitionGranted || c.Kind == replicated.TransitionRefenced {
			if o.noted[c.Fence]&(1<<c.Kind) != 0 {
				w.fail("entry %d reports the grant of fence %d of %s twice", o.index, c.Fence, l.name)
			}
			if g := o.fences[c.Fence]; g.acquire == nil || g.lock != l.name || g.key.session != c.Session {
				w.fail("entry %d reports only to watchers that session %d holds %s under fence %d", o.index, c.Session, l.name, c.Fence)
			}
		}
		o.noted[c.Fence] |= 1 << c.Kind
		if endings&(1<<c.Kind) != 0 && c.Kind != replicated.TransitionRefenced && o.endedAt[c.Fence] == 0 {
			o.endedAt[c.Fence] = o.index
		}
	}
	for _, f := range o.granted {
		if o.noted[f]&(1<<replicated.TransitionGranted|1<<replicated.TransitionRefenced) == 0 {
			w.fail("entry %d grants fence %d of %s without notifying watchers", o.index, f, o.fences[f].lock)
		}
	}
}
