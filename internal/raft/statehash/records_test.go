package statehash

import (
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

// group is three members that exchange encoded records. A member's index is its ID minus 1.
type group struct {
	t       *testing.T
	members []raft.Member
	selves  [3]Record
	records [3]Records
	down    [3]bool
}

func newGroup(t *testing.T, histories ...string) *group {
	g := &group{t: t}
	for i, text := range histories {
		m := raft.Member{ID: raft.MemberID(i + 1), Incarnation: raft.Incarnation{1}}
		g.members = append(g.members, m)
		g.selves[i] = Record{ID: m.ID, Incarnation: m.Incarnation, History: history(text)}
	}
	return g
}

// restart loses a member's memory. computed is what the replay of its log hashes.
func (g *group) restart(i int, computed string) {
	g.records[i] = nil
	g.selves[i].History = history(computed)
}

// expect lets each running member compare once, and checks the results.
func (g *group) expect(after string, want ...Result) {
	g.t.Helper()
	for i, self := range g.selves {
		if g.down[i] {
			continue
		}
		reports := make([]Records, len(g.members))
		for peer := range reports {
			if g.down[peer] {
				continue
			}
			data, err := g.records[peer].With(g.selves[peer]).Encode()
			testenv.Must(g.t, err)
			reports[peer], err = Decode(data)
			testenv.Must(g.t, err)
		}
		g.records[i] = g.records[i].Next(g.members, reports)
		if got := g.records[i].Compare(self.ID, g.members).Result; got != want[i] {
			g.t.Errorf("after %s, Compare returned %q for member %d, want %q", after, got, self.ID, want[i])
		}
	}
}

func TestRestartsDoNotHideADivergence(t *testing.T) {
	t.Parallel()
	g := newGroup(t, "ax", "ab", "ab")
	g.expect("the first hashes", Differs, Agrees, Agrees)
	for _, i := range []int{0, 1, 2, 0} {
		g.restart(i, "")
		g.expect("a restart", Differs, Agrees, Agrees)
	}
	g.down[1] = true
	g.restart(0, "a")
	g.expect("a restart that replays an older position, while a member is down", Differs, Unknown, Agrees)
}

func TestMemberDiffersUntilItAgrees(t *testing.T) {
	t.Parallel()
	g := newGroup(t, "x", "a", "a")
	g.expect("the first hashes", Differs, Agrees, Agrees)
	g.down[2] = true
	g.selves[0].History = history(".xxx")
	g.selves[1].History = history(".bcd")
	g.expect("three hashes without a majority", Differs, Agrees)
	g.restart(0, "")
	g.expect("a restart", Differs, Agrees)
	g.restart(0, "...d")
	g.expect("a correct replay", Agrees, Agrees)
	if got := g.records[1][0].History; len(got) != kept {
		t.Errorf("Next kept %d hashes of a member that agrees, want %d", len(got), kept)
	}
}

func TestNewHashesOfAMemberOutrankItsRecord(t *testing.T) {
	t.Parallel()
	for name, computed := range map[string]string{"a replay": ".b", "the next hash": "..c"} {
		g := newGroup(t, "ax", "abc", "abc")
		g.expect("the first hashes", Differs, Agrees, Agrees)
		g.restart(0, computed)
		g.expect(name, Agrees, Agrees, Agrees)
	}
}

func TestReplacementInheritsNoHashes(t *testing.T) {
	t.Parallel()
	g := newGroup(t, "x", "a", "a")
	g.expect("the first hashes", Differs, Agrees, Agrees)
	g.restart(0, "")
	g.selves[0].Incarnation = raft.Incarnation{2}
	g.members[0].Incarnation = raft.Incarnation{2}
	g.expect("the replacement", Unknown, Agrees, Agrees)
	g.expect("another round", Unknown, Agrees, Agrees)
}

func FuzzDecode(f *testing.F) {
	valid, err := Records{{ID: 1, History: history("aBc")}, {ID: 2, History: history("d")}}.Encode()
	testenv.Must(f, err)
	f.Add(valid)
	f.Add([]byte("short"))
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := Decode(data)
		if err != nil {
			return
		}
		if got, err := r.Encode(); err != nil || string(got) != string(data) {
			t.Errorf("Encode returned %x and %v after Decode, want %x", got, err, data)
		}
	})
}
