"""coordd.otel with the OpenTelemetry SDK."""

import asyncio
import sys
import time
from typing import Any, Callable

from cluster import TIMEOUT, VERSIONS, ClusterTest, coordd, needs_versions
from faults import background

if VERSIONS:
    from coordd import otel
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.metrics.export import InMemoryMetricReader
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

BUCKETS = (.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600)


class OptionalTest(ClusterTest):
    def test_only_the_adapter_needs_opentelemetry(self) -> None:
        lines = self.output(self.start(sys.executable, "-S", "-c", """
import coordd
try:
    import coordd.otel
except ImportError as err:
    print(err)
"""))
        self.assertIn("install coordd[otel]", "".join(lines))


@needs_versions
class AdapterTest(ClusterTest):
    def setUp(self) -> None:
        super().setUp()
        self.exporter = InMemorySpanExporter()
        self.reader = InMemoryMetricReader()
        tracers = TracerProvider()
        tracers.add_span_processor(SimpleSpanProcessor(self.exporter))
        self.tracer = tracers.get_tracer("test")
        self.traced = self.connect(ttl=600, hook=otel.hook(tracers, MeterProvider([self.reader])))

    def points(self) -> dict[tuple[str, str], Any]:
        """Returns the data point of each histogram and outcome."""
        scope, = self.reader.get_metrics_data().resource_metrics[0].scope_metrics
        points = {}
        for metric in scope.metrics:
            for point in metric.data.data_points:
                self.assertEqual((scope.scope.name, metric.unit, tuple(point.explicit_bounds)),
                                 ("coordd", "s", BUCKETS))
                self.assertEqual(set(point.attributes), {"coordd.lock.mode", "coordd.outcome"})
                points[metric.name, point.attributes["coordd.outcome"]] = point
        return points

    def check_contended(self, handle: Callable[[], int]) -> None:
        with self.c.lock(self.name):
            handler = background(handle)
            self.await_waiters(1)
            time.sleep(0.2)
        common = {"coordd.lock.name": self.name, "coordd.lock.mode": "exclusive",
                  "coordd.lock.fence": handler.result(TIMEOUT)}
        acquire, hold, request = self.exporter.get_finished_spans()
        self.assertEqual([(span.name, span.kind.name) for span in (acquire, hold)],
                         [("coordd.acquire", "CLIENT"), ("coordd.hold", "INTERNAL")])
        for span in (acquire, hold):
            self.assertEqual((span.parent, span.instrumentation_scope.name, span.status.is_unset),
                             (request.context, "coordd", True))
            self.assertLessEqual(request.start_time, span.start_time)
            self.assertLessEqual(span.end_time, request.end_time)
        wait = acquire.attributes["coordd.lock.wait"]
        self.assertGreaterEqual(wait, 0.2)
        self.assertAlmostEqual((acquire.end_time - acquire.start_time) / 1e9, wait)
        self.assertEqual(dict(acquire.attributes),
                         {**common, "coordd.outcome": "acquired", "coordd.lock.wait": wait})
        self.assertEqual(dict(hold.attributes), {**common, "coordd.outcome": "released"})
        point = self.points()["coordd.lock.wait.duration", "acquired"]
        self.assertEqual((point.sum, point.exemplars[0].trace_id), (wait, request.context.trace_id))

    def test_contended_lock_of_a_thread_is_a_child_span(self) -> None:
        def handle() -> int:
            with self.tracer.start_as_current_span("request"), self.traced.lock(self.name) as lock:
                return lock.fence

        self.check_contended(handle)

    def test_contended_lock_of_a_task_is_a_child_span(self) -> None:
        async def handle() -> int:
            with self.tracer.start_as_current_span("request"):
                async with coordd.AsyncClient(self.traced).lock(self.name) as lock:
                    return lock.fence

        self.check_contended(lambda: asyncio.run(handle()))

    def test_names_and_keys_add_no_time_series(self) -> None:
        for i in range(10):
            self.traced.once(f"{self.name}/{i}", id, f"key-{i}")
        self.assertEqual({key: point.count for key, point in self.points().items()},
                         {("coordd.lock.wait.duration", "acquired"): 10,
                          ("coordd.lock.hold.duration", "released"): 10,
                          ("coordd.job.duration", "done"): 10})

    def test_failures_have_a_status_and_a_type_but_no_message(self) -> None:
        c = self.traced
        self.assertRaises(ValueError, c.once, self.name, lambda _: int("hunter2"), "k")
        lock = c.lock(self.name)
        self.assertRaises(coordd.Locked, c.try_lock, self.name)
        self.assertRaises(coordd.WaitTimeout, c.lock, self.name, wait=0.05)
        self.force_release(lock)
        lock.release()
        self.assert_code("BAD_NAME", c.lock, "x" * 1000)
        spans = self.exporter.get_finished_spans()
        self.assertEqual([(span.name, span.status.description, span.attributes["error.type"])
                          for span in spans if not span.status.is_ok],
                         [("coordd.job", "failed", "ValueError"),
                          ("coordd.acquire", "timeout", "WAIT_TIMEOUT"),
                          ("coordd.hold", "lost", "NOT_HELD"),
                          ("coordd.acquire", "error", "BAD_NAME")])
        self.assertEqual(spans[2].attributes["coordd.job.key"], "k")
        self.assertNotIn("hunter2", "".join(span.to_json() for span in spans))

    def test_global_providers_may_be_set_after_the_hook(self) -> None:
        self.assertEqual(self.output(self.program("""
import coordd.otel
from opentelemetry import metrics, trace
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor
c = coordd.connect(timeout=30, hook=coordd.otel.hook(), **login)
lock = c.lock(name)
reader = InMemoryMetricReader()
metrics.set_meter_provider(MeterProvider([reader]))
trace.set_tracer_provider(TracerProvider())
exporter = ConsoleSpanExporter(formatter=lambda span: span.name + "\\n")
trace.get_tracer_provider().add_span_processor(SimpleSpanProcessor(exporter))
lock.release()
metric, = reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics
print(tuple(metric.data.data_points[0].explicit_bounds))
""")), ["coordd.hold", str(BUCKETS)])
