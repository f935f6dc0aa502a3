"""The state that a client shares with its locks and threads, and its shutdown."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import socket
import sys
import threading
import weakref
from typing import Callable, Iterator, NoReturn, Optional, Protocol, TypeVar

from ._attempt import Call
from ._cluster import Cluster
from ._errors import closed_error
from ._gate import Gate
from ._hook import Hook
from ._node import Json
from ._policy import Retry
from ._runner import unlogged
from ._runtime import (POLL, Flag, caller, can_run, green_sockets, join_before_fork, join_threads,
                       process, running_loop, stop_delegate)
from ._steps import Steps, Wait, run
from ._time import Instant, monotonic
from ._transport import Params, Transport

T = TypeVar("T")

_BLOCK_GRACE = 1.0  # how long close waits for the blocks of other threads and tasks to end
_FORK_GRACE = 0.5  # how long a fork waits for idle threads to end

# Weak references, because a WeakSet cannot be iterated while another thread adds to it.
_cores: set[weakref.ref[Core]] = set()


class Held(Protocol):
    """What a client needs from a Hold to renew it, and to end it."""

    name: str
    fence: int
    released_by_close: bool
    cluster: Cluster
    next_poll: Instant

    def poll(self) -> None: ...

    def lost(self) -> bool: ...

    def lose(self, reason: str) -> None: ...

    def end_by_close(self) -> None: ...

    def notifying(self, closer: object, blocked_loop: object) -> bool: ...

    def in_use(self, closer: object, blocked_loop: object) -> bool: ...

    def free(self, timeout: float) -> Steps[None]: ...


class _Busy:
    """Costs a third of a generator's context manager."""

    __slots__ = ("_pending",)

    def __init__(self, pending: dict[object, object]) -> None:
        self._pending = pending

    def __enter__(self) -> None:
        self._pending[self] = caller()

    def __exit__(self, *_: object) -> None:
        self._pending.pop(self, None)


class State:
    """The part of a client that belongs to one process. A child process starts with a new one."""

    def __init__(self, transport: Transport, owner: Optional[str]) -> None:
        self.process, self._transport = process(), transport
        self.owner = _default_owner() if owner is None else owner
        self.gates: dict[str, Gate] = {}  # of the paths that have waits
        self.holds: set[Held] = set()  # that have not ended
        self.revoked: set[Held] = set()  # that close has ended, and must release
        self.calls: set[Call] = set()  # that close cancels
        self.pending: dict[object, object] = {}  # work that close waits for, and its caller
        self.watchers: dict[Optional[int], object] = {}  # at most one for each scheduler
        self.wake_watcher = Flag()
        self.exit_hook = False
        self.close_deadline: Optional[float] = None

    def busy(self) -> _Busy:
        """Makes close wait for the block."""
        return _Busy(self.pending)

    def background(self, steps: Steps[object]) -> bool:
        """Starts cleanup that close waits for. Without a thread, the TTL cleans up."""
        work, started = object(), False

        def clean_up() -> Steps[None]:
            try:
                yield from steps
            finally:
                self.pending.pop(work, None)

        try:
            self.pending[work] = None
            started = self._transport.start(clean_up())
        finally:
            if not started:
                self.pending.pop(work, None)
        return started


def _default_owner() -> str:
    argv = getattr(sys, "argv", None) or [""]  # an embedded interpreter may have none
    program = os.path.basename(argv[0])[:100].encode(errors="replace").decode() or "python"
    return f"{program}[{os.getpid()}]@{socket.gethostname()}"


