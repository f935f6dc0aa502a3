package machine

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Limits per input of FuzzDifferential. Long executions find little more than short ones, and the
// fuzzer benefits from more executions.
const (
	differentialEntries   = 80
	differentialSnapshots = 5
)

// replicas holds machines that apply the same entries, and the state needed to check invariants
// across entries.
type replicas struct {
	t            *testing.T
	w            *workload
	ms           []*Machine
	fence        uint64            // highest fencing token issued
	lastEventSeq map[uint64]uint64 // the last event of each session
	// floors holds the end of each worker's last window, by pool and worker. stamps is the end of
	// the reserved timestamps.
	floors map[string]int64
	stamps int64
}

// apply applies an entry to all machines and compares the results.
func (x *replicas) apply(e Entry) Result {
	x.t.Helper()
	first := x.ms[0].Apply(e)
	if first.Err != nil {
		x.t.Fatal(first.Err)
	}
	for _, m := range x.ms[1:] {
		if res := m.Apply(e); !reflect.DeepEqual(first, res) {
			x.t.Fatalf("entry %d: %s", e.Index, cmp.Diff(first, res))
		}
	}
	if err := x.ms[0].check(); err != nil {
		x.t.Fatalf("entry %d: %v", e.Index, err)
	}
	x.progress(&first)
	return first
}

// progress checks that fencing tokens are unique and advance with the grants, that events have no
// gaps, and that expired state is removed.
func (x *replicas) progress(r *Result) {
	x.t.Helper()
	fence := x.ms[0].Live().Fence()
	for _, reply := range r.Replies {
		if l := reply.Lock; l != nil && l.Fence > fence {
			x.t.Fatalf("fence %d was issued, but the counter is %d", l.Fence, fence)
		}
		if n := reply.Number; n != nil && n.Fence > fence {
			x.t.Fatalf("number %d was reserved under fence %d, the highest is %d", n.Number, n.Fence, fence)
		}
	}
	x.rectangles()
	granted := uint64(0)
	for _, e := range r.Events {
		if e.Seq != x.lastEventSeq[e.Session]+1 {
			x.t.Fatalf("event %d of session %d follows event %d", e.Seq, e.Session, x.lastEventSeq[e.Session])
		}
		x.lastEventSeq[e.Session] = e.Seq
		if e.Kind == EventGranted {
			granted++
		}
	}
	// Each grant uses one fencing token, whether reported by a reply or an event. A resume uses one
	// per hold, and an acquire-all one per lock.
	holds := uint64(0)
	x.ms[0].tickets.Scan(func(t *ticket) bool {
		holds++
		if t.lockSet != nil && len(t.lockSet.fences) > 1 {
			holds += uint64(len(t.lockSet.fences) - 1)
		}
		return true
	})
	most := granted + uint64(len(r.Replies)) + holds
	for _, reply := range r.Replies {
		if reply.Session != nil { // an entry can have several resumes
			most += holds
		}
	}
	if fence < x.fence || fence-x.fence > most {
		x.t.Fatalf("the highest fence went from %d to %d with %d grants and %d replies", x.fence, fence, granted, len(r.Replies))
	}
	x.fence = fence
}

// rectangles checks that the last entry's worker windows do not overlap earlier ones, and that
// timestamps increase.
func (x *replicas) rectangles() {
	x.t.Helper()
	m := x.ms[0]
	m.rectangles.All(func(o *Origin) bool {
		if o.Index != m.index {
			return true
		}
		at := fmt.Sprint(o.Namespace, o.Name, o.Worker)
		if o.TsLo < x.floors[at] {
			x.t.Fatalf("worker %d of %s was leased from %d, but its previous window ends at %d", o.Worker, o.Name, o.TsLo, x.floors[at])
		}
		x.floors[at] = o.TsHi
		return true
	})
	hi, _ := m.Live().Stamps()
	if hi < x.stamps {
		x.t.Fatalf("timestamps were reserved up to %d, now up to %d", x.stamps, hi)
	}
	x.stamps = hi
}

