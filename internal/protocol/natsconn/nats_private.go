package natsconn

import (
	"errors"
	"strings"

	"github.com/nats-io/nats.go"
)

// This file holds the error texts of nats.go, nats-server and crypto/tls that have no error type.
// Callers return or log an error that no function here recognizes.

// Denies reports whether err is a permission violation that mentions the text, such as a subject.
func Denies(err error, text string) bool {
	return errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), text)
}

// DeniesPublish reports whether err denies publishing to exactly this subject.
func DeniesPublish(err error, subject string) bool {
	return errors.Is(err, nats.ErrPermissionViolation) && mentions(err, `publish to "`+subject+`"`)
}

// DeniesSubscribe reports whether err denies subscribing to exactly this subject.
func DeniesSubscribe(err error, subject string) bool {
	return errors.Is(err, nats.ErrPermissionViolation) && mentions(err, `subscription to "`+subject+`"`)
}

// DeniedSubscription returns the subject to which err denies subscribing, or "".
func DeniedSubscription(err error) string {
	_, rest, _ := strings.Cut(err.Error(), `Permissions Violation for Subscription to "`)
	subject, _, _ := strings.Cut(rest, `"`)
	return subject
}

// IsUntrusted reports whether the server's certificate is from an unknown CA.
func IsUntrusted(err error) bool { return mentions(err, "unknown authority") }

func deniesSubscribeBelow(err error, prefix string) bool {
	return Denies(err, `Subscription to "`+prefix)
}

// IsRevoked reports whether a reload has ended an active subscription.
func IsRevoked(err error) bool { return Denies(err, `" (sid "`) }

func isTLSFailure(err error) bool { return mentions(err, "x509:") || mentions(err, "tls:") }

// IsSlowAuthentication reports whether the server took too long to validate a login. After two
// seconds an external or older server sends a PING ahead of its PONG, which nats.go treats as an error.
func IsSlowAuthentication(err error) bool {
	return mentions(err, "authentication timeout") || mentions(err, "expected 'pong', got 'ping'")
}

// ExceededPayload reports whether the server has closed a connection for a message above max_payload.
func ExceededPayload(err error) bool { return err != nil && mentions(err, "maximum payload violation") }

func isServerFull(err error) bool { return mentions(err, "maximum connections exceeded") }

// mentions ignores case, which nats.go varies.
func mentions(err error, text string) bool {
	return strings.Contains(strings.ToLower(err.Error()), strings.ToLower(text))
}
