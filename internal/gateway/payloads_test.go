package gateway

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestTenantsShareTheMemoryForPayloads(t *testing.T) {
	t.Parallel()
	const limit = 256 << 20
	large := `{"metadata":{"k":"` + strings.Repeat("v", 4000) + `"}}`
	for _, path := range []string{"/locks/x", "/elections/x", "/jobs/x"} {
		for _, tc := range []struct {
			name, method, tenant, body string
			limit                      uint64
			want                       error
		}{
			{"above the share", post, "full", large, limit, errPayloads},
			{"small metadata", post, "full", `{"metadata":{"host":"a"}}`, limit, nil},
			{"another tenant", post, "other", large, limit, nil},
			{"a cancellation", "DELETE", "full", large, limit, nil},
			{"no memory limit", post, "full", large, 0, nil},
		} {
			t.Run(path+"/"+tc.name, func(t *testing.T) {
				g := New(Config{MemoryLimit: tc.limit})
				defer g.Close()
				const full = limit / 16
				others := g.limits.Payloads.Lease("full")
				others.Resize(full)
				r := httptest.NewRequest(tc.method, Base+path, strings.NewReader(tc.body))
				c := &call{g: g, ctx: t.Context(), tenant: tc.tenant, r: r}
				testenv.Must(t, c.findRoute())
				var err error
				c.params, err = readParams(httptest.NewRecorder(), r, c.route)
				testenv.Must(t, err)
				if err := c.reservePayload(); err != tc.want {
					t.Errorf("reservePayload returned %v, want %v", err, tc.want)
				}
				if got, want := c.turn.Held(), c.payload.Held(); got != want {
					t.Errorf("the request has a turn to decode: %t, want %t", got, want)
				}
				// The decoded copies and the connection's TLS buffer take about five times the body.
				if used, least := g.limits.Payloads.Total()-full, 4*len(tc.body); c.payload.Held() && used < least {
					t.Errorf("reservePayload reserved %d bytes, want at least %d", used, least)
				}
				c.releaseLeases()
				if used := g.limits.Payloads.Total(); used != full {
					t.Errorf("the pool has %d bytes in use after the request, want %d", used, full)
				}
			})
		}
	}
}
