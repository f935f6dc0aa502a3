package sim

import (
	"math"
	"sort"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
)

// idObserver tracks the ID state of a cluster, using only commands and replies.
type idObserver struct {
	w          *world
	cluster    int // 0 for the simulated cluster; otherwise a cluster restored from its snapshot
	made       *issued
	newFence   func(uint64) // records a fencing token
	index      uint64       // index of the current entry
	term       uint64
	now        int64  // cluster time
	wall       int64  // wall time of the last entry that had one
	lastID     uint64 // highest sequence ID
	sequences  map[uint64]*seenSequence
	current    map[string]*seenSequence // by name
	seven      int64                    // last number allocated for UUIDv7
	sevenStamp int64                    // timestamp returned with it
	pools      map[string]*seenPool
	lease      uint64 // latest worker lease number
	poolFloor  int64  // floor for new pools
	clock      seenClock
	stampHi    int64 // timestamps below it are reserved
	stampLead  int64 // maximum lead of the wall clock over cluster time at a reservation
	// While stampsRestored is set, timestamps cannot be reserved until an operator accepts a clock.
	// While poolsRestored is set, pools cannot be created until an operator confirms one.
	stampsRestored, poolsRestored bool
	clockRejected                 bool
	stampedAt                     time.Duration // virtual time when a client last received timestamps
}

func newIDObserver(w *world, made *issued, newFence func(uint64)) *idObserver {
	return &idObserver{w: w, made: made, newFence: newFence, sequences: map[uint64]*seenSequence{}, current: map[string]*seenSequence{},
		pools: map[string]*seenPool{}}
}

// entry starts examining an entry.
func (b *idObserver) entry(index, term uint64, now, wall int64) {
	if b.term != term {
		b.term, b.sevenStamp = term, 0
	}
	b.index, b.now = index, now
	if wall != 0 {
		b.wall = wall
	}
}

// isID reports whether a command kind concerns IDs.
func isID(k replicated.Kind) bool {
	return k >= replicated.KindSeqCreate && k <= replicated.KindSeqConfirm || isWorker(k) || k == replicated.KindTimestampWindow
}

// command checks the reply to a command's first execution.
func (b *idObserver) command(c *replicated.Command, r *replicated.Reply) {
	q := b.current[c.Name]
	if q != nil {
		q.touched = true
	}
	switch {
	case r.Code == replicated.CodeDeadline, r.Code == replicated.CodeQuota:
	case isWorker(c.Kind):
		b.workers(c, r)
	case c.Kind == replicated.KindTimestampWindow:
		b.reservedStamps(c, r)
	case c.Kind == replicated.KindSeqAlloc && c.Body.(*replicated.SeqAlloc).Purpose == replicated.ForUUID7s:
		b.allocatedSevens(c, r)
	case r.Code == replicated.CodeSeqNotFound:
		if q != nil {
			b.wrong(c, r, "the sequence exists")
		}
	case c.Kind == replicated.KindSeqCreate:
		b.created(c, r, q)
	case q == nil && c.Kind == replicated.KindSeqAlloc && c.Body.(*replicated.SeqAlloc).Make && r.Code == replicated.OK:
		b.isNew(c, r, r.Range.SequenceID)
		b.allocated(c, r, b.sequence(&replicated.SeqInfo{Name: c.Name, SequenceID: r.Range.SequenceID, Min: 1, Max: math.MaxInt64, Step: 1, Start: 1,
			MaxRange: idgen.DefaultMaxRange, Generation: 1, Next: 1}))
	case q == nil:
		b.wrong(c, r, "the sequence does not exist")
	case c.Kind == replicated.KindSeqAlloc:
		b.allocated(c, r, q)
	case c.Kind == replicated.KindSeqReserve:
		b.reserves(c.Session, c, r, q)
	case c.Kind == replicated.KindSeqConfirm:
		b.confirms(c.Session, c, r, q)
	case c.Kind == replicated.KindSeqAdvance:
		b.advanced(c, r, q)
	case c.Kind == replicated.KindSeqDelete:
		if r.Code != replicated.OK || r.Seq.SequenceID != q.id {
			b.wrong(c, r, "the sequence exists")
		}
		delete(b.current, c.Name)
	}
}

// wrong fails the run because a reply is inconsistent with the preceding commands.
func (b *idObserver) wrong(c *replicated.Command, r *replicated.Reply, why string) {
	b.w.fail("entry %d: command kind %d for %q returns %s: %+v; but %s", b.index, c.Kind, c.Name, r.Code, r.Detail, why)
}

