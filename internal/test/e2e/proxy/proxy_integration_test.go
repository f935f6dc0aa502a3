//go:build integration

package proxy

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestFaultsSilenceAnOpenConnection(t *testing.T) {
	t.Parallel()
	// silent sends a message and checks that c stays open and receives nothing for a while.
	silent := func(t *testing.T, c net.Conn) {
		t.Helper()
		_, err := c.Write([]byte("unanswered"))
		testenv.Must(t, err)
		testenv.Must(t, c.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
		if n, err := c.Read(make([]byte, 1)); n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read %d bytes with error %v, want a timeout", n, err)
		}
	}
	for kind, fault := range map[string]Fault{
		"held":      {Hold: true},
		"half open": {HalfOpen: true},
		"dropped":   {Down: Stream{Drop: true}},
		"swapped":   {Up: Stream{Swap: 1}},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			p := start(t)
			c := dial(t, p)
			roundTrip(t, c, "x", "x")
			p.Set(fault)
			if fault.HalfOpen {
				p.Clear() // the connection stays half open
			}
			silent(t, c)
			fired(t, p, kind)
			if fault.Hold {
				silent(t, dial(t, p))
			}
		})
	}
}

func TestFaultsSlowTheStream(t *testing.T) {
	t.Parallel()
	for kind, tc := range map[string]struct {
		up   Stream
		want time.Duration
	}{
		"delayed":   {Stream{Delay: 100 * time.Millisecond, Jitter: 50 * time.Millisecond}, 100 * time.Millisecond},
		"throttled": {Stream{BytesPerSecond: 100}, 90 * time.Millisecond},
		"stalled":   {Stream{Stall: 1, StallFor: 100 * time.Millisecond}, 100 * time.Millisecond},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			p := start(t)
			c := dial(t, p)
			p.Set(Fault{Up: tc.up})
			begin := time.Now()
			roundTrip(t, c, "0123456789", "0123456789")
			if tc.up.BytesPerSecond > 0 {
				roundTrip(t, c, "0", "0") // a rate limit delays the next chunk
			}
			if took := time.Since(begin); took < tc.want {
				t.Errorf("the echo took %v, want at least %v", took, tc.want)
			}
		})
	}
}
