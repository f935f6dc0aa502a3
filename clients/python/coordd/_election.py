"""Leader elections."""

from __future__ import annotations

import asyncio
import builtins
import contextlib
import math
import threading
import weakref
from typing import Any, AsyncGenerator, Awaitable, Callable, Generator, Mapping, Optional, TypeVar

from . import _args
from ._acquire import Spec, acquire, make_spec, run_acquire
from ._aio import Acquisition, AsyncLock, await_acquire, discard_hold, in_background, unwrapped
from ._args import Duration, Value
from ._attempt import Call
from ._cancel import checked_event
from ._core import Core
from ._errors import CoorddError, LockLost
from ._hold import Hold
from ._lock import ASYNC_REMEDY, BaseLock, Lock, _LostEvent
from ._observe import Leader, Observer, as_text, read_leader
from ._policy import ErrorClass, Retry, classify
from ._runtime import Flag, caller, calling_thread, log, reraise_interrupt
from ._steps import Steps, Wait, run
from ._time import monotonic

T = TypeVar("T")

_CAMPAIGN_PAUSE = 0.1
_STOP_POLL = 0.05
_STOP_GRACE = 8.0  # leaves time to resign before Docker kills a container, after 10 s


class _BaseLeadership(BaseLock):
    value: bytes  # as last proclaimed

    @property
    def text(self) -> Optional[str]:
        """The value as a string, or None if it is not UTF-8."""
        return as_text(self.value)

    def _proclaim(self, value: bytes, call: Call) -> Steps[None]:
        self._check_for_write()
        try:
            yield from self._hold.renew(call, self._hold.core.timeout,
                                        {"value": _args.encode(value)})
        except CoorddError as err:
            reraise_interrupt(err)
            self._check_for_write()  # a loss matters more than the outage that caused it
            raise
        self.value = value


class Leadership(_BaseLeadership, Lock):
    """The lock of an election's leader, with the `value` that other clients can read."""

    def __init__(self, hold: Hold, value: bytes) -> None:
        super().__init__(hold)
        self.value = value

    def proclaim(self, value: Value) -> None:
        """Publishes another value. Raises LockLost unless this is still the leader."""
        run(self._proclaim(_args.value_bytes(value), Call()))

    def resign(self) -> None:
        """Ends the leadership, as `release` does."""
        self.release()


class _StopEvent(_LostEvent):
    """Also set by a planned stop. Tracks the threads that have not noticed the stop."""

    def __init__(self, hold: Hold) -> None:
        super().__init__(hold)
        self._deadlines: dict[object, float] = {}  # from each thread's first check
        self._last_reads: dict[object, float] = {}
        self._readers: weakref.WeakSet[object] = weakref.WeakSet()  # a term outlasts many threads

    def add_reader(self) -> None:
        self._readers.add(calling_thread())

    def is_set(self) -> bool:
        # A read before the stop also counts: the stop can arrive between a read and a check.
        self.add_reader()
        lost = super().is_set()
        if not self._hold.stopping():
            return lost
        self._last_reads[caller()] = monotonic()
        return True

    def unread(self) -> bool:
        """Reports whether a stop is pending, and the calling thread has never read the event."""
        return self._hold.stopping() and calling_thread() not in self._readers

    def ignored(self) -> bool:
        """Reports whether the calling thread is still in its loop after the grace.

        A thread has left its loop if it has read the event, and has stopped polling it.
        """
        if not self._hold.stopping():
            return False
        deadline = self._deadlines.setdefault(caller(), monotonic() + _STOP_GRACE)
        return monotonic() > deadline and self._last_reads.get(caller(), math.inf) > deadline


