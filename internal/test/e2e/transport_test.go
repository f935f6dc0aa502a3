//go:build e2e

package e2e

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	flagTransport = flag.String("e2e.transport", "", "peer transport of TestEndToEnd: "+strings.Join(transports, ", ")+"; the default is TCP in the default profile")
	flagOthers    = flag.Duration("e2e.others", 10*time.Second, "duration of the client load on each other transport; 0 skips them")
)

// transports lists the peer transports. The HTTP transport uses HTTP/1.1 without TLS and HTTP/2
// with it.
var transports = []string{"tcp", "tcp+tls", "udp", "udp+tls", "http", "http+tls"}

// TestEndToEndTransports runs a shorter TestEndToEnd on each of the other transports.
func TestEndToEndTransports(t *testing.T) {
	if *flagOthers == 0 {
		return
	}
	bin := buildBinary(t)
	for _, kind := range transports {
		if kind != defaultTransport(t) {
			t.Run(kind, func(t *testing.T) { endToEnd(t, bin, kind, *flagOthers) })
		}
	}
}

// defaultTransport returns the transport of TestEndToEnd.
func defaultTransport(t *testing.T) string {
	switch {
	case *flagTransport != "":
		return *flagTransport
	case testenv.DefaultProfile(t).Secure():
		return "tcp+tls"
	default:
		return "tcp"
	}
}

// parseTransport returns the value of --peer-transport, and whether the transport has TLS.
func parseTransport(t *testing.T, kind string) (name string, secure bool) {
	t.Helper()
	if !slices.Contains(transports, kind) {
		t.Fatalf("invalid transport %q: must be one of %s", kind, strings.Join(transports, ", "))
	}
	return strings.CutSuffix(kind, "+tls")
}

// newClusterOn configures three nodes with a peer transport. A transport with TLS runs in the
// production profile, and any other in the plain one.
func newClusterOn(t *testing.T, bin, kind string) *cluster {
	t.Helper()
	name, secure := parseTransport(t, kind)
	p := testenv.Plain()
	if secure {
		p = testenv.Production(t)
	}
	c := newClusterWith(t, p, bin, 3)
	c.Configure("--peer-transport", name)
	return c
}
