package memberplan

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// members parses words such as "b:standby:down". A member is a healthy voter by default, and
// "@x" sets its address.
func members(text string) (list []Member) {
	for word := range strings.FieldsSeq(text) {
		parts := strings.Split(word, ":")
		m := Member{Name: parts[0], Address: parts[0] + ":1", Role: Voter, Healthy: true}
		for _, part := range parts[1:] {
			switch {
			case part == "leader":
				m.Leader = true
			case part == "down":
				m.Healthy = false
			case part[0] == '@':
				m.Address = part[1:] + ":1"
			default:
				m.Role = Role(part)
			}
		}
		list = append(list, m)
	}
	return list
}

func TestPlanOrdersSteps(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, current, desired, want string }{
		{"no difference", "a:leader b:standby c:learner", "c:learner b:standby a:@A", ""},
		{"a listed member is down", "a:leader b c:down", "a b c", ""},
		{"grow", "a:leader b c", "e d c b a", "add d, add e, promote d, promote e"},
		{"grow from one", "a:leader", "a b c", "add b, add c, promote b, promote c"},
		{"grow with a member down", "a:leader b c:down", "a b c d", "add d, promote d"},
		{"resume", "a:leader b c d:learner:down", "a b c d e", "add e, promote d, promote e"},
		{"shrink", "a:leader b c d e", "a b c", "remove d, remove e"},
		{"shrink without the leader", "a b c d e:leader", "a b c", "transfer a, remove d, remove e"},
		{"shrink to one", "a:leader b c", "c", "transfer c, remove a, remove b"},
		{"unhealthy members leave first", "a:leader b c:down d e:down", "a b c", "remove e, remove d"},
		{"a healthy member leaves last", "a:leader b c", "a b d", "add d, promote d, remove c"},
		{"an unhealthy member frees its address", "a:leader b c:down", "a b d:@c", "remove c, add d, promote d"},
		{"replace all", "a:leader", "b", "add b, promote b, transfer b, remove a"},
		{"the successor is a healthy voter", "a:leader b:down c:standby d", "b c:standby d", "transfer d, remove a"},
		{"learners", "a:leader b:learner", "a c:learner", "remove b, add c"},
		{"new standby", "a:leader b", "a b c:standby", "add c, promote c, standby c"},
		{"swap leader and standby", "a:leader b:standby", "a:standby b", "standby-off b, transfer b, standby a"},
	} {
		steps, err := Plan(members(c.current), members(c.desired))
		var got []string
		for _, s := range steps {
			got = append(got, string(s.Action)+" "+s.Name)
		}
		if err != nil || strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}

func TestPlanRejectsQuorumLoss(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ current, desired, want string }{
		{"a:leader b:down c", "a b", `"remove c" would lose the quorum, with 1 of 2 voters healthy and 2 required; start or replace b first`},
		{"a:leader b:down c:down d e", "a b c", `"remove d" would lose the quorum, with 2 of 4 voters healthy and 3 required; start or replace b, c first`},
		{"a:leader b:down c d e", "a b", `"remove e" would lose the quorum`},
		{"a:leader b:standby:down c", "a b:standby", `"remove c" would lose the quorum`},
		{"a:leader b:down c d:learner", "a b d:learner", `"remove c" would lose the quorum`},
		{"a:leader b:down c", "b c", `"remove a" would lose the quorum`},
		{"a:leader b:down c:standby", "a:standby b c:standby", "no listed voter is healthy enough to take over from leader a"},
	} {
		steps, err := Plan(members(c.current), members(c.desired))
		if steps != nil || !errors.Is(err, ErrUnsafe) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s to %s: got %v, %v; want %q", c.current, c.desired, steps, err, c.want)
		}
	}
}

func TestPlanRejectsImpossibleLists(t *testing.T) {
	t.Parallel()
	for desired, want := range map[string]string{
		"":                    "no listed member could become leader",
		"a:standby c:learner": "no listed member could become leader",
		"a b:@x":              "member b is at b:1, but is listed at x:1",
		"a b:learner":         "member b is a voter and cannot become a learner",
		"a c:@b":              "cannot add c at b:1: member b is running at that address",
	} {
		steps, err := Plan(members("a:leader b"), members(desired))
		if steps != nil || err == nil || errors.Is(err, ErrUnsafe) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want %q", desired, steps, err, want)
		}
	}
}

// TestPlanResumesAfterEveryStep checks on random clusters that planning again after a step yields
// the rest of the plan, that no step removes the leader, and that the result matches the list.
func TestPlanResumesAfterEveryStep(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		current, desired := members("a:leader"), members("z")
		for _, name := range strings.Fields("a b c d e f") {
			if state := rapid.SampledFrom([]string{"", "voter", "voter:down", "standby", "learner:down"}).Draw(t, "is"); state != "" && name != "a" {
				current = append(current, members(name+":"+state)...)
			}
			if role := rapid.SampledFrom([]string{"", "voter", "standby"}).Draw(t, "becomes"); role != "" {
				desired = append(desired, members(name+":"+role)...)
			}
		}
		steps, err := Plan(current, desired)
		if errors.Is(err, ErrUnsafe) {
			return
		}
		for i, s := range steps {
			if m, _ := Find(current, s.Name); m.Leader || s.Done(current) {
				t.Fatalf("%q changes the leader or has no effect on %v", s, current)
			}
			current = after(current, s)
			if rest, err := Plan(current, desired); err != nil || !s.Done(current) || !slices.Equal(rest, steps[i+1:]) {
				t.Fatalf("after %q: got %v, %v; want %v", s, rest, err, steps[i+1:])
			}
		}
		roles := func(list []Member) (out []string) {
			for _, m := range list {
				out = append(out, fmt.Sprint(m.Name, m.Role))
			}
			slices.Sort(out)
			return out
		}
		if err != nil || !slices.Equal(roles(current), roles(desired)) {
			t.Fatalf("got %v, %v; want %v", current, err, desired)
		}
	})
}
