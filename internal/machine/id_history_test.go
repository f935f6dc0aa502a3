package machine

import (
	"bytes"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine/ring"
)

func allocFor(p Purpose, name string, count int64) Command {
	return Command{Kind: KindSeqAlloc, Name: name, Body: &SeqAlloc{Count: count, Purpose: p}}
}

func TestIDHistoryRecordsOrigins(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", time.Hour), r.open("b", time.Hour)
	other := r.openIn("other", "o")
	r.want(a.do(createCommand("s", SeqCreate{Step: 10, HasMin: true, Min: -50})), OK)
	r.want(a.do(createCommand("down", SeqCreate{Step: math.MinInt64, HasMin: true, Min: math.MinInt64, Start: -1})), OK)
	r.want(a.do(createCommand("d", SeqCreate{Dense: true})), OK)
	r.want(other.do(createCommand("s", SeqCreate{})), OK)

	r.now += time.Minute
	r.want(a.do(allocFor(ForNumbers, "s", 6)), OK) // −50 to 0
	first := r.index
	r.want(b.do(allocFor(ForUUIDs, "s", 3)), OK) // 10 to 30
	r.want(a.do(allocFor(ForUUID7s, V7Name, 5)), OK)
	r.want(other.do(allocFor(ForUUID7s, V7Name, 5)), OK)
	r.want(other.do(allocFor(ForNumbers, "s", 2)), OK)
	r.want(a.do(allocFor(ForNumbers, "down", 1)), OK) // −1
	without := allocFor(ForNumbers, "s", 1)           // 40
	without.Namespace = "ns"
	r.want(r.apply(without), OK)
	r.want(a.do(reserveCommand("d")), OK)
	r.want(a.do(confirmCommand("d", NumberReply{Number: 1, Fence: r.fence}, true)), OK)
	r.want(b.do(reserveCommand("d")), OK)

	v := r.m.View()
	o, ok := v.Whose("ns", "s", 0, 0, -20)
	want := Origin{Namespace: "ns", Name: "s", Index: first, Session: a.id, Owner: "a", At: int64(r.now), Lo: -50, Count: 6, Step: 10, SequenceID: 1, Generation: 1}
	if !ok || o != want {
		t.Errorf("%+v, want %+v", o, want)
	}
	owner := func(o Origin, ok bool) string {
		if !ok {
			return "nobody"
		}
		return o.Owner
	}
	for what, got := range map[string][2]string{
		"between two numbers":          {owner(v.Whose("ns", "s", 0, 0, -19)), "nobody"},
		"before the first":             {owner(v.Whose("ns", "s", 0, 0, -60)), "nobody"},
		"beyond the last":              {owner(v.Whose("ns", "s", 0, 0, 50)), "nobody"},
		"a number of a UUID":           {owner(v.Whose("ns", "s", 1, 1, 30)), "b"},
		"of another generation":        {owner(v.Whose("ns", "s", 1, 2, 30)), "nobody"},
		"of another sequence":          {owner(v.Whose("ns", "s", 2, 0, 30)), "nobody"},
		"of no sequence":               {owner(v.Whose("ns", "none", 0, 0, 30)), "nobody"},
		"with another's name":          {owner(v.Whose("ns", "down", 1, 0, 30)), "nobody"},
		"a UUID":                       {owner(v.WhoseUUID("ns", 1, 10)), "b"},
		"a bare number as a UUID":      {owner(v.WhoseUUID("ns", 1, 0)), "nobody"},
		"a UUID, in another namespace": {owner(v.WhoseUUID("other", 1, 10)), "nobody"},
		"of version 7":                 {owner(v.WhoseUUID7("ns", 5)), "a"},
		"of another's version 7":       {owner(v.WhoseUUID7("ns", 6)), "nobody"},
		"the other's":                  {owner(v.WhoseUUID7("other", 6)), "o"},
		"the same number elsewhere":    {owner(v.Whose("other", "s", 0, 0, 2)), "o"},
		"downward":                     {owner(v.Whose("ns", "down", 0, 0, -1)), "a"},
		"downward, and out of int64":   {owner(v.Whose("ns", "down", 0, 0, math.MaxInt64)), "nobody"},
		"without a session":            {owner(v.Whose("ns", "s", 0, 0, 40)), ""},
		"given twice":                  {owner(v.Whose("ns", "d", 0, 0, 1)), "b"},
	} {
		if got[0] != got[1] {
			t.Errorf("%s: %q, want %q", what, got[0], got[1])
		}
	}
	// A deleted sequence can still be found by its ID.
	r.want(a.do(Command{Kind: KindSeqDelete, Name: "s"}), OK)
	if o, ok := r.m.Live().Whose("ns", "s", 1, 0, 0); !ok || o.Owner != "a" {
		t.Errorf("%+v", o)
	}
	if _, ok := r.m.Live().Whose("ns", "s", 0, 0, 0); ok {
		t.Error("a sequence that is not there")
	}
}

