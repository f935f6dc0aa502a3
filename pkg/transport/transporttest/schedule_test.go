package transporttest

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestScheduleKeepsBriefTestsApartFromOtherSuites(t *testing.T) {
	harness := func(testing.TB) Harness { return Harness{} }
	started := make(chan struct{})
	var running, briefRan atomic.Bool
	var suites sync.WaitGroup
	suites.Go(func() {
		t.Run("first suite", func(t *testing.T) {
			s := &schedule{suite: t, harness: harness}
			s.add("endless", 0, untimed, func(t *testing.T, _ Harness) {
				running.Store(true)
				defer running.Store(false)
				close(started)
				Await(t, "the brief test waits or has run", func() bool {
					if !process.TryRLock() {
						return true
					}
					process.RUnlock()
					return briefRan.Load()
				})
			})
		})
	})
	select {
	case <-started:
	case <-time.After(waitLimit):
		t.Error("the first suite did not start its test")
	}
	s := &schedule{suite: t, harness: harness}
	s.add("brief", brief, timed, func(t *testing.T, _ Harness) {
		if running.Load() {
			t.Error("the brief test started during another suite's test, want it to wait")
		}
		briefRan.Store(true)
	})
	s.runBrief()
	suites.Wait()
}
