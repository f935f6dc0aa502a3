package locks

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// randomRequest returns a request that lets queues and sets of holders grow long.
func randomRequest(rnd *rand.Rand, t *Table, ticket uint64) Request {
	key := func() string { return fmt.Sprint("k", rnd.IntN(1+rnd.IntN(40))) }
	r := Request{Keys: []string{key()}, Session: uint64(1 + rnd.IntN(3)), Ticket: ticket, Mode: Shared, Permits: 1}
	switch other := key(); rnd.IntN(8) {
	case 0:
		r.Mode = Exclusive
		if other != r.Keys[0] {
			r.Keys = append(r.Keys, other)
		}
	case 1:
		r.Mode = Exclusive
	case 2:
		r.Keys = []string{"semaphore"}
		r.Mode = Semaphore
		r.Limit = 500
		r.Permits = uint64(1 + rnd.IntN(1+rnd.IntN(100)))
		r.Session = uint64(1 + rnd.IntN(200))
	}
	for range rnd.IntN(3) {
		r.Holding = append(r.Holding, t.Fence()-min(t.Fence(), uint64(rnd.IntN(200))))
	}
	return r
}

// churn ends a random hold or wait, or changes a hold.
func churn(rnd *rand.Rand, t *Table) {
	var all []*Lock
	t.Locks("", func(l *Lock) bool {
		all = append(all, l)
		return true
	})
	l := all[rnd.IntN(len(all))]
	if len(l.Holds) == 0 {
		return
	}
	switch fence := l.Holds[rnd.IntN(len(l.Holds))].Fence; rnd.IntN(5) {
	case 0:
		t.Delay(l.Key, fence, int64(1+rnd.IntN(100)))
	case 1:
		t.Refence(l.Key, fence)
	case 2:
		if w, ok := t.Leave(l.Key, uint64(rnd.IntN(1+int(t.Arrivals())))); ok {
			for _, key := range w.keys() {
				t.Settle(key, 0, nil)
			}
		}
	default:
		t.Release(l.Key, fence, 0, nil)
	}
}

func TestIndexesMatchScansOfLargeLocks(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(1, 1))
	table := New()
	for ticket := range uint64(3000) {
		r := randomRequest(rnd, table, ticket)
		table.Acquire(r)
		churn(rnd, table)
		l, ok := table.Get(r.Keys[0])
		if !ok {
			continue
		}
		want := Summary{Key: l.Key, Limit: l.Limit, InUse: l.InUse, Waiters: l.Waiters, Holds: len(l.Holds)}
		for _, h := range slices.Backward(l.Holds) {
			want.First = h
			want.DelayedUntil = max(want.DelayedUntil, h.DelayedUntil)
			if !h.Live() {
				want.Delayed++
			}
		}
		session := uint64(1 + rnd.IntN(1+rnd.IntN(200)))
		var waits bool
		var permits uint64
		table.Queue(l.Key, func(w *Waiter) bool {
			waits = waits || w.Session == session
			permits = max(permits, w.Permits)
			return true
		})
		for _, reader := range []*Table{table, table.Copy()} {
			got, _ := reader.Summary(l.Key)
			if diff := cmp.Diff(want, got); diff != "" {
				t.Fatalf("Summary returned another lock (-want +got):\n%s", diff)
			}
			if got := reader.Waits(l.Key, session); got != waits {
				t.Fatalf("Waits(%q, %d) returned %t, want %t", l.Key, session, got, waits)
			}
			if got := reader.MaxPermits(l.Key); got != permits {
				t.Fatalf("MaxPermits(%q) returned %d, want %d", l.Key, got, permits)
			}
		}
	}
	if err := table.Check(); err != nil {
		t.Errorf("Check returned %v, want no error", err)
	}
}

func TestDeferredSearchesMatchImmediateSearches(t *testing.T) {
	t.Parallel()
	deferred := 0
	for seed := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		table := New()
		var lazy, eager SearchBudget
		for ticket := range uint64(1000) {
			if rnd.IntN(20) == 0 {
				lazy.allowance()
				if lazy.Steps != eager.Steps {
					t.Fatalf("seed %d: the searches left %d steps, want %d", seed, lazy.Steps, eager.Steps)
				}
				lazy.Steps = rnd.IntN(2000)
				eager.Steps = lazy.Steps
			}
			r := randomRequest(rnd, table, ticket)
			if len(r.Holding) > 0 && r.Mode != Semaphore {
				r.SearchBudget = &eager
				want := table.searchCycle(&r)
				r.SearchBudget = &lazy
				if diff := cmp.Diff(want, table.cycle(&r)); diff != "" {
					t.Fatalf("seed %d: cycle returned another cycle (-want +got):\n%s", seed, diff)
				}
				deferred += min(1, len(lazy.deferred))
			}
			r.SearchBudget = nil
			table.Acquire(r)
			churn(rnd, table)
		}
	}
	if deferred < 100 {
		t.Errorf("%d requests left a deferred search, want at least 100", deferred)
	}
}
