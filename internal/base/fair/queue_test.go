package fair

import (
	"testing"

	"pgregory.net/rapid"
)

// Flows with a backlog get equal time whatever their items cost, and each keeps its order.
func TestQueueDividesTimeEqually(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const dearest, items = 100, 2000
		costs := rapid.SliceOfN(rapid.Int64Range(1, dearest), 2, 6).Draw(t, "costs")
		var q Queue[int, int]
		for item := range items {
			for key := range costs {
				q.Flow(key).Push(item)
			}
		}
		popped := make([]int, len(costs))
		for range items {
			f := q.Next()
			if item := f.Pop(); item != popped[f.Key] {
				t.Fatalf("Pop of flow %d returned item %d, want %d", f.Key, item, popped[f.Key])
			}
			popped[f.Key]++
			q.Charge(f, costs[f.Key])
			for other, cost := range costs {
				if lead := int64(popped[f.Key])*costs[f.Key] - int64(popped[other])*cost; lead > dearest {
					t.Fatalf("flow %d leads flow %d by %d, want at most one item (%d)", f.Key, other, lead, dearest)
				}
			}
		}
	})
}

func TestQueueServesNewFlowNextWithoutCredit(t *testing.T) {
	var q Queue[string, int]
	serve := func() string {
		f := q.Next()
		f.Pop()
		q.Charge(f, 10)
		return f.Key
	}
	q.Flow("a").Push(make([]int, 102)...)
	for range 100 {
		serve()
	}
	q.Flow("b").Push(1, 2, 3)
	if got, want := serve()+serve()+serve()+serve()+serve(), "babab"; got != want {
		t.Errorf("Next returned the flows %s, want %s", got, want)
	}
	if f := q.Next(); f != nil || len(q.flows) > 0 {
		t.Errorf("Next on an empty queue returned %v and kept %d flows, want none", f, len(q.flows))
	}
}

func TestQueueForgetsAStallOfAFlowWithoutBacklog(t *testing.T) {
	var q Queue[string, int]
	q.Flow("quiet").Push(1)
	q.Flow("busy").Push(1, 2, 3)
	for _, cost := range []int64{1_000_000, 1} {
		f := q.Next()
		f.Pop()
		q.Charge(f, cost)
	}
	q.Flow("quiet").Push(2)
	if got := q.Next().Key; got != "quiet" {
		t.Errorf("Next returned the flow %s, want quiet", got)
	}
}
