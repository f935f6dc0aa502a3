"""A FastAPI application. Each worker writes its spans to a file in the working directory."""

import contextlib
import os
from typing import Any, AsyncIterator

from fastapi import FastAPI, HTTPException
from opentelemetry import trace
from opentelemetry.instrumentation.fastapi import FastAPIInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

import coordd.otel

NAME = os.environ["LOCK_NAME"]
blocking = coordd.connect_from_env(ttl=600, hook=coordd.otel.hook())
c = coordd.AsyncClient(blocking)


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    with open(f"{os.getpid()}.spans", "w") as out:
        exporter = ConsoleSpanExporter(out=out, formatter=lambda span: span.to_json(None) + "\n")
        provider = TracerProvider()
        provider.add_span_processor(SimpleSpanProcessor(exporter))
        trace.set_tracer_provider(provider)
        async with c:
            app.state.membership = await c.shared(NAME + "/workers")
            yield


app = FastAPI()
app.router.lifespan_context = lifespan  # FastAPI 0.92 lacks the argument
FastAPIInstrumentor.instrument_app(app)


def order(fence: int, uuid: object, number: int, info: coordd.LockInfo) -> dict[str, Any]:
    return {"pid": os.getpid(), "fence": fence, "uuid": str(uuid), "number": number,
            "holders": [holder.fence for holder in info.holders]}


@app.get("/ready")
async def ready(timeout: float = 30) -> None:
    try:
        await c.ping(timeout)
    except coordd.CoorddError as err:
        raise HTTPException(503, err.code) from err


@app.get("/async")
async def order_in_a_task() -> dict[str, Any]:
    async with c.lock(NAME) as lock:
        return order(lock.fence, await c.new_uuid(), await c.sequence(NAME).next(),
                     await c.lock_info(NAME))


@app.get("/sync")
def order_in_a_thread() -> dict[str, Any]:
    with blocking.lock(NAME) as lock:
        return order(lock.fence, blocking.new_uuid(), blocking.sequence(NAME).next(),
                     blocking.lock_info(NAME))


@app.get("/decorated/{item}")
@c.mutex(NAME)
async def decorated(item: int) -> int:
    return item
