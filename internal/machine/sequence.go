package machine

import (
	"errors"
	"math"
	"time"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/idgen"
)

// SeqCreate is the command to create a sequence. The defaults are Min 1, Max 2^63 − 1, Step 1,
// Start Min (Max if Step is negative) and MaxRange 1,000,000.
type SeqCreate struct {
	Min, Max, Step, Start int64
	HasMin, HasStart      bool // Min or Start was set explicitly, possibly to 0
	HasMax                bool // Max was set explicitly; needed only if it is 0
	Cycle                 bool
	Strict                bool
	MaxRange              int64
	Dense                 bool
}

func (q *SeqCreate) fields(f fields, flags byte) fields {
	f.int(&q.Min)
	f.int(&q.Max)
	f.int(&q.Step)
	f.int(&q.Start)
	f.bool(&q.HasMin)
	f.bool(&q.HasMax)
	f.bool(&q.HasStart)
	f.bool(&q.Cycle)
	f.bool(&q.Strict)
	f.int(&q.MaxRange)
	if flags&flagExtended == 0 {
		return f
	}
	// Reject a redundant flag, because flags are not hashed.
	f.bool(&q.Dense)
	if f.reads && !q.Dense {
		f.r.fail("extension flag is set but the extension is empty")
	}
	return f
}

func (q *SeqCreate) extended() bool { return q.Dense }

