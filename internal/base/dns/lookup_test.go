package dns

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
)

func TestNotFoundRequiresEveryError(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{errServerFailure, false},
		{fmt.Errorf("dial: %w", errNoSuchHost), true},
		{errors.Join(errNoSuchHost, errNoSuchHost), true},
		{errors.Join(errNoSuchHost, errServerFailure), false},
		{fmt.Errorf("%w; %w", errNoSuchHost, errors.New("registry is down")), false},
	} {
		if got := NotFound(test.err); got != test.want {
			t.Errorf("NotFound(%v) returned %t, want %t", test.err, got, test.want)
		}
	}
}

// The query behaves like a resolver with one failing search domain.
func TestLookupConfirmsNegativeResult(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		exists bool
		want   string
	}{
		{"n1", true, "[127.0.0.1]"},
		{"n1", false, "failed"},
		{"coordd-3.coordd-headless.prod.svc", false, "failed"},
		{"coordd-3.coordd-headless.prod.svc.cluster.local", false, "not found"},
		{"n1.example.", false, "not found"},
	} {
		got := outcome(Lookup(&net.Resolver{}, test.name, func(r *net.Resolver) ([]netip.Addr, error) {
			switch {
			case r.StrictErrors:
				return nil, errServerFailure
			case test.exists:
				return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
			}
			return nil, errNoSuchHost
		}))
		if got != test.want {
			t.Errorf("Lookup(%s) returned %s, want %s", test.name, got, test.want)
		}
	}
}
