package verb

import "context"

// AccessProbe is a request body that tests whether the sender can reach a verb. The leader responds
// without an audit record. The body is malformed, so releases up to 0.5.0 execute nothing either.
const AccessProbe = "{access probe"

type testWriteKey struct{}

// WithTestWrite returns a context in which Operator.Node sets StatusRequest.test_write.
func WithTestWrite(ctx context.Context) context.Context {
	return context.WithValue(ctx, testWriteKey{}, true)
}

// WantsTestWrite reports whether the context comes from WithTestWrite.
func WantsTestWrite(ctx context.Context) bool { return ctx.Value(testWriteKey{}) != nil }