class _StoppableLeadership(Leadership):
    """The leadership of a run, which stays held during a planned stop.

    A loop that ends only when a check fails would then never end. Checks therefore fail immediately
    in a thread that has never read `lost`. Writes, and the checks of other threads, have a grace.
    """

    def __init__(self, hold: Hold, value: bytes, stop: Optional[threading.Event]) -> None:
        super().__init__(hold, value)
        hold.stop = stop
        self.lost: _StopEvent = _StopEvent(hold)
        self._stopped = LockLost("NOT_HELD", f"the run of election {self.name!r} was stopped")
        self._warnings: set[str] = set()

    def remaining(self) -> float:
        left = self._remaining_for_write()
        if left == 0 or not self.lost.unread():
            return left
        self._warn_once("the leader function of %r was stopped, so checks fail in threads that "
                        "have never read leadership.lost: read that event to finish the work")
        return 0.0

    def valid(self) -> bool:
        return self.remaining() > 0

    def check(self) -> None:
        self._require(self.valid())

    def on_lost(self, callback: Callable[[LockLost], object]) -> None:
        _args.plain_function("on_lost", callback, ASYNC_REMEDY)

        def notify(why: LockLost) -> object:
            self.lost.add_reader()  # the callback receives the stop, and need not read the event
            return callback(why)

        super().on_lost(notify)

    def _remaining_for_write(self) -> float:
        left = self._hold.remaining()
        if left == 0 or not self.lost.ignored():
            return left
        self._warn_once("the leader function of %r ignores a stop, so its checks now fail: "
                        "read leadership.lost to finish without a time limit")
        return 0.0

    def _check_for_write(self) -> None:
        self._require(self._remaining_for_write() > 0)

    def _require(self, valid: bool) -> None:
        if not valid:
            self._hold.check()  # a loss matters more than the stop
            raise self._stopped

    def _warn_once(self, message: str) -> None:
        if message not in self._warnings:
            self._warnings.add(message)
            log.warning(message, self.name)


class AsyncLeadership(_BaseLeadership, AsyncLock):
    """A Leadership for asyncio."""

    def __init__(self, hold: Hold, value: bytes, cancel_on_loss: bool) -> None:
        super().__init__(hold, cancel_on_loss)
        self.value = value

    async def proclaim(self, value: Value) -> None:
        """Publishes another value. Raises LockLost unless this is still the leader."""
        call = Call()
        await in_background(self._hold.core, self._proclaim(_args.value_bytes(value), call), call)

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

    def _run_retry(self) -> Retry:
        """A run campaigns through any outage, even the first."""
        return Retry(self._core.transport.contact, f"campaign in election {self.name!r}",
                     loop=True, outages=True)

    def _win(self, spec: Spec, call: Call, retry: Retry, pause: float,
             wrap: Callable[[Hold], T]) -> Steps[T]:
        """Campaigns, and campaigns again if the cluster is replaced."""
        while True:
            yield Wait(call.cancelled, pause)
            try:
                return (yield from acquire(self._core, spec, call, wrap, retry))
            except CoorddError as err:
                reraise_interrupt(err)
                moved = call.only_in is not None and call.only_in.successor
                if not moved or classify(err) is not ErrorClass.OTHER_CLUSTER:
                    raise
                retry.warn(err)
            pause = _CAMPAIGN_PAUSE


def _leaves(err: BaseException) -> list[BaseException]:
    """Unpacks the exception groups that a task group raises."""
    if isinstance(err, getattr(builtins, "BaseExceptionGroup", ())):  # Python 3.11 and later
        return [leaf for inner in getattr(err, "exceptions") for leaf in _leaves(inner)]
    return [err]


def _only_lock_lost(err: BaseException) -> bool:
    return all(isinstance(leaf, LockLost) for leaf in _leaves(err))


def _reports_loss(err: BaseException, hold: Hold) -> bool:
    """A LockLost can also be about another lock."""
    return _only_lock_lost(err) and hold.lost()


def _rejected_write(err: BaseException) -> bool:
    """Recognizes StaleFence, without importing the optional module that defines the class."""
    return any(isinstance(leaf, LockLost) and type(leaf) is not LockLost for leaf in _leaves(err))


def _log_loss(hold: Hold, err: BaseException) -> None:
    if not hold.core.closed:
        log.warning("lost the leadership of %r%s: %s", hold.name,
                    "" if hold.stopping() else "; retrying", err)


