package dns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var (
	errServerFailure = &net.DNSError{Err: "server misbehaving", IsTemporary: true}
	errNoSuchHost    = &net.DNSError{Err: "no such host", IsNotFound: true}
)

// fakeServer responds to every query with one address or an error, after a delay.
type fakeServer struct {
	mu    sync.Mutex
	delay time.Duration
	addr  string
	err   error
}

func (s *fakeServer) set(delay time.Duration, addr string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay = delay
	s.addr = addr
	s.err = err
}

func (s *fakeServer) query(ctx context.Context, _ string) ([]netip.Addr, error) {
	s.mu.Lock()
	delay, addr, err := s.delay, s.addr, s.err
	s.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	return []netip.Addr{netip.MustParseAddr(addr)}, nil
}

func withHosts(t *testing.T, test func(*testing.T, *Hosts, *fakeServer)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &fakeServer{}
		hosts := NewHosts(t.Context())
		hosts.query = server.query
		test(t, hosts, server)
	})
}

// outcome formats the result of a lookup.
func outcome(addrs []netip.Addr, err error) string {
	switch {
	case NotFound(err):
		return "not found"
	case Failed(err):
		return "failed"
	case err != nil:
		return err.Error()
	}
	return fmt.Sprint(addrs)
}

func TestHostsRecallsAddressesOnlyWithoutResult(t *testing.T) {
	withHosts(t, func(t *testing.T, hosts *Hosts, server *fakeServer) {
		for _, step := range []struct {
			name  string
			delay time.Duration
			addr  string
			err   error
			want  string
		}{
			{"failure of a new name", 0, "", errServerFailure, "failed"},
			{"slow first lookup", 5 * time.Second, "127.0.0.1", nil, "[127.0.0.1]"},
			{"SERVFAIL", 0, "", errServerFailure, "[127.0.0.1]"},
			{"move", 0, "127.0.0.2", nil, "[127.0.0.2]"},
			{"move with a slow lookup", 5 * time.Second, "127.0.0.3", nil, "[127.0.0.2]"},
			{"retry after the slow lookup", 5 * time.Second, "127.0.0.3", nil, "[127.0.0.3]"},
			{"NXDOMAIN", 0, "", errNoSuchHost, "not found"},
			{"SERVFAIL after NXDOMAIN", 0, "", errServerFailure, "failed"},
		} {
			server.set(step.delay, step.addr, step.err)
			if got := outcome(hosts.ResolveOrCached(t.Context(), "n1", time.Second)); got != step.want {
				t.Errorf("%s: ResolveOrCached returned %s, want %s", step.name, got, step.want)
			}
			time.Sleep(time.Minute) // virtual time
		}
	})
}

func TestHostsResolveNeverRecalls(t *testing.T) {
	withHosts(t, func(t *testing.T, hosts *Hosts, server *fakeServer) {
		server.set(0, "127.0.0.1", nil)
		if _, err := hosts.Resolve(t.Context(), "n1"); err != nil {
			t.Fatalf("Resolve returned %v, want an address", err)
		}
		server.set(0, "", errServerFailure)
		if got := outcome(hosts.Resolve(t.Context(), "n1")); got != "failed" {
			t.Errorf("Resolve returned %s after SERVFAIL, want a failure", got)
		}
	})
}

func TestHostsLookupOutlastsCallerTimeout(t *testing.T) {
	withHosts(t, func(t *testing.T, hosts *Hosts, server *fakeServer) {
		server.set(12*time.Second, "127.0.0.1", nil)
		for _, step := range []struct {
			name    string
			backoff time.Duration
			want    string
		}{
			{"first attempt", 0, "failed"},
			{"immediate retry", 0, "[127.0.0.1]"},
			{"next lookup", 0, "failed"},
			{"retry after the lookup has finished", time.Minute, "[127.0.0.1]"},
			{"third lookup", 0, "failed"},
			{"retry after the result has expired", time.Hour, "failed"},
		} {
			time.Sleep(step.backoff) // virtual time
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			addrs, err := hosts.Resolve(ctx, "n1")
			cancel()
			if got := outcome(addrs, err); got != step.want {
				t.Errorf("%s: Resolve returned %s, want %s", step.name, got, step.want)
			}
			if err != nil && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: Resolve returned %v, want an error that wraps the timeout", step.name, err)
			}
		}
	})
}

func TestHostsLimitsRememberedNames(t *testing.T) {
	withHosts(t, func(t *testing.T, hosts *Hosts, server *fakeServer) {
		server.set(0, "127.0.0.1", nil)
		for i := range maxHosts + 10 {
			if _, err := hosts.Resolve(t.Context(), fmt.Sprint("n", i)); err != nil {
				t.Fatalf("Resolve returned %v, want an address", err)
			}
		}
		if got := len(hosts.hosts); got != maxHosts {
			t.Errorf("Hosts remembers %d names, want %d", got, maxHosts)
		}
	})
}
