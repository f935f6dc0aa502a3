package gateway

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// ownNamespace gives the users "a" and "a-1" access to the namespace "a".
func ownNamespace(user string) (ReadAccess, bool) {
	ns, _, _ := strings.Cut(user, "-")
	return ReadAccess{Namespaces: []string{ns}}, true
}

// beginStream returns nil if the gateway rejects the stream.
func (r *tenantRig) beginStream(user, from, what string) *call {
	r.t.Helper()
	c := r.call(user, from, what)
	r.t.Cleanup(func() { r.g.callers.done(c.x) })
	testenv.Must(r.t, c.readInput())
	testenv.Must(r.t, c.assignTenant())
	if c.beginLong() != nil {
		return nil
	}
	r.t.Cleanup(c.endLong)
	return c
}

func TestTenantWithinItsShareDisplacesNewestLongRequest(t *testing.T) {
	t.Parallel()
	const limit = 64
	r := newTenantRig(t, Config{MaxLong: limit, ReadAccess: ownNamespace})
	var greedy []*call
	for pod := range 2 * limit {
		// The namespace parameter must not open another tenant's share.
		if c := r.beginStream(fmt.Sprint("a-", pod), fmt.Sprint("192.0.2.", pod), "GET /events?namespace=b"); c != nil {
			greedy = append(greedy, c)
		}
	}
	if len(greedy) != limit+limit/8 {
		t.Fatalf("a lone tenant got %d streams, want %d", len(greedy), limit+limit/8)
	}
	for i := range limit / 2 {
		if r.beginStream("b", "192.0.2.1", "GET /events?namespace=b") == nil {
			t.Fatalf("stream %d of the second tenant was rejected, want %d streams", i, limit/2)
		}
	}
	for i, c := range greedy {
		if got, want := context.Cause(c.ctx) == errDisplaced, i >= len(greedy)-limit/2; got != want {
			t.Errorf("stream %d of the first tenant is displaced: %t, want %t", i, got, want)
		}
	}
}

func TestTenantWithManyLoginsCannotLockOutAnother(t *testing.T) {
	t.Parallel()
	r := newTenantRig(t, Config{ReadAccess: ownNamespace})
	var newest *call
	for pod := range 2 * maxLogins {
		newest = r.beginStream(fmt.Sprint("a-", pod), "192.0.2.1", "GET /events")
	}
	if r.beginStream("b", "192.0.2.1", "GET /events") == nil {
		t.Error("the stream of another tenant's login was rejected")
	}
	if cause := context.Cause(newest.ctx); cause != errDisplaced {
		t.Errorf("the stream of the newest login ended with %v, want %v", cause, errDisplaced)
	}
}

func TestLoginWithUnknownPermissionsUsesOnlyVerifiedNamespaces(t *testing.T) {
	t.Parallel()
	r := newTenantRig(t, Config{})
	r.beginStream("a", "192.0.2.1", "GET /events?namespace=a").verifyTenant()
	for ns, want := range map[string]string{"a": "a", "b": unverified} {
		if got := r.beginStream("a", "192.0.2.1", "GET /events?namespace="+ns).tenant; got != want {
			t.Errorf("a request for namespace %s has the tenant %q, want %q", ns, got, want)
		}
	}
}

func TestLargeBodiesWaitOnlyForTheirOwnTenant(t *testing.T) {
	t.Parallel()
	r := newTenantRig(t, Config{ReadAccess: ownNamespace})
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	admit := func(ctx context.Context, user, what string) (*call, error) {
		c := r.call(user, "192.0.2.1", what)
		c.ctx = ctx
		return c, c.readInput()
	}
	var unread *call
	for range maxBodyBytes / listingReserve {
		unread, _ = admit(canceled, "a", "GET /locks")
	}
	for _, c := range []struct {
		user, what string
		want       error
	}{{"a", "GET /locks", errLargeBodies}, {"a", "PUT /locks/x", nil}, {"b", "GET /locks", nil}} {
		admitted, err := admit(canceled, c.user, c.what)
		if err != c.want {
			t.Errorf("%s of tenant %s returned %v, want %v", c.what, c.user, err, c.want)
		}
		admitted.releaseLeases()
	}
	granted := make(chan bool)
	go func() {
		_, ok := r.g.limits.Bodies.Acquire(t.Context(), "a", listingReserve, testenv.Timeout)
		granted <- ok
	}()
	unread.releaseLeases()
	if !<-granted {
		t.Error("acquire failed after another request had ended, want success")
	}
}
