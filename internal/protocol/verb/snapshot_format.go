package verb

import (
	"context"

	"github.com/coordd/coordd/internal/protocol/version"
)

type snapshotFormatKey struct{}

// WithSnapshotFormat returns a context whose snapshot downloads state the given format, or no format
// if it is 0. The gateway downloads on behalf of callers of any release.
func WithSnapshotFormat(ctx context.Context, format uint32) context.Context {
	return context.WithValue(ctx, snapshotFormatKey{}, format)
}

// SnapshotFormatOf returns the context's format, which defaults to that of this release.
func SnapshotFormatOf(ctx context.Context) uint32 {
	if format, ok := ctx.Value(snapshotFormatKey{}).(uint32); ok {
		return format
	}
	return version.CurrentSnapshot
}
