package fenceset

import (
	"slices"
	"testing"
)

func digestOf(fences ...uint64) (d Digest) {
	for _, f := range fences {
		d.Add(f)
	}
	return d
}

// The value is the first output of SplitMix64 with seed 0. docs/protocol.md states the function.
func TestDigestIsStable(t *testing.T) {
	if got, want := digestOf(0x9e3779b97f4a7c15), Digest(0xe220a8397b1dcdaf); got != want {
		t.Errorf("Add returned %x, want %x", got, want)
	}
}

func TestDigestDistinguishesSets(t *testing.T) {
	const tokens = 16
	sets := map[Digest]int{}
	for set := range 1 << tokens {
		var d Digest
		for i := range tokens {
			d.Add(uint64(i + 1))
			if set>>i&1 == 0 {
				d.Remove(uint64(i + 1))
			}
		}
		if other, seen := sets[d]; seen {
			t.Fatalf("sets %b and %b have the digest %x, want different digests", other, set, d)
		}
		sets[d] = set
	}
	if None.Matches(None) {
		t.Error("None.Matches(None) returned true, want false")
	}
}

func TestParseReversesFormat(t *testing.T) {
	want := []Digest{digestOf(1, 2), None, digestOf(3)}
	if got := Parse(Format(want), len(want)); !slices.Equal(got, want) {
		t.Errorf("Parse returned %x, want %x", got, want)
	}
	if got := Format([]Digest{None, None}); got != "" {
		t.Errorf("Format of unknown sets returned %q, want an empty string", got)
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"", "1", "1,2", "1,2,3", "1,", "1,x", "-1,2", "10000000000000000,1"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := Parse(text, 2)
		if got == nil {
			return
		}
		if len(got) != 2 {
			t.Fatalf("Parse(%q, 2) returned %d digests, want 2", text, len(got))
		}
		if again := Format(got); again != "" && !slices.Equal(Parse(again, 2), got) {
			t.Errorf("Format(%x) returned %q, want text that parses to the same digests", got, again)
		}
	})
}
