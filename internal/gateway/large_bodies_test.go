package gateway

import (
	"cmp"
	"context"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/allocs"
)

// maxBodyBytes is the capacity of admit.HTTP.Bodies without a memory limit.
const maxBodyBytes = 256 << 20

func TestBatchOfRenewalsWaitsForNoMemory(t *testing.T) {
	t.Parallel()
	g := New(Config{})
	defer g.Close()
	full := g.limits.Bodies.Lease("a")
	full.Resize(maxBodyBytes)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for body, want := range map[string]error{
		`{"commands":[{"verb":"session.keepalive"},{"verb":"lock.release"}]}`: nil,
		`{"commands":[{"verb":"session.keepalive"},{"verb":"lock.list"}]}`:    errLargeBodies,
	} {
		c := &call{g: g, ctx: canceled, tenant: "a", r: httptest.NewRequest(post, Base+"/batch", strings.NewReader(body))}
		if err := c.findRoute(); err != nil {
			t.Fatalf("findRoute returned %v, want the route of batches", err)
		}
		if err := c.admitBody(); err != want {
			t.Errorf("admitBody of %s returned %v, want %v", body, err, want)
		}
		if rest, err := io.ReadAll(c.r.Body); err != nil || string(rest) != body {
			t.Errorf("reading the body returned %q and %v, want %q", rest, err, body)
		}
	}
}

func TestReadingLargeBodyStaysWithinItsReserve(t *testing.T) {
	g := New(Config{})
	defer g.Close()
	body := strings.Repeat("x", 250<<10)
	allocs.Within(t, len(body), 0, bodyCopies, func() {
		c := &call{g: g, ctx: t.Context(), tenant: "a", r: httptest.NewRequest(post, Base+"/locks/x", strings.NewReader(body))}
		defer c.releaseLeases()
		if err := cmp.Or(c.findRoute(), c.admitBody()); err != nil {
			t.Fatalf("admitting the request returned %v, want success", err)
		}
		if got, err := readBody(httptest.NewRecorder(), c.r); err != nil || len(got) != len(body) {
			t.Fatalf("readBody returned %d bytes and %v, want %d bytes", len(got), err, len(body))
		}
	})
}
