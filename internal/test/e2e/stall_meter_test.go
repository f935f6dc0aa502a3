//go:build e2e

package e2e

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// stallMeter records how long the machine keeps a runnable thread waiting. A test adds that time to
// its limits, so that they are exact on an idle machine and hold on a busy one.
type stallMeter struct {
	mu     sync.Mutex
	stalls []stall
}

type stall struct{ from, to time.Time }

// startStallMeter measures at the priority of a child process that runs under `nice -n niceness`.
func startStallMeter(t *testing.T, niceness int) *stallMeter {
	const interval = 10 * time.Millisecond
	m := new(stallMeter)
	var sampler sync.WaitGroup
	t.Cleanup(sampler.Wait)
	sampler.Go(func() {
		if err := lowerThreadPriority(niceness); err != nil {
			t.Errorf("failed to lower the priority of the stall meter: %v", err)
		}
		for t.Context().Err() == nil {
			due := time.Now().Add(interval)
			time.Sleep(interval)
			if now := time.Now(); now.Sub(due) > interval/2 {
				m.mu.Lock()
				m.stalls = append(m.stalls, stall{due, now})
				m.mu.Unlock()
			}
		}
	})
	return m
}

// lowerThreadPriority gives the goroutine its own thread, which ends with the goroutine.
func lowerThreadPriority(niceness int) error {
	runtime.LockOSThread()
	priority, err := unix.Getpriority(unix.PRIO_PROCESS, unix.Gettid()) // 20 minus the niceness
	if err != nil {
		return err
	}
	return unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), 20-priority+niceness)
}

// between returns the duration of the stalls that overlap an interval.
func (m *stallMeter) between(from, to time.Time) (sum time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.stalls {
		if s.to.After(from) && s.from.Before(to) {
			sum += s.to.Sub(s.from)
		}
	}
	return sum
}

// since returns the time since from, without the stalls.
func (m *stallMeter) since(from time.Time) time.Duration {
	now := time.Now()
	return now.Sub(from) - m.between(from, now)
}
