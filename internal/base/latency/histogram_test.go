package latency

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// TestHistogramQuantiles compares the histogram with exact quantiles, for durations from
// nanoseconds to minutes.
func TestHistogramQuantiles(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var all []time.Duration
	var first, second Histogram
	for range 5000 {
		d := time.Duration(math.Exp(random.Float64() * math.Log(float64(18*time.Minute))))
		all = append(all, d)
		if random.IntN(2) == 0 {
			first.Add(d)
		} else {
			second.Add(d)
		}
	}
	first.Merge(&second)
	slices.Sort(all)
	for _, q := range []float64{0, 0.01, 0.5, 0.9, 0.99, 0.999, 1} {
		want := all[max(0, int(math.Ceil(q*float64(len(all))))-1)]
		if got := first.Quantile(q); math.Abs(float64(got-want)) > float64(want)/64 {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}
	if first.Count() != int64(len(all)) {
		t.Errorf("%d counted", first.Count())
	}
}

func TestHistogramOutOfRangeDurations(t *testing.T) {
	t.Parallel()
	var h Histogram
	if got := h.Quantile(0.5); got != 0 {
		t.Errorf("an empty histogram has median %v", got)
	}
	h.Add(-time.Second)
	if got := h.Quantile(1); got != 0 {
		t.Errorf("a negative duration is recorded as %v", got)
	}
	h.Add(math.MaxInt64)
	if got := h.Quantile(1); got < 17*time.Minute {
		t.Errorf("the maximum duration is recorded as %v", got)
	}
}
