//go:build e2e

package e2e

import (
	"context"
	"crypto/tls"
	"flag"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

var flagDowntime = flag.Duration("restart.downtime", 2*time.Second, "the longer downtime in TestEndToEndPlannedRestart")

var failedDial = regexp.MustCompile(`\[WARN\].*trying to connect to route`)

// TestEndToEndPlannedRestart restarts a follower and the leader under load: at once, and after
// the others have had time to redial the route. No member may log an error.
func TestEndToEndPlannedRestart(t *testing.T) {
	bin := buildBinary(t)
	for _, kind := range transports {
		if *flagOthers == 0 && kind != defaultTransport(t) {
			continue
		}
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			c := newClusterOn(t, bin, kind)
			c.start(c.Members...)
			defer c.loadRoutes()()
			for _, downtime := range []time.Duration{0, *flagDowntime} {
				c.restartAsPlanned(c.Others(c.waitLeader(nil))[0], downtime)
				c.restartAsPlanned(c.waitLeader(nil), downtime)
			}
			for _, nd := range c.Members {
				log, err := os.ReadFile(nd.Log)
				testenv.Must(t, err)
				for line := range strings.Lines(string(log)) {
					// A busy host can stall the disk at any time.
					if strings.Contains(line, "[ERROR]") && !strings.Contains(line, "disk stalled") {
						t.Errorf("%s logged %q during planned restarts, want no error", nd.Name, line)
					}
				}
			}
			c.Members[1].Terminate(t)
			testenv.Eventually(t, "a warning about a failed dial", func() bool {
				return failedDial.MatchString(c.Members[0].Output() + c.Members[2].Output())
			})
			if c.Profile.Secure() {
				c.wantRouteHandshakeError(c.Members[0])
			}
		})
	}
}

// wantRouteHandshakeError checks that a route without a certificate is still an error.
func (c *cluster) wantRouteHandshakeError(nd *node) {
	c.t.Helper()
	// In TLS 1.3, the server rejects the route after the client has completed its handshake.
	conn, err := tls.Dial("tcp", c.Profile.Address(nd.Route), c.Profile.TLSConfig())
	testenv.Must(c.t, err)
	defer conn.Close()
	logged := regexp.MustCompile(`\[ERROR\].*TLS route handshake error`)
	testenv.Eventually(c.t, nd.Name+" to log the failed handshake", func() bool { return logged.MatchString(nd.Output()) })
}

func (c *cluster) restartAsPlanned(nd *node, downtime time.Duration) {
	c.t.Helper()
	nd.Terminate(c.t)
	pause(c.t.Context(), downtime)
	c.start(c.Members...)
}

// loadRoutes sends requests to all nodes until stop is called, so that routes close during writes.
func (c *cluster) loadRoutes() (stop func()) {
	c.t.Helper()
	nc, err := connectOperator(c.Profile, c.NATSURLs())
	testenv.Must(c.t, err)
	ctx, cancel := context.WithCancel(c.t.Context())
	var load sync.WaitGroup
	load.Go(func() {
		for ctx.Err() == nil {
			// A request may fail while the connection moves to another node.
			_, _ = nc.Request("coord.cluster.v1.status", []byte("{}"), 100*time.Millisecond)
			pause(ctx, 2*time.Millisecond)
		}
	})
	return func() {
		cancel()
		load.Wait()
		nc.Close()
	}
}