// seenSequence is a sequence as reconstructed from the log.
type seenSequence struct {
	id              uint64
	firstID         uint64 // its ID before any restore
	min, max, step  int64
	start, maxRange int64
	cycle           bool
	generation      uint64
	next            int64
	exhausted       bool
	restored        bool       // issues no plain numbers until it is advanced
	home            int        // cluster that created it
	jumped          int64      // numbers skipped by advances
	dense           *seenDense // nil unless gapless
	touched         bool       // by the current entry
	line            []step     // history of next
}

// step is a sequence's next number, starting at a log index.
type step struct {
	index uint64
	next  int64
}

// moved records a sequence's next number.
func (q *seenSequence) moved(index uint64, next int64) {
	q.next = next
	q.line = append(q.line, step{index, next})
}

// at returns the sequence's next number as of an index.
func (q *seenSequence) at(index uint64) int64 {
	if i := sort.Search(len(q.line), func(i int) bool { return q.line[i].index > index }); i > 0 {
		return q.line[i-1].next
	}
	return 0
}

// begin returns the first number after the sequence wraps around.
func (q *seenSequence) begin() int64 {
	if q.step < 0 {
		return q.max
	}
	return q.min
}

// left counts the numbers available starting at from, up to most.
func (q *seenSequence) left(from, most int64) (n int64) {
	for n < most && from >= q.min && from <= q.max {
		n++
		from += q.step
	}
	return n
}

// behind reports whether the sequence has already passed a number.
func (q *seenSequence) behind(number int64) bool {
	return q.exhausted || q.step > 0 && number < q.next || q.step < 0 && number > q.next
}

func (b *idObserver) created(c *replicated.Command, r *replicated.Reply, q *seenSequence) {
	in, x := c.Body.(*replicated.SeqCreate), r.Seq
	switch {
	case r.Code == replicated.CodeSeqConflict && q != nil && !q.like(in):
		b.w.operated("create rejected")
	case r.Code != replicated.OK:
		b.wrong(c, r, "the sequence can be created")
	case q == nil:
		b.isNew(c, r, x.SequenceID)
		q = b.sequence(x)
		if !q.like(in) {
			b.wrong(c, r, "the sequence does not match the request")
		}
	case q.id != x.SequenceID || !q.like(in):
		b.wrong(c, r, "a different sequence exists")
	}
}

// isNew checks that a sequence ID has not been used before.
func (b *idObserver) isNew(c *replicated.Command, r *replicated.Reply, id uint64) {
	if id != b.lastID+1 {
		b.wrong(c, r, "the sequence ID does not follow the last one")
	}
	b.lastID = id
}

// sequence records a new sequence.
func (b *idObserver) sequence(x *replicated.SeqInfo) *seenSequence {
	q := &seenSequence{id: x.SequenceID, firstID: x.SequenceID, min: x.Min, max: x.Max, step: x.Step, start: x.Start, maxRange: x.MaxRange, cycle: x.Cycle,
		generation: x.Generation, exhausted: x.IsExhausted, restored: x.Restored, home: b.cluster}
	if x.Dense {
		q.dense = &seenDense{}
	}
	q.moved(b.index, x.Next)
	b.sequences[q.id], b.current[x.Name] = q, q
	return q
}

// home returns the scope in which a sequence's plain numbers must be unique. A restored cluster
// shares the old cluster's existing sequences, but its new sequences may reuse IDs that the old
// cluster assigns later.
func (b *idObserver) home(q *seenSequence) int { return q.home }

// like reports whether a sequence matches a create request.
func (q *seenSequence) like(in *replicated.SeqCreate) bool {
	return (q.step == in.Step || in.Step == 0 && q.step == 1) && (q.dense != nil) == in.Dense
}

