package otelhook_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/otelhook"
)

func attributesOf(span trace.ReadOnlySpan) map[string]any {
	all := make(map[string]any)
	for _, a := range span.Attributes() {
		all[string(a.Key)] = a.Value.AsInterface()
	}
	return all
}

func TestContendedLockIsAChildSpanOfTheRequest(t *testing.T) {
	p := testenv.Production(t)
	cluster := testenv.StartCluster(t, testenv.Binary(t), p, 1)
	spans := tracetest.NewSpanRecorder()
	tracers := trace.NewTracerProvider(trace.WithSpanProcessor(spans))
	reader := metric.NewManualReader()
	connect := func(opts ...client.Option) *client.Client {
		opts = append(opts, client.WithLogin(p.App.Name, p.App.Password), client.WithCA(p.CA), client.WithTimeout(time.Minute))
		c, err := client.Connect(t.Context(), cluster.NATSURLs(), opts...)
		testenv.Must(t, err)
		t.Cleanup(func() { testenv.Must(t, c.Close()) })
		return c
	}
	c := connect(client.WithHook(otelhook.New(tracers, metric.NewMeterProvider(metric.WithReader(reader)))))
	rival, err := connect().Lock(t.Context(), "orders/42")
	testenv.Must(t, err)

	ctx, request := tracers.Tracer("shop").Start(t.Context(), "POST /orders")
	var fence uint64
	result := make(chan error)
	go func() {
		result <- c.Do(ctx, "orders/42", func(_ context.Context, l *client.Lock) error {
			fence = l.Fence()
			return nil
		})
	}()
	testenv.Eventually(t, "the request to queue", func() bool {
		info, err := c.LockInfo(t.Context(), "orders/42")
		return err == nil && len(info.Queue) == 1
	})
	queued := time.Now()
	testenv.Must(t, rival.Unlock(t.Context()))
	testenv.Must(t, <-result)

	ended := spans.Ended()
	if len(ended) != 2 {
		t.Fatalf("Do ended %d spans, want 2", len(ended))
	}
	for i, name := range []string{"coordd.acquire", "coordd.hold"} {
		if s := ended[i]; s.Name() != name || !s.Parent().Equal(request.SpanContext()) {
			t.Errorf("span %d is %s with the parent %v, want %s under the request", i, s.Name(), s.Parent().SpanID(), name)
		}
	}
	wait := ended[0]
	if !wait.StartTime().Before(queued) || !wait.EndTime().After(queued) {
		t.Errorf("the wait lasts from %v to %v, want it to include %v", wait.StartTime(), wait.EndTime(), queued)
	}
	want := map[string]any{"coordd.lock.name": "orders/42", "coordd.lock.mode": "exclusive", "coordd.outcome": "acquired",
		"coordd.lock.fence": int64(fence), "coordd.lock.wait": wait.EndTime().Sub(wait.StartTime()).Seconds()}
	if diff := cmp.Diff(want, attributesOf(wait)); diff != "" {
		t.Errorf("the wait has other attributes (-want +got):\n%s", diff)
	}

	var metrics metricdata.ResourceMetrics
	testenv.Must(t, reader.Collect(t.Context(), &metrics))
	got := make(map[string]float64)
	for _, m := range metrics.ScopeMetrics[0].Metrics {
		for _, point := range m.Data.(metricdata.Histogram[float64]).DataPoints {
			got[m.Name+" "+m.Unit+" "+point.Attributes.Encoded(attribute.DefaultEncoder())] = point.Sum
		}
	}
	seconds := func(s trace.ReadOnlySpan) float64 { return s.EndTime().Sub(s.StartTime()).Seconds() }
	if diff := cmp.Diff(map[string]float64{
		"coordd.lock.wait.duration s coordd.lock.mode=exclusive,coordd.outcome=acquired": seconds(wait),
		"coordd.lock.hold.duration s coordd.lock.mode=exclusive,coordd.outcome=released": seconds(ended[1]),
	}, got); diff != "" {
		t.Errorf("the reader collected other series (-want +got):\n%s", diff)
	}
}

func TestFailuresAreErrorsWithoutMessages(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSpanProcessor(spans)))
	s := coorddtest.New(t)
	c := s.Client(client.WithHook(otelhook.New(nil, nil)))
	_, _ = c.Once(t.Context(), "report", "monday", func(context.Context, *client.Lock) error { return errors.New("hunter2") })
	_ = c.Do(t.Context(), "a", func(context.Context, *client.Lock) error {
		s.ExpireClient(c)
		return nil
	})
	var got []string
	for _, span := range spans.Ended() {
		a := attributesOf(span)
		got = append(got, fmt.Sprint([]any{span.Name(), span.Status().Code, a["error.type"], a["coordd.job.key"]}))
		if all := fmt.Sprint(a, span.Status(), span.Events()); strings.Contains(all, "hunter2") {
			t.Errorf("%s exports %s, want no error message", span.Name(), all)
		}
	}
	if diff := cmp.Diff([]string{
		"[coordd.acquire Unset <nil> <nil>]", "[coordd.hold Unset <nil> <nil>]", "[coordd.job Error *errors.errorString monday]",
		"[coordd.acquire Unset <nil> <nil>]", "[coordd.hold Error NOT_HELD <nil>]",
	}, got); diff != "" {
		t.Errorf("the global provider received other spans (-want +got):\n%s", diff)
	}
}
