//go:build integration

package coorddtest

import (
	"context"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// The NATS handshake runs in real time, but the backoff after a failed one runs in virtual time,
// which stands still. A slow handshake must therefore not time out.
func TestConnectSurvivesStalledHandshake(t *testing.T) {
	t.Parallel()
	g, opts := New(t).newClientState()
	g.dialer.setBlocked(true)
	// Longer than the default timeouts of the client (1 s) and of the NATS server (2 s).
	defer time.AfterFunc(2500*time.Millisecond, func() { g.dialer.setBlocked(false) }).Stop()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	c, err := client.Connect(ctx, URL, opts...)
	testenv.Must(t, err)
	defer c.Close()
	_, err = c.Lock(ctx, "x")
	testenv.Must(t, err)
}
