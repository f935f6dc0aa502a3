"""Reusable lock objects, which also work as decorators."""

from __future__ import annotations

import asyncio
import functools
import inspect
import threading
from typing import TYPE_CHECKING, Any, Callable, Coroutine, Generic, Optional, TypeVar, cast

from . import _args
from ._acquire import Spec, acquire, run_acquire
from ._aio import AsyncLock, acquire_async, enter_block, in_background
from ._args import Duration
from ._attempt import Call
from ._blocks import Blocks, Site
from ._cancel import checked_event
from ._core import Core
from ._errors import Locked, WaitTimeout
from ._info import lock_info
from ._lock import ASYNC_REMEDY, BaseLock, Lock
from ._runtime import caller, reraise_interrupt, running_loop
from ._steps import run

F = TypeVar("F", bound=Callable[..., Any])
L = TypeVar("L", bound=BaseLock)


class _BaseMutex(Generic[L]):
    """Tracks the holds of each thread and task, so that none can release another's."""

    def __init__(self, core: Core, spec: Spec, cancel_on_loss: bool) -> None:
        self.name = spec.name
        self._core, self._spec, self._cancel_on_loss = core, spec, cancel_on_loss
        self._blocks: Blocks[L] = Blocks()
        self._others: dict[BaseLock, object] = {}  # from acquire or a decorator, with its caller

    def __repr__(self) -> str:
        return f"<mutex {self.name!r}>"

    def _own(self, by: object) -> Optional[L]:
        """Returns the caller's newest hold that was not released. It may be lost."""
        locks = self._blocks.of(by) + [
            cast(L, lock) for lock, owner in self._others.copy().items() if owner is by]
        unreleased = [lock for lock in locks if lock.valid() or lock._hold.lost()]
        return max(unreleased, key=lambda lock: lock.fence) if unreleased else None

    @property
    def current(self) -> Optional[L]:
        """The calling thread's or task's lock, with its `fence` and `lost`; None without one."""
        return self._own(caller())

    def owned(self) -> bool:
        """Reports whether the calling thread or task holds the lock. Sends no request."""
        lock = self.current
        return lock is not None and lock.valid()

    def _terms(self, blocking: bool = True, timeout: Optional[Duration] = None) -> Spec:
        spec = self._spec
        if not blocking:
            if timeout not in (None, -1):
                raise ValueError(f"invalid timeout {timeout!r}: a non-blocking call takes none")
            return spec._replace(wait=0)
        if timeout is None:
            return spec
        return spec._replace(wait=None if timeout == -1 else _args.seconds("timeout", timeout))

    def _reject_deadlock(self, spec: Spec, by: object) -> None:
        lock = self._own(by)
        if spec.wait is None and lock is not None and lock.valid():
            raise RuntimeError(f"lock {self.name!r} is already held by this thread or task, "
                               "and is not reentrant")

    def _reject_blocking_the_holder(self, spec: Spec) -> None:
        loop = running_loop()
        if spec.wait is not None or loop is None:
            return
        for by in (*self._blocks.callers(), *self._others.copy().values()):
            lock = self._own(by) if isinstance(by, asyncio.Task) and by.get_loop() is loop else None
            if lock is not None and lock.valid():
                raise RuntimeError(f"lock {self.name!r} is held by another task of this event "
                                   f"loop, which the wait would block: {ASYNC_REMEDY}")

    def _acquire(self, spec: Spec) -> Lock:
        self._reject_deadlock(spec, caller())
        self._reject_blocking_the_holder(spec)
        return run_acquire(self._core, spec, acquire(self._core, spec, Call(), Lock))

    async def _acquire_async(self, spec: Spec, by: object = None) -> AsyncLock:
        self._reject_deadlock(spec, caller() if by is None else by)
        return await acquire_async(self._core, spec,
                                   lambda hold: AsyncLock(hold, self._cancel_on_loss))

    def _remember(self, lock: BaseLock, by: object) -> None:
        self._others[lock] = by
        for old in self._others.copy():
            if not old.valid() and not old._hold.lost():  # released through `current`
                self._others.pop(old, None)

    def _to_release(self, by: object) -> L:
        lock = self._own(by)
        if lock is None:
            raise RuntimeError(f"cannot release lock {self.name!r}: "
                               "this thread or task has not acquired it")
        return lock

    def __call__(self, function: F) -> F:
        """Makes each call of a plain or `async def` function run under the lock."""
        _args.function("a mutex", function)

        @functools.wraps(function)
        def locked(*args: Any, **kwargs: Any) -> Any:
            with self._acquire(self._spec) as lock:
                try:
                    self._others[lock] = caller()
                    result = function(*args, **kwargs)
                finally:
                    self._others.pop(lock, None)
                _args.finished("a mutex", result)
                return result

        @functools.wraps(function)
        async def locked_async(*args: Any, **kwargs: Any) -> Any:
            async with await self._acquire_async(self._spec) as lock:
                try:
                    self._others[lock] = caller()
                    return await _args.awaited("a mutex", function(*args, **kwargs))
                finally:
                    self._others.pop(lock, None)

        return cast(F, locked_async if inspect.iscoroutinefunction(function) else locked)


