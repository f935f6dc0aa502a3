package service

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft/node"
)

// ticker proposes a Tick when a deadline is due or policy.IdleTick has passed, and no other entry
// has advanced the time. Apply decides what expires and when.
type ticker struct {
	r       *leadership
	due     dueWatch
	pending atomic.Bool // a Tick is in flight
}

func newTicker(r *leadership) *ticker {
	t := &ticker{r: r}
	t.due.signal = make(chan struct{}, 1)
	t.due.armed.Store(math.MaxInt64)
	return t
}

func (t *ticker) watch()   { t.r.s.sm.watch.Store(&t.due) }
func (t *ticker) unwatch() { t.r.s.sm.watch.CompareAndSwap(&t.due, nil) }

func (t *ticker) signal() { notify(t.due.signal) }

func (t *ticker) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-t.r.ctx.Done():
			return
		case <-t.due.signal:
		case <-timer.C:
		}
		// Wake on any deadline until the timer is armed below. Set this before reading the deadline
		// so that no update is missed.
		t.due.armed.Store(math.MaxInt64)
		due := t.r.s.sm.due.Load()
		now, leading := t.r.s.node.ClusterTime()
		propose, recheckAfter := policy.Tick(due, now, leading, t.r.serving.Load(), t.pending.Load())
		if recheckAfter == 0 {
			timer.Reset(time.Hour)
		} else {
			t.due.armed.Store(due)
			timer.Reset(recheckAfter)
			if t.r.s.sm.due.Load() < due {
				t.signal()
			}
		}
		if propose {
			t.propose()
		}
	}
}

// TimePassed makes the service check for due deadlines immediately. The service's timers use the
// system clock, so call it when cluster time jumps, as it does in tests.
func (s *Service) TimePassed() {
	if r := s.leadership.Load(); r != nil {
		r.ticks.signal()
	}
}

// propose submits one Tick. The next one is not submitted until it completes.
func (t *ticker) propose() {
	t.pending.Store(true)
	t.r.s.submit(machine.Command{Kind: machine.KindTick}, func(_ node.Result, err error) {
		t.pending.Store(false)
		if err != nil {
			// The node is overloaded, but the entries in flight also advance the time. Check again
			// after a backoff.
			time.AfterFunc(policy.RetryBackoff, t.signal)
			return
		}
		t.signal()
	})
}

// saveTime records the current cluster time in the log before this leader steps down or stops.
func (r *leadership) saveTime(ctx context.Context) {
	s := r.s
	now, leading := s.node.ClusterTime()
	if !leading || !policy.NeedsFinalTick(s.sm.now.Load(), now, r.serving.Load()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Timing.Drain/4)
	defer cancel()
	done := make(chan struct{})
	// Without the Tick, deadlines are at most policy.IdleTick late, so the leader proceeds anyway.
	s.submit(machine.Command{Kind: machine.KindTick}, func(node.Result, error) { close(done) })
	select {
	case <-done:
	case <-ctx.Done():
	case <-r.ctx.Done():
	}
}
