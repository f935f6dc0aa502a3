package fair

import "container/heap"

// spareFlows is the number of unused flows that a Queue keeps, so that a steady load allocates
// nothing.
const spareFlows = 4

// Queue divides the time of one consumer among flows, such as the work of each tenant. The flow
// that has been served least goes next, so cheap work does not wait behind a backlog of expensive
// work. A flow earns no credit while it is idle. This is start-time fair queueing. The zero value
// is empty.
type Queue[K comparable, T any] struct {
	flows  map[K]*Flow[K, T]
	order  flowHeap[K, T]
	served int64  // of the flow that Next returned last
	turns  uint64 // orders the flows that have been served equally
	spare  []*Flow[K, T]
}

// Flow holds the items of one key in order. A Flow is valid until the next call of Next.
type Flow[K comparable, T any] struct {
	FIFO[T]
	Key K

	served   int64
	turn     uint64
	position int // in the heap
}

// Flow returns the flow of a key, to which the caller may push items.
func (q *Queue[K, T]) Flow(key K) *Flow[K, T] {
	if f := q.flows[key]; f != nil {
		// A flow without a backlog has no debt, because its last turn may have included a stall.
		if f.Len() == 0 && f.served > q.served {
			f.served = q.served
			heap.Fix(&q.order, f.position)
		}
		return f
	}
	var f *Flow[K, T]
	if last := len(q.spare) - 1; last >= 0 {
		f = q.spare[last]
		q.spare = q.spare[:last]
	} else {
		f = new(Flow[K, T])
	}
	if q.flows == nil {
		q.flows = make(map[K]*Flow[K, T])
	}
	q.turns++
	f.Key = key
	f.served = q.served
	f.turn = q.turns
	q.flows[key] = f
	heap.Push(&q.order, f)
	return f
}

// Next returns the flow whose turn it is, or nil if all flows are empty. The caller pops as many
// items as it processes, and then calls Charge.
func (q *Queue[K, T]) Next() *Flow[K, T] {
	for len(q.order) > 0 {
		f := q.order[0]
		if f.Len() > 0 {
			q.served = f.served
			return f
		}
		heap.Pop(&q.order)
		delete(q.flows, f.Key)
		if len(q.spare) < spareFlows {
			q.spare = append(q.spare, f)
		}
	}
	return nil
}

// Charge records the cost of a flow's turn, in any unit.
func (q *Queue[K, T]) Charge(f *Flow[K, T], cost int64) {
	q.turns++
	f.served += max(cost, 1)
	f.turn = q.turns
	heap.Fix(&q.order, f.position)
}

type flowHeap[K comparable, T any] []*Flow[K, T]

// Len implements heap.Interface.
func (h flowHeap[K, T]) Len() int { return len(h) }

// Less implements heap.Interface.
func (h flowHeap[K, T]) Less(i, j int) bool {
	if h[i].served != h[j].served {
		return h[i].served < h[j].served
	}
	return h[i].turn < h[j].turn
}

// Swap implements heap.Interface.
func (h flowHeap[K, T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].position = i
	h[j].position = j
}

// Push implements heap.Interface.
func (h *flowHeap[K, T]) Push(x any) {
	f := x.(*Flow[K, T])
	f.position = len(*h)
	*h = append(*h, f)
}

// Pop implements heap.Interface.
func (h *flowHeap[K, T]) Pop() any {
	last := len(*h) - 1
	f := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return f
}
