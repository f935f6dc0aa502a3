package otelhook

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/trace"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

const scope = "coordd"

// buckets are in seconds. The SDK's defaults suit milliseconds.
var buckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600}

// step describes the telemetry for one kind of event.
type step struct {
	span     string
	kind     trace.SpanKind
	duration metric.Float64Histogram
}

// New returns a function for [client.WithHook]. A nil provider stands for the global one, which the
// program may also set later.
func New(tracers trace.TracerProvider, meters metric.MeterProvider) func(context.Context, client.HookEvent) {
	tracer := cmp.Or(tracers, otel.GetTracerProvider()).Tracer(scope)
	meter := cmp.Or(meters, otel.GetMeterProvider()).Meter(scope)
	histogram := func(name, description string) metric.Float64Histogram {
		h, err := meter.Float64Histogram(name, metric.WithDescription(description), metric.WithUnit("s"),
			metric.WithExplicitBucketBoundaries(buckets...))
		if err != nil {
			otel.Handle(err)
		}
		return cmp.Or[metric.Float64Histogram](h, noop.Float64Histogram{})
	}
	waits := histogram("coordd.lock.wait.duration", "Time spent waiting for a lock.")
	holds := histogram("coordd.lock.hold.duration", "Time for which a lock was held.")
	jobs := histogram("coordd.job.duration", "Duration of a run-once call.")
	steps := map[string]step{
		"acquire": {"coordd.acquire", trace.SpanKindClient, waits},
		"release": {"coordd.hold", trace.SpanKindInternal, holds},
		"loss":    {"coordd.hold", trace.SpanKindInternal, holds},
		"job":     {"coordd.job", trace.SpanKindInternal, jobs},
	}
	return func(ctx context.Context, e client.HookEvent) {
		if s, ok := steps[e.Kind]; ok { // a newer client may have more kinds
			s.record(ctx, tracer, e)
		}
	}
}

func (s step) record(ctx context.Context, tracer trace.Tracer, e client.HookEvent) {
	// Names and keys are unbounded, so only spans have them.
	attributes := []attribute.KeyValue{
		attribute.String("coordd.lock.mode", e.Mode),
		attribute.String("coordd.outcome", e.Outcome),
	}
	s.duration.Record(ctx, e.Duration.Seconds(), metric.WithAttributes(attributes...))

	attributes = append(attributes, attribute.String("coordd.lock.name", e.Name))
	if e.Fence != 0 {
		attributes = append(attributes, attribute.Int64("coordd.lock.fence", int64(e.Fence)))
	}
	if e.Kind == "acquire" {
		attributes = append(attributes, attribute.Float64("coordd.lock.wait", e.Duration.Seconds()))
	}
	if e.Key != "" {
		attributes = append(attributes, attribute.String("coordd.job.key", e.Key))
	}
	_, span := tracer.Start(ctx, s.span, trace.WithSpanKind(s.kind), trace.WithTimestamp(e.Start),
		trace.WithAttributes(attributes...))
	switch e.Outcome {
	case "timeout", "error", "lost", "failed":
		span.SetStatus(codes.Error, e.Outcome)
		span.SetAttributes(attribute.String("error.type", errorType(e)))
	}
	span.End(trace.WithTimestamp(e.Start.Add(e.Duration)))
}

// errorType never uses the error's message, because the error of a job can contain secrets.
func errorType(e client.HookEvent) string {
	if rejection, ok := errors.AsType[*client.Error](e.Err); ok {
		return rejection.Code
	}
	switch {
	case e.Outcome == "lost":
		return coorddv1.CodeNotHeld
	case errors.Is(e.Err, client.ErrNoLeader):
		return coorddv1.CodeNotLeader
	case errors.Is(e.Err, client.ErrTimeout), errors.Is(e.Err, context.DeadlineExceeded):
		return coorddv1.CodeTimeout
	case e.Outcome != "failed" || e.Err == nil: // the client's other errors have private types
		return "_OTHER"
	}
	return fmt.Sprintf("%T", e.Err)
}
