package shard

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Other languages and older workers depend on these values. Never change them.
func TestOfIsPinned(t *testing.T) {
	for _, tc := range []struct {
		key         string
		count, want int
	}{
		{"", 16, 4},
		{"a", 1, 0},
		{"a", 256, 202},
		{"orders/42", 256, 135},
		{"orders/42", 1000, 895},
		{"customer-7", 16384, 13736},
		{"Zürich", 10000, 9653},
	} {
		if got := Of(tc.key, tc.count); got != tc.want {
			t.Errorf("Of(%q, %d) = %d, want %d", tc.key, tc.count, got, tc.want)
		}
	}
}

// Workers of different versions must agree on the assignment. Never change these values.
func TestAssignIsPinned(t *testing.T) {
	for _, tc := range []struct {
		count int
		slots []int
		want  string
	}{
		{8, []int{0}, "[0 0 0 0 0 0 0 0]"},
		{8, []int{0, 1, 2}, "[0 1 2 0 1 2 1 0]"},
		{2, []int{0, 1, 2}, "[0 1]"},
		{12, []int{1, 2, 4}, "[2 1 2 2 4 1 4 4 4 2 1 1]"},
		{1024, []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, "cd604af26cec4135"},
		{10000, []int{3, 4, 17, 50, 51, 99, 999}, "56630ab61434bc3b"},
	} {
		got := fmt.Sprint(Assign(tc.count, tc.slots))
		if tc.count > 100 {
			got = fmt.Sprintf("%.8x", sha256.Sum256([]byte(got)))
		}
		if got != tc.want {
			t.Errorf("Assign(%d, %v) = %s, want %s", tc.count, tc.slots, got, tc.want)
		}
	}
}

func moved(before, after []int) (n int) {
	for shard := range before {
		if before[shard] != after[shard] {
			n++
		}
	}
	return n
}

func loads(owners []int) map[int]int {
	load := map[int]int{}
	for _, slot := range owners {
		load[slot]++
	}
	return load
}

func TestAssignIsEvenAndJoinsAreMinimal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		count := rapid.IntRange(1, 2000).Draw(t, "count")
		slots := rapid.SliceOfNDistinct(rapid.IntRange(0, 40), 1, 41, rapid.ID).Draw(t, "slots")
		before := Assign(count, slots)
		load, total := loads(before), 0
		for _, slot := range slots {
			if n := load[slot]; n != count/len(slots) && n != (count+len(slots)-1)/len(slots) {
				t.Fatalf("slot %d has %d shards", slot, n)
			}
			total += load[slot]
		}
		if total != count {
			t.Fatalf("occupied slots have %d shards", total)
		}
		vacant := 0
		for slices.Contains(slots, vacant) {
			vacant++
		}
		after := Assign(count, append(slots, vacant))
		if got, want := moved(before, after), loads(after)[vacant]; got != want {
			t.Fatalf("the join moved %d shards, but the new worker got %d", got, want)
		}
	})
}

func TestAssignMovesFewShardsOnLeave(t *testing.T) {
	const count, workers = 1024, 10
	random := rand.New(rand.NewPCG(1, 1))
	for range 20 {
		slots := random.Perm(workers)
		for len(slots) > 1 {
			before, leaver := Assign(count, slots), slots[0]
			slots = slots[1:]
			got, minimum := moved(before, Assign(count, slots)), loads(before)[leaver]
			if first := len(slots) == workers-1; first && got != minimum || float64(got) > 1.3*float64(minimum) {
				t.Fatalf("slot %d left %v and moved %d shards; the minimum is %d", leaver, slots, got, minimum)
			}
		}
	}
}

func TestParse(t *testing.T) {
	for name, want := range map[string]Lock{
		"shards/a/s/0":     {Group: "a", Kind: Shard},
		"shards/a/m/s/7":   {Group: "a/m", Kind: Shard, Number: 7},
		"shards/a/s/m/7":   {Group: "a/s", Kind: Member, Worker: "7"},
		"shards/a/n/999":   {Group: "a", Kind: Slot, Number: 999},
		"shards/a/g/0":     {Group: "a", Kind: Signal},
		"shards/a/n/1000":  {},
		"shards/a/s/16384": {},
		"shards/a/s/07":    {},
		"shards/a/s/-1":    {},
		"shards/a/x/0":     {},
		"shards/a/m/":      {},
		"shards/s/0":       {},
		"other/a/s/0":      {},
	} {
		if got, ok := Parse(name); got != want || ok != (want != Lock{}) {
			t.Errorf("Parse(%q) = %+v, %v; want %+v", name, got, ok, want)
		}
	}
}
