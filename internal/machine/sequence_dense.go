package machine

import (
	"fmt"

	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// reserve reserves one number from a gapless sequence for a session. Like a lock grant, the
// reservation gets a new fencing token.
func (m *Machine) reserve(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key := keyOf(c.Namespace, c.Name)
	if m.domain == 0 {
		return m.noDomain()
	}
	if s.quotaUsed() >= MaxTicketsPerSession {
		return m.sessionQuotaExceeded(s)
	}
	fence := m.locks.Fence() + 1
	if fence > locks.FenceLimit {
		return m.fail(CodeInternal, "fencing tokens exhausted")
	}
	before, _ := m.seqs.Get(key)
	if before.Dense && before.Returned == 0 {
		if short := s.in.lacksBytes(openNumberBytes); short != nil {
			return m.overQuota(s.namespace, short)
		}
		unconfirmed := before.Restored && !before.Exhausted // Reserve reports that first
		if !unconfirmed && m.clusterLacksNumber(s.namespace) {
			reserved, returned := m.seqs.OpenNumbers()
			return m.reject(fmt.Errorf("%w: %d in the cluster", idgen.ErrManyOpen, reserved+returned))
		}
	}
	r, q, err := m.seqs.Reserve(key, s.id, fence)
	if err != nil {
		return m.reject(err)
	}
	m.locks.SetCounters(fence, m.locks.Arrivals())
	s.numbers++
	s.in.numbers += openNumbers(&q) - openNumbers(&before)
	s.in.chargeRecord(sequenceCharge(key, &q) - sequenceCharge(key, &before))
	m.totals.idRanges++
	if q.Next != before.Next || q.Exhausted != before.Exhausted {
		m.totals.idsAllocated++ // a new number, rather than a reissued one
	}
	m.recordRange(s, c, ForNumbers, idgen.Range{
		Lo:         r.Number,
		Count:      1,
		Step:       q.Step,
		SequenceID: q.ID,
		Generation: q.Generation,
	})
	return Reply{
		Index:  m.index,
		Number: &NumberReply{Number: r.Number, Fence: fence, SequenceID: uint64(q.ID), Generation: q.Generation},
	}
}

// openNumbers counts the reserved and returned numbers of a sequence.
func openNumbers(q *idgen.Sequence) int { return int(q.Reserved) + int(q.Returned) }

// SeqConfirm is the command to end the reservation of Number with token Fence. The number is
// permanently used or, if GiveBack is set, returned to the sequence.
type SeqConfirm struct {
	Number   int64
	Fence    uint64
	GiveBack bool
}

func (b *SeqConfirm) fields(f fields, _ byte) fields {
	f.int(&b.Number)
	f.uint(&b.Fence)
	f.bool(&b.GiveBack)
	return f
}

// confirm ends a reservation.
func (m *Machine) confirm(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key := keyOf(c.Namespace, c.Name)
	in := c.Body.(*SeqConfirm)
	end := m.seqs.Confirm
	if in.GiveBack {
		end = m.seqs.GiveBack
	}
	q, err := end(key, in.Number, s.id, in.Fence)
	if err != nil {
		return m.reject(err)
	}
	s.numbers--
	if !in.GiveBack {
		s.in.numbers--
		s.in.chargeRecord(-openNumberBytes)
	}
	return Reply{
		Index: m.index,
		Number: &NumberReply{
			Number:     in.Number,
			Fence:      in.Fence,
			SequenceID: uint64(q.ID),
			Generation: q.Generation,
			GivenBack:  in.GiveBack,
		},
	}
}

// releaseNumbers returns the reserved numbers of a session that has ended or was resumed by another
// process. The record must be writable (see edit).
func (m *Machine) releaseNumbers(s *session) {
	if s.numbers > 0 {
		m.seqs.GiveBackAll(s.id)
		s.numbers = 0
	}
}

// forgetNumbers resets the count of reserved numbers in all sessions.
func (m *Machine) forgetNumbers() {
	m.sessions.Copy().Scan(func(_ uint64, s *session) bool {
		if s.numbers > 0 {
			m.edit(s).numbers = 0
		}
		return true
	})
}