// next applies the workload's next entry. It then retries the entry's last command, which must get
// the same reply, and sends a different command with the same seq, which must be rejected.
func (x *replicas) next() {
	x.t.Helper()
	e := x.w.entry()
	res := x.apply(e)
	if !e.Command {
		return
	}
	cs, err := DecodeCommands(e.Data)
	if err != nil {
		x.t.Fatal(err)
	}
	c, reply := cs[len(cs)-1], res.Replies[len(cs)-1]
	if c.Kind == KindLockTake && len(c.Body.(*Take).Nonce) > 0 && reply.Code == OK {
		x.retryTake(c, &reply)
		return
	}
	if c.Session == 0 || c.Seq == 0 || c.Kind == KindSessionClose || reply.Code != OK || x.w.pick(2) == 0 {
		return
	}
	other := allocCommand("nobody", 77, 0)
	other.Namespace, other.Session, other.Secret, other.Generation, other.Seq, other.Ack = c.Namespace, c.Session, c.Secret, c.Generation, c.Seq, c.Seq
	data, err := EncodeCommandsAs(x.w.version, []Command{c, other})
	if err != nil {
		x.t.Fatal(err)
	}
	x.w.index++
	again := x.apply(Entry{Index: x.w.index, Term: x.w.term, Time: x.w.now, Wall: x.w.wall(), Command: true, Data: data})
	switch got := again.Replies[0]; {
	case c.Kind == KindLockAcquire, c.Kind == KindLockAcquireAll, c.Kind == KindBarrierWait, c.Kind == KindLatchWait:
		// The reply reflects the ticket's current state.
		if was, is := reply.Lock, got.Lock; got.Code != OK || was.State == StateGranted && (is.State != was.State || is.Fence != was.Fence) {
			x.t.Fatalf("%+v got %s %+v, but its retry got %s %+v", c, reply.Code, was, got.Code, is)
		}
	case !reflect.DeepEqual(got, reply):
		x.t.Fatalf("%+v and its retry got different replies: %s", c, cmp.Diff(reply, got))
	}
	if got := again.Replies[1]; got.Code != CodeRequestReused {
		x.t.Fatalf("a different command with the seq of %+v got %s", c, got.Code)
	}
}

// retryTake resends a take with a different secret, as another node would, and checks that it gets
// the original result.
func (x *replicas) retryTake(c Command, first *Reply) {
	x.t.Helper()
	if c.Body.(*Take).AfterIndex >= first.Index {
		return // the workload's first entry names its own index, which no sender can have seen
	}
	sealed := c.Body.(*Take).Sealed
	if first.Take.Repeated {
		sealed = first.Take.Sealed
	}
	c.Secret, c.Body.(*Take).Sealed = secretOf("another node"), []byte("another node")
	data, err := EncodeCommandsAs(x.w.version, []Command{c})
	if err != nil {
		x.t.Fatal(err)
	}
	x.w.index++
	again := x.apply(Entry{Index: x.w.index, Term: x.w.term, Time: x.w.now, Wall: x.w.wall(), Command: true, Data: data}).Replies[0]
	if first.Session.ID == 0 { // superseded, which is final
		if again.Code != OK || again.Session.ID != 0 || again.Lock.State != StateCancelled {
			x.t.Fatalf("%+v was superseded, and its retry got %s %+v", c.Body.(*Take), again.Code, again.Lock)
		}
		return
	}
	if again.Code != OK || !again.Take.Repeated || !bytes.Equal(again.Take.Sealed, sealed) || again.Session.ID != first.Session.ID ||
		first.Lock.State == StateGranted && again.Lock.Fence != first.Lock.Fence {
		x.t.Fatalf("%+v got %+v %+v, but its retry got %s %+v %+v", c.Body.(*Take), first.Lock, first.Take, again.Code, again.Lock, again.Take)
	}
}

// FuzzDifferential applies the same entries to three machines. The first is never restored, the
// second is repeatedly restored from the first one's snapshot, and the third from its own. All
// replies and states must match. The workload ends when the fuzzer's input is exhausted.
func FuzzDifferential(f *testing.F) {
	f.Add([]byte("a few bytes to begin with, each of them picks something"), []byte{10})
	f.Add([]byte("snapshots of snapshots, one behind the other, of no entry and of many"), []byte{3, 0, 1, 31, 2, 2, 7})
	for seed := range uint64(12) {
		pick := randomPick(seed)
		picks := make([]byte, 100+60*seed)
		for i := range picks {
			picks[i] = byte(pick(256))
		}
		f.Add(picks, []byte{byte(pick(32)), byte(pick(32)), byte(pick(32))})
	}
	f.Fuzz(func(t *testing.T, picks, lengths []byte) {
		m := New()
		other, own := m, New()
		left := len(picks)
		next := bytesPick(picks)
		x := &replicas{t: t, lastEventSeq: map[uint64]uint64{}, floors: map[string]int64{}, w: newWorkload(m, func(n int) int { left--; return next(n) })}
		entries := 0
		for round := 0; ; round++ {
			x.ms = []*Machine{m, own}
			if other != m {
				x.ms = append(x.ms, other)
			}
			n := differentialEntries // the last round applies the remaining entries
			if round < min(len(lengths), differentialSnapshots) {
				n = int(lengths[round] % 32)
			}
			for ; n > 0 && left > 0 && entries < differentialEntries; n-- {
				x.next()
				entries++
			}
			if h := m.Live().Hash(); h != other.Live().Hash() || h != own.Live().Hash() {
				t.Fatal("hashes differ")
			}
			if left <= 0 || entries == differentialEntries {
				return
			}
			other, own = restore(t, save(t, m.View())), restore(t, save(t, own.View()))
		}
	})
}