func TestIDHistoryEvictsOldest(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	r.want(a.do(createCommand("s", SeqCreate{})), OK)
	apply := func(n int) {
		cs := make([]Command, n)
		for i := range cs {
			cs[i] = a.fill(allocCommand("s", 1, 0))
		}
		r.quiet(cs...)
	}
	for range historyRanges / 256 {
		apply(256)
	}
	before := r.m.View()
	if _, ok := before.Whose("ns", "s", 0, 0, 1); !ok {
		t.Error("the first range is forgotten too early")
	}
	apply(300)
	v := r.m.View()
	for number, want := range map[int64]bool{1: false, 300: false, 301: true, historyRanges + 300: true} {
		if _, ok := v.Whose("ns", "s", 0, 0, number); ok != want {
			t.Errorf("number %d: found = %t", number, ok)
		}
	}
	if _, ok := before.Whose("ns", "s", 0, 0, 1); !ok {
		t.Error("a view forgets")
	}
	if r.m.ranges.Len() != historyRanges {
		t.Errorf("%d ranges", r.m.ranges.Len())
	}
	// A restored machine evicts the same ranges.
	data := save(t, v)
	second := restore(t, data)
	if again := save(t, second.View()); !bytes.Equal(again, data) {
		t.Fatal("another snapshot")
	}
	m := r.m
	apply(3)
	first := m.Live().Hash()
	r.m, r.index, a.seq = second, r.index-1, a.seq-3
	apply(3)
	if second.Live().Hash() != first {
		t.Error("another state")
	}
	if err := second.check(); err != nil {
		t.Fatal(err)
	}
	// A history with one range too many is invalid.
	longer := ring.New[Origin](historyRanges + 1)
	m.ranges.All(func(o *Origin) bool { longer.Add(*o); return true })
	m.ranges = longer
	m.ranges.Add(Origin{Namespace: "ns", Name: "s", Index: m.index, Lo: 1, Count: 1, Step: 1, SequenceID: 1, Generation: 1})
	if _, err := Restore(bytes.NewReader(save(t, m.Live()))); !errors.Is(err, ErrSnapshot) {
		t.Error(err)
	}
}

// Version 2 members have no history, and all members must have the same state.
func TestIDHistoryRequiresVersion3(t *testing.T) {
	t.Parallel()
	for version, want := range map[uint32]int{1: 0, 2: 0, 3: 1} {
		r := &rig{t: t, m: New(), now: time.Second, lastEventSeq: map[uint64]uint64{}}
		r.elect()
		apply := func(c Command) Reply {
			data, err := EncodeCommandsAs(version, []Command{c})
			if err != nil {
				t.Fatal(err)
			}
			r.index++
			return r.m.Apply(Entry{Index: r.index, Term: 1, Time: int64(r.now), Command: true, Data: data}).Replies[0]
		}
		apply(Command{Kind: KindInit, Body: &Init{Domain: 3}})
		a := &peer{r: r, owner: "a", id: apply(openCommand("a", time.Hour, "")).Session.ID}
		r.want(apply(a.fill(createCommand("s", SeqCreate{}))), OK)
		r.want(apply(a.fill(allocCommand("s", 5, 0))), OK)
		if n := r.m.ranges.Len(); n != want {
			t.Errorf("%d ranges after entries of version %d", n, version)
		}
		if err := r.m.check(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestIDHistoryOutlastsFloodOfOtherNamespace(t *testing.T) {
	t.Parallel()
	finished, _ := newFinishedRig(t)
	for r, want := range map[*rig]bool{finished: true, newRig(t): false} {
		quiet, flood := r.openIn("quiet", "q"), r.openIn("flood", "f")
		r.want(quiet.do(createCommand("s", SeqCreate{})), OK)
		r.want(flood.do(createCommand("s", SeqCreate{})), OK)
		r.want(quiet.do(allocCommand("s", 1, 0)), OK)
		fill := func() {
			for range historyRanges / 200 {
				cs := make([]Command, 256)
				for i := range cs {
					cs[i] = flood.fill(allocCommand("s", 1, 0))
				}
				r.quiet(cs...)
			}
		}
		fill()
		first, index, seq := r.m, r.index, flood.seq
		second := restore(t, save(t, first.Live()))
		fill()
		r.m, r.index, flood.seq = second, index, seq
		fill()
		r.verify()
		if first.Live().Hash() != second.Live().Hash() {
			t.Error("a restored machine evicted other ranges, want the same state")
		}
		if _, found := r.m.Live().Whose("quiet", "s", 0, 0, 1); found != want {
			t.Errorf("Whose found the range = %t after a flood, want %t", found, want)
		}
		if n := r.m.ranges.Len(); n < historyRanges*7/8 {
			t.Errorf("the history has %d ranges, want at least %d", n, historyRanges*7/8)
		}
	}
}
