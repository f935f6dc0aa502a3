package statehash

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/pkg/raft"
)

func TestDueSelectsOneEntryPerInterval(t *testing.T) {
	t.Parallel()
	const minute = int64(time.Minute)
	for _, c := range []struct {
		before, after int64
		want          bool
	}{{0, 0, false}, {0, 59, false}, {59, 60, true}, {60, 60, false}, {60, 119, false}, {61, 600, true}} {
		if got := Due(c.before*minute, c.after*minute, Interval); got != c.want {
			t.Errorf("Due from minute %d to %d returned %t, want %t", c.before, c.after, got, c.want)
		}
	}
}

// history parses one letter per position, oldest first: "a.b" has hash a at index 1, none at index
// 2, and b at index 3. An upper-case letter is a hash of another version.
func history(text string) (h History) {
	for i, letter := range []byte(text) {
		hash := Hash{Position: Position{Index: uint64(i + 1), Version: 1}, Sum: [32]byte{letter}}
		if letter < 'a' {
			hash.Version = 2
		}
		if letter != '.' {
			h = h.With(hash)
		}
	}
	return h
}

func TestCompare(t *testing.T) {
	t.Parallel()
	// Each member has a history and an expected result. A plus sign marks a learner.
	results := map[byte]Result{'?': Unknown, '=': Agrees, '!': Differs, '~': Disputed}
	for name, c := range map[string]struct{ histories, want string }{
		"all agree":                        {"a a a", "==="},
		"sole member":                      {"a", "="},
		"one differs":                      {"a b a", "=!="},
		"two of five differ":               {"a b a b a", "=!=!="},
		"all differ":                       {"a b c", "~~~"},
		"even split":                       {"a a b b", "~~~~"},
		"one is down":                      {"a a .", "==?"},
		"one is down and one differs":      {"a b .", "~~?"},
		"majority of the responses only":   {"a a b . .", "~~~??"},
		"too few responses":                {"a a . . .", "?????"},
		"learners form no majority":        {"a b . +b +b", "~~?~~"},
		"learner differs":                  {"a a a +b", "===!"},
		"other positions":                  {"a .b ..c", "???"},
		"other version":                    {"a a B", "==?"},
		"other version has a majority":     {"a B B", "?=="},
		"lagging member agrees":            {"ab ab a", "==="},
		"lagging member differs":           {"ab ab x", "==!"},
		"difference outweighs agreement":   {"ab ab ax", "==!"},
		"dispute outweighs agreement":      {"ab ax a", "~~="},
		"known difference causes no doubt": {"ab xy a", "=!="},
		"repaired member":                  {"ab xb ab", "==="},
	} {
		var members []raft.Member
		histories := map[raft.MemberID]History{99: history("b")} // a removed member does not count
		for i, text := range strings.Fields(c.histories) {
			text, learner := strings.CutPrefix(text, "+")
			members = append(members, raft.Member{ID: raft.MemberID(i + 1), Learner: learner})
			histories[raft.MemberID(i+1)] = history(text)
		}
		for i, m := range members {
			got := Compare(m.ID, members, histories)
			if want := results[c.want[i]]; got.Result != want {
				t.Errorf("%s: Compare returned %q for member %d, want %q", name, got.Result, m.ID, want)
			}
			if handsOver := len(got.Successors()) > 0; handsOver != (c.want[i] == '!') {
				t.Errorf("%s: member %d has successors %v with result %q, want some only if it differs",
					name, m.ID, got.Successors(), got.Result)
			}
			for _, id := range got.Successors() {
				if c.want[id-1] != '=' || members[id-1].Learner {
					t.Errorf("%s: member %d has successor %d, want only voters that agree", name, m.ID, id)
				}
			}
		}
	}
}

func TestHistoryKeepsTheNewestHashes(t *testing.T) {
	t.Parallel()
	if diff := cmp.Diff(history("..cde"), history("abcde")); diff != "" {
		t.Errorf("With returned an unexpected history (-want +got):\n%s", diff)
	}
}
