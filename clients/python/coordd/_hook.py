"""The program's hook, and the delivery of its events.

A blocking call runs the hook in its own thread. All other events go to a pool, because a slow hook
would delay renewals in the runner, and the signals of losses in an event loop.
"""

from __future__ import annotations

import asyncio
import contextvars
import dataclasses
import datetime
import inspect
import math
from typing import Callable, Literal, Optional, Protocol

from ._callbacks import LingeringPool
from ._runner import current_runner
from ._runtime import Flag, caller, log, process, reraise_interrupt
from ._steps import Steps, Wait
from ._time import monotonic

EventKind = Literal["acquire", "release", "loss", "job"]
EventMode = Literal["exclusive", "shared", "semaphore", "election"]
Outcome = Literal["acquired", "locked", "timeout", "canceled", "error", "released", "lost", "done",
                  "skipped", "failed"]

_LOG_INTERVAL = 60.0
_PLAIN_REMEDY = "pass a plain function; with asyncio, the client calls the hook in a thread"


@dataclasses.dataclass(frozen=True)
class HookEvent:
    """A finished step. Each acquired lock later has exactly one release or loss event.

    kind     duration  outcome
    acquire  the wait  acquired, locked, timeout, canceled or error
    release  the hold  released; `error` is set unless the cluster has confirmed the release
    loss     the hold  lost
    job      the call  done, skipped, failed, lost, or the outcome of a failed acquire
    """

    kind: EventKind
    name: str
    mode: EventMode
    fence: Optional[int]  # None without a grant
    key: Optional[str]  # only of a job event, and only if the key is known
    start: datetime.datetime  # in UTC
    duration: float  # in seconds, by the monotonic clock
    outcome: Outcome
    error: Optional[BaseException]


HookFunction = Callable[[HookEvent], object]


class Unreported(Protocol):
    def flush(self) -> None:
        """Starts the delivery of the event, without waiting for the cluster."""


class Hook:
    """The hook of one client."""

    def __init__(self, function: HookFunction) -> None:
        if not callable(function):
            raise TypeError(f"invalid hook {function!r}: must be a function")
        for body in (function, type(function).__call__):
            if (inspect.iscoroutinefunction(body) or inspect.isasyncgenfunction(body)
                    or inspect.isgeneratorfunction(body)):
                raise TypeError(f"invalid hook {function!r}: {_PLAIN_REMEDY}")
        self._function = function
        self._pending: dict[object, dict[Unreported, object]] = {}
        self._pools: dict[object, LingeringPool] = {}
        self._failures = 0
        self._log_at = -math.inf

    def pending(self) -> dict[Unreported, object]:
        """Returns this process's undelivered events, each with the caller that runs the hook."""
        return self._pending.setdefault(process(), {})

    def pool(self) -> LingeringPool:
        """The hook has its own threads, so that no on_lost callback queues behind it."""
        return self._pools.get(process()) or self._pools.setdefault(process(), LingeringPool())

    def call(self, event: HookEvent) -> None:
        """Raises only the interrupts of the calling thread, such as KeyboardInterrupt."""
        try:
            result = self._function(event)
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError(f"the hook returned a coroutine: {_PLAIN_REMEDY}")
        except (Exception, asyncio.CancelledError) as err:
            reraise_interrupt(err)
            self.log_failure(err)

    def log_failure(self, err: BaseException) -> None:
        self._failures += 1
        if monotonic() >= self._log_at:
            self._log_at = monotonic() + _LOG_INTERVAL
            log.warning("the hook failed (failure %d; at most one per minute is logged)",
                        self._failures, exc_info=err)

    def drain(self, closer: object, timeout: float) -> Steps[None]:
        """Waits for the events of a closed client, for at most `timeout`."""
        pending = self.pending()
        for item in pending.copy():
            item.flush()
        if closer in pending.copy().values():  # the hook would wait for itself
            return
        deadline = monotonic() + timeout
        while pending and monotonic() < deadline:
            yield Wait(Flag(), 0.005)
        yield from self.end_threads(deadline)
        if pending:
            log.warning("the client closed before its hook had handled %d events", len(pending))
            pending.clear()  # the exit closes the client again

    def end_threads(self, deadline: float) -> Steps[None]:
        """Waits for the pool's threads to end. A later event starts another pool."""
        pool = self._pools.pop(process(), None)
        if pool is not None:
            pool.stop_lingering()
            while pool.has_threads() and monotonic() < deadline:
                yield Wait(Flag(), 0.001)


class Delivery:
    """One call of the hook, in a copy of the caller's context."""

    def __init__(self, hook: Hook, context: contextvars.Context, event: HookEvent, origin: object,
                 then: Optional[Callable[[], object]]) -> None:
        """`origin` is the process that has begun the step. `then` follows the hook."""
        self._origin = origin
        self.done = Flag()
        self._hook = hook
        self._then = then
        self._started = False
        # The first thread to remove the call makes it.
        self._unclaimed = {"call": (context.copy(), event)}

    def run(self) -> None:
        """Calls the hook in this thread, unless the pool has the event."""
        if not self._started:
            self._call()

    def flush(self) -> None:
        """Passes the event to the pool."""
        if self._started or self.done.is_set:
            return
        self.announce()
        self._started = self._hook.pool().submit(self._call_in_pool)
        if not self._started and current_runner() is None:  # otherwise close tries again
            self._call()

    def announce(self) -> None:
        """Makes close wait for the event."""
        pending = self._hook.pending()
        pending.setdefault(self, None)
        if self.done.is_set:  # by another thread, before the registration
            pending.pop(self, None)

    async def wait(self, timeout: Optional[float]) -> None:
        """Like `flush`, and awaits the hook. A cancellation does not affect the delivery."""
        waker = _TaskWaker()
        try:
            self.done.waiters[waker] = None
            self.flush()
            if not self.done.is_set:
                await asyncio.wait([waker.future], timeout=timeout)
        finally:
            self.done.waiters.pop(waker, None)

    def _call_in_pool(self) -> None:
        try:
            self._call()
        except BaseException as err:  # no caller could receive it
            self._hook.log_failure(err)

    def _call(self) -> None:
        pending = self._hook.pending()
        call = None
        try:
            call = self._unclaimed.pop("call", None)
            if call is not None and self._origin is process():
                pending[self] = caller()
                context, event = call
                context.run(self._hook.call, event)
        finally:
            if call is not None:
                self.done.set()
                pending.pop(self, None)
                self._continue()

    def _continue(self) -> None:
        then = self._then
        self._then = None
        if then is not None:
            then()


class _TaskWaker:
    """Resolves a future when any thread sets a Flag, which ignores the error of a closed loop."""

    def __init__(self) -> None:
        self.future: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def release(self) -> None:
        self.future.get_loop().call_soon_threadsafe(self.future.set_result, None)
