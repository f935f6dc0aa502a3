package service

import (
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/latency"
)

// What a node knows of its own activity: ten minutes.
const (
	activityStep  = 5 * time.Second
	activitySteps = 120
)

// activity is what a node did lately. No timer wakes it: a step ends when something happens after it, or somebody asks.
type activity struct {
	began time.Time // with a step of the wall clock, so that those of all nodes begin together

	mu      sync.Mutex
	step    int // that goes on, since began
	grants  int
	commits *latency.Histogram // nil: nothing was committed in it
	past    [activitySteps]pastStep
}

type pastStep struct {
	grants   int
	p50, p99 time.Duration // from proposals to their being applied
}

func newActivity(now time.Time) *activity {
	return &activity{began: now.Add(-time.Duration(now.UnixNano()) % activityStep)}
}

// advance ends the steps that are over.
func (a *activity) advance(now time.Time) {
	next := int(now.Sub(a.began) / activityStep)
	if next <= a.step {
		return
	}
	over := pastStep{grants: a.grants}
	if a.commits != nil {
		over.p50, over.p99 = a.commits.Quantile(0.5), a.commits.Quantile(0.99)
	}
	a.past[a.step%activitySteps] = over
	for quiet := max(a.step+1, next-activitySteps); quiet < next; quiet++ {
		a.past[quiet%activitySteps] = pastStep{}
	}
	a.step, a.grants, a.commits = next, 0, nil
}

func (a *activity) granted(now time.Time, locks int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	a.grants += locks
}

func (a *activity) committed(now time.Time, took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	if a.commits == nil {
		a.commits = new(latency.Histogram)
	}
	a.commits.Add(took)
}

// message shows the steps that are over, the oldest first.
func (a *activity) message(now time.Time) *coorddv1.Activity {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	m := &coorddv1.Activity{Step: durationpb.New(activityStep)}
	for step := max(0, a.step-activitySteps); step < a.step; step++ {
		s := &a.past[step%activitySteps]
		ago := now.Sub(a.began) - time.Duration(step)*activityStep // the wall clock may have been set since
		m.Samples = append(m.Samples, &coorddv1.ActivitySample{At: timestamppb.New(now.Add(-ago).Round(time.Second)),
			LocksPerS: float64(s.grants) / activityStep.Seconds(), CommitP50: durationpb.New(s.p50), CommitP99: durationpb.New(s.p99)})
	}
	return m
}
