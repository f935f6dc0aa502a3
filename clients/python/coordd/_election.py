"""Leader elections."""

from __future__ import annotations

import asyncio
import builtins
import contextlib
import threading
from typing import AsyncGenerator, Awaitable, Callable, Generator, Mapping, Optional, TypeVar

from . import _args
from ._acquire import Spec, acquire, make_spec
from ._aio import Acquisition, AsyncLock, discard_hold, in_thread, unwrapped
from ._args import Duration, Value
from ._attempt import Call
from ._core import Core
from ._errors import OUTAGE, CoorddError, LockLost
from ._hold import Hold
from ._lock import ASYNC_REMEDY, BaseLock, Lock
from ._observe import Leader, as_text, observe, read_leader
from ._runtime import Flag, log, reraise_interrupt, spawn

T = TypeVar("T")

_CAMPAIGN_PAUSE = 0.1
_STOP_POLL = 0.05


class _BaseLeadership(BaseLock):
    value: bytes  # as last proclaimed

    @property
    def text(self) -> Optional[str]:
        """The value as a string, or None if it is not UTF-8."""
        return as_text(self.value)

    def _proclaim(self, value: bytes, call: Call) -> None:
        self.check()
        try:
            self._hold.renew(call, self._hold.core.timeout, {"value": _args.encode(value)})
        except CoorddError as err:
            reraise_interrupt(err)
            self.check()  # a loss matters more than the outage that caused it
            raise
        self.value = value


class Leadership(_BaseLeadership, Lock):
    """The lock of an election's leader, with the `value` that other clients can read."""

    def __init__(self, hold: Hold, value: bytes) -> None:
        super().__init__(hold)
        self.value = value

    def proclaim(self, value: Value) -> None:
        """Publishes another value. Raises LockLost unless this is still the leader."""
        self._proclaim(_args.value_bytes(value), Call())

    def resign(self) -> None:
        """Ends the leadership, as `release` does."""
        self.release()


class AsyncLeadership(_BaseLeadership, AsyncLock):
    """A Leadership for asyncio."""

    def __init__(self, hold: Hold, value: bytes, cancel_on_loss: bool) -> None:
        super().__init__(hold, cancel_on_loss)
        self.value = value

    async def proclaim(self, value: Value) -> None:
        """Publishes another value. Raises LockLost unless this is still the leader."""
        data = _args.value_bytes(value)
        await in_thread(lambda call: self._proclaim(data, call))

    async def resign(self) -> None:
        """Ends the leadership, as `release` does."""
        await self.release()


class _BaseElection:
    def __init__(self, core: Core, name: str) -> None:
        self.name = name
        self._core, self._path = core, _args.path("elections", name)

    def __repr__(self) -> str:
        return f"<election {self.name!r}>"

    def _spec(self, value: bytes, wait: Optional[Duration], ttl: Optional[Duration],
              metadata: Optional[Mapping[str, str]], max_hold: Optional[Duration],
              delay: Optional[Duration]) -> Spec:
        return make_spec("elections", self.name, wait, ttl, metadata, max_hold, delay,
                         value=_args.encode(value))

    def _win(self, spec: Spec, call: Call, pause: float, wrap: Callable[[Hold], T]) -> T:
        """Campaigns through any outage, even before the client has reached a node."""
        warned = False
        while True:
            call.cancelled.wait(pause)
            try:
                return acquire(self._core, spec, call, wrap)
            except CoorddError as err:
                reraise_interrupt(err)
                if err.code not in OUTAGE:
                    raise
                if not warned:
                    log.warning("campaign in election %r interrupted; retrying: %s", self.name, err)
            warned, pause = True, _CAMPAIGN_PAUSE


def _only_lock_lost(err: BaseException) -> bool:
    """Also looks into the exception groups that a task group raises."""
    if isinstance(err, getattr(builtins, "BaseExceptionGroup", ())):  # Python 3.11 and later
        return all(map(_only_lock_lost, getattr(err, "exceptions")))
    return isinstance(err, LockLost)


def _reports_loss(err: Exception, hold: Hold) -> bool:
    """A LockLost can also be about another lock."""
    return _only_lock_lost(err) and hold.lost()


