package verb

import "context"

type warningKey struct{}

// WithWarningHandler returns a context whose requests pass the warning of a reply to handle.
func WithWarningHandler(ctx context.Context, handle func(warning string)) context.Context {
	return context.WithValue(ctx, warningKey{}, handle)
}

// ReportWarning calls the context's warning handler, and reports whether the context has one.
func ReportWarning(ctx context.Context, warning string) bool {
	handle, ok := ctx.Value(warningKey{}).(func(string))
	if ok {
		handle(warning)
	}
	return ok
}
