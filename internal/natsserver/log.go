package natsserver

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/base/loglimit"
)

// logBridge writes nats-server's log lines to an hclog.Logger. It logs notices at debug level,
// because every start produces a dozen of them.
type logBridge struct {
	out     hclog.Logger
	debug   bool
	fatal   chan string // first fatal message; Start returns it as an error instead of exiting
	limiter *limitedLog

	handshakeFailed func(kind string) // may be nil
}

// At most linesPerWindow warnings and errors are logged per lineWindow, because any client that can
// reach a port can trigger one per connection.
const (
	linesPerWindow = 20
	lineWindow     = 10 * time.Second
)

// handshakeWindow is the interval between lines about the same failure of a retried TLS handshake.
const handshakeWindow = time.Minute

// limitedLog logs the lines that remote clients can trigger. It is safe for concurrent use.
type limitedLog struct {
	mu         sync.Mutex
	lines      loglimit.Limiter
	handshakes loglimit.Limiter
}

func newLimitedLog() *limitedLog {
	return &limitedLog{
		lines:      loglimit.Limiter{Window: lineWindow, Lines: linesPerWindow},
		handshakes: loglimit.Limiter{Window: handshakeWindow},
	}
}

func (l *limitedLog) log(log func(string, ...any), msg string, args ...any) {
	l.mu.Lock()
	allowed := l.lines.Allow(time.Now())
	if allowed {
		args = l.lines.AppendSuppressed(args...)
	}
	l.mu.Unlock()
	if allowed {
		log(msg, args...)
	}
}

// allowHandshake reports whether to log a failure of a retried TLS handshake.
func (l *limitedLog) allowHandshake(cause string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.handshakes.Allow(time.Now(), cause)
}

func newLogBridge(out hclog.Logger) *logBridge {
	if out == nil {
		out = hclog.NewNullLogger()
	}
	return &logBridge{out: out, debug: out.IsTrace(), fatal: make(chan string, 1), limiter: newLimitedLog()}
}

func (l *logBridge) Noticef(format string, v ...any) { l.out.Debug(fmt.Sprintf(format, v...)) }

func (l *logBridge) Warnf(format string, v ...any) {
	if strings.HasPrefix(format, msgRouteCertUnverified) || format == msgPlainPasswords {
		return
	}
	if strings.HasPrefix(format, msgSlowRead) {
		l.out.Debug(fmt.Sprintf(format, v...))
		return
	}
	l.limiter.log(l.out.Warn, fmt.Sprintf(format, v...))
}

// msgRouteCertUnverified is the prefix of nats-server's warning about unverified route
// certificates. Config.RouteTLS verifies them instead.
const msgRouteCertUnverified = "TLS certificate chain and hostname of solicited routes will not be verified"

// msgSlowRead is the prefix of the warning that nats-server logs while a client waits for a
// password check.
const msgSlowRead = "Readloop processing time"

// msgPlainPasswords is the warning about plaintext passwords, which the node's own password always
// triggers.
const msgPlainPasswords = "Plaintext passwords detected, use nkeys or bcrypt"

// msgSystemSubscription is logged for each subscription in the system account of a node that runs
// 0.3.0 or earlier. This server has no system account.
const msgSystemSubscription = `Unknown account "$SYS" for remote subject`

func (l *logBridge) Errorf(format string, v ...any) {
	msg := fmt.Sprintf(format, v...)
	if strings.Contains(msg, msgRouteRejectedByPeer) ||
		strings.Contains(msg, " - rid:") && strings.Contains(msg, msgRouteRejected) {
		l.limiter.log(l.out.Info,
			"route rejected: a server does not know its cluster ID yet, or belongs to another cluster; retrying",
			"nats", msg)
		return
	}
	if m := handshakeError.FindStringSubmatch(msg); m != nil {
		l.reportHandshake(msg, m[1] != "", m[2])
		return
	}
	if strings.Contains(msg, msgSystemSubscription) {
		l.out.Debug("ignored a system subscription of an older node", "nats", msg)
		return
	}
	if strings.Contains(msg, msgStatusDenied) {
		l.out.Debug("denied a status request from a client that found no leader", "nats", msg)
		return
	}
	if strings.HasPrefix(msg, "pipe - ") && strings.Contains(msg, "authentication error") {
		return // the gateway records the failed login, with the caller's address
	}
	if strings.Contains(msg, " Violation - ") || strings.Contains(msg, "authentication error") {
		l.limiter.log(l.out.Warn, "client authentication or authorization failed", "nats", msg)
		return
	}
	l.limiter.log(l.out.Error, msg)
}

var (
	// handshakeError matches the log line for a failed TLS handshake, which is nats-server's only
	// report of one. The groups are "route " and the cause.
	handshakeError = regexp.MustCompile(`^\S+ - [cr]id:\d+ - TLS (route )?handshake (?:error: )?(.*)`)
	// disconnected matches the causes for a connection that closes or stays silent after the greeting,
	// such as a health check or a client that is locating the leader's server.
	disconnected = regexp.MustCompile(`^(EOF|unexpected EOF|timeout|read tcp|write tcp)`)
)

// reportHandshake counts and logs a failed TLS handshake.
func (l *logBridge) reportHandshake(msg string, route bool, cause string) {
	if disconnected.MatchString(cause) {
		l.out.Debug("client disconnected after the greeting", "nats", msg)
		return
	}
	kind := "nats"
	if route {
		kind = "route"
	}
	if l.handshakeFailed != nil {
		l.handshakeFailed(kind)
	}
	if route && !l.limiter.allowHandshake(cause) {
		return // servers retry a route every second
	}
	l.limiter.log(l.out.Error, msg)
}

// msgStatusDenied appears in the error for a status request from a user without that permission.
// Clients send the request automatically when they get no response, so the error is harmless and
// would flood the log while the cluster has no leader.
const msgStatusDenied = `Subject "` + subjects.ClusterStatus + `"`

// msgRouteRejectedByPeer is the error when the peer rejects a route, as happens briefly during
// every bootstrap.
const msgRouteRejectedByPeer = "Route Error 'Authorization Violation'"

// msgRouteRejected is the error when this server rejects a route.
const msgRouteRejected = `authentication error - User "` + routeUser + `"`

func (l *logBridge) Debugf(format string, v ...any) { l.out.Trace(fmt.Sprintf(format, v...)) }
func (l *logBridge) Tracef(format string, v ...any) { l.out.Trace(fmt.Sprintf(format, v...)) }

func (l *logBridge) Fatalf(format string, v ...any) {
	msg := fmt.Sprintf(format, v...)
	l.out.Error(msg)
	select {
	case l.fatal <- msg:
	default:
	}
}