// allocated checks the reply to a range allocation.
func (b *idObserver) allocated(c *replicated.Command, r *replicated.Reply, q *seenSequence) {
	in, g := c.Body.(*replicated.SeqAlloc), r.Range
	least := in.MinCount
	if least == 0 {
		least = in.Count
	}
	switch {
	case r.Code == replicated.CodeBadRequest && (q.dense != nil || q.cycle && in.Purpose == replicated.ForUUIDs):
		b.w.operated("purpose rejected")
		return
	case q.dense != nil, q.cycle && in.Purpose == replicated.ForUUIDs:
		b.wrong(c, r, "the sequence does not support that purpose")
	case r.Code == replicated.CodeRestored && q.restored && in.Purpose == replicated.ForNumbers:
		b.w.operated("restored number rejected")
		return
	case q.restored && in.Purpose == replicated.ForNumbers && r.Code == replicated.OK:
		b.wrong(c, r, "the restored sequence has not been advanced")
	}
	switch r.Code {
	case replicated.OK:
	case replicated.CodeCountTooLarge:
		if in.Count <= q.maxRange {
			b.wrong(c, r, "the count is within the maximum range")
		}
		return
	case replicated.CodeSeqExhausted:
		if !q.exhausted && q.left(q.next, least) == least || q.cycle && q.left(q.begin(), least) == least {
			b.wrong(c, r, "enough numbers remain")
		}
		b.w.operated("sequence exhausted")
		return
	default:
		b.wrong(c, r, "the allocation should succeed")
	}
	if g.SequenceID != q.id || g.Step != q.step || g.Count < least || g.Count > min(in.Count, q.maxRange) || q.left(g.Lo, g.Count) < g.Count {
		b.w.fail("entry %d returns %+v for %+v on %q, whose state is %+v", b.index, *g, *in, c.Name, *q)
	}
	switch {
	case g.Generation == q.generation && !q.exhausted && g.Lo == q.next:
	case g.Generation == q.generation+1 && q.cycle && g.Lo == q.begin():
		b.w.operated("sequence cycled")
	default:
		b.w.fail("entry %d allocates %d numbers of sequence %d from %d, generation %d; want %d, generation %d", b.index, g.Count, q.id,
			g.Lo, g.Generation, q.next, q.generation)
	}
	q.generation = g.Generation
	b.recordIssued(q, g.Lo+(g.Count-1)*g.Step)
}

// recordIssued records the last number that a sequence issued.
func (b *idObserver) recordIssued(q *seenSequence, last int64) {
	if q.exhausted = q.left(last, 2) < 2; q.exhausted {
		q.moved(b.index, last)
	} else {
		q.moved(b.index, last+q.step)
	}
}

// allocatedSevens checks a range for UUIDv7. All such ranges come from one counter.
func (b *idObserver) allocatedSevens(c *replicated.Command, r *replicated.Reply) {
	in, g := c.Body.(*replicated.SeqAlloc), r.Range
	if r.Code != replicated.OK {
		b.wrong(c, r, "enough numbers remain")
	}
	if g.SequenceID != 0 || g.Step != 1 || g.Count > in.Count || g.Count < max(in.MinCount, 1) || g.Lo <= b.seven || g.Lo < 1 || g.Lo > 1<<58-g.Count {
		b.w.fail("entry %d returns %+v for the UUIDv7 request %+v; the last number was %d", b.index, *g, *in, b.seven)
	}
	if g.Stamp < b.sevenStamp || g.Stamp == 0 && b.wall != 0 {
		b.w.fail("entry %d returns UUIDv7 timestamp %d after %d in the same term", b.index, g.Stamp, b.sevenStamp)
	}
	b.seven, b.sevenStamp = g.Lo+g.Count-1, g.Stamp
}

func (b *idObserver) advanced(c *replicated.Command, r *replicated.Reply, q *seenSequence) {
	to := c.Body.(*replicated.SeqAdvance).To
	switch {
	case r.Code == replicated.OK && (q.behind(to) || r.Seq.Next != to || r.Seq.SequenceID != q.id):
		b.w.fail("entry %d advances sequence %d to %d for a request of %d; its next number was %d", b.index, q.id, r.Seq.Next, to, q.next)
	case r.Code == replicated.OK:
		q.jumped += (to - q.next) / q.step
		q.restored = false
		q.moved(b.index, to)
	case r.Code == replicated.CodeSeqBackward && q.behind(to):
		b.w.operated("advance rejected")
	case r.Code == replicated.CodeBadRequest && (to < q.min || to > q.max):
	default:
		b.wrong(c, r, "the target is valid")
	}
}

// ahead returns the number that is the given count of steps past a sequence's next number, within
// its bounds.
func (b *idObserver) ahead(name string, by int64) int64 {
	q := b.current[name]
	if q == nil {
		return by
	}
	return min(max(q.next+by*q.step, q.min), q.max)
}
