package cli

import (
	"net"
	"testing"
)

func TestDNSErrorsAreRecognized(t *testing.T) {
	t.Parallel()
	// The resolver rejects an invalid name without a query.
	_, err := (&net.Resolver{PreferGo: true}).LookupHost(t.Context(), "a..invalid")
	if err == nil || !isUnknownHost(err.Error()) || !isFailedLookup(err.Error()) {
		t.Errorf("LookupHost returned %v, want an error that both functions recognize; update net_private.go", err)
	}
}
