"""Held locks, as asyncio uses them. A thread does the I/O, so no object is bound to a loop."""

from __future__ import annotations

import asyncio
from typing import (TYPE_CHECKING, Any, Awaitable, Callable, Coroutine, Generator, Generic,
                    Literal, Optional, TypeVar)

from . import _args
from ._acquire import Spec, acquire_later
from ._attempt import Call
from ._blocks import Blocks, Site
from ._core import Core
from ._errors import LockLost
from ._hold import Hold, Listener
from ._lock import BaseLock
from ._report import ReportedHold, ReportedWait
from ._runner import NoThread, Routine, Runner
from ._runtime import cancellations, delegate, running_loop
from ._steps import Steps, run

T = TypeVar("T")
L = TypeVar("L", bound="AsyncLock")


class _Awaited(Routine):
    """The work of a task."""

    __slots__ = ("runner", "done", "call", "undo", "result", "failure")

    def __init__(self, steps: Steps[Any], call: Optional[Call],
                 undo: Optional[Callable[[Any], object]]) -> None:
        self.steps, self.call, self.undo = steps, call, undo
        self.done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.result: Any = None
        self.failure: Optional[BaseException] = None

    def start(self, core: Core) -> bool:
        if delegate(lambda: self._start_now(core)):
            return True
        runner = self.runner = core.transport.lanes().runner
        loop = self.done.get_loop()
        if runner.wakes_soon is not loop:  # the calls of one iteration then share a request
            runner.wakes_soon = loop
            loop.call_soon(_wake, runner)
        return runner.start(self, wake=False)

    def _start_now(self, core: Core) -> None:
        self.runner = core.transport.lanes().runner
        self.runner.start(self)

    def finish(self, result: Any, failure: Optional[BaseException]) -> None:
        self.result = result
        self.failure = failure
        if self.call is not None and self.call.cancelled.is_set:
            self.discard()
        self.runner.defer(_deliver, self.done.get_loop(), self)

    def discard(self) -> None:
        if self.undo is not None and self.result is not None:
            self.undo(self.result)


def _wake(runner: Runner) -> None:
    runner.wakes_soon = None
    runner.wake()


def _deliver(loop: asyncio.AbstractEventLoop, routines: list[_Awaited]) -> None:
    def resolve() -> None:
        for routine in routines:
            _resolve(routine.done)

    try:
        loop.call_soon_threadsafe(resolve)
    except RuntimeError:  # the loop is closed
        for routine in routines:
            routine.discard()


async def in_background(core: Core, steps: Steps[T], call: Optional[Call] = None,
                        undo: Optional[Callable[[T], object]] = None) -> T:
    """Awaits work in the client's thread, where a blocked event loop cannot delay it.

    If the caller is cancelled, `call` is cancelled too, and `undo` receives a result that the
    caller did not get. `undo` must not block, and may be called twice.
    """
    routine = _Awaited(steps, call, undo)
    try:
        if not routine.start(core):
            raise NoThread("cannot start a thread for a coordd request")
        await routine.done
    except BaseException:
        if call is not None:
            call.cancel()
        routine.discard()
        raise
    if routine.failure is not None:
        try:
            raise routine.failure
        finally:
            routine.failure = None  # the traceback refers to the routine
    result: T = routine.result
    return result


async def finish_in_background(core: Core, steps: Steps[T]) -> T:
    """Runs cleanup that must complete, even if the caller is cancelled or no thread can start."""
    try:
        return await in_background(core, steps)
    except NoThread:
        return run(steps)