class Election(_BaseElection):
    """An election: a lock whose holder publishes a value. Threads may share the object."""

    def campaign(self, value: Value = b"", wait: Optional[Duration] = None,
                 ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
                 max_hold: Optional[Duration] = None,
                 delay: Optional[Duration] = None, *,
                 cancel: Optional[threading.Event] = None) -> Leadership:
        """Waits to become the leader. The options and errors are those of Client.lock."""
        data = _args.value_bytes(value)
        spec = self._spec(data, wait, ttl, metadata, max_hold, delay)
        spec = spec._replace(cancel=checked_event(cancel))
        steps = acquire(self._core, spec, Call(), lambda hold: Leadership(hold, data))
        return run_acquire(self._core, spec, steps)

    def leader(self) -> Optional[Leader]:
        """Returns the current leader, or None."""
        return run(read_leader(self._core, self._path, Call()))[1]

    def observe(self) -> Generator[Optional[Leader], None, None]:
        """Yields the current leader, or None, and then each change of leader or value.

        A state that lasted only briefly may be skipped, but none follows a newer one. If the
        cluster is replaced, as by a restore, the iteration fails with the code WRONG_CLUSTER.
        """
        with Observer(self._core, self.name, self._path).open() as observer:
            while True:
                yield run(observer.next())

    def run(self, fn: Callable[[Leadership], T], value: Value = b"", *,
            ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
            max_hold: Optional[Duration] = None, delay: Optional[Duration] = None,
            stop: Optional[threading.Event] = None) -> Optional[T]:
        """Runs fn(leadership) as the leader, and campaigns again after each loss.

        fn must return or raise LockLost when `leadership.lost` is set. If fn returns while it is
        the leader, run resigns and returns the result. Any other exception of fn is raised after
        the resignation.

        Setting `stop` ends the campaign, or sets `leadership.lost` and keeps the leadership until
        fn returns. run then returns fn's result, or None. If the leadership is lost during the
        stop, run raises LockLost. In a thread that has never read `leadership.lost`, the stop also
        makes `check` and `valid` fail immediately; fenced writes and `proclaim` have 8 s.
        """
        _args.plain_function("run", fn, ASYNC_REMEDY)
        data = _args.value_bytes(value)
        spec = self._spec(data, None, ttl, metadata, max_hold, delay)
        retry = self._run_retry()
        pause = 0.0
        with contextlib.closing(_Stopper(self._core, stop)) as stopper:
            while not stopper.requested():
                try:
                    steps = self._win(spec, stopper.call, retry, pause,
                                      lambda hold: _StoppableLeadership(hold, data, stop))
                    leadership = run_acquire(self._core, spec, steps)
                except CoorddError as err:
                    reraise_interrupt(err)
                    if err.code == "CLOSED" and stopper.requested():
                        break
                    raise
                result = None
                try:
                    with leadership:
                        stopper.leadership = leadership
                        if not stopper.requested():
                            result = fn(leadership)
                            _args.finished("run", result)
                    return result
                except Exception as err:
                    if not stopper.handles(err, leadership):
                        raise
                finally:
                    if stopper.requested() and leadership._hold.lost():
                        run(leadership._hold.free(self._core.timeout))  # the block did not wait
                if stopper.requested():
                    return result
                pause = _CAMPAIGN_PAUSE
        return None


