package testenv

import (
	"slices"
	"testing"
)

// CheckUniform fails the test unless draw returns independent, uniform numbers below limit. It counts
// the pairs of draws that are less than ten apart: a narrower or uneven distribution has more of them,
// and a counter has fewer or far more. The tolerance is over eight standard deviations for 2^20.
func CheckUniform(t testing.TB, limit uint32, draw func() uint32) {
	t.Helper()
	const draws, distance = 40_000, 10
	all := make([]uint32, draws)
	for i := range all {
		all[i] = draw()
	}
	slices.Sort(all)
	if highest := all[draws-1]; highest >= limit {
		t.Errorf("drew %d, want less than %d", highest, limit)
	}
	pairs := 0.0
	for i, n := range all {
		end, _ := slices.BinarySearch(all, n+distance)
		pairs += float64(end - i - 1)
	}
	want := draws * (draws - 1) / 2 * (2*distance - 1) / float64(limit)
	if pairs < 0.93*want || pairs > 1.07*want {
		t.Errorf("%d draws have %.0f close pairs, want %.0f within 7%%", draws, pairs, want)
	}
}
