package ring

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// A buffer holds the most recent records, and a copy keeps the records from the time of the copy.
func TestRingKeepsLastRecords(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		capacity := rapid.SampledFrom([]int{1, 5, chunk - 1, chunk, 3*chunk + 7}).Draw(t, "most")
		type picture struct {
			j    Buffer[int]
			want []int
		}
		var pictures []picture
		all := func(j *Buffer[int]) (list []int) {
			j.All(func(r *int) bool { list = append(list, *r); return true })
			return list
		}
		j, want := New[int](capacity), []int(nil)
		for i := range rapid.IntRange(1, 1500).Draw(t, "n") {
			j.Add(i)
			if want = append(want, i); len(want) > capacity {
				want = want[1:]
			}
			if i%31 == 0 && len(want) > 1 {
				j.DropOldest()
				want = want[1:]
			}
			if i%97 == 0 {
				pictures = append(pictures, picture{j, slices.Clone(want)})
			}
		}
		pictures = append(pictures, picture{j, want})
		for _, p := range pictures {
			if got := all(&p.j); !slices.Equal(got, p.want) || p.j.Len() != len(p.want) {
				t.Fatalf("%d records, %d counted, want %d", len(got), p.j.Len(), len(p.want))
			}
		}
		for i := range want {
			if *j.At(i) != want[i] {
				t.Fatalf("record %d is %d, want %d", i, *j.At(i), want[i])
			}
		}
		if room := len(j.chunks) * chunk; room > capacity+2*chunk {
			t.Fatalf("room for %d records, of %d", room, capacity)
		}
		seek := rapid.IntRange(-1, 1600).Draw(t, "seek")
		got, ok := j.Last(func(r *int) bool { return *r <= seek && *r%3 == 0 })
		i := len(want) - 1
		for i >= 0 && (want[i] > seek || want[i]%3 != 0) {
			i--
		}
		if ok != (i >= 0) || ok && got != want[i] {
			t.Fatalf("%d %t", got, ok)
		}
	})
}
