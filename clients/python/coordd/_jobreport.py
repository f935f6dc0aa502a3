"""The hook's event for a call of `once`."""

from __future__ import annotations

import asyncio
from typing import Awaitable, Callable, Optional, TypeVar

from ._acquire import Spec
from ._args import Duration
from ._core import Core
from ._errors import LockLost
from ._hold import Hold
from ._hook import Delivery, Outcome
from ._jobs import AsyncJob, Job, JobResult, Once
from ._node import Json
from ._report import Interval, ReportedHold, delivered, failure_outcome
from ._runtime import Flag
from ._steps import Steps, Wait

T = TypeVar("T")


def new_once(core: Core, spec: Spec, select: Json, keep: Optional[Duration]) -> Once:
    return (Once if core.hook is None else _ReportedOnce)(core, spec, select, keep)


class _ReportedOnce(Once):
    def __init__(self, core: Core, spec: Spec, select: Json, keep: Optional[Duration]) -> None:
        super().__init__(core, spec, select, keep)
        self._interval = Interval(core, spec.name, spec.event_mode)
        self._marking: Optional[Flag] = None  # set when the request for the mark has ended
        self._mark_error: Optional[BaseException] = None

    def run(self, fn: Callable[[Job], T]) -> JobResult[T]:
        try:
            result = super().run(fn)
        except BaseException as err:
            self._event(err).run()
            raise
        self._event(None).run()
        return result

    async def run_async(self, fn: Callable[[AsyncJob], Awaitable[T]],
                        cancel_on_loss: bool) -> JobResult[T]:
        try:
            result = await super().run_async(fn, cancel_on_loss)
        except BaseException as err:
            await self._report(err)
            raise
        await self._report(None)
        return result

    async def _report(self, err: Optional[BaseException]) -> None:
        marking = self._marking
        if marking is not None and isinstance(err, (asyncio.CancelledError, GeneratorExit)):
            # The marking outlasts its task, and decides the outcome.
            if not self._core.state().background(self._report_after(marking)):
                self._event(err).flush()
            return
        delivery = self._event(err)
        try:
            if marking is not None and isinstance(self._hold, ReportedHold):
                await self._hold.reported()
        finally:
            delivery.flush()
        await delivered(delivery, err)

    def _report_after(self, marking: Flag) -> Steps[None]:
        yield Wait(marking)
        self._event(self._mark_error).flush()

    def _finish_now(self, hold: Hold, value: T) -> JobResult[T]:
        assert isinstance(hold, ReportedHold)
        return hold.attend(lambda: Once._finish_now(self, hold, value))

    def _finish(self, hold: Hold, value: T, cancelled: bool = False) -> Steps[JobResult[T]]:
        self._marking = Flag()
        return self._observe(super()._finish(hold, value, cancelled), self._marking)

    def _observe(self, steps: Steps[T], ended: Flag) -> Steps[T]:
        try:
            return (yield from steps)
        except BaseException as err:
            self._mark_error = err
            raise
        finally:
            ended.set()

    def _event(self, err: Optional[BaseException]) -> Delivery:
        if self._marking is not None and self._marking.is_set and self._mark_error is None:
            err = None  # an interrupt after the marking does not undo the job
        fence = None if self._hold is None else self._hold.fence
        key = self._stable_key or self._select.get("key")
        return self._interval.finish("job", self._outcome(err), err, fence, key=key)

    def _outcome(self, err: Optional[BaseException]) -> Outcome:
        if self._hold is None:
            return "skipped" if err is None else failure_outcome(err)
        if err is None:
            return "done"
        rejected = isinstance(self._mark_error, LockLost) and self._mark_error.code != "RELEASED"
        return "lost" if rejected or self._hold.lost() else "failed"
