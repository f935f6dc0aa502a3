"""The hook's events for waits and holds. A client without a hook runs nothing in this module."""

from __future__ import annotations

import asyncio
import contextvars
import datetime
from typing import Awaitable, Callable, Optional, TypeVar

from ._core import Core
from ._errors import Canceled, CoorddError, Locked, WaitTimeout, error
from ._hold import Hold, ends_hold
from ._hook import Delivery, EventKind, EventMode, HookEvent, Outcome
from ._runtime import cancellations, process
from ._steps import Steps, run
from ._time import EPOCH, monotonic, now, wall_ns

T = TypeVar("T")

_CANCELED_WAIT = 1.0  # how long the hook can delay a task that a loss or a timeout has canceled


def failure_outcome(err: BaseException) -> Outcome:
    """Returns the outcome of a call that has not acquired its lock."""
    if isinstance(err, Locked):
        return "locked"
    green_timeout = type(err).__module__ in ("gevent.timeout", "eventlet.timeout")
    if green_timeout or isinstance(err, (WaitTimeout, TimeoutError)):
        return "timeout"
    stopped = isinstance(err, CoorddError) and err.code in ("CANCELED", "CLOSED")
    if stopped or not isinstance(err, Exception):
        return "canceled"
    return "error"


async def delivered(delivery: Delivery, err: Optional[BaseException] = None) -> None:
    """Awaits the hook in a task that is about to return, or to raise `err`."""
    if isinstance(err, GeneratorExit):  # a coroutine cannot wait while it is being closed
        delivery.flush()
        return
    canceled = isinstance(err, asyncio.CancelledError) or cancellations(asyncio.current_task())
    await delivery.wait(_CANCELED_WAIT if canceled else None)


class Interval:
    """A wait, a hold or a job that begins now, in the caller's context."""

    def __init__(self, core: Core, name: str, mode: EventMode) -> None:
        assert core.hook is not None
        self.hook = core.hook
        self._core = core
        self._name = name
        self._mode = mode
        self._process = process()
        self._context = contextvars.copy_context()
        self._start = EPOCH + datetime.timedelta(microseconds=wall_ns() // 1000)
        self._began = monotonic()

    def finish(self, kind: EventKind, outcome: Outcome, err: Optional[BaseException],
               fence: Optional[int] = None, *, key: Optional[str] = None,
               at: Optional[float] = None, then: Optional[Callable[[], object]] = None) -> Delivery:
        duration = max(0.0, (at or monotonic()) - self._began)
        event = HookEvent(kind, self._name, self._mode, fence, key, self._start, duration, outcome,
                          err)
        return Delivery(self.hook, self._context, event, self._process, then)


class ReportedWait(Interval):
    """Reports one acquiring call. A result without a hold is the mark of a job that is done."""

    def run(self, steps: Steps[T]) -> T:
        """Performs work that returns a Lock."""
        result = None
        try:
            result = run(steps)
            hold = getattr(result, "_hold", None)
            if hold is not None:
                self._granted(hold).run()
            return result
        except BaseException as err:
            if result is None:
                self._failed(err).run()
            elif hasattr(result, "_hold"):  # an interrupt must not leave the lock held
                getattr(result, "_hold").discard()
            raise

    async def run_async(self, acquiring: Awaitable[T]) -> T:
        """Awaits work that returns a Hold."""
        try:
            result = await acquiring
        except BaseException as err:
            await delivered(self._failed(err), err)
            raise
        hold: object = result
        if isinstance(hold, ReportedHold):
            try:
                await delivered(self._granted(hold))
            except BaseException:
                hold.discard()
                raise
        return result

    def _granted(self, hold: ReportedHold) -> Delivery:
        delivery = self.finish("acquire", "acquired", None, hold.fence, then=hold.report_later)
        hold.follow(delivery, Interval(self._core, self._name, self._mode))
        return delivery

    def _failed(self, err: BaseException) -> Delivery:
        if isinstance(err, CoorddError) and err.code == "CLOSED" and not self._core.closed:
            err = Canceled("CANCELED", f"the wait for {self._name!r} was stopped")
        return self.finish("acquire", failure_outcome(err), err)


class ReportedHold(Hold):
    """A hold that reports its end once, after the hook has returned from its acquire event.

    A hold that never reaches its caller has neither event.
    """

    _acquired: Optional[Delivery] = None
    _interval: Optional[Interval] = None
    _ended_at: Optional[float] = None
    _closed = False  # close signals a loss to the holder, but releases the lock
    _settled = False  # the lock is lost, or the first attempt to release it has ended
    _attended = False  # a blocking call will run the hook in its own thread

    def follow(self, acquired: Delivery, interval: Interval) -> None:
        self._final: dict[str, Delivery] = {}  # the first event wins
        self._interval = interval
        self._acquired = acquired
        interval.hook.pending()[self] = None

    def end(self, code: str, reason: str) -> bool:
        self._ended_at = self._ended_at or monotonic()
        first = super().end(code, reason)
        if self.lost() and not self._closed:
            self._settle()
        return first

    def end_by_close(self) -> None:
        if self.remaining():
            self._closed = True
        super().end_by_close()

    def release(self) -> None:
        self.attend(super().release)

    def attend(self, releasing: Callable[[], T]) -> T:
        """Makes a blocking call that ends the hold, and then runs the hook in this thread."""
        if self.remaining() == 0:
            return releasing()
        try:
            self._attended = True
            return releasing()
        finally:
            try:
                delivery = self._final_event()
                if delivery is not None:
                    delivery.run()
            finally:
                self._attended = False
                self.report_later()

    async def reported(self) -> None:
        """Awaits the event of a release that the calling task has made."""
        delivery = self._final_event()
        if delivery is not None:
            await delivered(delivery)

    def free_in_background(self) -> None:
        super().free_in_background()
        if self.freed or self.release_error is not None:  # a job's mark replaces `_delete`
            self._settle()

    def _delete(self, timeout: float) -> Steps[None]:
        yield from super()._delete(timeout)
        self._settle()

    def flush(self) -> None:
        if self._acquired is not None and self.ended is not None:
            self._acquired.flush()  # an interrupt may have come before its delivery
            self._settle()

    def _settle(self) -> None:
        self._settled = True
        self.report_later()

    def report_later(self) -> None:
        delivery = None if self._attended else self._final_event()
        if delivery is not None:
            delivery.flush()

    def _final_event(self) -> Optional[Delivery]:
        """Returns None until the event is due."""
        acquired = self._acquired
        if self.inherited or not self._settled or acquired is None or not acquired.done.is_set:
            return None
        interval = self._interval
        if interval is not None:
            delivery = interval.finish(*self._result(), self.fence, at=self._ended_at)
            self._final.setdefault("event", delivery).announce()
            interval.hook.pending().pop(self, None)
            self._interval = None  # a released Lock must not retain its request's context
        return self._final["event"]

    def _result(self) -> tuple[EventKind, Outcome, Optional[BaseException]]:
        err = self.release_error
        if self.lost() and not self._closed:
            return "loss", "lost", self.ended
        if err is not None and ends_hold(err) and self.lease.left(now()):
            return "loss", "lost", err
        if err is None and not self.freed:
            err = error("TIMEOUT", f"the release of lock {self.name!r} is not confirmed", True)
        return "release", "released", err
