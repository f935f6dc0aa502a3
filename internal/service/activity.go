package service

import (
	"fmt"
	"math"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/latency"
	"github.com/coordd/coordd/internal/service/peers"
)

// A node keeps ten minutes of activity statistics.
const (
	activityStep  = 5 * time.Second
	activitySteps = 120
)

// activity records a node's recent activity in fixed time steps. It does not use a timer: the next
// update or read closes any elapsed steps.
type activity struct {
	// began is the start of step 0, ten minutes before the node started. It is aligned to the wall
	// clock so that steps coincide on all nodes.
	began time.Time

	mu              sync.Mutex
	first           int // the first step with data
	step            int // current step
	current         stepStats
	commits         *latency.Histogram // nil if this node committed nothing in the current step
	measuredLocally bool               // this node measured the latency of the previous step
	history         [activitySteps]stepStats
}

type stepStats struct {
	grants   int
	p50, p99 time.Duration // latency from proposal to apply
}

func newActivity(now time.Time) *activity {
	began := now.Add(-time.Duration(now.UnixNano())%activityStep - activitySteps*activityStep)
	return &activity{began: began, first: activitySteps, step: activitySteps}
}

// advance closes the steps that have elapsed.
func (a *activity) advance(now time.Time) {
	next := int(now.Sub(a.began) / activityStep)
	if next <= a.step {
		return
	}
	a.history[a.step%activitySteps] = a.measured()
	for quiet := max(a.step+1, next-activitySteps); quiet < next; quiet++ {
		a.history[quiet%activitySteps] = stepStats{}
	}
	a.measuredLocally = a.commits != nil && next == a.step+1
	a.step = next
	a.current = stepStats{}
	a.commits = nil
}

// measured returns the current step, preferring this node's own latency to a reported one.
func (a *activity) measured() stepStats {
	s := a.current
	if a.commits != nil {
		s.p50 = a.commits.Quantile(0.5)
		s.p99 = a.commits.Quantile(0.99)
	}
	return s
}

// startOf returns the wall-clock start of a step. It counts back from now, in case the wall clock
// was adjusted.
func (a *activity) startOf(step int, now time.Time) time.Time {
	return now.Add(time.Duration(step)*activityStep - now.Sub(a.began)).Round(time.Second)
}

// stepAt is the inverse of startOf. It returns nil for a step outside the retained range.
func (a *activity) stepAt(start, now time.Time) (int, *stepStats) {
	step := a.step + int(start.Sub(a.startOf(a.step, now)).Round(activityStep)/activityStep)
	switch {
	case step == a.step:
		return step, &a.current
	case step < a.step && step >= a.step-activitySteps:
		return step, &a.history[step%activitySteps]
	}
	return step, nil
}

// report returns the commit latencies for the header of a probe response.
func (a *activity) report(now time.Time) (values []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	add := func(step int, s stepStats) {
		values = append(values, fmt.Sprintf("%d %d %d", a.startOf(step, now).UnixNano(), s.p50, s.p99))
	}
	if a.measuredLocally {
		add(a.step-1, a.history[(a.step-1)%activitySteps])
	}
	if a.commits != nil {
		add(a.step, a.measured())
	}
	return values
}

// recordRemote records the values that another node's report returned.
func (a *activity) recordRemote(now time.Time, values []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	for _, value := range values {
		var start int64
		var p50, p99 time.Duration
		if _, err := fmt.Sscan(value, &start, &p50, &p99); err != nil {
			continue
		}
		if _, s := a.stepAt(time.Unix(0, start), now); s != nil {
			s.p50 = p50
			s.p99 = p99
		}
	}
}

// restore copies the steps from before this node's history out of another node's history.
func (a *activity) restore(now time.Time, from *coorddv1.Activity) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	first := a.first
	for _, sample := range from.GetSamples() {
		if step, s := a.stepAt(sample.GetAt().AsTime(), now); s != nil && step < first {
			*s = stepStats{grants: int(math.Round(sample.GetLocksPerS() * activityStep.Seconds())),
				p50: sample.GetCommitP50().AsDuration(), p99: sample.GetCommitP99().AsDuration()}
			a.first = min(a.first, step)
		}
	}
}

// restoreActivity fetches the other members' history once this node has a leader, so that a rolling
// restart does not erase the history.
func (s *Service) restoreActivity() {
	for !s.HasLeader() {
		// The interval is short, because the next member may stop once this one is ready.
		if !peers.Sleep(s.ctx, s.cfg.Timing.ProbeInterval/20) {
			return
		}
	}
	st := s.node.Status()
	for _, m := range peers.EffectiveConfig(&st).Members {
		if history := new(coorddv1.Activity); m.ID != st.ID && s.QueryPeer(s.ctx, m.ID, activityRequest, history) {
			s.sm.activity.restore(time.Now(), history)
		}
	}
}

func (a *activity) granted(now time.Time, locks int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	a.current.grants += locks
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

// message returns the completed steps, oldest first.
func (a *activity) message(now time.Time) *coorddv1.Activity {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.advance(now)
	m := &coorddv1.Activity{Step: durationpb.New(activityStep)}
	for step := max(a.first, a.step-activitySteps); step < a.step; step++ {
		s := &a.history[step%activitySteps]
		m.Samples = append(m.Samples, &coorddv1.ActivitySample{
			At:        timestamppb.New(a.startOf(step, now)),
			LocksPerS: float64(s.grants) / activityStep.Seconds(),
			CommitP50: durationpb.New(s.p50),
			CommitP99: durationpb.New(s.p99),
		})
	}
	return m
}
