//go:build !integration

package tcp_test

import (
	"testing"

	"github.com/coordd/coordd/pkg/transport/internal/tier"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// TestContract runs the parts of the contract suite that do not depend on real time. With the
// integration tag, TestContract runs all parts.
func TestContract(t *testing.T) {
	t.Parallel()
	tier.SkipRealTime(t)
	transporttest.Run(t, func(testing.TB) transporttest.Harness { return harness("tcp", nil) })
}
