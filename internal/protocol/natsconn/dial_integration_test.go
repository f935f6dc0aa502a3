//go:build integration

package natsconn

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestDialReportsEveryServer lists two servers, one of them down, in both orders. The other
// server's fault must take precedence.
func TestDialReportsEveryServer(t *testing.T) {
	t.Parallel()
	down := "nats://" + testenv.Addresses(t, 1)[0]
	page := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(page.Close)
	for name, tc := range map[string]struct {
		url   string
		kind  Kind
		final bool // when paired with a server that is down
		err   error
	}{
		"credentials": {server(t, respondWith("-ERR 'Authorization Violation'\r\n")), Denied, true, nats.ErrAuthorization},
		"another":     {server(t, func(c net.Conn) { _, _ = io.WriteString(c, "SSH-2.0-x\r\n"); hangs(c) }), NotNATS, false, nil},
		"a page":      {strings.Replace(page.URL, "http", "nats", 1), NotNATS, false, nil},
		"silence":     {server(t, hangs), Silent, false, nil},
		"no response": {server(t, respondWith("")), Busy, false, nil},
		"full":        {server(t, respondWith("-ERR 'maximum connections exceeded'\r\n")), Busy, false, nil},
		"a proxy":     {server(t, func(net.Conn) {}), Closed, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, urls := range [][]string{{tc.url}, {tc.url, down}, {down, tc.url}} {
				opts := []nats.Option{nats.DontRandomize(), nats.Timeout(time.Second)}
				j := Diagnoser{URLs: urls, Options: opts}
				_, err := Dial(t.Context(), strings.Join(urls, ","), opts)
				if err == nil {
					t.Fatalf("%v: connected", urls)
				}
				final := j.PermanentCause(t.Context(), err)
				if len(urls) > 1 && (final != nil) != tc.final {
					t.Errorf("%v: another try: %v", urls, final)
				}
				why := j.Cause(t.Context(), err)
				if why.Kind() != tc.kind || tc.err != nil && !errors.Is(why, tc.err) {
					t.Errorf("%v: kind %d, want %d: %v", urls, why.Kind(), tc.kind, why)
				}
				if groups := why.Groups(); len(groups) != len(urls) || len(urls) > 1 && (groups[1].URL != down || groups[1].Kind != Absent) {
					t.Errorf("%v: %v", urls, why)
				}
			}
		})
	}
}

func TestDialRetriesIfOneServerIsUsable(t *testing.T) {
	t.Parallel()
	urls := []string{server(t, respondWith("-ERR 'Authorization Violation'\r\n")), server(t, respondWith("PONG\r\n"))}
	j := Diagnoser{URLs: urls}
	if why := j.PermanentCause(t.Context(), nats.ErrAuthorization); why != nil {
		t.Errorf("got a permanent error, want a retry: %v", why)
	}
}
