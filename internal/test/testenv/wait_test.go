package testenv

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollReturnsTheLastErrorAfterTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, cause := time.Now(), errors.New("no leader")
		err := Poll("an election", func() error { return cause })
		if !errors.Is(err, cause) || !strings.Contains(err.Error(), "an election") || time.Since(start) < Timeout {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestPollChecksAgainAfterASuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		Eventually(t, "the second call", func() bool {
			time.Sleep(2 * Timeout)
			calls++
			return calls == 2
		})
	})
}
