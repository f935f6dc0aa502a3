package client

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// A partly served call completes before later calls.
func TestSequenceStrictCompletesPartialCallFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		next := int64(1)
		q := &strictQueue{maxCount: 2, lease: func(_ context.Context, want, _ int64) (Range, error) {
			<-gate
			r := Range{Lo: next, Count: want, Step: 1}
			next += want
			return r, nil
		}}
		defer q.close()
		got := make([][]int64, 3)
		var wg sync.WaitGroup
		for i, n := range []int{3, 2, 1} {
			wg.Go(func() {
				ns, err := q.allocate(t.Context(), n)
				if err != nil {
					t.Error(err)
				}
				got[i] = ns
			})
			synctest.Wait()
		}
		close(gate)
		wg.Wait()
		if want := [][]int64{{1, 2, 3}, {4, 5}, {6}}; !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
