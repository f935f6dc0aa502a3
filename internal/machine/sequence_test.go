package machine

import (
	"math"
	"testing"
	"time"
)

func createCommand(name string, s SeqCreate) Command {
	return Command{Kind: KindSeqCreate, Name: name, Body: &s}
}

func allocCommand(name string, count, atLeast int64) Command {
	return Command{Kind: KindSeqAlloc, Name: name, Body: &SeqAlloc{Count: count, MinCount: atLeast}}
}

func advanceCommand(name string, to int64) Command {
	return Command{Kind: KindSeqAdvance, Name: name, Body: &SeqAdvance{To: to}}
}

func TestSequenceDefaults(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	got := *r.want(a.do(createCommand("s", SeqCreate{})), OK).Seq
	want := SeqInfo{Name: "s", SequenceID: 1, Generation: 1, Next: 1, Remaining: math.MaxInt64, Min: 1, Max: math.MaxInt64, Step: 1, Start: 1,
		MaxRange: 1_000_000}
	if got != want {
		t.Fatalf("%+v", got)
	}
	got = *r.want(a.do(createCommand("zero", SeqCreate{HasMin: true, HasMax: true, Min: -5})), OK).Seq
	if got.Min != -5 || got.Max != 0 || got.Start != -5 {
		t.Fatalf("%+v", got)
	}
	got = *r.want(a.do(createCommand("down", SeqCreate{Step: -1, Max: 10})), OK).Seq
	if got.Start != 10 {
		t.Fatalf("%+v", got)
	}
	got = *r.want(a.do(createCommand("dense", SeqCreate{Dense: true})), OK).Seq
	if !got.Dense || !got.Strict {
		t.Fatalf("%+v", got)
	}
	r.want(a.do(createCommand("dense", SeqCreate{Dense: true, Strict: true})), OK)
	r.want(a.do(createCommand("dense", SeqCreate{Strict: true})), CodeSeqConflict)
	r.want(a.do(createCommand("bad", SeqCreate{Dense: true, Cycle: true})), CodeBadRequest)
	r.want(a.do(createCommand("bad", SeqCreate{Min: 5, HasMin: true, Max: 4})), CodeBadRequest)
	r.want(a.do(createCommand("bad", SeqCreate{Start: 4, Max: 3})), CodeBadRequest)
	r.want(a.do(createCommand("bad", SeqCreate{MaxRange: -1})), CodeBadRequest)
	r.want(a.do(createCommand("a\nb", SeqCreate{})), CodeBadName)
}

func TestSequenceRecreation(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	r.want(a.do(createCommand("s", SeqCreate{Max: 100})), OK)
	r.want(a.do(allocCommand("s", 10, 0)), OK)
	if got := r.want(a.do(createCommand("s", SeqCreate{Max: 100, Step: 1})), OK).Seq; got.Next != 11 {
		t.Fatalf("%+v", got)
	}
	r.want(a.do(createCommand("s", SeqCreate{Max: 101})), CodeSeqConflict)
	r.want(a.do(createCommand("s", SeqCreate{Max: 100, Strict: true})), CodeSeqConflict)
	r.want(a.do(Command{Kind: KindSeqDelete, Name: "s"}), OK)
	r.want(a.do(Command{Kind: KindSeqDelete, Name: "s"}), CodeSeqNotFound)
	if got := r.want(a.do(createCommand("s", SeqCreate{Max: 101})), OK).Seq; got.SequenceID != 2 || got.Next != 1 {
		t.Fatalf("a deleted sequence reappeared: %+v", got)
	}
}

func TestSequenceAllocReturnsDisjointRanges(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", time.Hour), r.open("b", time.Hour)
	r.want(a.do(createCommand("s", SeqCreate{})), OK)
	x := r.want(a.do(allocCommand("s", 100, 10)), OK)
	y := r.want(b.do(allocCommand("s", 50, 0)), OK)
	if *x.Range != (RangeReply{Lo: 1, Count: 100, Step: 1, SequenceID: 1, Generation: 1, Domain: 7}) || y.Range.Lo != 101 || y.Range.Count != 50 {
		t.Fatalf("%+v %+v", x.Range, y.Range)
	}
	again := r.want(r.apply(a.withSeq(a.seq, allocCommand("s", 100, 10))), OK)
	if *again.Range != *x.Range || again.Index != x.Index {
		t.Fatalf("retry got %+v", again.Range)
	}
	r.want(r.apply(a.withSeq(a.seq, allocCommand("s", 101, 10))), CodeRequestReused)
	if c := r.m.Live().Counts(); c.IDsAllocated != 150 || c.IDRanges != 2 || c.Sequences != 1 {
		t.Fatalf("%+v", c)
	}
}

