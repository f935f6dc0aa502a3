package machine

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv/allocs"
	"github.com/coordd/coordd/pkg/idgen"
)

func save(t tb, v *View) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := v.Save(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// restore also checks that Summarize agrees with Restore, for every state that the tests reach.
func restore(t tb, data []byte) *Machine {
	t.Helper()
	m, err := Restore(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Summarize(bytes.NewReader(data)); err != nil || got != m.Live().Summary() {
		t.Fatalf("Summarize returned %+v, %v, want %+v", got, err, m.Live().Summary())
	}
	return m
}

// run applies n random entries to all machines and compares the results.
func run(t testing.TB, w *workload, n int, ms ...*Machine) {
	t.Helper()
	for range n {
		e := w.entry()
		var first Result
		for i, m := range ms {
			res := m.Apply(e)
			if res.Err != nil {
				t.Fatal(res.Err)
			}
			if i == 0 {
				first = res
			} else if !reflect.DeepEqual(first, res) {
				t.Fatalf("entry %d: %s", e.Index, cmp.Diff(first, res))
			}
		}
		if err := ms[0].check(); err != nil {
			t.Fatalf("entry %d: %v", e.Index, err)
		}
	}
}

// Two machines apply the same entries, and one is restored from a snapshot halfway through. For
// every third seed, both are renewed as a new cluster.
func TestSnapshotRestorePreservesBehaviour(t *testing.T) {
	t.Parallel()
	for seed := range uint64(60) {
		m := New()
		w := newWorkload(m, randomPick(seed))
		run(t, w, 200, m)
		data := save(t, m.Live())
		second := restore(t, data)
		if m.Live().Hash() != second.Live().Hash() {
			t.Fatalf("seed %d: hashes differ after the restore", seed)
		}
		if again := save(t, second.View()); !bytes.Equal(again, data) {
			t.Fatalf("seed %d: a snapshot of the restored machine differs", seed)
		}
		if seed%3 == 2 {
			for _, one := range []*Machine{m, second} {
				if err := one.Renew(Renewal{Domain: 1000, Second: 1}); err != nil {
					t.Fatal(err)
				}
				if err := one.check(); err != nil {
					t.Fatal(err)
				}
			}
		}
		due1, ok1 := m.NextDue()
		due2, ok2 := second.NextDue()
		if due1 != due2 || ok1 != ok2 {
			t.Fatalf("seed %d: due at %d and at %d", seed, due1, due2)
		}
		run(t, w, 200, m, second)
		if m.Live().Hash() != second.Live().Hash() {
			t.Fatalf("seed %d: hashes differ at the end", seed)
		}
		if c := m.Live().Counts(); c != second.Live().Counts() {
			t.Fatalf("seed %d: %+v, %+v", seed, c, second.Live().Counts())
		}
	}
}

// Checks the coverage of the random workload, so that a change that loses coverage is noticed.
func TestWorkloadCoversAllFeatures(t *testing.T) {
	t.Parallel()
	codes, kinds, states := map[Code]int{}, map[EventKind]int{}, map[LockState]int{}
	numbers, takes := map[string]int{}, map[string]int{}
	var c Counts
	for seed := range uint64(240) {
		m := New()
		w := newWorkload(m, randomPick(seed))
		for range 300 {
			res := m.Apply(w.entry())
			for _, r := range res.Replies {
				codes[r.Code]++
				if r.Lock != nil {
					states[r.Lock.State]++
				}
				switch n := r.Take; {
				case n == nil:
				case n.Ended:
					takes["ended"]++
				case n.Repeated:
					takes["repeated"]++
				default:
					takes["made"]++
				}
				switch n := r.Number; {
				case n == nil:
				case n.GivenBack:
					numbers["given back"]++
				default:
					numbers["reserved or confirmed"]++
				}
				if g := r.Range; g != nil && g.SequenceID == 0 {
					numbers["of version 7"]++
				}
			}
			for _, e := range res.Events {
				kinds[e.Kind]++
			}
		}
		numbers["of workers"] += m.rectangles.Len()
		if hi, _ := m.Live().Stamps(); hi > 0 {
			numbers["reserved as timestamps"]++
		}
		m.takes.Scan(func(x *takeRecord) bool {
			if !m.Live().HasSession(x.session) {
				takes["remembered beyond their session"]++
			}
			return true
		})
		if _, returned := m.seqs.OpenNumbers(); returned > 0 {
			numbers["returned"]++
		}
		n := m.Live().Counts()
		numbers["reserved at the end"] += int(n.Reserved)
		numbers["in the journal"] += m.ranges.Len()
		c.Expirations += n.Expirations
		c.Timeouts += n.Timeouts
		c.Forced += n.Forced
	}
	for code := OK; code <= CodeTimeOverflow; code++ {
		switch code {
		case CodeBadName, CodeQuota, CodeCountTooLarge, CodeWindowFull, CodeTooLarge:
			// Not reachable by the random workload.
		default:
			if codes[code] == 0 {
				t.Errorf("no reply was %s", code)
			}
		}
	}
	for _, k := range []EventKind{EventGranted, EventLost, EventTimedOut, EventHandOverRequested, EventSessionExpired} {
		if kinds[k] == 0 {
			t.Errorf("no event of kind %d", k)
		}
	}
	for s := StateGranted; s <= StateHandOverRequested; s++ {
		if states[s] == 0 {
			t.Errorf("no lock reply in state %d", s)
		}
	}
	for _, what := range []string{"given back", "reserved or confirmed", "of version 7", "returned", "reserved at the end", "in the journal", "of workers", "reserved as timestamps"} {
		if numbers[what] == 0 {
			t.Errorf("no numbers were %s", what)
		}
	}
	if takes["made"] == 0 || takes["repeated"] == 0 || takes["ended"] == 0 || takes["remembered beyond their session"] == 0 {
		t.Errorf("takes: %v", takes)
	}
	if c.Expirations == 0 || c.Timeouts == 0 || c.Forced == 0 {
		t.Errorf("%+v", c)
	}
	t.Logf("codes %v, events %v, states %v, numbers %v, takes %v", codes, kinds, states, numbers, takes)
}

func TestSnapshotReadStopsAtEnd(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.open("a", 1e9).lock("x")
	src := bytes.NewReader(append(save(t, r.m.Live()), "what follows"...))
	if _, err := Restore(src); err != nil {
		t.Fatal(err)
	}
	if rest, _ := io.ReadAll(src); string(rest) != "what follows" {
		t.Fatalf("%q is left", rest)
	}
}

func TestSnapshotDetectsEveryBitFlip(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", 1e9), r.open("b", 1e9)
	a.lock("x")
	b.queue("x", noLimit)
	data := save(t, r.m.Live())
	for i := range data {
		for bit := range 8 {
			bad := bytes.Clone(data)
			bad[i] ^= 1 << bit
			if _, err := Restore(bytes.NewReader(bad)); !errors.Is(err, ErrSnapshot) {
				t.Fatalf("byte %d bit %d: %v", i, bit, err)
			}
		}
		if _, err := Restore(bytes.NewReader(data[:i])); !errors.Is(err, ErrSnapshot) {
			t.Fatalf("cut at %d: %v", i, err)
		}
	}
}

func TestSnapshotDetectsMissingRepeatedAndMovedBlocks(t *testing.T) {
	t.Parallel()
	m := big(t, 4000).m
	data := save(t, m.Live())
	head := len(snapshotMagic) + 2
	var blocks [][]byte
	for at := head; at < len(data); {
		n := blockHeader + int(uint32(data[at])<<24|uint32(data[at+1])<<16|uint32(data[at+2])<<8|uint32(data[at+3]))
		blocks = append(blocks, data[at:at+n])
		at += n
	}
	if len(blocks) < 5 {
		t.Fatalf("%d blocks", len(blocks))
	}
	join := func(bs ...[]byte) []byte { return append(bytes.Clone(data[:head]), bytes.Join(bs, nil)...) }
	last := len(blocks) - 1
	for name, bad := range map[string][]byte{
		"missing":  join(append([][]byte{blocks[0]}, blocks[2:]...)...),
		"repeated": join(append([][]byte{blocks[0], blocks[1], blocks[1]}, blocks[2:]...)...),
		"moved":    join(append([][]byte{blocks[0], blocks[2], blocks[1]}, blocks[3:]...)...),
		"no end":   join(blocks[:last]...),
		"end only": join(blocks[last]),
	} {
		if _, err := Restore(bytes.NewReader(bad)); !errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if got := restore(t, join(blocks...)); got.Live().Hash() != m.Live().Hash() {
		t.Error("the whole one is not what it was")
	}
}

func TestSnapshotOfUnknownVersionIsRejected(t *testing.T) {
	t.Parallel()
	data := save(t, New().Live())
	data[len(snapshotMagic)+1] = SnapshotVersion + 1
	if _, err := Restore(bytes.NewReader(data)); !errors.Is(err, ErrSnapshot) {
		t.Fatal(err)
	}
}

func TestSnapshotReportsIOErrors(t *testing.T) {
	t.Parallel()
	m := big(t, 3000).m
	data := save(t, m.Live())
	broken := errors.New("broken")
	if _, err := Restore(io.MultiReader(bytes.NewReader(data[:1000]), iotest.ErrReader(broken))); !errors.Is(err, broken) || errors.Is(err, ErrSnapshot) {
		t.Error(err)
	}
	if _, err := Restore(iotest.OneByteReader(bytes.NewReader(data))); err != nil {
		t.Error(err)
	}
	for _, n := range []int{0, 5, 20, 70_000, len(data) - 1} {
		if err := m.Live().Save(&shortWriter{n, broken}); !errors.Is(err, broken) {
			t.Errorf("after %d bytes: %v", n, err)
		}
	}
}

type shortWriter struct {
	left int
	err  error
}

func (w *shortWriter) Write(p []byte) (int, error) {
	if len(p) > w.left {
		return w.left, w.err
	}
	w.left -= len(p)
	return len(p), nil
}

// These snapshots have valid checksums but inconsistent contents.
func TestSnapshotInconsistencyIsRejected(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(m *Machine){
		"a hold without a ticket":    func(m *Machine) { m.tickets.Delete(&ticket{session: 1, seq: 1}) },
		"a ticket without a hold":    func(m *Machine) { m.locks.Release("ns\x00x", 1, 0, nil) },
		"a ticket without a session": func(m *Machine) { m.sessions.Delete(2) },
		"a session from the future":  func(m *Machine) { m.lastSession = 1 },
		"a fence from the future":    func(m *Machine) { m.locks.SetCounters(0, 9) },
		"a place from the future":    func(m *Machine) { m.locks.SetCounters(9, 0) },
		"a session that has ended":   func(m *Machine) { m.now, m.endedUpTo = 1<<60, 1<<60 },
		"a sequence ID never given":  func(m *Machine) { m.seqs.SetLastID(0) },
		"a reply below the floor":    func(m *Machine) { s, _ := m.sessions.Get(1); s.floor = 100 },
		"time before its own past":   func(m *Machine) { m.endedUpTo = m.now + 1 },
		"a ticket above highest":     func(m *Machine) { s, _ := m.sessions.Get(2); s.highest = 0 },
		"a ttl out of bounds":        func(m *Machine) { s, _ := m.sessions.Get(2); s.ttl = 5 },
		"one nonce for two sessions": func(m *Machine) {
			a, _ := m.sessions.Get(1)
			b, _ := m.sessions.Get(2)
			a.nonce, b.nonce = digest{1}, digest{1}
		},
		"events seen before they are":             func(m *Machine) { s, _ := m.sessions.Get(2); s.eventsSeen = 7 },
		"an impossible reply":                     func(m *Machine) { s, _ := m.sessions.Get(1); s.replies.list[0].reply.Code = 200 },
		"a number reserved by an unknown session": func(m *Machine) { m.seqs.GiveBackAll(2); _, _, _ = m.seqs.Reserve("ns\x00d", 9, 2) },
		"a number under no fence":                 func(m *Machine) { m.seqs.GiveBackAll(2); _, _, _ = m.seqs.Reserve("ns\x00d", 2, 0) },
		"a number's fence to come":                func(m *Machine) { m.seqs.GiveBackAll(2); _, _, _ = m.seqs.Reserve("ns\x00d", 2, 99) },
		"a number of another's space": func(m *Machine) {
			p := idgen.Params{Min: 1, Max: 9, Start: 1, Step: 1, MaxRange: 1, Dense: true}
			_, _ = m.seqs.Create("other\x00d", p)
			_, _, _ = m.seqs.Reserve("other\x00d", 2, 2)
		},
		"numbers before version 3": func(m *Machine) { m.version = 2 },
		"a range of the future": func(m *Machine) {
			m.ranges.Add(Origin{Namespace: "ns", Name: "d", Index: 99, Lo: 1, Count: 1, Step: 1, SequenceID: 1})
		},
		"ranges out of order": func(m *Machine) {
			m.ranges.Add(Origin{Namespace: "ns", Name: "d", Index: 1, Lo: 1, Count: 1, Step: 1, SequenceID: 1})
		},
		"an empty range": func(m *Machine) {
			m.ranges.Add(Origin{Namespace: "ns", Name: "d", Index: m.index, Lo: 1, Step: 1, SequenceID: 1})
		},
		"a range without a namespace": func(m *Machine) {
			m.ranges.Add(Origin{Name: "d", Index: m.index, Lo: 1, Count: 1, Step: 1, SequenceID: 1})
		},
		"a range of no sequence": func(m *Machine) {
			m.ranges.Add(Origin{Namespace: "ns", Name: "d", Index: m.index, Lo: 1, Count: 1, Step: 1})
		},
		"version 7 beyond its end":   func(m *Machine) { m.seqs.SetV7(1<<58, false) },
		"version 7 before its first": func(m *Machine) { m.seqs.SetV7(0, false) },
	} {
		r := newRig(t)
		a, b := r.open("a", 1e9), r.open("b", 1e9)
		a.lock("x")
		b.queue("x", noLimit)
		r.want(a.do(createCommand("s", SeqCreate{})), OK)
		r.want(a.do(createCommand("d", SeqCreate{Dense: true})), OK)
		b.reserve("d")
		restore(t, save(t, r.m.Live()))
		spoil(r.m)
		if _, err := Restore(bytes.NewReader(save(t, r.m.Live()))); !errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// seal wraps fuzzer-generated records in a snapshot with valid checksums. From version 7 on, a
// snapshot must have the records that its version added.
func seal(records []byte) []byte {
	for version := uint16(SnapshotVersion); version >= 7; version-- {
		sealed := sealAs(version, records)
		if _, err := Restore(bytes.NewReader(sealed)); err == nil {
			return sealed
		}
	}
	return sealAs(6, records)
}

func sealAs(version uint16, records []byte) []byte {
	var b bytes.Buffer
	w := newBlockWriter(&b, version)
	w.record(records)
	if err := w.end(); err != nil {
		panic(err)
	}
	return b.Bytes()
}

func FuzzRestore(f *testing.F) {
	// Keep seeds small: the fuzzer minimizes its findings byte by byte.
	for seed := range uint64(20) {
		m := New()
		w := newWorkload(m, randomPick(seed))
		for range 8 + seed {
			m.Apply(w.entry())
		}
		var recs []byte
		m.records(func(rec []byte) bool {
			recs = append(recs, rec...)
			return true
		})
		f.Add(recs, true)
		f.Add(save(f, m.Live()), false)
	}
	for _, m := range []*Machine{New(), big(f, 3).m} {
		data := save(f, m.Live())
		f.Add(data, false)
		f.Add(data[:len(data)-1], false)
		f.Add(append(data, 0), false)
	}
	head := save(f, New().Live())[:len(snapshotMagic)+2]
	// A maximum-size block with no payload.
	f.Add(append(bytes.Clone(head), 0, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0), false)
	f.Add(append(bytes.Clone(head), 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0), false) // a 4 GiB block
	f.Fuzz(func(t *testing.T, data []byte, sealed bool) {
		if sealed {
			data = seal(data)
		}
		// A block is allocated before its bytes are read. A record of about ten bytes can create a
		// session, or a lock in three indexes.
		allocs.Within(t, len(data), blockLimit+1<<20, 400, func() {
			if _, err := Restore(bytes.NewReader(data)); err != nil && (!errors.Is(err, ErrSnapshot) || len(err.Error()) < len(ErrSnapshot.Error())+4) {
				t.Fatalf("error message is too short: %q", err)
			}
		})
		m, err := Restore(bytes.NewReader(data))
		if err != nil {
			return
		}
		// Any accepted snapshot yields a fully functional machine.
		second := restore(t, save(t, m.Live()))
		if m.Live().Hash() != second.Live().Hash() {
			t.Fatal("a restored machine saves something else")
		}
		if m.index == 1<<64-1 || m.term == 1<<64-1 {
			return
		}
		w := newWorkload(m, randomPick(1))
		w.index, w.term, w.now = m.index, m.term, m.now
		run(t, w, 30, m, second)
	})
}
