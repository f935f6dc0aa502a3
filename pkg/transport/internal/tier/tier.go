package tier

import (
	"sync"
	"testing"
)

// restricted holds the tests that have called [SkipRealTime].
var restricted sync.Map

// SkipRealTime makes transporttest.Run(t, …) skip the parts that assert on elapsed time or rely on
// a short timeout, and can therefore fail on a busy machine.
func SkipRealTime(t *testing.T) {
	restricted.Store(t, true)
	t.Cleanup(func() { restricted.Delete(t) })
}

// RealTime marks a subtest as dependent on real time. The subtest (part) is skipped if its parent
// (suite) has called [SkipRealTime].
func RealTime(suite, part *testing.T) {
	if _, ok := restricted.Load(suite); ok {
		part.Skip("depends on real time; run with -tags integration")
	}
}