func TestSequenceAllocWithoutSession(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	r.want(a.do(createCommand("s", SeqCreate{})), OK)
	c := allocCommand("s", 5, 0)
	c.Namespace = "ns"
	x, y := r.want(r.apply(c), OK).Range, r.want(r.apply(c), OK).Range
	if x.Lo != 1 || y.Lo != 6 {
		t.Fatalf("%+v %+v", x, y) // a retry allocates a new range
	}
	c.Name = "none"
	r.want(r.apply(c), CodeSeqNotFound)
	c.Namespace = "?"
	r.want(r.apply(c), CodeBadName)
}

func TestSequenceAllocRejections(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	r.want(a.do(allocCommand("none", 1, 0)), CodeSeqNotFound)
	r.want(a.do(advanceCommand("none", 1)), CodeSeqNotFound)
	r.want(a.do(createCommand("s", SeqCreate{Max: 10, MaxRange: 8})), OK)
	r.want(a.do(allocCommand("s", 9, 0)), CodeCountTooLarge)
	r.want(a.do(allocCommand("s", 0, 0)), CodeBadRequest)
	r.want(a.do(allocCommand("s", -1, 0)), CodeBadRequest)
	r.want(a.do(allocCommand("s", 2, 3)), CodeBadRequest)
	r.want(a.do(allocCommand("s", 8, 0)), OK)
	r.want(a.do(allocCommand("s", 3, 0)), CodeSeqExhausted)
	r.want(a.do(allocCommand("s", 2, 0)), OK)
	r.want(a.do(allocCommand("s", 1, 0)), CodeSeqExhausted)
	if got, _ := r.m.Live().Sequence("ns", "s"); !got.IsExhausted || got.Remaining != 0 {
		t.Fatalf("%+v", got)
	}
}

func TestSequenceAdvanceIsMonotonic(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	r.want(a.do(createCommand("s", SeqCreate{Max: 100})), OK)
	if got := r.want(a.do(advanceCommand("s", 50)), OK).Seq; got.Next != 50 || got.Remaining != 51 {
		t.Fatalf("%+v", got)
	}
	r.want(a.do(advanceCommand("s", 50)), OK)
	r.want(a.do(advanceCommand("s", 49)), CodeSeqBackward)
	r.want(a.do(advanceCommand("s", 101)), CodeBadRequest)
	if got := r.want(a.do(allocCommand("s", 1, 0)), OK).Range; got.Lo != 50 {
		t.Fatalf("%+v", got)
	}
}

func TestDomainIsSetOnceAndNeededForRanges(t *testing.T) {
	t.Parallel()
	r := &rig{t: t, m: New(), lastEventSeq: map[uint64]uint64{}}
	r.elect()
	for _, d := range []uint16{0, 1 << 15, 1<<16 - 1} {
		r.want(r.apply(Command{Kind: KindInit, Body: &Init{Domain: d}}), CodeBadRequest)
	}
	a := r.open("a", time.Hour)
	r.want(a.do(createCommand("s", SeqCreate{})), OK)
	r.want(a.do(allocCommand("s", 1, 0)), CodeInternal)
	r.want(r.apply(Command{Kind: KindInit, Body: &Init{Domain: 1<<15 - 1}}), OK)
	r.want(r.apply(Command{Kind: KindInit, Body: &Init{Domain: 5}}), OK)
	if got := r.want(a.do(allocCommand("s", 1, 0)), OK).Range.Domain; got != 1<<15-1 || r.m.Live().Domain() != got {
		t.Fatalf("domain %d", got)
	}
}

func TestSequenceListings(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	for _, n := range []string{"b/2", "a", "b/1", "b/3", "c"} {
		r.want(a.do(createCommand(n, SeqCreate{Max: 4})), OK)
	}
	names := func(prefix, after string, limit int) (s string) {
		for _, q := range r.m.Live().Sequences("ns", prefix, after, limit) {
			s += q.Name + " "
		}
		return s
	}
	for _, c := range []struct {
		prefix, after string
		limit         int
		want          string
	}{
		{"", "", 0, "a b/1 b/2 b/3 c "}, {"b/", "", 0, "b/1 b/2 b/3 "}, {"b/", "b/1", 1, "b/2 "}, {"", "b/3", 5, "c "}, {"", "b/25", 5, "b/3 c "},
		{"b/", "c", 5, ""}, {"b/", "a", 5, "b/1 b/2 b/3 "}, {"x", "", 5, ""},
	} {
		if got := names(c.prefix, c.after, c.limit); got != c.want {
			t.Errorf("prefix %q after %q limit %d: %q, want %q", c.prefix, c.after, c.limit, got, c.want)
		}
	}
	if got := r.m.Live().LowestRemainingRatio(); got != 1 {
		t.Errorf("ratio %g", got)
	}
	r.want(a.do(allocCommand("a", 3, 0)), OK)
	if got := r.m.Live().LowestRemainingRatio(); got != 0.25 {
		t.Errorf("ratio %g", got)
	}
}

