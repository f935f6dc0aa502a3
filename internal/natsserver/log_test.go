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
	var l limiter
	now := time.Now()
	logged := 0
	for range 1000 {
		if ok, _ := l.allow(now); ok {
			logged++
		}
	}
	if logged != linesPerWindow {
		t.Errorf("%d lines of 1000 were logged, want %d", logged, linesPerWindow)
	}
	ok, suppressed := l.allow(now.Add(lineWindow))
	if !ok || suppressed != 1000-linesPerWindow {
		t.Errorf("in the next window: %v, %d suppressed", ok, suppressed)
	}
	if _, suppressed = l.allow(now.Add(lineWindow)); suppressed != 0 {
		t.Errorf("%d suppressed lines were reported twice", suppressed)
	}

	var out strings.Builder
	synctest.Test(t, func(*testing.T) { // all lines fall into one window
		b := newLogBridge(hclog.New(&hclog.LoggerOptions{Output: &out}))
		for range 100 {
			b.Errorf("bad client %d", 1)
		}
	})
	if n := strings.Count(out.String(), "bad client"); n != linesPerWindow {
		t.Errorf("%d lines in the log, want %d", n, linesPerWindow)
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
