"""Held locks, as asyncio uses them. Threads do the I/O, so no object is bound to an event loop."""

from __future__ import annotations

import asyncio
import functools
from typing import (TYPE_CHECKING, Any, Awaitable, Callable, Coroutine, Generator, Generic,
                    Literal, Optional, TypeVar)

from . import _args
from ._acquire import Spec, acquire
from ._attempt import Call
from ._blocks import Blocks, Site
from ._core import Core
from ._errors import LockLost
from ._hold import Hold, Listener
from ._lock import BaseLock
from ._runtime import running_loop, spawn_reusing

T = TypeVar("T")
L = TypeVar("L", bound="AsyncLock")


async def in_thread(work: Callable[[Call], T], undo: Optional[Callable[[T], object]] = None,
                    call: Optional[Call] = None) -> T:
    """Runs blocking work in its own thread: a wait for a lock must not occupy a shared pool.

    If the caller is cancelled, the call is cancelled too, and `undo` receives a result that the
    caller did not get. `undo` must not block, and may be called twice.
    """
    loop, active = asyncio.get_running_loop(), call or Call()
    done: asyncio.Future[None] = loop.create_future()
    results: list[T] = []
    errors: list[BaseException] = []

    def discard() -> None:
        if undo is not None and results:
            undo(results[0])

    def run() -> None:
        try:
            results.append(work(active))
        except BaseException as err:
            errors.append(err)
        if active.cancelled.is_set:
            discard()
        try:
            loop.call_soon_threadsafe(_resolve, done)
        except RuntimeError:  # the loop is closed
            discard()

    try:
        if not spawn_reusing(run):
            raise RuntimeError("cannot start a thread for a coordd request")
        await done
    except BaseException:
        active.cancel()
        discard()
        raise
    if errors:
        raise errors.pop()
    return results[0]


async def finish_in_thread(work: Callable[[], T]) -> T:
    """Runs cleanup that must complete, even if the caller is cancelled or no thread can start."""
    started: list[bool] = []

    def run(_: Call) -> T:
        started.append(True)
        return work()

    try:
        return await in_thread(run)
    except RuntimeError:
        if started:
            raise
    return work()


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


def cancellations(task: object) -> int:
    """Returns the number of a task's pending cancellation requests, or 0 before Python 3.11."""
    return int(getattr(task, "cancelling", int)())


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
    """A held lock. Threads renew it, even while the event loop is blocked.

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
        try:
            with hold.state.busy():
                if hold.end_by_release() and running_loop() is not None:
                    await finish_in_thread(functools.partial(hold.free, hold.core.timeout))
        finally:
            hold.free(0)  # the thread may not have finished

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
        result.release(block=False)


async def acquire_async(core: Core, spec: Spec, wrap: Callable[[Hold], L]) -> L:
    # The lock is built in the event loop: Python 3.9's asyncio.Event needs one.
    return wrap(await in_thread(lambda call: acquire(core, spec, call, unwrapped), discard_hold))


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
