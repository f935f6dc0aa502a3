package handler

import (
	"fmt"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Each waiter of a job sends lock.once, so a copy of the queue would make their total work quadratic.
func TestReadsOfHolderDoNotCopyQueue(t *testing.T) {
	f := newJobFixture(t)
	f.acquire("a", "job", coorddv1.OnceMetadata, "1")
	observe := f.op(verb.ElectionObserve)
	observe.name = "job"
	reads := map[string]func(){
		"lock.once": func() { f.once(&coorddv1.LockOnceRequest{Key: "1"}) },
		"election.observe": func() {
			if m, bad := readObserve(observe, f.m.Live(), nil); bad != nil || m.Leader == nil {
				t.Fatalf("election.observe returned %v and %v, want a leader", m, bad)
			}
		},
	}
	alone := map[string]float64{}
	for name, read := range reads {
		alone[name] = testing.AllocsPerRun(100, read)
	}
	for i := range 1000 {
		f.acquire(fmt.Sprint("waiter", i), "job")
	}
	for name, read := range reads {
		if got := testing.AllocsPerRun(100, read); got > alone[name]+1 { // the average is rounded down
			t.Errorf("%s with 1,000 waiters allocated %v times, want about %v as without waiters", name, got, alone[name])
		}
	}
}
