package natsserver

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// TestLogFloodIsLimitedAndCounted checks that a remote client cannot fill the disk with log lines.
func TestLogFloodIsLimitedAndCounted(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	synctest.Test(t, func(*testing.T) {
		b := newLogBridge(hclog.New(&hclog.LoggerOptions{Output: &out}))
		for range 100 {
			b.Errorf("bad client %d", 1)
		}
		time.Sleep(lineWindow)
		b.Errorf("later client")
	})
	if n := strings.Count(out.String(), "bad client"); n != linesPerWindow {
		t.Errorf("Errorf logged %d lines, want %d", n, linesPerWindow)
	}
	if want := "later client: suppressed_before=80"; !strings.Contains(out.String(), want) {
		t.Errorf("Errorf logged %q, want a line with %q", out.String(), want)
	}
}

func TestLogFloodHidesNoOtherKindOfLine(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	synctest.Test(t, func(*testing.T) {
		b := newLogBridge(hclog.New(&hclog.LoggerOptions{Output: &out}))
		for _, line := range []string{"authentication error", "TLS handshake error: bad certificate", "other error"} {
			for range 100 {
				b.Errorf("127.0.0.1:1 - cid:7 - %s", line)
			}
			if got := strings.Count(out.String(), line); got != linesPerWindow {
				t.Errorf("Errorf logged %q %d times, want %d", line, got, linesPerWindow)
			}
		}
	})
}

func TestLogLimitsAlternatingRouteErrors(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	synctest.Test(t, func(*testing.T) {
		b := newLogBridge(hclog.New(&hclog.LoggerOptions{Output: &out}))
		for i := range 10 {
			b.Errorf("127.0.0.1:1 - rid:7 - TLS route handshake error: cause %d", i%2)
		}
	})
	if n := strings.Count(out.String(), "\n"); n != 2 {
		t.Errorf("Errorf logged %d lines for two causes, want 2", n)
	}
}

// TestLogTreatsBootstrapRouteRejectionAsExpected checks that the transient route rejections of a
// bootstrap are logged at info level.
func TestLogTreatsBootstrapRouteRejectionAsExpected(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	b := newLogBridge(hclog.New(&hclog.LoggerOptions{Output: &out}))
	for _, line := range []string{`127.0.0.1:1 - rid:7 - Route Error 'Authorization Violation'`, `127.0.0.1:1 - rid:7 - authentication error - User "coordd"`} {
		out.Reset()
		b.Errorf("%s", line)
		if text := out.String(); !strings.Contains(text, "[INFO]") || !strings.Contains(text, "retrying") || !strings.Contains(text, "rid:7") {
			t.Errorf("got log %q", text)
		}
	}
	b.Errorf(`127.0.0.1:1 - cid:7 - authentication error - User "coordd"`)
	if !strings.Contains(out.String(), "[WARN]") {
		t.Errorf("a rejected client was not logged as a warning: %q", out.String())
	}
	b.Errorf("Route Error %s", "'Maximum Connections Exceeded'")
	if !strings.Contains(out.String(), "[ERROR]") {
		t.Errorf("another route error was not logged as an error: %q", out.String())
	}
}

func TestLogSeparatesStoppedMembersFromRouteFaults(t *testing.T) {
	t.Parallel()
	const dial, route = "Error trying to connect to route (attempt 1): ", "[::1]:1 - rid:7 - "
	for line, want := range map[string]string{
		dial + "dial tcp [::1]:1: connect: connection refused":                      "[WARN]",
		dial + "dial tcp [::1]:1: i/o timeout":                                      "[WARN]",
		dial + "lookup for host n2: no such host":                                   "[WARN]",
		route + "Error flushing: write tcp a->b: write: broken pipe":                "[WARN]",
		route + "Error flushing: writev tcp a->b: writev: connection reset by peer": "[WARN]",
		route + "Error flushing: local error: tls: bad record MAC":                  "[ERROR]",
		route + "TLS route handshake error: remote error: tls: bad certificate":     "[ERROR]",
		route + "Route Error 'Secure Connection - TLS Required'":                    "[ERROR]",
		route + "Remote server has a duplicate name: n1":                            "[ERROR]",
	} {
		var out strings.Builder
		newLogBridge(hclog.New(&hclog.LoggerOptions{Output: &out})).Errorf("%s", line)
		if got := out.String(); !strings.Contains(got, want) || !strings.Contains(got, line) {
			t.Errorf("Errorf(%q) logged %q, want that text at level %s", line, got, want)
		}
	}
}

// TestLogOmitsDeniedLeaderLookup checks that automatic status requests are not logged, but other
// denials are.
func TestLogOmitsDeniedLeaderLookup(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	b := newLogBridge(hclog.New(&hclog.LoggerOptions{Output: &out}))
	b.Errorf("127.0.0.1:1 - cid:7 - Publish Violation - Subject %q", "coord.cluster.v1.status")
	if out.Len() > 0 {
		t.Errorf("got log %s, want none", &out)
	}
	b.Errorf("127.0.0.1:1 - cid:7 - Publish Violation - Subject %q", "coord.v1.b.lock.get.x")
	if !strings.Contains(out.String(), "[WARN]") || !strings.Contains(out.String(), "authorization failed") {
		t.Errorf("got log %q", &out)
	}
}

func TestLogCountsHandshakeFailuresButNotProbes(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"[::1]:1 - cid:7 - TLS handshake error: remote error: tls: bad certificate": "nats",
		"[::1]:1 - rid:7 - TLS route handshake error: no certificate":               "route",
		"[::1]:1 - cid:7 - TLS handshake error: EOF":                                "",
		"[::1]:1 - cid:7 - TLS handshake error: read tcp a->b: connection reset":    "",
		"[::1]:1 - rid:7 - TLS route handshake error: EOF":                          "",
		"[::1]:1 - rid:7 - TLS handshake timeout":                                   "",
	} {
		var out strings.Builder
		got := ""
		b := newLogBridge(hclog.New(&hclog.LoggerOptions{Output: &out}))
		b.handshakeFailed = func(kind string) { got += kind }
		b.Errorf("%s", line)
		if got != want || (out.Len() > 0) != (want != "") {
			t.Errorf("line %q counted as %q with log %q, want %q and a log line only if counted", line, got, &out, want)
		}
	}
}

func TestLogOmitsSystemSubscriptionsOfOlderNodes(t *testing.T) {
	t.Parallel()
	for account, want := range map[string]bool{"$SYS": false, "other": true} {
		var out strings.Builder
		b := newLogBridge(hclog.New(&hclog.LoggerOptions{Output: &out}))
		b.Errorf("127.0.0.1:1 - rid:7 - Unknown account %q for remote subject %q", account, "a.b")
		if got := out.Len() > 0; got != want {
			t.Errorf("subscription in account %s: logged is %t, want %t", account, got, want)
		}
	}
}
