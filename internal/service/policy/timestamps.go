package policy

import "github.com/coordd/coordd/pkg/idgen"

// StampCall is a request for timestamps.
type StampCall interface {
	Stamps() int                    // how many it wants
	Stamped(lo int64, index uint64) // it has those from lo on; index is the entry that reserved them
}

// Stamps is the timestamp oracle of one leadership. The zero value is ready.
//
// That no timestamp comes twice is the log's doing: those that a leader gives lie in windows of its own which were
// applied in its term, and begin where the windows of earlier leaders end. That none is lower than one which was given
// before its request was sent takes a proof that nobody else led: a round of messages that begins after the request came,
// which all that came by then share. A lease is none: it looks valid to a machine that was paused with all of its clocks.
// What may then be given late, or by a leader that is none any more, is still right.
type Stamps[C StampCall] struct {
	oracle    *idgen.Oracle // nil before the first window
	hi        int64         // end of the last window
	index     uint64        // its entry
	reserving bool          // a window is under way
	closed    bool

	fresh   []C // they came after the last proof
	proving []C // for which a round is under way
	proven  []C // they can be answered as soon as a window allows
}

// StampStep is what there is to do about timestamps.
type StampStep[C StampCall] struct {
	Assigned []C   // have theirs and are to be answered
	Prove    bool  // have a round of messages prove that this node leads, and tell Proved
	Hi       int64 // have the timestamps below it reserved, and tell Reserved or Rejected; 0: not now
}

// Put takes a request in; false after Close.
func (t *Stamps[C]) Put(c C) bool {
	if t.closed {
		return false
	}
	t.fresh = append(t.fresh, c)
	return true
}

// Next goes as far as it can, by the leader's clock and by the end of what is reserved in the applied state.
func (t *Stamps[C]) Next(wall, reserved int64) (next StampStep[C]) {
	if t.closed {
		return next
	}
	next.Assigned = t.assign(wall)
	if len(t.fresh) > 0 && len(t.proving) == 0 {
		t.proving, t.fresh, next.Prove = t.fresh, nil, true
	}
	next.Hi = t.window(wall, reserved)
	return next
}

// assign answers as many calls as the window allows, in their order.
func (t *Stamps[C]) assign(wall int64) (given []C) {
	for n, c := range t.proven {
		lo, ok := int64(0), false
		if t.oracle != nil {
			lo, ok = t.oracle.Take(wall, c.Stamps())
		}
		if !ok {
			given, t.proven = t.proven[:n:n], t.proven[n:]
			return given
		}
		c.Stamped(lo, t.index)
	}
	given, t.proven = t.proven, nil
	return given
}

// window returns the end of the window that is to be reserved now, 0 for none. An operator may have raised what is
// reserved; then the timestamps go on above that.
func (t *Stamps[C]) window(wall, reserved int64) int64 {
	if t.reserving {
		return 0
	}
	o := t.oracle
	if o == nil || reserved != t.hi {
		o = idgen.NewOracle(reserved)
	}
	hi, due := o.Window(wall)
	if !due {
		return 0
	}
	t.reserving = true
	return hi
}

// Proved takes the outcome of a round. In doubt those that waited for it get no answer: it returns them.
func (t *Stamps[C]) Proved(leads bool) (silent []C) {
	calls := t.proving
	t.proving = nil
	if !leads {
		return calls
	}
	t.proven = append(t.proven, calls...)
	return nil
}

// Reserved takes a window of this leadership that was applied: its end and its entry, and what was reserved before it.
func (t *Stamps[C]) Reserved(hi int64, index uint64, before int64) {
	if t.oracle == nil || before != t.hi {
		t.oracle = idgen.NewOracle(before)
	}
	t.oracle.Raise(hi)
	t.hi, t.index, t.reserving = hi, index, false
}

// Rejected ends the try to reserve a window, and returns those that waited for it.
func (t *Stamps[C]) Rejected() (waiting []C) {
	waiting, t.proven, t.reserving = t.proven, nil, false
	return waiting
}

// Close ends the oracle and returns what it did not answer: the next leader's answers are the true ones.
func (t *Stamps[C]) Close() []C {
	left := append(append(t.fresh, t.proving...), t.proven...)
	t.fresh, t.proving, t.proven, t.closed = nil, nil, nil, true
	return left
}
