package natsconn

import (
	"slices"
	"testing"
)

func TestSplit(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{
		"":                              nil,
		" , \n":                         nil,
		`""`:                            nil,
		"a":                             {"a"},
		"a,b":                           {"a", "b"},
		" a , b ,":                      {"a", "b"},
		"a\nb\r\nc\n":                   {"a", "b", "c"},
		"a b\tc":                        {"a", "b", "c"},
		"a,\n  b,\n  c\n":               {"a", "b", "c"},
		`"a,b"`:                         {"a", "b"},
		`'a' "b"`:                       {"a", "b"},
		"\uFEFFn1=[::1]:8410\u00a0n2=x": {"n1=[::1]:8410", "n2=x"},
	} {
		if got := SplitList(text); !slices.Equal(got, want) {
			t.Errorf("Split(%q) = %q, want %q", text, got, want)
		}
	}
}
