"""The background thread of a client. It exists only while it has work."""

from __future__ import annotations

import collections
import heapq
import itertools
import logging
import math
import selectors
import socket
import ssl
import threading
from typing import Any, Callable, Optional, TypeVar, Union

from ._attempt import Call
from ._callbacks import call_back
from ._errors import closed_error
from ._runtime import (POLL, Flag, green_threads, in_native_pool, in_uwsgi_master, log, process,
                       spawn)
from ._steps import WHICH_RUNNER, SocketStep, Step, Steps, Wait, run
from ._time import monotonic

T = TypeVar("T")

# A turn is short, so that a burst of calls delays no renewal and no notice of a loss.
_NEW_PER_TURN = 256
_STEPS_PER_TURN = 1024
_JOIN_CHECK = 5.0  # only a fork leaves a joined routine unfinished
# A forked child would share an epoll object with its parent.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)

_by_thread: dict[tuple[object, int], Runner] = {}
unlogged: dict[logging.LogRecord, object] = {}  # with their processes; the exit waits for them


def current_runner() -> Optional[Runner]:
    """Returns the runner whose thread is calling."""
    return _by_thread.get((process(), threading.get_ident()))


def can_join() -> bool:
    """Reports whether the calling thread may wait for work in a runner."""
    return not in_native_pool() and not in_uwsgi_master() and current_runner() is None


def _log_elsewhere(record: logging.LogRecord) -> bool:
    """Keeps the program's log handlers, which may block, from delaying renewals."""
    if current_runner() is None:
        return True

    def handle() -> None:
        try:
            log.handle(record)
        finally:
            unlogged.pop(record, None)

    unlogged[record] = process()
    return not call_back(handle) and bool(unlogged.pop(record))


log.addFilter(_log_elsewhere)


class Routine:
    """Work in a runner. Subclasses receive its outcome."""

    __slots__ = ("steps",)

    def __init__(self, steps: Steps[Any]) -> None:
        self.steps = steps

    def finish(self, result: Any, failure: Optional[BaseException]) -> None:
        if isinstance(failure, Exception) and getattr(failure, "code", "") != "CLOSED":
            log.error("background work of the client failed", exc_info=failure)


class _Joined(Routine):
    __slots__ = ("done", "result", "failure")

    def __init__(self, steps: Steps[Any]) -> None:
        super().__init__(steps)
        self.done = Flag()

    def finish(self, result: Any, failure: Optional[BaseException]) -> None:
        self.result = result
        self.failure = failure
        self.done.set()


class _Suspension:
    """One pause of a routine. The first of its flag, its socket and its timer ends it."""

    __slots__ = ("runner", "routine", "step", "end", "fd")
    end: float
    fd: int

    def __init__(self, runner: Runner, routine: Routine, step: Optional[Step]) -> None:
        self.runner = runner
        self.routine: Optional[Routine] = routine
        self.step = step

    def release(self) -> None:
        """Flag.set calls this method, in any thread."""
        self.runner._ready.append(self)
        self.runner.wake()


class _Alarm:
    """Ends a `select`. Its sockets close with the last reference, so `set` cannot race a close."""

    def __init__(self) -> None:
        self.reader, self._writer = socket.socketpair()
        self.reader.setblocking(False)
        self._writer.setblocking(False)

    def set(self) -> None:
        self._writer.send(b".")  # the runner reads each byte before it permits another

    def __del__(self) -> None:
        for sock in vars(self).values():
            sock.close()


