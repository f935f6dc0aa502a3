package gateway

import (
	"context"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/admit"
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
