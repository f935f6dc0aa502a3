//go:build integration

package udp_test

import (
	"testing"

	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// TestContract runs the suite that each transport passes.
func TestContract(t *testing.T) {
	t.Parallel()
	transporttest.Run(t, func(testing.TB) transporttest.Harness { return harness(nil) })
}

// TestContractTLS runs the same suite with TLS, on which all members prove who they are before they agree on keys.
func TestContractTLS(t *testing.T) {
	t.Parallel()
	authority := credentialstest.New(t, "test")
	transporttest.Run(t, func(testing.TB) transporttest.Harness { return harness(&authority) })
}
