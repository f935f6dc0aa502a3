package machine

import (
	"errors"
	"math"
	"time"

	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// sequenceVerb carries out a command about a named sequence.
func (m *Machine) sequenceVerb(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key := keyOf(c.Namespace, c.Name)
	switch c.Kind {
	case KindSeqAlloc:
		if _, there := m.seqs.Get(key); !there && c.Body.(*SeqAlloc).Make && c.Body.(*SeqAlloc).Purpose != ForUUID7s {
			if r := m.makeFor(c, key); r.Code != OK {
				return r
			}
		}
		return m.alloc(s, c, key)
	case KindSeqReserve:
		return m.reserve(s, c, key)
	case KindSeqConfirm:
		return m.confirm(s, c, key)
	case KindSeqCreate:
		return m.createSequence(c.Namespace, key, c.Body.(*SeqCreate))
	case KindSeqAdvance:
		q, err := m.seqs.Advance(key, c.Body.(*SeqAdvance).To)
		return m.sequenceReply(key, q, err)
	case KindSeqDelete:
		return m.deleteSequence(c.Namespace, key)
	}
	return m.fail(CodeInternal, "command kind %d is no verb of sequences", c.Kind)
}

func (m *Machine) createSequence(ns, key string, in *SeqCreate) Reply {
	if _, there := m.seqs.Get(key); !there {
		if sp, ok := m.spaces[ns]; ok && sp.seqs >= MaxSequencesPerNamespace {
			return m.fail(CodeQuota, "namespace %s has %d sequences", ns, MaxSequencesPerNamespace)
		}
		if m.seqs.Len() >= MaxSequences {
			return m.fail(CodeQuota, "the cluster has %d sequences", MaxSequences)
		}
	}
	before := m.seqs.Len()
	s, err := m.seqs.Create(key, in.params())
	if m.seqs.Len() > before {
		m.space(ns).seqs++
		if m.seqs.Renewed() && !in.HasStart && in.Start == 0 {
			s = m.seqs.Doubt(key)
		}
	}
	return m.sequenceReply(key, s, err)
}

// makeFor makes the sequence that a range is asked from, unless none of its values would give the range: what is refused
// leaves nothing behind.
func (m *Machine) makeFor(c *Command, key string) Reply {
	var in SeqCreate
	q, err := idgen.NewSequence(in.params(), 1)
	if err == nil {
		_, _, err = q.Alloc(c.Body.(*SeqAlloc).Count, c.Body.(*SeqAlloc).MinCount)
	}
	switch {
	case err != nil:
		return m.refuse(err)
	case m.domain == 0:
		return m.noDomain()
	}
	return m.createSequence(c.Namespace, key, &in)
}

// noDomain refuses what would be good for IDs that another cluster makes too.
func (m *Machine) noDomain() Reply { return m.fail(CodeInternal, "the cluster has no ID domain yet") }

// params fills in what was left out.
func (in *SeqCreate) params() idgen.Params {
	// Numbers that are reserved one by one are never cached.
	p := idgen.Params{Min: in.Min, Max: in.Max, Step: in.Step, Start: in.Start, Cycle: in.Cycle, Strict: in.Strict || in.Dense,
		MaxRange: in.MaxRange, Dense: in.Dense}
	if !in.HasMin && p.Min == 0 {
		p.Min = 1
	}
	if !in.HasMax && p.Max == 0 {
		p.Max = math.MaxInt64
	}
	if p.Step == 0 {
		p.Step = 1
	}
	if !in.HasStart && p.Start == 0 {
		p.Start = p.Min
		if p.Step < 0 {
			p.Start = p.Max
		}
	}
	if p.MaxRange == 0 {
		p.MaxRange = idgen.DefaultMaxRange
	}
	return p
}

func (m *Machine) alloc(s *session, c *Command, key string) Reply {
	if m.domain == 0 {
		return m.noDomain()
	}
	in := c.Body.(*SeqAlloc)
	var r idgen.Range
	var err error
	if in.Purpose == ForUUID7s {
		if c.Name != V7Name {
			return m.fail(CodeBadRequest, "UUIDs of version 7 are from one sequence, whose name is %s", V7Name)
		}
		r, err = m.seqs.AllocV7(in.Count, in.MinCount)
	} else {
		r, err = m.seqs.Alloc(key, idgen.Purpose(in.Purpose), in.Count, in.MinCount)
	}
	if err != nil {
		return m.refuse(err)
	}
	m.totals.idRanges++
	m.totals.idsAllocated += uint64(r.Count)
	m.record(s, c, in.Purpose, r)
	out := &RangeReply{Lo: r.Lo, Count: r.Count, Step: r.Step, SequenceID: uint64(r.SequenceID), Generation: r.Generation, Domain: m.domain}
	if in.Purpose == ForUUID7s {
		out.Stamp = m.stampV7()
	}
	return Reply{Index: m.index, Range: out}
}

// stampV7 returns the entry's wall clock in milliseconds, or the last stamp of the term if the clock was set back. A new
// term begins with its leader's clock: one that ran far ahead does not leave its mark for good.
func (m *Machine) stampV7() int64 {
	ms := m.wall / int64(time.Millisecond)
	if m.v7Term == m.term {
		ms = max(ms, m.v7Stamp)
	}
	m.v7Stamp, m.v7Term = ms, m.term
	return ms
}

// record writes a range into the journal. Members that know version 2 only have none.
func (m *Machine) record(s *session, c *Command, p Purpose, r idgen.Range) {
	if m.version < 3 {
		return
	}
	o := m.ranges.Next()
	o.Namespace, o.Name, o.Index, o.At, o.Wall = c.Namespace, c.Name, m.index, m.now, m.wall
	o.Lo, o.Count, o.Step, o.SequenceID, o.Generation, o.Purpose = r.Lo, r.Count, r.Step, uint64(r.SequenceID), r.Generation, p
	if s != nil {
		o.Session, o.Owner = s.id, s.owner
	}
}

// reserve gives a session one number of a dense sequence, under a fence of its own: the reservation is a grant.
func (m *Machine) reserve(s *session, c *Command, key string) Reply {
	if m.domain == 0 {
		return m.noDomain()
	}
	if s.has() >= MaxTicketsPerSession {
		return m.tooMany(s)
	}
	fence := m.locks.Fence() + 1
	if fence > locks.FenceLimit {
		return m.fail(CodeInternal, "the fence counter is at its end")
	}
	before, _ := m.seqs.Get(key)
	r, q, err := m.seqs.Reserve(key, s.id, fence)
	if err != nil {
		return m.refuse(err)
	}
	m.locks.SetCounters(fence, m.locks.Arrivals())
	s.numbers++
	m.totals.idRanges++
	if q.Next != before.Next || q.Exhausted != before.Exhausted {
		m.totals.idsAllocated++ // for the first time
	}
	m.record(s, c, ForNumbers, idgen.Range{Lo: r.Number, Count: 1, Step: q.Step, SequenceID: q.ID, Generation: q.Generation})
	return Reply{Index: m.index, Number: &NumberReply{Number: r.Number, Fence: fence, SequenceID: uint64(q.ID), Generation: q.Generation}}
}

// confirm ends a reservation.
func (m *Machine) confirm(s *session, c *Command, key string) Reply {
	in := c.Body.(*SeqConfirm)
	end := m.seqs.Confirm
	if in.GiveBack {
		end = m.seqs.GiveBack
	}
	q, err := end(key, in.Number, s.id, in.Fence)
	if err != nil {
		return m.refuse(err)
	}
	s.numbers--
	return Reply{Index: m.index, Number: &NumberReply{Number: in.Number, Fence: in.Fence, SequenceID: uint64(q.ID), Generation: q.Generation, GivenBack: in.GiveBack}}
}

// giveNumbersBack gives back what a session has reserved: it has ended, or another process has it now. The record must be
// the caller's to change.
func (m *Machine) giveNumbersBack(s *session) {
	if s.numbers > 0 {
		m.seqs.GiveBackAll(s.id)
		s.numbers = 0
	}
}

// forgetNumbers takes what they have reserved from all sessions.
func (m *Machine) forgetNumbers() {
	m.sessions.Copy().Scan(func(_ uint64, s *session) bool {
		if s.numbers > 0 {
			m.edit(s).numbers = 0
		}
		return true
	})
}

// deleteSequence removes a sequence, and what was reserved of it.
func (m *Machine) deleteSequence(ns, key string) Reply {
	m.seqs.OpenOf(key, func(o idgen.OpenNumber) bool {
		if o.Session != 0 {
			old, _ := m.sessions.Get(o.Session)
			m.edit(old).numbers--
		}
		return true
	})
	q, err := m.seqs.Delete(key)
	if err == nil {
		sp := m.space(ns)
		sp.seqs--
		m.tidy(sp)
	}
	return m.sequenceReply(key, q, err)
}

func (m *Machine) sequenceReply(key string, s idgen.Sequence, err error) Reply {
	if err != nil {
		return m.refuse(err)
	}
	info := sequenceInfo(key, s)
	return Reply{Index: m.index, Seq: &info}
}

// refusals are the codes of what pkg/idgen refuses.
var refusals = []struct {
	err  error
	code Code
}{
	{idgen.ErrNotFound, CodeSeqNotFound}, {idgen.ErrConflict, CodeSeqConflict}, {idgen.ErrBackward, CodeSeqBackward},
	{idgen.ErrExhausted, CodeSeqExhausted}, {idgen.ErrCountTooLarge, CodeCountTooLarge}, {idgen.ErrRestored, CodeRestored},
	{idgen.ErrNotReserved, CodeNotHeld}, {idgen.ErrNoSequenceIDs, CodeQuota}, {idgen.ErrManyOpen, CodeQuota},
	{idgen.ErrPurpose, CodeBadRequest}, {idgen.ErrNotDense, CodeBadRequest}, {idgen.ErrBadParams, CodeBadRequest},
	{idgen.ErrBadCount, CodeBadRequest}, {idgen.ErrOutOfRange, CodeBadRequest},

	{idgen.ErrPoolFull, CodePoolFull}, {idgen.ErrPoolSize, CodeLimitMismatch}, {idgen.ErrLeaseLost, CodeLeaseLost},
	{idgen.ErrNoPool, CodeNotFound}, {idgen.ErrUnconfirmed, CodeRestored}, {idgen.ErrLower, CodeSeqBackward},
	{idgen.ErrClock, CodeTimeOverflow}, {idgen.ErrTimeOverflow, CodeTimeOverflow}, {idgen.ErrStampsAhead, CodeTimeOverflow},
	{idgen.ErrBadPool, CodeBadRequest}, {idgen.ErrBadWindow, CodeBadRequest}, {idgen.ErrBadFloor, CodeBadRequest},
	{idgen.ErrClocksDiffer, CodeBadRequest},
}

// refuse answers what a sequence, a pool or the timestamps have refused.
func (m *Machine) refuse(err error) Reply {
	code := CodeInternal
	for _, r := range refusals {
		if errors.Is(err, r.err) {
			code = r.code
			break
		}
	}
	r := m.fail(code, "%s", err.Error())
	var full *idgen.FullError
	if errors.As(err, &full) {
		r.Detail.ExpiresIn = full.Wait
	}
	return r
}

func sequenceInfo(key string, s idgen.Sequence) SeqInfo {
	return SeqInfo{Name: keyName(key), SequenceID: uint64(s.ID), Generation: s.Generation, Next: s.Next, Remaining: s.Remaining(),
		Min: s.Min, Max: s.Max, Step: s.Step, Start: s.Start, Cycle: s.Cycle, Strict: s.Strict, IsExhausted: s.Exhausted,
		MaxRange: s.MaxRange, Dense: s.Dense, Restored: s.Restored, Reserved: uint64(s.Reserved), Returned: uint64(s.Returned)}
}
