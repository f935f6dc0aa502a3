package gateway

import (
	"bytes"
	"context"
	"errors"
	"net/http/httptest"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"sync/atomic"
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

// runQueueMeter records the most runnable goroutines at the end of a request.
type runQueueMeter struct{ longest atomic.Uint64 }

func (m *runQueueMeter) HTTPDone(string, string, time.Duration, bool) {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(runnable)
	m.longest.Store(max(m.longest.Load(), runnable[0].Value.Uint64()))
}

// The test is not parallel, because it sets GOMAXPROCS.
func TestOperationsStartGradually(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var meter runQueueMeter
	g := New(Config{Observer: &meter})
	defer g.Close()
	list := strings.Join(slices.Repeat([]string{`{"method":"GET","path":"/locks/x"}`}, maxOperations), ",")
	r := httptest.NewRequest(post, Base+"/operations", strings.NewReader(`{"operations":[`+list+`]}`))
	r.Header.Set("Authorization", "Unknown") // each operation fails without blocking
	w := httptest.NewRecorder()
	c := &call{g: g, w: w, r: r, ctx: t.Context(), tenant: "flood"}
	if err := runOperations(c); err != nil || strings.Count(w.Body.String(), `"status":401`) != maxOperations {
		t.Fatalf("runOperations returned %v and %.200q, want %d rejections", err, w.Body, maxOperations)
	}
	if got, want := meter.longest.Load(), uint64(maxOperations/4); got > want {
		t.Errorf("runOperations left %d goroutines runnable, want at most %d", got, want)
	}
}
