package verb

import "context"

type testWriteKey struct{}

// WithTestWrite returns a context in which Operator.Node sets StatusRequest.test_write.
func WithTestWrite(ctx context.Context) context.Context {
	return context.WithValue(ctx, testWriteKey{}, true)
}

// WantsTestWrite reports whether the context comes from WithTestWrite.
func WantsTestWrite(ctx context.Context) bool { return ctx.Value(testWriteKey{}) != nil }
