package gateway

import (
	"bytes"
	"context"
	"errors"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestFullPoolsRejectOnlyTheirTenant(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		pool func(*admit.HTTP) *admit.Pool
		use  func(*call) error
		want error
	}{
		"operations": {func(h *admit.HTTP) *admit.Pool { return &h.Operations }, func(c *call) error {
			op := &operation{sharedResponse: &sharedResponse{outer: c}}
			_, err := op.admit([]byte(`{"method":"GET","path":"/locks/x"}`))
			return err
		}, errOperations},
		"turns": {func(h *admit.HTTP) *admit.Pool { return &h.BodyTurns }, (*call).beginTurn, errLargeBodies},
		"reads": {func(h *admit.HTTP) *admit.Pool { return &h.StreamReads }, func(c *call) error {
			read := func(context.Context, string, *position) (update, error) { return update{}, nil }
			_, err := (&streamSender{sse: sse{c: c}, feed: feed{indexed: true, read: read}}).advance(c.ctx)
			return err
		}, errStreamReads},
	} {
		t.Run(name, func(t *testing.T) {
			g := New(Config{})
			defer g.Close()
			full := tc.pool(g.limits).Lease("full")
			full.Resize(maxBodyBytes)
			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			for tenant, want := range map[string]error{"full": tc.want, "other": nil} {
				c := &call{g: g, ctx: canceled, tenant: tenant, r: httptest.NewRequest(post, Base+"/operations", nil)}
				if err := tc.use(c); err != want {
					t.Errorf("the request of tenant %s returned %v, want %v", tenant, err, want)
				}
			}
		})
	}
}

func TestRejectionsOfWaitsAndPayloadsAreDelayed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &call{g: &Gateway{ctx: t.Context()}}
		for err, want := range map[error]time.Duration{errDisplaced: time.Second, errPayloads: time.Second, errLargeBodies: 0} {
			began := time.Now()
			c.delayRejection(err)
			if took := time.Since(began); took != want {
				t.Errorf("delayRejection of %q took %v, want %v", err, took, want)
			}
		}
	})
}

// The response is malformed, so an attempt to decode it would return another error.
func TestLargeResponseIsAdmittedBeforeItIsDecoded(t *testing.T) {
	t.Parallel()
	r := newTenantRig(t, Config{ReadAccess: ownNamespace, VersionLimit: func() uint32 { return version.V050 }})
	c := r.call("a", "192.0.2.1", "GET /locks/x")
	testenv.Must(t, c.readInput())
	_, err := c.x.nc.Subscribe("coord.v1.*.lock.get.>", func(m *nats.Msg) {
		if err := m.Respond(bytes.Repeat([]byte{0xff}, 2*smallBody)); err != nil {
			t.Errorf("failed to respond: %v", err)
		}
	})
	testenv.Must(t, err)
	full := r.g.limits.Bodies.Lease(c.tenant)
	full.Resize(maxBodyBytes)
	if err := read(c); !errors.Is(err, errLargeBodies) {
		t.Errorf("read returned %v, want %v", err, errLargeBodies)
	}
}
