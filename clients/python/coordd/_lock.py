"""Held locks, as threads use them."""

from __future__ import annotations

import math
import threading
from typing import TYPE_CHECKING, Callable, NoReturn, Optional, TypeVar

from . import _args
from ._errors import LockLost
from ._hold import Hold, Listener
from ._runtime import POLL, caller, running_loop
from ._time import monotonic

_L = TypeVar("_L", bound="Lock")

ASYNC_REMEDY = "use coordd.AsyncClient(url) or `await coordd.connect(url)` with asyncio"


class BaseLock:
    """What Lock and AsyncLock have in common."""

    def __init__(self, hold: Hold) -> None:
        self._hold = hold
        self.name, self.fence = hold.name, hold.fence
        hold.warn_when_dropped(self)

    @property
    def mode(self) -> str:
        """EXCLUSIVE, SHARED or SEMAPHORE."""
        return self._hold.mode

    @property
    def _headers(self) -> dict[str, str]:
        """The headers that identify the hold in a request, for tests."""
        return self._hold.headers

    def remaining(self) -> float:
        """Returns how many seconds the lock is certainly held without a renewal, or 0."""
        return self._hold.remaining()

    def valid(self) -> bool:
        """Reports whether the lock is held. It reads the clocks, so a pause cannot mislead it."""
        return self._hold.remaining() > 0

    def check(self) -> None:
        """Raises LockLost unless the lock is held."""
        self._hold.check()

    def _remaining_for_write(self) -> float:
        """`remaining` for a write, which a leader may still make during a planned stop."""
        return self.remaining()

    def _check_for_write(self) -> None:
        """`check` for a write, which a leader may still make during a planned stop."""
        self.check()

    def __repr__(self) -> str:
        left = self._hold.remaining()
        state = f"{left:.1f} s left" if left else "not held"
        return f"<lock {self.name!r}, fence {self.fence}, {state}>"

    def __reduce__(self) -> NoReturn:
        raise TypeError("a lock stays in its process: pass its fence to the other process")

    def _open_block(self) -> None:
        """Registers a `with` block. Blocks on one lock may nest, but must not run concurrently."""
        hold, block = self._hold, None
        try:
            by = caller()
            if hold.entered.setdefault("by", by) is not by:  # only that caller changes `blocks`
                self._check_for_write()
                raise RuntimeError(f"lock {self.name!r} is in use by another thread or task: "
                                   "acquire it for each block, or share client.mutex(name)")
            block = (by, running_loop())
            hold.blocks.append(block)
            self._check_for_write()
        except BaseException:
            if hold.blocks and hold.blocks[-1] is block:
                hold.blocks.pop()
            if not hold.blocks and hold.entered.get("by", caller()) is caller():
                hold.discard()
            raise

    def _close_block(self) -> bool:
        """Ends a `with` block, and reports whether it was the outermost one."""
        del self._hold.blocks[-1:]
        return not self._hold.blocks

    def _raise_if_lost(self) -> None:
        if self._hold.lost():
            self.check()

    def _misused(self, how: str, remedy: str) -> NoReturn:
        hold = self._hold
        if not hold.blocks:  # otherwise an enclosing block owns the hold
            hold.release()
        raise TypeError(f"lock {self.name!r} does not support {how}: {remedy}")

    if not TYPE_CHECKING:  # type checkers should reject the misuse

        def __call__(self, function):
            self._misused("use as a decorator", "decorate with client.mutex(name)")


class _LostEvent(threading.Event):
    """Set when a lock is lost. It checks the lease itself, so it does not depend on a thread."""

    def __init__(self, hold: Hold) -> None:
        super().__init__()
        self._hold = hold

    def set(self) -> None:
        self._hold.loss.set()

    def is_set(self) -> bool:
        return self._hold.lost() or self._hold.loss.is_set

    def wait(self, timeout: Optional[_args.Duration] = None) -> bool:
        limit = math.inf if timeout is None else timeout
        end = monotonic() + (limit if isinstance(limit, (int, float)) else limit.total_seconds())
        while not self.is_set():
            left = end - monotonic()
            if left <= 0:
                return False
            self._hold.loss.wait(min(left, self._hold.remaining() or POLL, POLL))
        return True


class _LazyLost:
    """Creates the event of a lock at its first use. Most blocks never read it."""

    def __get__(self, lock: Optional[BaseLock], _: object = None) -> object:
        return self if lock is None else vars(lock).setdefault("lost", _LostEvent(lock._hold))


class Lock(BaseLock):
    """A held lock. The client renews it until it is released.

    name: the lock's name.
    fence: grows with each grant. The protected resource should reject a smaller one than it has
        seen.
    lost: a threading.Event that is set before another holder can get the lock, unless `release`
        or the end of the block came first. A release that reveals an earlier loss also sets it.
    """

    if TYPE_CHECKING:
        lost: threading.Event
    else:
        lost = _LazyLost()

    def __enter__(self: _L) -> _L:
        self._open_block()
        return self

    def __exit__(self, kind: Optional[type[BaseException]], *_: object) -> None:
        """Releases the lock. Raises LockLost if it was lost and the block raised nothing."""
        outermost = len(self._hold.blocks) <= 1
        try:
            if self._close_block():
                self._hold.release()
        except BaseException:  # an interrupt must not leave the lock held
            if outermost:
                self._hold.blocks.clear()
                self._hold.discard()
            raise
        if kind is None:
            self._raise_if_lost()

    def on_lost(self, callback: Callable[[LockLost], object]) -> None:
        """Calls back in a thread when the lock is lost, or at once if it is already lost."""
        _args.plain_function("on_lost", callback, ASYNC_REMEDY)
        self._hold.listen(Listener(callback))

    def release(self) -> None:
        """Releases the lock. During an outage, the release continues in the background."""
        self._hold.release()

    if not TYPE_CHECKING:

        def __aenter__(self):
            self._misused("`async with`", ASYNC_REMEDY)

        async def __aexit__(self, *_):
            """Python looks this method up before it calls __aenter__."""

        def __await__(self):
            self._misused("`await`", ASYNC_REMEDY)
