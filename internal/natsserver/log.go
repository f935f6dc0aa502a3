package natsserver

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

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

// At most linesPerWindow lines of each kind are logged per lineWindow, because any client that can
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

func (l *limitedLog) log(kind string, log func(string, ...any), msg string, args ...any) {
	l.mu.Lock()
	allowed := l.lines.Allow(time.Now(), kind)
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
	if isIrrelevantWarning(format) {
		return
	}
	if isSlowRead(format) {
		l.out.Debug(fmt.Sprintf(format, v...))
		return
	}
	l.limiter.log("warning", l.out.Warn, fmt.Sprintf(format, v...))
}

func (l *logBridge) Errorf(format string, v ...any) {
	msg := fmt.Sprintf(format, v...)
	if isRouteRejection(msg) {
		l.limiter.log("route rejection", l.out.Info,
			"route rejected: a server does not know its cluster ID yet, or belongs to another cluster; retrying",
			"nats", msg)
		return
	}
	if routeDown.MatchString(msg) {
		l.limiter.log("route down", l.out.Warn, "route to another member is down", "nats", msg)
		return
	}
	if route, cause, ok := parseHandshakeError(msg); ok {
		l.reportHandshake(msg, route, cause)
		return
	}
	if isSystemSubscription(msg) {
		l.out.Debug("ignored a system subscription of an older node", "nats", msg)
		return
	}
	if isStatusDenial(msg) {
		l.out.Debug("denied a status request from a client that found no leader", "nats", msg)
		return
	}
	if isInProcessLoginFailure(msg) {
		return // the gateway records the failed login, with the caller's address
	}
	if isAccessFailure(msg) {
		l.limiter.log("access", l.out.Warn, "client authentication or authorization failed", "nats", msg)
		return
	}
	l.limiter.log("error", l.out.Error, msg)
}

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
	l.limiter.log(kind, l.out.Error, msg)
}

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
