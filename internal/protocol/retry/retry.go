package retry

import (
	"context"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// IsCached reports whether the cluster stores a rejection with this code under the command's seq,
// so that all attempts get the same rejection. Other codes apply only to a single attempt.
func IsCached(code string) bool {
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

type failFastKey struct{}

// WithFailFast returns a context whose requests stop waiting for a leader once failFast is true.
// Unlike a cancellation, this never interrupts an attempt, so the outcome stays known.
func WithFailFast(ctx context.Context, failFast func() bool) context.Context {
	return context.WithValue(ctx, failFastKey{}, failFast)
}

// ShouldFailFast reports whether a request that has not reached a leader should fail immediately.
func ShouldFailFast(ctx context.Context) bool {
	failFast, ok := ctx.Value(failFastKey{}).(func() bool)
	return ok && failFast()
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

// HasNotice reports whether the caller reports interruptions itself.
func HasNotice(ctx context.Context) bool { return ctx.Value(noticeKey{}) != nil }

type upkeepKey struct{}

// WithUpkeep returns a context whose requests are steps of a renewal or a release. The client marks
// them, so that the namespace's rate limit exempts them.
func WithUpkeep(ctx context.Context) context.Context {
	return context.WithValue(ctx, upkeepKey{}, true)
}

// IsUpkeep reports whether ctx derives from WithUpkeep.
func IsUpkeep(ctx context.Context) bool { return ctx.Value(upkeepKey{}) != nil }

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