class _Stopper:
    """Ends a campaign, or signals the leader's function, when the program sets an event."""

    def __init__(self, core: Core, stop: Optional[threading.Event]) -> None:
        self.call = Call()
        self.leadership: Optional[_StoppableLeadership] = None
        self._stop, self._closed = stop, Flag()
        if not self.requested() and stop is not None and not core.transport.start(self._watch()):
            raise RuntimeError("cannot start a thread to watch the stop event")

    def requested(self) -> bool:
        return self._stop is not None and self._stop.is_set()

    def handles(self, err: Exception, leadership: _StoppableLeadership) -> bool:
        """Reports whether an error is a normal end of a term, which run does not raise."""
        hold = leadership._hold
        if not _only_lock_lost(err):
            return False
        if self.requested():
            if _rejected_write(err):
                return False
            if not hold.lost():
                # The function may respond to `lost` with a LockLost. A real loss has details.
                return not any(getattr(e, "details", None) for e in _leaves(err))
            if not hold.ended_before_stop and not hold.core.closed:
                return False
        if hold.lost():
            _log_loss(hold, err)
        return hold.lost()

    def close(self) -> None:
        self._closed.set()

    def _watch(self) -> Steps[None]:
        while not (yield Wait(self._closed, _STOP_POLL)):
            if self.requested():
                self.call.cancel()
                leadership = self.leadership
                if leadership is not None and leadership._hold.ended is None:
                    leadership._hold.notify(leadership._stopped)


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
        call = Call()
        return (await in_background(self._core, read_leader(self._core, self._path, call), call))[1]

    async def observe(self) -> AsyncGenerator[Optional[Leader], None]:
        """Yields the current leader, or None, and then each change. See Election.observe."""
        with Observer(self._core, self.name, self._path).open() as observer:
            while True:
                yield await in_background(self._core, observer.next(), observer.call)

    async def run(self, fn: Callable[[AsyncLeadership], Awaitable[T]], value: Value = b"", *,
                  ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
                  max_hold: Optional[Duration] = None, delay: Optional[Duration] = None,
                  cancel_on_loss: bool = True) -> T:
        """Awaits fn(leadership) as the leader, and campaigns again after each loss.

        A loss cancels fn, unless cancel_on_loss is false. To stop, cancel the calling task: run
        cancels fn, and keeps the leadership until fn ends. Otherwise as Election.run.
        """
        _args.function("run", fn)
        data = _args.value_bytes(value)
        spec = self._spec(data, None, ttl, metadata, max_hold, delay)
        retry = self._run_retry()
        pause = 0.0

        async def lead(hold: Hold) -> T:
            async with AsyncLeadership(hold, data, cancel_on_loss) as leadership:
                return await _args.awaited("run", fn(leadership))

        while True:
            call = Call()
            steps = self._win(spec, call, retry, pause, unwrapped)
            hold = await await_acquire(self._core, spec, steps, call)
            try:
                term = await _run_term(lead(hold), hold)
            finally:
                if not hold.blocks:  # the task may have been cancelled before it started
                    discard_hold(hold)
            try:
                return term.result()
            except Exception as err:
                if not _reports_loss(err, hold):
                    raise
                _log_loss(hold, err)
            pause = _CAMPAIGN_PAUSE


async def _run_term(work: Awaitable[T], hold: Hold) -> asyncio.Future[T]:
    """Returns the finished task of a term. Raises only if the caller was cancelled.

    The task keeps a cancellation of the caller apart from one that a loss causes at the same time.
    """
    child: asyncio.Future[T] = asyncio.ensure_future(work)
    witness = asyncio.ensure_future(asyncio.wait([child]))
    try:
        await asyncio.wait([witness])
    except asyncio.CancelledError:
        lost_before_stop = hold.lost()
        await _cancel_term(child, witness)
        failure = None if child.cancelled() else child.exception()
        if failure is not None and (_rejected_write(failure) or not _reports_loss(failure, hold)):
            raise failure
        if hold.lost() and not lost_before_stop and not hold.core.closed:
            hold.check()
        raise
    if not child.done():  # a shutdown has cancelled all tasks except the caller
        await asyncio.wait([child])
    return child


async def _cancel_term(child: asyncio.Future[T], witness: asyncio.Future[Any]) -> None:
    """Forwards each cancellation of the caller to the child, until the child ends.

    A shutdown that cancels all tasks, as asyncio.run does, also cancels the witness. The child is
    then already cleaning up, and a second cancellation would interrupt its last write.
    """
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.sleep(0)  # lets the witness end
        if witness.cancelled():
            await asyncio.wait([child])
    witness.cancel()
    while not child.done():
        child.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait([child])