def _resolve(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


class _AsyncLostEvent(asyncio.Event):
    """Set when a lock is lost. It checks the lease itself, and works in any event loop."""

    def __init__(self, hold: Hold) -> None:
        super().__init__()
        self._hold = hold
        self._wakers: list[Callable[[], object]] = []

    def set(self) -> None:
        self._hold.loss.set()
        for wake in self._wakers.copy():
            wake()

    def is_set(self) -> bool:
        return self._hold.lost() or self._hold.loss.is_set

    async def wait(self) -> Literal[True]:
        if self.is_set():
            return True
        loop = asyncio.get_running_loop()
        woken: asyncio.Future[None] = loop.create_future()

        def wake(_: object = None) -> None:
            if not loop.is_closed():
                loop.call_soon_threadsafe(_resolve, woken)

        listener = Listener(wake, loop)
        try:
            self._wakers.append(wake)
            self._hold.listen(listener)
            await woken
        finally:
            self._hold.listeners.pop(listener, None)
            self._wakers.remove(wake)
        return True


class _Canceller:
    """Cancels the task of a block when the lock is lost, as asyncio.timeout does at a deadline."""

    def __init__(self, hold: Hold) -> None:
        self._hold, self._task, self._fired = hold, asyncio.current_task(), False
        self._cancelling = cancellations(self._task)
        self._listener = Listener(self._fire, asyncio.get_running_loop())
        hold.listen(self._listener)

    def _fire(self, why: LockLost) -> None:
        task = self._task
        if task is None:
            return
        loop = task.get_loop()
        if loop is running_loop():
            self._fired = task.cancel()
        elif not loop.is_closed():  # the loop is stopped, and may run again
            loop.call_soon_threadsafe(self._fire, why)

    def stop(self) -> bool:
        """Reports whether the loss, and nothing else, has cancelled the task."""
        self._hold.listeners.pop(self._listener, None)
        if self._fired and hasattr(self._task, "uncancel"):
            getattr(self._task, "uncancel")()
        only_loss = self._fired and cancellations(self._task) <= self._cancelling
        self._task = None
        return only_loss


class AsyncLock(BaseLock):
    """A held lock. A thread renews it, even while the event loop is blocked.

    The attributes are those of Lock, but `lost` is an asyncio.Event.
    """

    def __init__(self, hold: Hold, cancel_on_loss: bool = False) -> None:
        super().__init__(hold)
        self.lost: asyncio.Event = _AsyncLostEvent(hold)
        self._loop, self._cancel_on_loss = running_loop(), cancel_on_loss
        self._canceller: Optional[_Canceller] = None

    async def __aenter__(self: L) -> L:
        self._open_block()
        if self._cancel_on_loss and self._canceller is None:
            self._canceller = _Canceller(self._hold)
        return self

    async def __aexit__(self, kind: Optional[type[BaseException]], *_: object) -> None:
        """Releases the lock. Raises LockLost if it was lost and the block raised nothing else."""
        cancelled_by_loss = False
        if self._close_block():
            cancelled_by_loss = self._stop_canceller()
            await self.release()
        if kind is None or cancelled_by_loss and issubclass(kind, asyncio.CancelledError):
            self._raise_if_lost()

    def _stop_canceller(self) -> bool:
        canceller, self._canceller = self._canceller, None
        return canceller is not None and canceller.stop()

    def on_lost(self, callback: Callable[[LockLost], object]) -> None:
        """Calls back in the event loop when the lock is lost; in a thread if the loop is closed."""
        _args.plain_function("on_lost", callback, "a coroutine can await lock.lost.wait()")
        self._hold.listen(Listener(callback, running_loop() or self._loop))

    async def release(self) -> None:
        """Releases the lock. During an outage, the release continues in the background."""
        hold = self._hold
        released = False
        try:
            with hold.state.busy():
                if hold.end_by_release() and running_loop() is not None:
                    await finish_in_background(hold.core, hold.free(hold.core.timeout))
                    released = True
        finally:
            hold.free_in_background()  # the routine may not have finished
        if released and isinstance(hold, ReportedHold):
            await hold.reported()

    if not TYPE_CHECKING:

        def __enter__(self):
            self._misused("`with`", "use `async with`")

        def __exit__(self, *_):
            """Python looks this method up before it calls __enter__."""


def unwrapped(hold: Hold) -> Hold:
    return hold


def discard_hold(result: object) -> None:
    """Releases a hold that its caller did not receive."""
    if isinstance(result, Hold):
        result.discard()


def await_acquire(core: Core, spec: Spec, steps: Steps[T], call: Call) -> Awaitable[T]:
    """Like `run_acquire`, for a task and for steps that return an unwrapped hold."""
    acquiring = in_background(core, steps, call, discard_hold)
    if core.hook is None:
        return acquiring
    return ReportedWait(core, spec.name, spec.event_mode).run_async(acquiring)


async def acquire_async(core: Core, spec: Spec, wrap: Callable[[Hold], L]) -> L:
    # The lock is built in the event loop: Python 3.9's asyncio.Event needs one.
    call = Call()
    steps = acquire_later(core, spec, call, unwrapped)
    return wrap(await await_acquire(core, spec, steps, call))


async def enter_block(blocks: Blocks[L], site: Site, acquiring: Callable[[], Awaitable[L]]) -> L:
    lock = await acquiring()
    await lock.__aenter__()
    blocks.add(site, lock)
    return lock


class Acquisition(Generic[L]):
    """A request for a lock. Each `await` and each `async with` acquires a hold of its own."""

    def __init__(self, core: Core, spec: Spec, wrap: Callable[[Hold], L]) -> None:
        self._core, self._spec, self._wrap = core, spec, wrap
        self._blocks: Blocks[L] = Blocks()

    async def _acquire(self) -> L:
        return await acquire_async(self._core, self._spec, self._wrap)

    def __await__(self) -> Generator[Any, None, L]:
        return self._acquire().__await__()

    def __aenter__(self) -> Coroutine[Any, Any, L]:
        return enter_block(self._blocks, Site(), self._acquire)

    def __aexit__(self, kind: Optional[type[BaseException]],
                  *_: object) -> Coroutine[Any, Any, None]:
        return self._blocks.pop(Site()).__aexit__(kind)

    if not TYPE_CHECKING:

        def __enter__(self):
            raise TypeError(f"lock {self._spec.name!r} does not support `with`: use `async with`")

        def __exit__(self, *_):
            """Python looks this method up before it calls __enter__."""

        def __call__(self, function):
            raise TypeError(f"lock {self._spec.name!r} does not support use as a decorator: "
                            "decorate with client.mutex(name)")