func TestSequenceQuota(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	r.m.space("ns").seqs = MaxSequencesPerNamespace
	r.want(r.quiet(a.fill(createCommand("s", SeqCreate{}))).Replies[0], CodeQuota)
}

// An allocation can create its sequence with default parameters if it does not exist.
func TestSequenceIsCreatedOnFirstUse(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	makes := func(name string, count int64, p Purpose) Command {
		return Command{Kind: KindSeqAlloc, Name: name, Body: &SeqAlloc{Count: count, Purpose: p, Make: true}}
	}
	r.want(a.do(allocCommand("s", 3, 0)), CodeSeqNotFound)
	r.want(a.do(makes("s", 0, ForNumbers)), CodeBadRequest)
	r.want(a.do(makes("s", 1_000_001, ForUUIDs)), CodeCountTooLarge)
	if _, there := r.m.Live().Sequence("ns", "s"); there {
		t.Fatal("a rejected request created a sequence")
	}
	if got := r.want(a.do(makes("s", 3, ForNumbers)), OK).Range; got.Lo != 1 || got.Count != 3 || got.SequenceID != 1 {
		t.Fatalf("%+v", got)
	}
	if got := r.want(r.apply(a.withSeq(a.seq, makes("s", 3, ForNumbers))), OK).Range; got.Lo != 1 {
		t.Fatalf("retry got %+v", got)
	}
	if got := r.want(a.do(makes("s", 1, ForUUIDs)), OK).Range; got.Lo != 4 || got.SequenceID != 1 {
		t.Fatalf("after creation: %+v", got)
	}
	if s, _ := r.m.Live().Sequence("ns", "s"); s.Max != math.MaxInt64 || s.Step != 1 || s.MaxRange != 1_000_000 {
		t.Fatalf("%+v", s)
	}
	r.want(a.do(createCommand("own", SeqCreate{Max: 5, Start: 5})), OK)
	if got := r.want(a.do(makes("own", 1, ForNumbers)), OK).Range; got.Lo != 5 {
		t.Fatalf("one with values of its own: %+v", got)
	}
	r.want(a.do(makes("own", 1, ForNumbers)), CodeSeqExhausted)
	r.want(a.do(makes("a\nb", 1, ForNumbers)), CodeBadName)
}

// Version 7 timestamps follow the clock, never decrease within a term, and are stable across
// retries.
func TestUUID7TimestampsAreMonotonic(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	a.ack = 1 // keeps all requests retryable
	draw := Command{Kind: KindSeqAlloc, Name: V7Name, Body: &SeqAlloc{Count: 1, Purpose: ForUUID7s}}
	at := func(ms int64) int64 {
		r.m.wall = ms*1e6 + 999_999
		return r.want(a.do(draw), OK).Range.Stamp
	}
	for i, want := range []int64{100, 100, 101} {
		if got := at([]int64{100, 50, 101}[i]); got != want {
			t.Errorf("allocation %d: got timestamp %d, want %d", i, got, want)
		}
	}
	first := a.seq
	r.elect()
	if got := at(60); got != 60 {
		t.Errorf("in a new term: %d", got)
	}
	r.m.wall = 500e6
	if again := r.want(r.apply(a.withSeq(first, draw)), OK).Range.Stamp; again != 101 {
		t.Errorf("retry got timestamp %d", again)
	}
	r.m = restore(t, save(t, r.m.View()))
	if again := r.want(r.apply(a.withSeq(first, draw)), OK).Range.Stamp; again != 101 {
		t.Errorf("retry after a restore got timestamp %d", again)
	}
	if got := at(10); got != 60 {
		t.Errorf("after a restore: %d", got)
	}
	r.want(a.do(createCommand("s", SeqCreate{})), OK)
	if got := r.want(a.do(allocCommand("s", 1, 0)), OK).Range.Stamp; got != 0 {
		t.Errorf("a bare number is stamped %d", got)
	}
}

func TestMinCountShortensRangeToMaxRange(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	r.want(a.do(createCommand("s", SeqCreate{MaxRange: 8})), OK)
	r.want(a.do(allocCommand("s", 1000, 8)), CodeCountTooLarge) // as in released versions
	r.want(r.apply(Command{Kind: KindFinishUpgrade}), OK)
	if got := r.want(a.do(allocCommand("s", 1000, 8)), OK).Range; got.Count != 8 {
		t.Errorf("the allocation returned %d numbers, want 8", got.Count)
	}
	r.want(a.do(allocCommand("s", 1000, 9)), CodeCountTooLarge)
	r.want(a.do(allocCommand("s", 1000, 0)), CodeCountTooLarge)
}
