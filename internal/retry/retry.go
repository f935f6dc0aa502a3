// Package retry holds the retry rules that the Go client and the HTTP gateway share.
package retry

import (
	"context"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// Remembered reports whether the cluster stores a rejection with this code under the command's seq,
// so that all attempts get the same rejection. Other codes apply only to a single attempt.
func Remembered(code string) bool {
	switch code {
	case coorddv1.CodeSessionExpired, coorddv1.CodeSessionUnknown, coorddv1.CodeWrongCluster,
		coorddv1.CodeRequestStale, coorddv1.CodeWindowFull, coorddv1.CodeBusy, coorddv1.CodeNotLeader:
		return false
	}
	return true
}

// NotExecuted reports whether an error response proves that the corresponding attempt was not
// executed.
func NotExecuted(code string) bool {
	return code != coorddv1.CodeTimeout && code != coorddv1.CodeOutcomeUnknown
}

type futileKey struct{}

// WithFutile returns a context whose requests stop waiting for a leader once futile reports true.
// Unlike a cancellation, this never interrupts an attempt, so the outcome stays known.
func WithFutile(ctx context.Context, futile func() bool) context.Context {
	return context.WithValue(ctx, futileKey{}, futile)
}

// Futile reports whether a request that has not reached a leader should fail immediately.
func Futile(ctx context.Context) bool {
	futile, ok := ctx.Value(futileKey{}).(func() bool)
	return ok && futile()
}

type noticeKey struct{}

// WithNotice returns a context that makes blocking requests call notice when an outage interrupts
// them.
func WithNotice(ctx context.Context, notice func(cause error)) context.Context {
	return context.WithValue(ctx, noticeKey{}, notice)
}

// Notify calls the function that WithNotice attached to ctx, if any.
func Notify(ctx context.Context, cause error) {
	if notice, ok := ctx.Value(noticeKey{}).(func(error)); ok {
		notice(cause)
	}
}

type graceKey struct{}

// WithGrace returns a context for client.Connect. The caller stops its work when only grace is left
// of a lease, so the client renews its sessions before that time.
func WithGrace(ctx context.Context, grace time.Duration) context.Context {
	return context.WithValue(ctx, graceKey{}, grace)
}

// Grace returns the duration that WithGrace attached to ctx, or 0.
func Grace(ctx context.Context) time.Duration {
	grace, _ := ctx.Value(graceKey{}).(time.Duration)
	return grace
}
