package testenv

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// Timeout bounds every wait in a test. It detects a hang and says nothing about latency, so it is
// far longer than any wait takes on a busy machine.
const Timeout = 2 * time.Minute

const (
	minPollInterval = time.Millisecond
	maxPollInterval = 16 * time.Millisecond
)

var errFalse = errors.New("the condition is false")

// Eventually polls cond until it is true, and fails the test after [Timeout]. Inside a synctest
// bubble it waits in virtual time.
func Eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	Must(t, Poll(what, func() error {
		if cond() {
			return nil
		}
		return errFalse
	}))
}

// Poll calls check until it returns nil. After [Timeout], Poll returns the last error of check. Use
// it in place of [Eventually] where check can explain a failure, or outside the test's goroutine.
func Poll(what string, check func() error) error {
	return PollFor(Timeout, what, check)
}

// PollFor is [Poll] with another timeout, for load tests whose steps take minutes.
func PollFor(timeout time.Duration, what string, check func() error) error {
	deadline := time.Now().Add(timeout)
	for interval := minPollInterval; ; interval = min(2*interval, maxPollInterval) {
		start := time.Now()
		err := check()
		if err == nil {
			return nil
		}
		// Only a check that began after the deadline counts: the test may have been suspended.
		if start.After(deadline) {
			return fmt.Errorf("timed out after %v waiting for %s: %w", timeout, what, err)
		}
		// A costly check, such as running a command, must leave CPU time to what it waits for.
		time.Sleep(max(interval, min(time.Since(start), 10*maxPollInterval)))
	}
}

// Must fails the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
