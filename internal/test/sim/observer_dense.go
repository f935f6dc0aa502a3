package sim

import (
	"slices"

	replicated "github.com/coordd/coordd/internal/machine"
)

// seenDense tracks the numbers of a gapless sequence.
type seenDense struct {
	reserved  []reserved
	returned  []int64 // sorted
	confirmed int64
}

// reserved is a number that a session has reserved and may confirm.
type reserved struct {
	number         int64
	fence, session uint64
}

// lowest returns the next number to issue: the lowest returned number, or else the next new one.
func (q *seenSequence) lowest() (n int64, there bool) {
	if len(q.dense.returned) > 0 {
		return q.dense.returned[0], true
	}
	return q.next, !q.exhausted
}

// comesBack makes a number available again.
func (d *seenDense) comesBack(n int64) {
	at, twice := slices.BinarySearch(d.returned, n)
	if !twice {
		d.returned = slices.Insert(d.returned, at, n)
	}
}

// reserves checks the reply to a reservation.
func (b *idObserver) reserves(session uint64, c *replicated.Command, r *replicated.Reply, q *seenSequence) {
	switch {
	case q.dense == nil && r.Code == replicated.CodeBadRequest:
		return
	case q.dense == nil:
		b.wrong(c, r, "the sequence is not gapless")
	case r.Code == replicated.CodeRestored && q.restored:
		b.w.operated("restored number rejected")
		return
	}
	n, there := q.lowest()
	if r.Code == replicated.CodeSeqExhausted && !there {
		return
	}
	x := r.Number
	if r.Code != replicated.OK || !there || q.restored {
		b.wrong(c, r, "the reply contradicts the available numbers")
	}
	d := q.dense
	if x.SequenceID != q.id || x.Generation != q.generation || x.Number != n {
		b.w.fail("entry %d reserves %d of sequence %d (%q); want %d of %d", b.index, x.Number, x.SequenceID, c.Name, n, q.id)
	}
	b.newFence(x.Fence)
	if len(d.returned) > 0 {
		d.returned = d.returned[1:]
		b.w.operated("returned number reissued")
	} else {
		b.recordIssued(q, n)
	}
	b.alone(q, session, n)
	d.reserved = append(d.reserved, reserved{n, x.Fence, session})
}

// confirms checks the reply to confirming or returning a number.
func (b *idObserver) confirms(session uint64, c *replicated.Command, r *replicated.Reply, q *seenSequence) {
	in := c.Body.(*replicated.SeqConfirm)
	if q.dense == nil {
		if r.Code == replicated.OK {
			b.wrong(c, r, "the sequence is not gapless")
		}
		return
	}
	d := q.dense
	i := slices.IndexFunc(d.reserved, func(x reserved) bool {
		return x.number == in.Number && x.fence == in.Fence && x.session == session
	})
	switch {
	case r.Code == replicated.CodeNotHeld && i < 0:
		b.w.operated("confirmation rejected")
		return
	case r.Code != replicated.OK || i < 0:
		b.wrong(c, r, "the reply contradicts the reservations")
	case r.Number.Number != in.Number || r.Number.SequenceID != q.id || r.Number.GivenBack != in.GiveBack:
		b.w.fail("entry %d returns %+v for %+v", b.index, *r.Number, *in)
	}
	d.reserved = slices.Delete(d.reserved, i, i+1)
	if in.GiveBack {
		d.comesBack(in.Number)
		return
	}
	d.confirmed++
	key := number{b.home(q), q.firstID, q.generation, in.Number}
	if b.made.confirmed[key] {
		b.w.fail("entry %d: %d of sequence %d (%q) is confirmed twice", b.index, in.Number, q.id, c.Name)
	}
	b.made.confirmed[key] = true
}

// sessionOver returns the reservations of a session that ended or was resumed by another process.
func (b *idObserver) sessionOver(session uint64) {
	for _, q := range b.current { // iteration order does not matter
		if q.dense == nil {
			continue
		}
		q.dense.reserved = slices.DeleteFunc(q.dense.reserved, func(x reserved) bool {
			if x.session == session {
				q.dense.comesBack(x.number)
				q.touched = true
				b.w.operated("reservation returned")
			}
			return x.session == session
		})
	}
}

// alone checks that no other client still considers an issued number reserved.
func (b *idObserver) alone(q *seenSequence, session uint64, n int64) {
	if b.cluster != 0 {
		return
	}
	for _, c := range b.w.clients {
		s := c.session
		if s == nil || c.down || c.clockUnreliable() || s.id == session || b.w.seen.sessions[s.id].generation > s.core.Generation || s.remainingAt(b.w.now) <= 0 {
			continue
		}
		for _, r := range s.reservations {
			if r.SequenceID == q.id && r.Number == n {
				b.w.fail("entry %d reserves %d of sequence %d for session %d, but client %d assumes that its session %d still has it", b.index, n, q.id, session, c.number, s.id)
			}
		}
	}
}

// compare checks the gapless sequences that an entry touched against the current state.
func (b *idObserver) compare(v replicated.Reader) {
	for i := range denseNames {
		q := b.current[denseNames[i]]
		if q == nil || q.dense == nil || !q.touched {
			continue
		}
		q.touched = false
		info, _ := v.Sequence(namespace, denseNames[i])
		b.counts(q, &info)
	}
}

// counts compares the counters of a gapless sequence with the tracked numbers. Every number below
// the next one must be confirmed, reserved, returned or skipped by an advance.
func (b *idObserver) counts(q *seenSequence, info *replicated.SeqInfo) {
	d := q.dense
	if info.Reserved != uint64(len(d.reserved)) || info.Returned != uint64(len(d.returned)) || info.Next != q.next {
		b.w.fail("entry %d: sequence %d has %d reserved, %d returned and next %d; want %d, %d, %d", b.index, q.id, info.Reserved, info.Returned,
			info.Next, len(d.reserved), len(d.returned), q.next)
	}
	below := (q.next - q.start) / q.step
	if q.exhausted {
		below++
	}
	if got := d.confirmed + int64(len(d.reserved)+len(d.returned)) + q.jumped; got != below {
		b.w.fail("entry %d: sequence %d has a gap: %d confirmed, %d reserved, %d returned, %d skipped, next %d", b.index, q.id,
			d.confirmed, len(d.reserved), len(d.returned), q.jumped, q.next)
	}
}
