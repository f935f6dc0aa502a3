package verb

import "context"

// SnapshotFormat is the format that a client of this release states in snapshot.save. A test ties
// the value to machine.SnapshotVersion, which a client must not link.
const SnapshotFormat = 11

type snapshotFormatKey struct{}

// WithSnapshotFormat returns a context whose snapshot downloads state the given format, or no format
// if it is 0. The gateway downloads on behalf of callers of any release.
func WithSnapshotFormat(ctx context.Context, format uint32) context.Context {
	return context.WithValue(ctx, snapshotFormatKey{}, format)
}

// SnapshotFormatOf returns the context's format, which defaults to [SnapshotFormat].
func SnapshotFormatOf(ctx context.Context) uint32 {
	if format, ok := ctx.Value(snapshotFormatKey{}).(uint32); ok {
		return format
	}
	return SnapshotFormat
}
