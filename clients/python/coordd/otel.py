"""Spans and histograms for OpenTelemetry. This module needs the extra `coordd[otel]`.

    import coordd.otel

    c = coordd.connect_from_env(hook=coordd.otel.hook())
"""

from __future__ import annotations

import datetime
from typing import Callable, Optional, Union

from . import __version__
from ._errors import CoorddError, type_name
from ._hook import HookEvent
from ._time import EPOCH, SECOND

try:
    from opentelemetry import context, metrics, trace
except ImportError as err:
    raise ImportError(f"{__name__} needs OpenTelemetry: install coordd[otel], or opentelemetry-api "
                      "1.30 or later", name="opentelemetry") from err

__all__ = ["hook"]

_Attributes = dict[str, Union[str, int, float]]

_SCOPE = "coordd"
_BUCKETS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300,
            900, 3600)
_ERRORS = ("timeout", "error", "lost", "failed")


def hook(tracer_provider: Optional[trace.TracerProvider] = None,
         meter_provider: Optional[metrics.MeterProvider] = None) -> Callable[[HookEvent], None]:
    """Returns a hook that records each event as a child of the caller's span, and in a histogram.

    The providers default to the global ones, even if the program sets those later. The histograms
    have no lock names, and the spans have no error messages.
    """
    tracer = trace.get_tracer(_SCOPE, __version__, tracer_provider)
    meter = metrics.get_meter(_SCOPE, __version__, meter_provider)

    def histogram(name: str, description: str) -> metrics.Histogram:
        return meter.create_histogram(name, "s", description,
                                      explicit_bucket_boundaries_advisory=_BUCKETS)

    waits = histogram("coordd.lock.wait.duration", "Time spent waiting for a lock.")
    holds = histogram("coordd.lock.hold.duration", "Time for which a lock was held.")
    jobs = histogram("coordd.job.duration", "Duration of a run-once call.")
    signals = {
        "acquire": ("coordd.acquire", trace.SpanKind.CLIENT, waits),
        "release": ("coordd.hold", trace.SpanKind.INTERNAL, holds),
        "loss": ("coordd.hold", trace.SpanKind.INTERNAL, holds),
        "job": ("coordd.job", trace.SpanKind.INTERNAL, jobs),
    }

    def record(event: HookEvent) -> None:
        name, kind, durations = signals[event.kind]
        labels: _Attributes = {"coordd.lock.mode": event.mode, "coordd.outcome": event.outcome}
        start = (event.start - EPOCH) // datetime.timedelta(microseconds=1) * 1000
        span = tracer.start_span(name, kind=kind, attributes={**labels, **_details(event)},
                                 start_time=start)
        if event.outcome in _ERRORS:
            span.set_status(trace.Status(trace.StatusCode.ERROR, event.outcome))
        span.end(start + round(event.duration * SECOND))
        durations.record(event.duration, labels, context.get_current())

    return record


def _details(event: HookEvent) -> _Attributes:
    """Returns the attributes that have too many values for a metric."""
    details: _Attributes = {"coordd.lock.name": event.name}
    if event.fence is not None:
        details["coordd.lock.fence"] = event.fence
    if event.kind == "acquire":
        details["coordd.lock.wait"] = event.duration
    if event.key is not None:
        details["coordd.job.key"] = event.key
    cause = event.error
    if event.outcome in _ERRORS and cause is not None:
        details["error.type"] = cause.code if isinstance(cause, CoorddError) else type_name(cause)
    return details
