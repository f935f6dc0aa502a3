package natsconn

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// server starts a listener that handles each connection with serve, and returns its URL.
func server(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go func() { defer conn.Close(); serve(conn) }()
		}
	}()
	return "nats://" + ln.Addr().String()
}

func hangs(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) }

const info = "INFO {\"server_name\":\"x\",\"max_payload\":1048576}\r\n"

// respondWith sends a NATS greeting, and responds to the client's PING with the given text.
func respondWith(answer string) func(net.Conn) {
	return func(conn net.Conn) {
		_, _ = io.WriteString(conn, info)
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			if lines.Text() == "PING" {
				_, _ = io.WriteString(conn, answer)
			}
		}
	}
}

// TestDialStopsWhenContextEnds dials a server that never responds.
func TestDialStopsWhenContextEnds(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	url := server(t, func(conn net.Conn) { cancel(); hangs(conn) })
	// The connection attempt outlasts the test, so only the context can end the call.
	if _, err := Dial(ctx, url, []nats.Option{nats.Timeout(24 * time.Hour)}); !errors.Is(err, nats.ErrTimeout) {
		t.Error(err)
	}
}

func TestDialRetriesOnlyTransientErrors(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		err   error
		kind  Kind
		final bool
		says  string
	}{
		{nats.ErrAuthorization, Denied, true, "authorization violation"},
		{nats.ErrSecureConnWanted, Plain, true, "secure connection not available"},
		{errors.New("x509: certificate signed by unknown authority"), Untrusted, true, "unknown authority"},
		{nats.ErrSecureConnRequired, Insecure, true, "secure connection required"},
		{&net.DNSError{IsNotFound: true}, Unknown, true, "no such host"},
		{nats.ErrNoInfoReceived, NotNATS, true, "not a NATS server"},
		{syscall.ECONNREFUSED, Absent, false, "is coordd running"},
		{io.EOF, Closed, false, "closed the connection"},
		{nats.ErrMaxConnectionsExceeded, Busy, false, "maximum connections"},
		{nats.ErrStaleConnection, Other, false, "stale connection"},
	} {
		j := Diagnoser{URLs: []string{"nats://ann:secret@n1:4222"}}
		if final := j.PermanentCause(t.Context(), tc.err); (final != nil) != tc.final {
			t.Errorf("%v: PermanentCause returned %v, want final = %v", tc.err, final, tc.final)
		}
		why := j.Cause(t.Context(), tc.err)
		if why.Kind() != tc.kind || !errors.Is(why, tc.err) || !strings.Contains(why.Error(), tc.says) || strings.Contains(why.Error(), "secret") {
			t.Errorf("%v: got kind %d and %q, want kind %d and %q without the password", tc.err, why.Kind(), why, tc.kind, tc.says)
		}
	}
}

func TestDialErrorNamesWorstFaultFirst(t *testing.T) {
	t.Parallel()
	errs := map[string]error{"nats://a": nats.ErrNoServers, "nats://b": nats.ErrAuthorization, "nats://c": nats.ErrNoServers}
	e := forEachServer([]string{"nats://a", "nats://b", "nats://c"}, func(url string) error { return errs[url] },
		func(url string, err error) Fault { return diagnose(t.Context(), url, err) })
	if groups := e.Groups(); !e.permanent() || len(groups) != 2 || groups[0].Kind != Denied || groups[1].URL != "nats://a,nats://c" {
		t.Errorf("got %v", e)
	}
}

// A server that reloads its options rejects the logins that are in flight.
func TestDialConfirmsRejectedLogin(t *testing.T) {
	t.Parallel()
	for rejections, want := range map[int32]error{1: nil, 2: nats.ErrAuthorization} {
		var logins atomic.Int32
		url := server(t, func(conn net.Conn) {
			response := "PONG\r\n"
			if logins.Add(1) <= rejections {
				response = "-ERR 'Authorization Violation'\r\n"
			}
			respondWith(response)(conn)
		})
		nc, err := Dial(t.Context(), url, []nats.Option{nats.Timeout(time.Minute)})
		nc.Close()
		if !errors.Is(err, want) {
			t.Errorf("Dial after %d rejections = %v, want %v", rejections, err, want)
		}
	}
}
