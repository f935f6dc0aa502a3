package coorddtest_test

import (
	"testing"

	"github.com/coordd/coordd/pkg/client/coorddtest"
)

// A test must not have to advance virtual time for the release to be sent.
func TestUnlockAsyncNeedsNoAdvance(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	a, b := s.Client(), s.Client()
	first := lock(t, a, "x")
	first.UnlockAsync()
	if second := lock(t, b, "x"); second.Fence() <= first.Fence() {
		t.Errorf("got fence %d after %d", second.Fence(), first.Fence())
	}
}
