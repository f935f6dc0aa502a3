package gateway

import (
	"context"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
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