// params applies the defaults.
func (in *SeqCreate) params() idgen.Params {
	// Gapless numbers are reserved individually and never cached, so Dense implies Strict.
	p := idgen.Params{
		Min:      in.Min,
		Max:      in.Max,
		Step:     in.Step,
		Start:    in.Start,
		Cycle:    in.Cycle,
		Strict:   in.Strict || in.Dense,
		MaxRange: in.MaxRange,
		Dense:    in.Dense,
	}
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

func (m *Machine) create(_ *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	return m.createSequence(c.Namespace, keyOf(c.Namespace, c.Name), c.Body.(*SeqCreate))
}

func (m *Machine) createSequence(ns, key string, in *SeqCreate) Reply {
	if _, exists := m.seqs.Get(key); !exists {
		if sp, ok := m.spaces[ns]; ok && sp.seqs >= MaxSequencesPerNamespace {
			return m.fail(CodeQuota, "quota exceeded: namespace %s has %d sequences", ns, MaxSequencesPerNamespace)
		}
		if m.clusterLacksSequence(ns) {
			return m.fail(CodeQuota, "quota exceeded: the cluster has %d sequences", m.seqs.Len())
		}
		if short := m.peekSpace(ns).lacksBytes(namedCharge(key)); short != nil {
			return m.overQuota(ns, short)
		}
	}
	before := m.seqs.Len()
	s, err := m.seqs.Create(key, in.params())
	if m.seqs.Len() > before {
		m.space(ns).seqs++
		m.chargeRecord(ns, namedCharge(key))
		if m.seqs.Renewed() && !in.HasStart && in.Start == 0 {
			s = m.seqs.Doubt(key)
		}
	}
	return m.sequenceReply(key, s, err)
}

// Purpose is the kind of ID that a range may be used to generate.
type Purpose uint8

// Range purposes.
const (
	// ForNumbers is for integer IDs and layouts without a domain.
	ForNumbers Purpose = 0
	// ForUUIDs is for version 8 UUIDs.
	ForUUIDs Purpose = 1
	// ForUUID7s is for version 7 UUIDs, which use the single cluster-wide sequence V7Name.
	ForUUID7s Purpose = 2
)

// V7Name is the sequence name for requesting version 7 UUID ranges in any namespace.
const V7Name = "uuid7"

// flagMake is set in the purpose byte if the sequence should be created on demand.
const flagMake = 1 << 7

// SeqAlloc is the command to allocate a range of Count numbers. If MinCount is nonzero, the range
// may be as small as MinCount.
type SeqAlloc struct {
	Count, MinCount int64
	Purpose         Purpose
	Make            bool // create the sequence with default parameters if it does not exist
}

func (a *SeqAlloc) fields(f fields, flags byte) fields {
	f.int(&a.Count)
	f.int(&a.MinCount)
	if flags&flagExtended == 0 {
		return f
	}
	packed := byte(a.Purpose)
	if a.Make {
		packed |= flagMake
	}
	enum(&f, &packed)
	if !f.reads {
		return f
	}
	a.Purpose = Purpose(packed &^ flagMake)
	a.Make = packed&flagMake != 0
	if packed == 0 || a.Purpose > ForUUID7s {
		f.r.fail("invalid purpose")
	}
	return f
}

func (a *SeqAlloc) extended() bool { return a.Purpose != ForNumbers || a.Make }

// allocWithoutSession is not deduplicated: a retry gets a new range.
func (m *Machine) allocWithoutSession(c *Command, _ uint64) Reply {
	if m.pastDeadline(c) {
		return m.deadlineExceeded()
	}
	return m.alloc(nil, c)
}

// alloc allocates a range. The session may be nil.
func (m *Machine) alloc(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key, in := keyOf(c.Namespace, c.Name), c.Body.(*SeqAlloc)
	if _, exists := m.seqs.Get(key); !exists && in.Make && in.Purpose != ForUUID7s {
		if r := m.createOnUse(c, key); r.Code != OK {
			return r
		}
	}
	if m.domain == 0 {
		return m.noDomain()
	}
	var r idgen.Range
	var err error
	if in.Purpose == ForUUID7s {
		if c.Name != V7Name {
			return m.fail(CodeBadRequest, "version 7 UUIDs use one cluster-wide sequence: the name must be %s", V7Name)
		}
		r, err = m.seqs.AllocV7(m.rangeSize(in, idgen.DefaultMaxRange), in.MinCount)
	} else {
		q, _ := m.seqs.Get(key)
		r, err = m.seqs.Alloc(key, idgen.Purpose(in.Purpose), m.rangeSize(in, q.MaxRange), in.MinCount)
	}
	if err != nil {
		return m.reject(err)
	}
	m.totals.idRanges++
	m.totals.idsAllocated += uint64(r.Count)
	m.recordRange(s, c, in.Purpose, r)
	out := &RangeReply{
		Lo:         r.Lo,
		Count:      r.Count,
		Step:       r.Step,
		SequenceID: uint64(r.SequenceID),
		Generation: r.Generation,
		Domain:     m.domain,
	}
	if in.Purpose == ForUUID7s {
		out.Stamp = m.stampV7()
	}
	return Reply{Index: m.index, Range: out}
}

// rangeSize shortens a request to the sequence's largest range, if its MinCount allows that.
func (m *Machine) rangeSize(a *SeqAlloc, maxRange int64) int64 {
	if m.version >= version.V050 && a.MinCount > 0 && a.MinCount <= maxRange {
		return min(a.Count, maxRange)
	}
	return a.Count
}

// createOnUse creates the missing sequence for an allocation, unless the allocation would fail: a
// rejected command must have no side effects.
func (m *Machine) createOnUse(c *Command, key string) Reply {
	var in SeqCreate
	q, err := idgen.NewSequence(in.params(), 1)
	if err == nil {
		a := c.Body.(*SeqAlloc)
		_, _, err = q.Alloc(m.rangeSize(a, q.MaxRange), a.MinCount)
	}
	switch {
	case err != nil:
		return m.reject(err)
	case m.domain == 0:
		return m.noDomain()
	}
	return m.createSequence(c.Namespace, key, &in)
}

// noDomain rejects an allocation before the ID domain is set, because its IDs could collide with
// another cluster's.
func (m *Machine) noDomain() Reply { return m.fail(CodeInternal, "cluster has no ID domain yet") }

// stampV7 returns the entry's wall clock in milliseconds, or the term's last timestamp if the clock
// moved backward. Each term restarts from its leader's clock, so a clock that was far ahead has no
// lasting effect.
func (m *Machine) stampV7() int64 {
	ms := m.wall / int64(time.Millisecond)
	if m.v7Term == m.term {
		ms = max(ms, m.v7Stamp)
	}
	m.v7Stamp = ms
	m.v7Term = m.term
	return ms
}

// recordRange adds a range to the allocation history, which exists from version 3 on.
func (m *Machine) recordRange(s *session, c *Command, p Purpose, r idgen.Range) {
	if m.version < 3 {
		return
	}
	o := Origin{
		Namespace:  c.Namespace,
		Name:       c.Name,
		Index:      m.index,
		At:         m.now,
		Wall:       m.wall,
		Lo:         r.Lo,
		Count:      r.Count,
		Step:       r.Step,
		SequenceID: uint64(r.SequenceID),
		Generation: r.Generation,
		Purpose:    p,
	}
	if s != nil {
		o.Session = s.id
		o.Owner = s.owner
	}
	m.addOrigin(&m.ranges, &m.rangeUsage, &o)
}

// SeqAdvance is the command to move a sequence forward so that To is its next number.
type SeqAdvance struct {
	To int64
}

func (b *SeqAdvance) fields(f fields, _ byte) fields {
	f.int(&b.To)
	return f
}

func (m *Machine) advance(_ *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key := keyOf(c.Namespace, c.Name)
	q, err := m.seqs.Advance(key, c.Body.(*SeqAdvance).To)
	return m.sequenceReply(key, q, err)
}

// deleteSequence deletes a sequence and its reservations.
func (m *Machine) deleteSequence(_ *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key := keyOf(c.Namespace, c.Name)
	m.seqs.OpenOf(key, func(o idgen.OpenNumber) bool {
		if o.Session != 0 {
			old, _ := m.sessions.Get(o.Session)
			m.edit(old).numbers--
		}
		return true
	})
	q, err := m.seqs.Delete(key)
	if err == nil {
		sp := m.space(c.Namespace)
		sp.seqs--
		sp.numbers -= openNumbers(&q)
		sp.chargeRecord(-sequenceCharge(key, &q))
		m.dropIfEmpty(sp)
	}
	return m.sequenceReply(key, q, err)
}

func (m *Machine) sequenceReply(key string, s idgen.Sequence, err error) Reply {
	if err != nil {
		return m.reject(err)
	}
	info := sequenceInfo(key, s)
	return Reply{Index: m.index, Seq: &info}
}

// rejectionCodes maps the errors of pkg/idgen to reply codes.
var rejectionCodes = []struct {
	err  error
	code Code
}{
	{idgen.ErrNotFound, CodeSeqNotFound}, {idgen.ErrConflict, CodeSeqConflict}, {idgen.ErrBackward, CodeSeqBackward},
	{idgen.ErrExhausted, CodeSeqExhausted}, {idgen.ErrCountTooLarge, CodeCountTooLarge},
	{idgen.ErrRestored, CodeRestored},
	{idgen.ErrNotReserved, CodeNotHeld}, {idgen.ErrNoSequenceIDs, CodeQuota}, {idgen.ErrManyOpen, CodeQuota},
	{idgen.ErrPurpose, CodeBadRequest}, {idgen.ErrNotDense, CodeBadRequest}, {idgen.ErrBadParams, CodeBadRequest},
	{idgen.ErrBadCount, CodeBadRequest}, {idgen.ErrOutOfRange, CodeBadRequest},

	{idgen.ErrPoolFull, CodePoolFull}, {idgen.ErrPoolSize, CodeLimitMismatch}, {idgen.ErrLeaseLost, CodeLeaseLost},
	{idgen.ErrNoPool, CodeNotFound}, {idgen.ErrUnconfirmed, CodeRestored}, {idgen.ErrLower, CodeSeqBackward},
	{idgen.ErrClock, CodeTimeOverflow}, {idgen.ErrTimeOverflow, CodeTimeOverflow},
	{idgen.ErrStampsAhead, CodeTimeOverflow},
	{idgen.ErrBadPool, CodeBadRequest}, {idgen.ErrBadWindow, CodeBadRequest}, {idgen.ErrBadFloor, CodeBadRequest},
	{idgen.ErrClocksDiffer, CodeBadRequest},
}

// reject converts an error of pkg/idgen to a reply.
func (m *Machine) reject(err error) Reply {
	code := CodeInternal
	for _, r := range rejectionCodes {
		if errors.Is(err, r.err) {
			code = r.code
			break
		}
	}
	r := m.fail(code, "%s", err.Error())
	if full, ok := errors.AsType[*idgen.FullError](err); ok {
		r.Detail.ExpiresIn = full.Wait
	}
	return r
}

func sequenceInfo(key string, s idgen.Sequence) SeqInfo {
	return SeqInfo{
		Name:        keyName(key),
		SequenceID:  uint64(s.ID),
		Generation:  s.Generation,
		Next:        s.Next,
		Remaining:   s.Remaining(),
		Min:         s.Min,
		Max:         s.Max,
		Step:        s.Step,
		Start:       s.Start,
		Cycle:       s.Cycle,
		Strict:      s.Strict,
		IsExhausted: s.Exhausted,
		MaxRange:    s.MaxRange,
		Dense:       s.Dense,
		Restored:    s.Restored,
		Reserved:    uint64(s.Reserved),
		Returned:    uint64(s.Returned),
	}
}
