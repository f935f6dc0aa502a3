//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// frozenWaiters is the number of calls of one process that wait for one lock.
const frozenWaiters = 200

// TestClientsFrozenWaiters checks that an open socket keeps no place in a queue.
func TestClientsFrozenWaiters(t *testing.T) {
	t.Parallel()
	stalls := startStallMeter(t, 0)
	s := newScenarioRun(t, clientScenario{actors: inForm(lockForm), ttl: 9 * time.Second})
	s.run(s.startActors(), rivalAcquires, startCall, eachActor(queueManyWaiters),
		concurrently(func(s *scenarioRun, a *actor) error {
			if err := a.process.Signal(syscall.SIGSTOP); err != nil {
				return err
			}
			if err := a.rival.Unlock(t.Context()); err != nil {
				return err
			}
			released := time.Now()
			if err := s.awaitRivalGrant(a, 5*s.ttl); err != nil {
				return err
			}
			t.Logf("%s: the rival waited for %v", a.name, time.Since(released).Round(time.Millisecond))
			if delay := stalls.since(released); delay > 2*s.ttl {
				return fmt.Errorf("the frozen process delayed a rival by %v, want at most %v", delay, 2*s.ttl)
			}
			return nil
		}))
}

// queueManyWaiters waits until all calls are queued. A client may keep some in a local queue, so a
// queue that has stopped growing is complete too.
func queueManyWaiters(s *scenarioRun, a *actor) error {
	want := 1
	if a.kind != cliClient {
		want = frozenWaiters
		if err := a.send(strings.TrimSpace(strings.Repeat("call\n", want-1))); err != nil {
			return err
		}
	}
	longest := 0
	grew := time.Now()
	err := testenv.Poll("the queue", func() error {
		if waiting := s.lockInfo(a).Waiting; waiting > longest {
			longest = waiting
			grew = time.Now()
		}
		if longest == 0 || longest < want && time.Since(grew) < s.ttl/2 {
			return fmt.Errorf("the lock has %d waiters, want %d", longest, want)
		}
		return nil
	})
	s.t.Logf("%s: %d of %d calls wait in the cluster", a.name, longest, want)
	if ends := a.ends(); len(ends) > 0 {
		return fmt.Errorf("a call ended with %s, want a wait", ends[0].code)
	}
	return err
}