class Core:
    """The configuration and state behind a Client and its AsyncClient."""

    def __init__(self, transport: Transport, owner: Optional[str], ttl: float,
                 hook: Optional[Hook] = None) -> None:
        self.transport, self.ttl, self.timeout = transport, ttl, transport.timeout
        self.hook = hook
        self.closed = False
        self._owner = owner
        self._states: dict[object, State] = {}
        _cores.add(weakref.ref(self, _cores.discard))

    def __reduce__(self) -> NoReturn:
        raise TypeError("a client stays in its process: connect in the other process too")

    def state(self) -> State:
        current = process()
        state = self._states.get(current)
        if state is None:
            state = self._states.setdefault(current, State(self.transport, self._owner))
            for inherited in self._states.copy().keys() - {current}:
                self._states.pop(inherited, None)
            for node in self.transport.nodes:
                node.drop_inherited()
            self.transport.all_lanes()
        return state

    def check_open(self) -> None:
        if self.closed:
            raise closed_error()

    @contextlib.contextmanager
    def cancellable(self, call: Call) -> Iterator[State]:
        """Makes close cancel the call."""
        state = self.state()
        try:
            state.calls.add(call)
            self.check_open()  # after the registration, so that close cannot miss the call
            yield state
        finally:
            state.calls.discard(call)

    def request(self, method: str, path: str, params: Params, parse: Callable[[Json], T],
                headers: Optional[dict[str, str]] = None, call: Optional[Call] = None,
                retry: Optional[Retry] = None) -> Steps[T]:
        self.check_open()
        self.state()
        return (yield from self.transport.send(call or Call(), method, path, params, parse,
                                               headers=headers, retry=retry))[1]

    def close(self) -> None:
        self.revoke()
        run(self.finish_close(caller(), running_loop()))
        runner = self.transport.lanes().runner
        run(_await(lambda: bool(runner.routines) or not runner.thread, monotonic() + POLL))
        join_before_fork(2 * POLL)

    def revoke(self) -> None:
        """Ends all waits and notifies all holders. Does not block."""
        self.closed = True
        state = self.state()
        for call in state.calls.copy():
            call.cancel()
        state.revoked.update(state.holds.copy())
        for hold in state.revoked.copy():
            hold.end_by_close()
        state.wake_watcher.set()

    def finish_close(self, closer: object, blocked_loop: object) -> Steps[None]:
        """Releases the revoked locks once their holders have had time to stop.

        A repeated call completes an interrupted one. Neither `closer` nor the tasks of
        `blocked_loop` can proceed during this call, so it does not wait for them.
        """
        state = self.state()
        holds = state.revoked.copy()
        start = monotonic()
        yield from _await_each(holds, lambda hold: hold.notifying(closer, blocked_loop),
                               start + self.timeout)
        yield from _await_each(holds, lambda hold: hold.in_use(closer, blocked_loop),
                               start + min(self.timeout, _BLOCK_GRACE))
        if state.close_deadline is None or holds:
            state.close_deadline = monotonic() + self.timeout
        for hold in holds:
            left = state.close_deadline - monotonic()
            # A holder that released first frees the lock itself. After the deadline the TTL does.
            frees = (hold.lost() or hold.released_by_close) and left > 0
            if frees and (len(holds) == 1 or not state.background(hold.free(left))):
                yield from hold.free(left)
            state.revoked.discard(hold)
        state.wake_watcher.set()

        def proceeds(by: object) -> bool:
            loop = by.get_loop() if isinstance(by, asyncio.Task) else None
            return by is not closer and can_run(loop, blocked_loop)

        while True:
            pending = len(state.pending)
            yield from _await(lambda: not any(map(proceeds, state.pending.copy().values())),
                              state.close_deadline)
            # Thousands of releases can need more than one timeout from a healthy cluster.
            if not 0 < len(state.pending) < pending or self.transport.responded < monotonic() - 1:
                break
            state.close_deadline = monotonic() + min(self.timeout, 1)
        if self.hook is not None:
            yield from self.hook.drain(closer, self.timeout)
        yield from _await(lambda: not state.watchers, monotonic() + 2 * POLL)
        for node in self.transport.nodes:
            node.close()
        for lanes in self.transport.all_lanes():
            lanes.runner.lingers = False
            lanes.runner.wake()

    def idle(self) -> bool:
        state = self.state()
        has_events = self.hook is not None and self.hook.pending()
        return not (state.holds or state.revoked or state.calls or state.pending or has_events)

    def close_with_worker(self, state: State) -> None:
        """Covers the exit of a `multiprocessing` child, which skips atexit."""
        if state.exit_hook:
            return
        state.exit_hook = True
        module, util = sys.modules.get("multiprocessing"), sys.modules.get("multiprocessing.util")
        if module is not None and util is not None and module.parent_process() is not None:
            util.Finalize(None, _close_unless_threads_run, exitpriority=-1000)


def _await(condition: Callable[[], bool], deadline: float) -> Steps[None]:
    while not condition() and monotonic() < deadline:
        yield Wait(Flag(), 0.005)


def _await_each(holds: set[Held], busy: Callable[[Held], bool], deadline: float) -> Steps[None]:
    for hold in holds:
        yield from _await(lambda: not busy(hold), deadline)


def _live_cores() -> list[Core]:
    return [core for core in (ref() for ref in _cores.copy()) if core is not None]


def _close_all() -> None:
    cores = _live_cores()
    for core in cores:
        core.revoke()
    for core in cores:
        core.close()


def _end_threads() -> None:
    for core in _live_cores():
        for node in core.transport.nodes:
            node.abort()
        for lanes in core.transport.all_lanes():
            lanes.runner.stop()
    run(_await(lambda: process() not in unlogged.copy().values(), monotonic() + 1))
    join_threads(3.0)  # longer than a probe


def _close_unless_threads_run() -> None:
    # `multiprocessing` joins the child's threads after its finalizers.
    if all(t.daemon or t is threading.current_thread() for t in threading.enumerate()):
        _close_all()


def _end_idle_threads() -> None:
    """Since 3.12, Python warns about a fork while another thread exists, even an idle one."""
    me = threading.current_thread()
    others = {thread.name for thread in threading.enumerate() if thread is not me}
    cores = _live_cores()
    if others != {"coordd"} or green_sockets() or not all(core.idle() for core in cores):
        return
    deadline = monotonic() + _FORK_GRACE
    runners = [core.transport.lanes().runner for core in cores if not core.closed]
    try:
        for runner in runners:
            runner.lingers = False
            runner.wake()
        for core in cores:
            core.state().wake_watcher.set()
            if core.hook is not None:
                run(core.hook.end_threads(deadline))
        join_threads(deadline - monotonic())
    finally:
        for runner in runners:
            runner.lingers = True


if sys.version_info >= (3, 12) and hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_end_idle_threads)
atexit.register(stop_delegate, 5.0)  # runs last
atexit.register(_end_threads)
atexit.register(_close_all)
