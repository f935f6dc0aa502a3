package cli

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/pkg/idgen"
)

func TestTimedIDsIncreaseAndUseEachStepEquallyOften(t *testing.T) {
	t.Parallel()
	f := timedFormats[idgen.FormatInt53]
	for count := int64(1); count <= 3*f.steps; count++ {
		uses := make([]int64, f.steps)
		for first := range f.steps {
			previous := int64(-1)
			for i := range count {
				step := f.step(i, count, first)
				uses[step]++
				position := i/f.steps*f.steps + int64(step)
				if position <= previous {
					t.Fatalf("ID %d of %d from step %d has position %d, want more than %d", i, count, first, position, previous)
				}
				previous = position
			}
		}
		if slices.Min(uses) != slices.Max(uses) {
			t.Errorf("%d IDs from each first step use the steps %v times, want equal numbers", count, uses)
		}
	}
}
