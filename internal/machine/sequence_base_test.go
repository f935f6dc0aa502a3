package machine

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/pkg/idgen"
)

func baseCommand(base uint32) Command {
	return Command{Kind: KindSetSequenceBase, Body: &SetSequenceBase{Base: base}}
}

func (p *peer) createSequence(name string, in SeqCreate) (id uint64) {
	p.r.t.Helper()
	return p.r.want(p.do(createCommand(name, in)), OK).Seq.SequenceID
}

func TestSequenceBaseIsSetOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.want(r.apply(baseCommand(SequenceBases)), CodeBadRequest)
	r.want(r.apply(baseCommand(500)), OK)
	r.want(r.apply(baseCommand(900)), OK)
	r.m = restore(t, save(t, r.m.View()))
	if got := r.open("p", time.Minute).createSequence("s", SeqCreate{}); got != 501 {
		t.Errorf("the first sequence after the base 500 has ID %d, want 501", got)
	}
}

func TestSequenceBaseKeepsIDsOfRunningCluster(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.open("p", time.Minute)
	p.createSequence("deleted", SeqCreate{})
	r.want(p.do(Command{Kind: KindSeqDelete, Name: "deleted"}), OK)
	r.want(r.apply(baseCommand(500)), OK)
	if got := p.createSequence("s", SeqCreate{}); got != 2 {
		t.Errorf("the second sequence has ID %d after a late base, want 2", got)
	}
}

// agedSequences returns a cluster that has almost used up its sequence IDs. Its sequences are z, gapless
// and a, in this order. The history also has ranges of a deleted z, and of a deleted sequence after it.
func agedSequences(t *testing.T) (*rig, *peer) {
	r := newRig(t)
	p := r.open("p", time.Minute)
	use := func(name string, count int64) {
		p.createSequence(name, SeqCreate{})
		r.want(p.do(allocCommand(name, count, 0)), OK)
	}
	use("z", 100)
	r.want(p.do(Command{Kind: KindSeqDelete, Name: "z"}), OK)
	use("z", 10)
	use("gone", 10)
	r.want(p.do(Command{Kind: KindSeqDelete, Name: "gone"}), OK)
	r.m.seqs.SetLastID(idgen.MaxSequenceID - 2)
	p.createSequence("gapless", SeqCreate{Dense: true})
	p.reserve("gapless")
	use("a", 10)
	r.want(p.do(allocFor(ForUUID7s, V7Name, 10)), OK)
	return r, p
}

func TestRestoreRenumbersSequencesInOrder(t *testing.T) {
	t.Parallel()
	old, _ := agedSequences(t)
	for _, base := range []uint32{0, SequenceBases - 1} {
		r := renewed(t, old, save(t, old.m.View()), Renewal{Domain: 8, SequenceBase: base})
		p := r.open("q", time.Minute)
		p.createSequence("new", SeqCreate{})
		got := map[string]uint64{}
		for _, q := range r.m.Live().Sequences("ns", "", "", 10) {
			got[q.Name] = q.SequenceID - uint64(base)
		}
		// The two deleted sequences come first.
		if diff := cmp.Diff(map[string]uint64{"z": 3, "gapless": 4, "a": 5, "new": 6}, got); diff != "" {
			t.Errorf("the sequence IDs above the base %d differ (-want +got):\n%s", base, diff)
		}
		for _, name := range []string{"z", V7Name} {
			purpose := map[string]Purpose{"z": ForUUIDs, V7Name: ForUUID7s}[name]
			if lo := r.want(p.do(allocFor(purpose, name, 1)), OK).Range.Lo; lo != 11 {
				t.Errorf("sequence %s continues at %d after the restore, want 11", name, lo)
			}
		}
	}
}

func TestRestoreKeepsAllocationHistory(t *testing.T) {
	t.Parallel()
	r, _ := agedSequences(t)
	before := r.m.View()
	hash := before.Hash()
	if err := r.m.Renew(Renewal{Domain: 8, SequenceBase: 500}); err != nil {
		t.Fatal(err)
	}
	after := r.m.View()
	for _, name := range []string{"z", "gapless", "a"} {
		want, _ := before.Whose("ns", name, 0, 0, 1)
		q, _ := after.Sequence("ns", name)
		want.SequenceID = q.SequenceID
		if got, found := after.Whose("ns", name, 0, 0, 1); !found || got != want {
			t.Errorf("Whose(%s, 1) returned %+v, want %+v", name, got, want)
		}
	}
	if got, found := after.Whose("ns", "z", 0, 0, 50); found {
		t.Errorf("Whose(z, 50) returned %+v of the deleted sequence, want no range", got)
	}
	if got, _ := after.Whose("ns", "z", 501, 0, 50); got.Count != 100 {
		t.Errorf("Whose(z, 50) returned %+v for the deleted sequence, want its range of 100", got)
	}
	if _, found := after.WhoseUUID7("ns", 5); !found {
		t.Error("WhoseUUID7(5) found no range, want the range from before the restore")
	}
	if before.Hash() != hash {
		t.Error("Renew changed an earlier view, want an immutable view")
	}
}

// A new sequence ID with the old domain could repeat the UUIDs of another sequence.
func TestRestoreKeepsCachedRanges(t *testing.T) {
	t.Parallel()
	old, p := agedSequences(t)
	request := p.fill(allocFor(ForUUIDs, "a", 5))
	want := old.want(old.apply(request), OK).Range
	r := renewed(t, old, save(t, old.m.View()), Renewal{Domain: 8, SequenceBase: 500})
	if diff := cmp.Diff(want, r.want(r.apply(request), OK).Range); diff != "" {
		t.Errorf("the retry after the restore returned another range (-want +got):\n%s", diff)
	}
}

func TestRestoreKeepsSnapshotFormat(t *testing.T) {
	t.Parallel()
	for _, name := range sampleNames(t) {
		m, _ := goldenResults(t, name)
		format := func() byte { return save(t, m.Live())[len(snapshotMagic)+1] }
		want := format()
		if err := m.Renew(Renewal{Domain: 40_000, SequenceBase: SequenceBases - 1}); err != nil {
			t.Fatalf("%s: Renew returned %v, want success", name, err)
		}
		if err := m.check(); err != nil || format() != want {
			t.Errorf("%s: Renew left format %d and the error %v, want format %d and no error", name, format(), err, want)
		}
	}
}
