//go:build !integration

package inmem_test

import (
	"testing"

	"github.com/coordd/coordd/pkg/transport/internal/tier"
)

// TestContract runs the parts of the contract suite that do not depend on real time. With the
// integration tag, TestContract runs all parts.
func TestContract(t *testing.T) {
	t.Parallel()
	tier.SkipRealTime(t)
	contract(t)
}