class Runner:
    """Runs routines one step at a time. Only `start`, `join`, `wake` and `stop` are thread-safe.

    Under gevent and eventlet, the runner is a greenlet, and a routine with I/O gets a greenlet too.
    """

    def __init__(self) -> None:
        self.process = process()
        self.polled = 0.0  # routines have received everything that arrived before this time
        self.lingers = True  # an idle thread waits briefly for more work
        self.wakes_soon: object = None  # the event loop that has scheduled a call of `wake`
        self.routines: dict[Routine, None] = {}  # that have begun
        self.thread: dict[str, object] = {}  # the first thread to claim the runner wins
        self._new: collections.deque[Routine] = collections.deque()
        self._ready: collections.deque[_Suspension] = collections.deque()
        self._timers: list[tuple[float, int, _Suspension]] = []
        self._order = itertools.count()
        self._selector: Optional[selectors.BaseSelector] = None
        self._alarm: Optional[_Alarm] = None
        self._blocked: set[_Suspension] = set()  # on sockets
        self._sleeping: dict[str, Union[Flag, _Alarm]] = {}
        self._deferred: dict[tuple[Callable[[Any, list[Any]], object], object], list[Any]] = {}
        self._stopped = False

    def start(self, routine: Routine, wake: bool = True) -> bool:
        """Reports whether the routine will run. Without `wake`, it may begin only after POLL."""
        if self._stopped or self.process is not process():
            return False
        self._new.append(routine)
        if self.thread:
            if wake:
                self.wake()
        elif not spawn(self._serve):
            try:
                self._new.remove(routine)
                return False
            except ValueError:  # another caller has started the thread
                pass
        return True

    def start_first(self, steps: Steps[object]) -> None:
        """Starts work of another routine, ahead of the program's calls."""
        if not self.thread:  # the runner of a late monkey patch
            self.start(Routine(steps))
            return
        routine = Routine(steps)
        self.routines[routine] = None
        _Suspension(self, routine, None).release()

    def join(self, steps: Steps[T], call: Call) -> Steps[T]:
        """Runs the work of another thread's call. Raises NoThread if the runner cannot start."""
        routine = _Joined(steps)
        try:
            started = self.start(routine)
            while started and not (yield Wait(routine.done, _JOIN_CHECK)):
                call.check()
        except BaseException:
            call.cancel()
            raise
        if not started:
            raise NoThread("cannot start a thread for a coordd request")
        if routine.failure is not None:
            raise routine.failure
        result: T = routine.result
        return result

    def wake(self) -> None:
        sleeper = self._sleeping.pop("in", None)
        if sleeper is not None:
            sleeper.set()

    def stop(self) -> None:
        """Ends all routines and the thread."""
        self._stopped = True
        self.wake()

    def defer(self, deliver: Callable[[Any, list[Any]], object], to: object, item: object) -> None:
        """Calls `deliver(to, items)` once, at the end of the turn."""
        self._deferred.setdefault((deliver, to), []).append(item)

    def _serve(self) -> None:
        me = object()
        # The outer loop picks up a routine that was added while this thread still had the role.
        while (self._new or self.routines) and self.thread.setdefault("thread", me) is me:
            try:
                self._take_turns()
            except (Exception, KeyboardInterrupt, SystemExit):
                # Under gevent or eventlet, a signal handler can raise in this greenlet.
                del self.thread["thread"]
                spawn(self._serve)
                raise
            del self.thread["thread"]

    def _take_turns(self) -> None:
        idle_until = math.inf
        while not self._stopped and self.process is process():
            self._turn()
            if self.routines or self._new:
                idle_until = math.inf
            else:
                idle_until = min(idle_until, monotonic() + POLL)
                if monotonic() >= idle_until or not self.lingers or in_uwsgi_master():
                    break
            self._sleep()
        self._end_routines()

    def _turn(self) -> None:
        thread = (self.process, threading.get_ident())  # a monkey patch changes the ID
        ready = self._ready
        try:
            _by_thread[thread] = self
            new = _NEW_PER_TURN
            for _ in range(_STEPS_PER_TURN):
                if ready:
                    self._resume(ready.popleft())
                elif not self._new or new < _NEW_PER_TURN:
                    break
                else:  # together, so that their operations share a request
                    while self._new and new:
                        new -= 1
                        routine = self._new.popleft()
                        self.routines[routine] = None
                        self._advance(routine, None)
        finally:
            del _by_thread[thread]
        self._deliver()

    def _deliver(self) -> None:
        while self._deferred:
            (deliver, to), items = self._deferred.popitem()
            deliver(to, items)

    def _resume(self, suspension: _Suspension) -> None:
        routine, step = suspension.routine, suspension.step
        if routine is None:
            return
        suspension.routine = suspension.step = None
        if isinstance(step, Wait):
            step.flag.waiters.pop(suspension, None)
            self._advance(routine, step.flag.is_set)
        elif isinstance(step, SocketStep):
            self._blocked.discard(suspension)
            assert self._selector is not None
            self._selector.unregister(suspension.fd)
            step.timeout = suspension.end - monotonic()
            self._advance(routine, None, step)
        else:
            self._advance(routine, None)

    def _advance(self, routine: Routine, result: object, step: Optional[Step] = None) -> None:
        """Runs a routine until it must wait."""
        steps = routine.steps
        try:
            step = step or steps.send(result)
            while True:
                if step is WHICH_RUNNER:
                    step = steps.send(self)
                elif isinstance(step, Wait):
                    if not step.flag.is_set and step.timeout > 0:
                        return self._await_flag(routine, step)
                    step = steps.send(step.flag.is_set)
                else:
                    assert isinstance(step, SocketStep)
                    if (step := self._use_socket(routine, step)) is None:
                        return None
        except StopIteration as end:
            self._finish(routine, end.value, None)
        except BaseException as err:
            self._finish(routine, None, err)
            if not isinstance(err, Exception):
                raise

    def _finish(self, routine: Routine, result: object, failure: Optional[BaseException]) -> None:
        self.routines.pop(routine, None)
        routine.finish(result, failure)

    def _suspend(self, routine: Routine, step: Union[Wait, SocketStep]) -> _Suspension:
        suspension = _Suspension(self, routine, step)
        if step.timeout < math.inf:
            suspension.end = monotonic() + step.timeout
            heapq.heappush(self._timers, (suspension.end, next(self._order), suspension))
        return suspension

    def _await_flag(self, routine: Routine, step: Wait) -> None:
        suspension = self._suspend(routine, step)
        step.flag.waiters[suspension] = None
        if step.flag.is_set:  # by another thread, before the registration
            self._ready.append(suspension)

    def _use_socket(self, routine: Routine, step: SocketStep) -> Optional[Step]:
        """Returns the routine's next step, or None if the routine must wait."""
        if green_threads():
            return self._move_to_greenlet(routine, step)
        try:
            try:
                result = step.function(0)
            except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError) as err:
                if step.timeout <= 0:
                    raise socket.timeout("timed out") from None
                writes = isinstance(err, ssl.SSLWantWriteError) or (
                    step.writes and isinstance(err, BlockingIOError))
                return self._await_socket(routine, step, writes)
        except Exception as err:
            return routine.steps.throw(err)
        return routine.steps.send(result)

    def _await_socket(self, routine: Routine, step: SocketStep, writes: bool) -> Optional[Step]:
        if self._selector is None:
            self._alarm = _Alarm()
            self._selector = _Selector()
            self._selector.register(self._alarm.reader.fileno(), selectors.EVENT_READ)
        assert step.user.sock is not None
        suspension = self._suspend(routine, step)
        suspension.fd = step.user.sock.fileno()
        self._selector.register(suspension.fd,
                                selectors.EVENT_WRITE if writes else selectors.EVENT_READ,
                                suspension)
        self._blocked.add(suspension)
        return None

    def _move_to_greenlet(self, routine: Routine, step: SocketStep) -> Optional[Step]:
        sock = step.user.sock
        if sock is not None and type(sock).__module__ in ("socket", "ssl") and self._selector:
            # The socket is older than the monkey patch, and would block all greenlets.
            return routine.steps.throw(ConnectionAbortedError("the sockets were patched"))
        step.timeout = max(step.timeout, 0.01)

        def finish() -> None:
            result = failure = None
            try:
                result = run(routine.steps, step)
            except BaseException as err:
                failure = err
                if not isinstance(err, Exception):
                    raise
            finally:
                if routine in self.routines:  # otherwise the runner has stopped
                    self._finish(routine, result, failure)
                    self.wake()

        spawn(finish)
        return None

    def _sleep(self) -> None:
        """Waits for the next event, and queues the routines that can continue."""
        timers = self._timers
        if len(timers) > 1024 + 4 * len(self.routines):
            timers[:] = sorted(timer for timer in timers if timer[2].routine is not None)
        while timers and timers[0][2].routine is None:
            heapq.heappop(timers)
        timeout = min(POLL, timers[0][0] - monotonic()) if timers else POLL
        readable = self._select(timeout)
        due = []
        while timers and timers[0][0] <= self.polled:
            due.append(heapq.heappop(timers)[2])
        # Responses come first, so that a stall of this thread does not turn them into timeouts.
        self._ready.extendleft(reversed(readable + due))

    def _select(self, timeout: float) -> list[_Suspension]:
        selects = self._blocked and not green_threads()
        sleeper: Union[Flag, _Alarm] = Flag()
        if selects and self._alarm is not None:
            sleeper = self._alarm
        self._sleeping["in"] = sleeper
        if self._ready or self._new or self._stopped or self._deferred:  # after the registration
            timeout = 0
        readable = []
        if isinstance(sleeper, Flag):
            readable = list(self._blocked)  # after a monkey patch
            sleeper.wait(0 if readable else timeout)
            self.polled = monotonic()
        else:
            assert self._selector is not None
            self.polled = monotonic()
            for key, _ in self._selector.select(timeout):
                if key.data is None:
                    sleeper.reader.recv(4096)
                else:
                    readable.append(key.data)
        self._sleeping.pop("in", None)
        return readable

    def _end_routines(self) -> None:
        while (self._stopped or self.process is not process()) and (self.routines or self._new):
            routine = self.routines.popitem()[0] if self.routines else self._new.popleft()
            routine.steps.close()
            routine.finish(None, closed_error())
        self._deliver()
        self._ready.clear()
        self._timers.clear()
        self._selector = self._alarm = None


class NoThread(RuntimeError):
    """The interpreter allows no further thread."""
