package latency

import (
	"math"
	"math/bits"
	"time"
)

// subBuckets is the number of buckets between consecutive powers of two.
const subBuckets = 64

// Histogram counts durations in buckets. A bucket's width is at most 1/64 of its value. The zero
// value is empty.
type Histogram struct {
	buckets [subBuckets * 35]int64
	n       int64
}

// bucketOf returns the bucket for ns nanoseconds. Values below 64 have one bucket each; larger
// values are grouped by their highest seven bits.
func bucketOf(ns uint64) int {
	if ns < subBuckets {
		return int(ns)
	}
	shift := bits.Len64(ns) - 7
	return (shift+1)*subBuckets + int(ns>>shift) - subBuckets
}

// valueOf returns the midpoint of a bucket.
func valueOf(bucket int) time.Duration {
	if bucket < subBuckets {
		return time.Duration(bucket)
	}
	shift := bucket/subBuckets - 1
	return time.Duration((bucket%subBuckets+subBuckets)<<shift + 1<<shift/2)
}

// Add records a duration.
func (h *Histogram) Add(d time.Duration) {
	h.buckets[min(bucketOf(uint64(max(d, 0))), len(h.buckets)-1)]++
	h.n++
}

// Merge adds the samples of o to h.
func (h *Histogram) Merge(o *Histogram) {
	for i, n := range o.buckets {
		h.buckets[i] += n
	}
	h.n += o.n
}

// Count returns the number of samples.
func (h *Histogram) Count() int64 { return h.n }

// Quantile returns the q-quantile, or 0 if the histogram is empty.
func (h *Histogram) Quantile(q float64) time.Duration {
	rank := int64(math.Ceil(q * float64(h.n)))
	var seen int64
	for i, n := range h.buckets {
		seen += n
		if seen >= rank && n > 0 {
			return valueOf(i)
		}
	}
	return 0
}