class Mutex(_BaseMutex[Lock]):
    """A reusable exclusive lock that threads may share. It is not reentrant."""

    def acquire(self, blocking: bool = True, timeout: Optional[Duration] = None, *,
                cancel: Optional[threading.Event] = None) -> bool:
        """Acquires the lock, and reports whether that succeeded in time.

        timeout defaults to the mutex's `wait`; -1 means no limit.
        cancel defaults to the mutex's `cancel`; setting the event raises Canceled.
        """
        spec = self._terms(blocking, timeout)
        if cancel is not None:
            spec = spec._replace(cancel=checked_event(cancel))
        try:
            lock = self._acquire(spec)
        except (Locked, WaitTimeout) as err:
            reraise_interrupt(err)
            return False
        try:
            self._remember(lock, caller())
            return True
        except BaseException:
            lock._hold.discard()
            raise

    def release(self) -> None:
        """Releases the calling thread's hold. Raises LockLost if the lock was lost before."""
        lock = self._to_release(caller())
        lock._hold.release()
        self._others.pop(lock, None)
        lock._raise_if_lost()

    def locked(self) -> bool:
        """Reports whether any holder, in any process, keeps the lock from being acquired."""
        return run(lock_info(self._core, self.name)).state != "FREE"

    def __enter__(self) -> Lock:
        site, lock = Site(), self._acquire(self._spec)
        try:
            self._blocks.add(site, lock.__enter__())
            return lock
        except BaseException:
            self._blocks.discard(site)
            lock._hold.discard()
            raise

    def __exit__(self, kind: Optional[type[BaseException]], *_: object) -> None:
        block = None
        try:
            block = self._blocks.match(Site())
            block[1].__exit__(kind)
        finally:
            site, lock = block or self._blocks.match(Site())
            self._blocks.discard(site)
            if lock.valid():  # an interrupt came before the release
                lock.release()

    if not TYPE_CHECKING:

        def __aenter__(self):
            raise TypeError(f"mutex {self.name!r} does not support `async with`: {ASYNC_REMEDY}")

        async def __aexit__(self, *_):
            """Python looks this method up before it calls __aenter__."""


class AsyncMutex(_BaseMutex[AsyncLock]):
    """A reusable exclusive lock that tasks and event loops may share. It is not reentrant."""

    # These methods identify the caller before they return a coroutine, because wait_for and shield
    # run that coroutine in another task.

    def acquire(self, blocking: bool = True,
                timeout: Optional[Duration] = None) -> Coroutine[Any, Any, bool]:
        """Acquires the lock, and reports whether that succeeded in time.

        timeout defaults to the mutex's `wait`; -1 means no limit.
        """
        return self._acquire_for(caller(), self._terms(blocking, timeout))

    async def _acquire_for(self, by: object, spec: Spec) -> bool:
        try:
            self._remember(await self._acquire_async(spec, by), by)
        except (Locked, WaitTimeout):
            return False
        return True

    def release(self) -> Coroutine[Any, Any, None]:
        """Releases the calling task's hold. Raises LockLost if the lock was lost before."""
        return self._release_for(caller())

    async def _release_for(self, by: object) -> None:
        lock = self._to_release(by)
        self._others.pop(lock, None)
        await AsyncLock.release(lock)
        lock._raise_if_lost()

    async def locked(self) -> bool:
        """Reports whether any holder, in any process, keeps the lock from being acquired."""
        return (await in_background(self._core, lock_info(self._core, self.name))).state != "FREE"

    def __aenter__(self) -> Coroutine[Any, Any, AsyncLock]:
        return enter_block(self._blocks, Site(), lambda: self._acquire_async(self._spec))

    def __aexit__(self, kind: Optional[type[BaseException]],
                  *_: object) -> Coroutine[Any, Any, None]:
        return self._blocks.pop(Site()).__aexit__(kind)

    if not TYPE_CHECKING:

        def __enter__(self):
            raise TypeError(f"mutex {self.name!r} does not support `with`: use `async with`")

        def __exit__(self, *_):
            """Python looks this method up before it calls __enter__."""
