//go:build integration

package inmem_test

import (
	"testing"
)

// TestContract runs all parts of the contract suite.
func TestContract(t *testing.T) {
	t.Parallel()
	contract(t)
}
