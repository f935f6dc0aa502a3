package natsserver

import (
	"reflect"
	"regexp"
	"runtime"
	"strings"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// This file holds what the node assumes about nats-server: how a reload rechecks logins, and the
// log messages that the node interprets. The node logs any other message at its original level.

const (
	// msgRouteCertUnverified starts the warning about unverified route certificates. Config.RouteTLS
	// verifies them instead.
	msgRouteCertUnverified = "TLS certificate chain and hostname of solicited routes will not be verified"
	// msgPlainPasswords is the warning that the node's own password always triggers.
	msgPlainPasswords = "Plaintext passwords detected, use nkeys or bcrypt"
	// msgSlowRead starts the warning that nats-server logs while a client waits for a password check.
	msgSlowRead = "Readloop processing time"

	msgAuthentication = "authentication error"
)

func isIrrelevantWarning(format string) bool {
	return strings.HasPrefix(format, msgRouteCertUnverified) || format == msgPlainPasswords
}

func isSlowRead(format string) bool { return strings.HasPrefix(format, msgSlowRead) }

// isRouteRejection reports whether either server has rejected a route, as happens briefly during
// every bootstrap.
func isRouteRejection(msg string) bool {
	byPeer := strings.Contains(msg, "Route Error 'Authorization Violation'")
	byThisServer := strings.Contains(msg, " - rid:") && strings.Contains(msg, msgAuthentication+` - User "`+routeUser+`"`)
	return byPeer || byThisServer
}

// routeDown matches a failed dial of a route and a write to a closed one. Each restart of a member
// causes these errors; in Kubernetes, its name does not resolve either.
var routeDown = regexp.MustCompile(`^(Error trying to connect to route |\S+ - rid:\d+ - Error flushing: writev? tcp )`)

// isSystemSubscription matches the error for each subscription in the system account of a node that
// runs 0.3.0 or earlier. This server has no system account.
func isSystemSubscription(msg string) bool {
	return strings.Contains(msg, `Unknown account "$SYS" for remote subject`)
}

// isStatusDenial matches the error for a status request from a user without that permission.
// Clients send the request automatically when they get no response, so the error is harmless and
// would flood the log while the cluster has no leader.
func isStatusDenial(msg string) bool {
	return strings.Contains(msg, `Subject "`+subjects.ClusterStatus+`"`)
}

func isInProcessLoginFailure(msg string) bool {
	return strings.HasPrefix(msg, "pipe - ") && strings.Contains(msg, msgAuthentication)
}

// isPortInUse matches the fatal message for a listener, which includes the system's error.
func isPortInUse(msg string) bool { return strings.Contains(msg, "in use") }

func isAccessFailure(msg string) bool {
	return strings.Contains(msg, " Violation - ") || strings.Contains(msg, msgAuthentication)
}

var (
	// handshakeError matches the log line for a failed TLS handshake, which is nats-server's only
	// report of one. The groups are "route " and the cause.
	handshakeError = regexp.MustCompile(`^\S+ - [cr]id:\d+ - TLS (route )?handshake (?:error: )?(.*)`)
	// disconnected matches the causes for a connection that closes or stays silent after the greeting,
	// such as a health check or a client that is locating the leader's server.
	disconnected = regexp.MustCompile(`^(EOF|unexpected EOF|timeout|read tcp|write tcp)`)
)

// parseHandshakeError returns false unless msg reports a failed TLS handshake.
func parseHandshakeError(msg string) (route bool, cause string, ok bool) {
	match := handshakeError.FindStringSubmatch(msg)
	if match == nil {
		return false, "", false
	}
	return match[1] != "", match[2], true
}

// calledByReload reports whether the calling goroutine runs a reload. nats-server passes the same
// arguments when it checks an empty login and when it rechecks a connection without a login. A flag
// would therefore admit an empty login that arrives during a reload.
func calledByReload() bool {
	reload := runtime.FuncForPC(reflect.ValueOf((*Server).reloadOptions).Pointer()).Name()
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if frame.Function == reload {
			return true
		}
		if !more {
			return false
		}
	}
}
