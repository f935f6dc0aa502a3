package machine

import (
	"slices"
	"strings"
	"testing"
)

func TestSearchIgnoresCase(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text, name string
		want       bool
	}{
		{"", "x", true}, {"VOICE", "orders/invoice", true}, {"voice", "INVOICE/7", true}, {"ÖSS", "grösse", true}, {"ΟΣ", "λόγος", true},
		{"a*", "abc", false}, {"abcd", "abc", false}, {"@", "`", false}, {"[", "{", false},
	} {
		if got := NewSearch(c.text).Matches(c.name); got != c.want {
			t.Errorf("%q in %q: %t", c.text, c.name, got)
		}
	}
}

func TestSearchIsExhaustedByNamesOrBytes(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]int{"x": MaxSearchedNames, strings.Repeat("x", 512): MaxSearchedBytes / 512} {
		s, n := NewSearch("y"), 0
		for ; !s.Exhausted() && n <= want; n++ {
			s.Matches(name)
		}
		if n != want {
			t.Errorf("examined %d names of %d bytes, want %d", n, len(name), want)
		}
	}
}

func TestTotalsAndNamespacesSeparateSimilarNames(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, waiter, longer := r.openIn("a", "holder"), r.openIn("a", "waiter"), r.openIn("a-", "other")
	a.lock("x")
	a.lock("y")
	longer.lock("x")
	r.want(waiter.do(allCommand(noLimit, "x", "y", "z")), OK)
	r.want(waiter.do(barrierCommand("gate", 2, noLimit)), OK) // not a lock's waiter
	v := r.m.Live()
	for ns, want := range map[string]Totals{"a": {3, 2, 3, 2}, "a-": {1, 1, 0, 1}, "b": {}} {
		if got := v.Totals(ns); got != want {
			t.Errorf("%s: %+v, want %+v", ns, got, want)
		}
	}
	check := func(after string, limit int, want ...string) {
		t.Helper()
		if got := r.m.Live().Namespaces(after, limit); !slices.Equal(got, want) {
			t.Errorf("%d after %q: %q, want %q", limit, after, got, want)
		}
	}
	check("", 5, "a", "a-")
	check("", 1, "a")
	check("a", 5, "a-")
	r.want(longer.do(Command{Kind: KindSessionClose}), OK)
	check("", 5, "a")
}

func TestSessionLocksListWaitsThenHolds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.openIn("ns", "worker")
	r.openIn("ns", "other").lock("taken")
	r.want(p.do(allCommand(0, "c", "a")), OK)
	p.release("gone", p.lock("gone"))
	p.lock("b")
	r.want(p.do(allCommand(noLimit, "taken", "free")), OK)
	r.want(p.do(barrierCommand("gate", 2, noLimit)), OK)
	r.openIn("ns", "later").lock("d")
	v := r.m.View()
	var got []string
	for page := v.SessionLocks(p.id, "", 2); len(page) > 0; page = v.SessionLocks(p.id, page[len(page)-1].Place, 2) {
		for _, l := range page {
			if l.Since == 0 || (l.Fence == 0) != (len(got) < 2) {
				t.Errorf("%+v", l)
			}
			got = append(got, l.Name)
		}
	}
	if want := []string{"free", "taken", "a", "b", "c"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