class Election(_BaseElection):
    """An election: a lock whose holder publishes a value. Threads may share the object."""

    def campaign(self, value: Value = b"", wait: Optional[Duration] = None,
                 ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
                 max_hold: Optional[Duration] = None,
                 delay: Optional[Duration] = None) -> Leadership:
        """Waits to become the leader. The options and errors are those of Client.lock."""
        data = _args.value_bytes(value)
        spec = self._spec(data, wait, ttl, metadata, max_hold, delay)
        return acquire(self._core, spec, Call(), lambda hold: Leadership(hold, data))

    def leader(self) -> Optional[Leader]:
        """Returns the current leader, or None."""
        return read_leader(self._core, self._path, Call())[1]

    def observe(self) -> Generator[Optional[Leader], None, None]:
        """Yields the current leader, or None, and then each change of leader or value.

        A state that lasted only briefly may be skipped, but none follows a newer one.
        """
        yield from observe(self._core, self.name, self._path, Call())

    def run(self, fn: Callable[[Leadership], T], value: Value = b"", *,
            ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
            max_hold: Optional[Duration] = None, delay: Optional[Duration] = None,
            stop: Optional[threading.Event] = None) -> Optional[T]:
        """Runs fn(leadership) as the leader, and campaigns again after each loss.

        fn must return or raise LockLost when `leadership.lost` is set. If fn returns while it is
        the leader, run resigns and returns the result. Any other exception of fn is raised after
        the resignation. Setting `stop` ends the campaign or the leadership; run then returns
        fn's result, or None.
        """
        _args.plain_function("run", fn, ASYNC_REMEDY)
        data = _args.value_bytes(value)
        spec = self._spec(data, None, ttl, metadata, max_hold, delay)
        pause = 0.0
        with contextlib.closing(_Stopper(stop)) as stopper:
            while not stopper.requested():
                try:
                    leadership = self._win(spec, stopper.call, pause, lambda h: Leadership(h, data))
                except CoorddError as err:
                    reraise_interrupt(err)
                    if err.code == "CLOSED" and stopper.requested():
                        break
                    raise
                result = None
                try:
                    with leadership:
                        stopper.hold = leadership._hold
                        if not stopper.requested():
                            result = fn(leadership)
                            _args.finished("run", result)
                    return result
                except Exception as err:
                    if not _reports_loss(err, leadership._hold):
                        raise
                if stopper.requested():
                    leadership._hold.free(self._core.timeout)  # the block did not wait for it
                    return result
                pause = _CAMPAIGN_PAUSE
        return None


class _Stopper:
    """Ends a campaign or a leadership when the program sets an event."""

    def __init__(self, stop: Optional[threading.Event]) -> None:
        self.call = Call()
        self.hold: Optional[Hold] = None
        self._stop, self._closed = stop, Flag()
        if not self.requested() and stop is not None and not spawn(self._watch):
            raise RuntimeError("cannot start a thread to watch the stop event")

    def requested(self) -> bool:
        return self._stop is not None and self._stop.is_set()

    def close(self) -> None:
        self._closed.set()

    def _watch(self) -> None:
        while not self._closed.wait(_STOP_POLL):
            if self.requested():
                self.call.cancel()
                if self.hold is not None:
                    self.hold.lose("the election's run was stopped")


class AsyncElection(_BaseElection):
    """An Election for asyncio. Tasks and event loops may share the object."""

    def campaign(self, value: Value = b"", wait: Optional[Duration] = None,
                 ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
                 max_hold: Optional[Duration] = None, delay: Optional[Duration] = None, *,
                 cancel_on_loss: bool = True) -> Acquisition[AsyncLeadership]:
        """Waits to become the leader: use `await` or `async with`. See AsyncClient.lock."""
        data = _args.value_bytes(value)
        return Acquisition(self._core, self._spec(data, wait, ttl, metadata, max_hold, delay),
                           lambda hold: AsyncLeadership(hold, data, cancel_on_loss))

    async def leader(self) -> Optional[Leader]:
        """Returns the current leader, or None."""
        return (await in_thread(lambda call: read_leader(self._core, self._path, call)))[1]

    async def observe(self) -> AsyncGenerator[Optional[Leader], None]:
        """Yields the current leader, or None, and then each change. See Election.observe."""
        call = Call()
        leaders = observe(self._core, self.name, self._path, call)

        def close(_: object = None) -> None:
            # While a thread runs the generator, that thread ends it: by an error or through undo.
            with contextlib.suppress(ValueError):
                leaders.close()

        try:
            while True:
                yield await in_thread(lambda _: next(leaders), close, call)
        finally:
            call.cancel()
            close()

    async def run(self, fn: Callable[[AsyncLeadership], Awaitable[T]], value: Value = b"", *,
                  ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
                  max_hold: Optional[Duration] = None, delay: Optional[Duration] = None,
                  cancel_on_loss: bool = True) -> T:
        """Awaits fn(leadership) as the leader, and campaigns again after each loss.

        A loss cancels fn, unless cancel_on_loss is false. To stop, cancel the calling task.
        Otherwise as Election.run.
        """
        _args.function("run", fn)
        data = _args.value_bytes(value)
        spec = self._spec(data, None, ttl, metadata, max_hold, delay)
        pause = 0.0

        async def lead(hold: Hold) -> T:
            async with AsyncLeadership(hold, data, cancel_on_loss) as leadership:
                return await _args.awaited("run", fn(leadership))

        while True:
            hold = await in_thread(lambda call: self._win(spec, call, pause, unwrapped),
                                   discard_hold)
            try:
                return await _in_child_task(lead(hold))
            except Exception as err:
                if not _reports_loss(err, hold):
                    raise
            finally:
                if not hold.blocks:  # the task may have been cancelled before it started
                    discard_hold(hold)
            pause = _CAMPAIGN_PAUSE


async def _in_child_task(work: Awaitable[T]) -> T:
    """Keeps a cancellation of the caller apart from one that a loss causes at the same time."""
    child: asyncio.Future[T] = asyncio.ensure_future(work)
    try:
        await asyncio.wait([child])
    except asyncio.CancelledError:
        while not child.done():
            child.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([child])
        failure = None if child.cancelled() else child.exception()
        if failure is not None and not _only_lock_lost(failure):
            raise failure
        raise
    return child.result()
