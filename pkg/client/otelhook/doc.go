// Package otelhook reports a coordd client's waits, holds and jobs to OpenTelemetry.
//
//	c, err := client.ConnectFromEnv(ctx, client.WithHook(otelhook.New(nil, nil)))
//
// Each step becomes a child of the caller's span, and a sample in a histogram. docs/tracing.md lists
// the names and attributes. The package is a separate module, so that the client does not depend on
// OpenTelemetry.
package otelhook
