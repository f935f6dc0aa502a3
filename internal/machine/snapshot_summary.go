package machine

import (
	"errors"
	"fmt"
	"io"

	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// Summary holds the counters and table sizes of a state.
type Summary struct {
	Index, Term, Fence uint64
	Domain             uint16
	Wall               int64 // Unix nanoseconds
	Stamps             int64 // see [View.Stamps]
	Clock              idgen.Clock

	Sessions, Locks, Waiters, Sequences, Reserved, Pools uint64
}

// Summary returns the summary of the view.
func (v *View) Summary() Summary {
	c := v.Counts()
	return Summary{
		Index: v.Index(), Term: v.Term(), Fence: v.Fence(), Domain: v.Domain(), Wall: v.Wall(), Stamps: v.s.stamps.Hi,
		Clock:    v.Clock(),
		Sessions: c.Sessions, Locks: c.LocksHeld, Waiters: c.LockWaiters, Sequences: c.Sequences, Reserved: c.Reserved,
		Pools: c.Pools,
	}
}

// Summarize reads a snapshot with one block in memory at a time. Summarize verifies the checksums
// and decodes every record; only [Restore] checks that the records are consistent with each other.
//
// Summarize returns a [NewerFormatError] only after it has verified all checksums.
func Summarize(r io.Reader) (Summary, error) {
	var s Summary
	_, err := readRecords(r, s.add)
	if newer, ok := errors.AsType[*NewerFormatError](err); ok {
		if err := verifyBlocks(r); err != nil {
			return Summary{}, fmt.Errorf("failed to verify version %d: %w", newer.Version, err)
		}
	}
	if err != nil {
		return Summary{}, err
	}
	return s, nil
}

// add decodes and counts one record.
func (s *Summary) add(kind byte, f *fields) error {
	r := &f.r
	var key string
	switch kind {
	case recHeader:
		m := New()
		m.headerFields(f)
		*s = m.Live().Summary()
	case recSequence:
		sequenceFields(f, &key, new(idgen.Sequence))
		s.Sequences++
	case recSession:
		new(session).fields(f)
		s.Sessions++
	case recLock:
		r.string() // key
		if f.has(2) {
			r.uint() // limit
		}
		f.holds(make([]locks.Hold, 1))
		s.Locks++
	case recWaiter:
		waiterFields(f, new(locks.Waiter), new(bool))
		s.Waiters++
	case recOpen:
		var o idgen.OpenNumber
		openFields(f, &o)
		if o.Session != 0 {
			s.Reserved++
		}
	case recPool:
		poolFields(f, &key, new(idgen.Pool))
		s.Pools++
	default:
		skipRecord(kind, f)
	}
	return r.err
}

// skipRecord decodes a record and discards the result. Records have no length prefix.
func skipRecord(kind byte, f *fields) {
	r := &f.r
	switch kind {
	case recReply:
		new(storedReply).fields(f)
	case recTicket:
		_, _, _, places := r.ticketHead()
		for range places {
			r.string() // name
			r.uint()   // fence
		}
	case recBarrier:
		r.string() // key
		r.uint()   // parties
	case recLatch:
		r.string() // key
		r.uint()   // count
		r.bool()   // set
	case recParty:
		partyFields(f, new(locks.Party))
	case recTimeline:
		r.string() // key
		r.uint()   // eviction order
		r.uint()   // number of the last transition
		for range r.count() {
			r.next(r.uint())
		}
	case recRange:
		new(Origin).rangeFields(f)
	case recSlot, recSlotSince:
		slotFields(f, new(uint32), new(idgen.Slot))
		if kind == recSlotSince {
			r.int()
		}
	case recRectangle:
		new(Origin).rectangleFields(f)
	case recTake:
		new(takeRecord).fields(f)
	case recMark:
		new(Mark).fields(f, new(string))
	case recTakeTerms:
		r.digest()
		new(takeTerms).fields(f)
	case recRecent:
		New().recent.fields(f)
	case recOldNonce, recYoungNonce, recGuests:
		r.uint() // nonce or session
		r.uint() // index or counter
	case recGuestReply:
		r.uint() // session
		new(storedReply).fields(f)
	case recSpent:
		r.int()    // expiry
		r.string() // namespace
		for range r.count() {
			r.digest()
		}
	case recJobTotals:
		new(JobTotals).fields(f)
	case recJob:
		r.string() // key
		new(JobRecord).fields(f)
	case recCanceledJob:
		r.string() // key
	case recShardsEnabled:
	case recShardGroup:
		new(groupRecord).fields(f, new(string), new([]shard.Entry))
	case recQuota:
		quotaFields(f, new(string), new(Amounts))
	case recQuotaChange:
		r.int()
	case recSecret:
		new(ClusterSecret).fields(f)
	case recWindow:
		new(nonceWindow).fields(f, new(string))
	case recWindowNonce:
		new(windowNonce).fields(f)
	case recUserDefault:
		r.string()
		new(UserDefault).fields(f)
	default:
		r.fail(fmt.Sprintf("unknown record kind %d", kind))
	}
}
