package natsconn

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/base/dns"
)

// Kind classifies a connection failure. Greater values are more severe and are reported first.
type Kind int

// Other through Denied are the kinds of connection failure, in increasing order of severity.
const (
	Other     Kind = iota // unclassified; see the error
	Absent                // connection refused
	Closed                // the server closed the connection
	Unknown               // the host name does not resolve
	NotNATS               // the server uses another protocol
	Silent                // the server does not respond
	Busy                  // a NATS server sent its greeting but did not accept the client
	Unusable              // permanent server or option error; see the error
	Plain                 // TLS was requested, but the server does not offer it
	Untrusted             // the server's certificate is from an unknown CA
	Insecure              // any other TLS failure
	Denied                // the server rejected the credentials
)

// permanent reports whether an immediate retry would fail in the same way.
func (k Kind) permanent() bool { return k >= Unusable || k == Unknown || k == NotNATS }

// Fault describes why one server is unusable.
type Fault struct {
	URL  string
	Kind Kind
	Err  error
}

// kindOf classifies an error from nats.go. Only some of those errors have types.
func kindOf(err error) Kind {
	var lookup *net.DNSError
	var network *net.OpError
	switch {
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrAuthExpired),
		errors.Is(err, nats.ErrAuthRevoked), errors.Is(err, nats.ErrAccountAuthExpired):
		return Denied
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return Closed
	case errors.Is(err, nats.ErrSecureConnWanted):
		return Plain
	case IsUntrusted(err):
		return Untrusted
	case errors.Is(err, nats.ErrSecureConnRequired), isTLSFailure(err):
		return Insecure
	case errors.As(err, &lookup) && lookup.IsNotFound:
		return Unknown
	case lookup != nil: // a failed lookup, which shows nothing about the server
		return Other
	case errors.Is(err, errNotNATS), errors.Is(err, nats.ErrNoInfoReceived):
		return NotNATS
	case errors.Is(err, nats.ErrNoServers), errors.Is(err, syscall.ECONNREFUSED):
		return Absent
	case IsSlowAuthentication(err), isServerFull(err):
		return Busy
	case errors.Is(err, nats.ErrTimeout), errors.Is(err, os.ErrDeadlineExceeded),
		errors.Is(err, context.DeadlineExceeded):
		return Silent
	case errors.As(err, &network), errors.Is(err, nats.ErrStaleConnection):
		return Other
	}
	return Unusable
}

// diagnose classifies the error of one server, and probes the server if the error is a timeout.
func diagnose(ctx context.Context, server string, err error) Fault {
	f := Fault{server, kindOf(err), err}
	if f.Kind != Silent {
		return f
	}
	u, pErr := url.Parse(server)
	if pErr != nil || u.Scheme == "ws" || u.Scheme == "wss" { // WebSocket servers expect HTTP
		return f
	}
	host := u.Host
	if u.Port() == "" {
		host = net.JoinHostPort(u.Hostname(), "4222")
	}
	greeting, gErr := readGreeting(context.WithoutCancel(ctx), host)
	switch {
	case gErr != nil:
		f.Kind = kindOf(gErr)
		f.Err = errors.Join(err, gErr)
	case bytes.HasPrefix(greeting, []byte("INFO")):
		f.Kind = Busy
	case len(greeting) > 0:
		f.Kind = NotNATS
		f.Err = errNotNATS
	}
	return f
}

// readGreeting returns the first bytes that a server sends on connect or, failing that, in response
// to an HTTP request. It returns nil on timeout.
func readGreeting(ctx context.Context, host string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", dns.Absolute(host))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	head := make([]byte, 4)
	for _, request := range []string{"", "GET / HTTP/1.0\r\n\r\n"} {
		if _, err := io.WriteString(conn, request); err != nil {
			return nil, nil //nolint:nilerr // the server sent no greeting
		}
		// The read reports a closed connection.
		_ = conn.SetReadDeadline(time.Now().Add(probeTimeout / 2))
		n, err := io.ReadFull(conn, head)
		switch {
		case n > 0:
			return head[:n], nil
		case !errors.Is(err, os.ErrDeadlineExceeded) && request != "":
			// A closed connection shows that the server is not hung.
			return nil, errNotNATS
		}
	}
	return nil, nil
}

// DialError reports why no server in a list is usable.
type DialError struct {
	Faults []Fault // most severe first
}

func newDialError(urls []string, found map[string]Fault) *DialError {
	e := new(DialError)
	for _, u := range urls {
		e.Faults = append(e.Faults, found[u])
	}
	slices.SortStableFunc(e.Faults, func(a, b Fault) int { return int(b.Kind - a.Kind) })
	return e
}

// permanent reports whether a retry cannot succeed: every fault is permanent, or a reachable server
// requires different client settings.
func (e *DialError) permanent() bool {
	return e.Faults[0].Kind >= Unusable || !slices.ContainsFunc(e.Faults, func(f Fault) bool {
		return !f.Kind.permanent()
	})
}

// Kind returns the most severe kind of fault.
func (e *DialError) Kind() Kind { return e.Faults[0].Kind }

// Groups merges faults of the same kind. A group's URL is a comma-separated list without
// credentials.
func (e *DialError) Groups() (groups []Fault) {
	for _, f := range e.Faults {
		f.URL = WithoutUsers(f.URL)
		if n := len(groups); n > 0 && groups[n-1].Kind == f.Kind && f.Kind != Other {
			groups[n-1].URL += "," + f.URL
			continue
		}
		groups = append(groups, f)
	}
	return groups
}

// Error implements error. The format is "URLs: cause; URLs: cause".
func (e *DialError) Error() string {
	var parts []string
	for _, g := range e.Groups() {
		parts = append(parts, g.URL+": "+g.Describe())
	}
	return strings.Join(parts, "; ")
}

// Describe returns the fault and its likely cause.
func (f *Fault) Describe() string {
	switch f.Kind {
	case Absent:
		return "connection refused; is coordd running at this address?"
	case Closed:
		if errors.Is(f.Err, nats.ErrTLS) {
			return "server closed the connection after the TLS handshake; does it require a client certificate?"
		}
		return "server closed the connection; is it a proxy whose backend is down?"
	case Unknown:
		return "no such host"
	case NotNATS:
		return "not a NATS server; is this the wrong port, such as a node's --http-listen?"
	case Silent:
		return "timed out waiting for a NATS greeting; is the node hung, or is this the wrong port, " +
			"such as a node's --http-listen?"
	case Busy:
		return fmt.Sprintf(
			"timed out waiting for the NATS server to accept the connection; is it hung or overloaded? (%v)", f.Err)
	}
	return f.Err.Error()
}

// Unwrap returns the error of each server.
func (e *DialError) Unwrap() (errs []error) {
	for _, f := range e.Faults {
		errs = append(errs, f.Err)
	}
	return errs
}
