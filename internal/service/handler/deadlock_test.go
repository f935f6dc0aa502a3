package handler

import (
	"slices"
	"testing"
)

func TestPresentCycleLeavesStoredLinksUnchanged(t *testing.T) {
	t.Parallel()
	for link, want := range map[string]string{
		`w1 holds "a" under fence 1 and waits for "b"`: `w1 holds "a" with fencing token 1 and is waiting for "b"`,
		`$2 waits for "\"b" before the next one`:       `$2 is queued for "\"b" ahead of the next waiter in the cycle`,
	} {
		stored := []string{link}
		if got := presentCycle(stored); !slices.Equal(got, []string{want}) {
			t.Errorf("presentCycle(%q) = %q, want %q", link, got, want)
		}
		if stored[0] != link {
			t.Errorf("presentCycle changed the stored link to %q, want %q", stored[0], link)
		}
	}
}
