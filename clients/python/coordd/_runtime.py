"""Threads, forks and signals, as the host program arranges them.

The client shares state through single operations on built-in containers, not through mutexes. A
mutex deadlocks when a signal handler re-enters the client, when a fork copies it while it is held,
and when gevent or eventlet patches threads after its creation. For the same reasons, every
primitive of `threading` and `socket` is looked up when it is used.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import logging
import math
import os
import signal
import socket
import sys
import threading
import time
import traceback
from types import FrameType
from typing import Any, Callable, Iterator, Optional

from ._time import monotonic

log = logging.getLogger("coordd")

# The longest sleep between two checks of a lease. A timer does not count a suspend.
POLL = 0.2
_DELEGATE_POLL = 0.05
_TLS_TURN_LIMIT = 5.0
_NATIVE_EXIT = 5.0  # after this time, the ID of a thread that has ended may belong to another

processes: dict[int, object] = {}  # the identity of each process ID
_running: dict[object, int] = {}  # the client's threads, with their native IDs
_tls_turns: dict[object, tuple[int, object]] = {}  # each process's native thread in tls_turn
_delegated: dict[object, list[Callable[[], object]]] = {}  # each process's queue for delegate
_prefork: list[threading.Thread] = []  # the client's threads in uWSGI's master
_delegate_exit: dict[str, bool] = {}  # the steps by which delegate's thread ends
_ended: collections.deque[tuple[int, float]] = collections.deque(maxlen=1024)  # native ID and time
_local = threading.local()

if hasattr(os, "register_at_fork"):  # a child can get an ancestor's ID, as in a PID namespace
    os.register_at_fork(after_in_child=processes.clear)


def process() -> object:
    """Identifies this process, also after a fork that ran no Python hooks, as uWSGI's."""
    return processes.get(os.getpid()) or _new_process()


def _new_process() -> object:
    pid = os.getpid()
    for ancestor in processes.copy().keys() - {pid}:  # a descendant can get that ID again
        processes.pop(ancestor, None)
    return processes.setdefault(pid, object())


def running_loop() -> Optional[asyncio.AbstractEventLoop]:
    return asyncio._get_running_loop()


def cancellations(task: object) -> int:
    """Returns the number of a task's pending cancellation requests, or 0 before Python 3.11."""
    return int(getattr(task, "cancelling", int)())


def can_run(loop: Optional[asyncio.AbstractEventLoop], blocked_loop: object) -> bool:
    """Reports whether work in an event loop, or in a thread if loop is None, can proceed."""
    return loop is None or loop is not blocked_loop and loop.is_running()


def caller() -> object:
    """Identifies the running task, greenlet or thread. Unlike an ID, the result is not reused."""
    loop = asyncio._get_running_loop()
    task = None if loop is None else asyncio.current_task(loop)
    if task is not None:
        return task
    greenlet = sys.modules.get("greenlet")
    if hasattr(greenlet, "getcurrent"):
        current = getattr(greenlet, "getcurrent")()
        if current.parent is not None:
            return current
    return _thread_identity()


def calling_thread() -> object:
    """Like `caller`, but the tasks of an event loop have the identity of the loop's thread."""
    return caller() if running_loop() is None else _thread_identity()


class _ThreadIdentity:
    """Unlike a plain object, an instance supports weak references."""


def _thread_identity() -> object:
    names = vars(_local)
    return names.get("identity") or names.setdefault("identity", _ThreadIdentity())


def green_sockets() -> bool:
    """Reports whether gevent or eventlet has patched `socket`."""
    return socket.socket.__module__.startswith(("gevent", "eventlet"))


def green_threads() -> bool:
    """Reports whether gevent or eventlet has patched `threading`."""
    return threading.Lock.__module__ != "_thread"


def scheduler() -> Optional[int]:
    """Identifies the native thread if sockets are green: each has greenlets of its own."""
    return threading.get_native_id() if green_sockets() else None


@contextlib.contextmanager
def tls_turn() -> Iterator[None]:
    """Under eventlet, lets one native thread at a time create a TLS context or socket.

    While eventlet wraps a socket, it puts the unpatched classes back into `ssl`. A context that
    another thread creates at that moment fails with RecursionError.
    """
    if not socket.socket.__module__.startswith("eventlet"):
        yield
        return
    key = process()
    native = threading.get_native_id()
    turn = (native, object())
    end = monotonic() + _TLS_TURN_LIMIT
    try:
        while _tls_turns.setdefault(key, turn)[0] != native:
            sleep(0.005)
            if monotonic() >= end:  # an interrupt has kept the owner from ending its turn
                _tls_turns[key] = turn
        yield
    finally:
        if _tls_turns.get(key) is turn:
            _tls_turns.pop(key, None)


def reraise_interrupt(err: BaseException) -> None:
    """Raises err again if a signal handler raised it.

    Its class does not tell: an alarm handler's TimeoutError is also a socket's timeout.
    """
    if err.__traceback__ is None or err.__traceback__.tb_next is None:  # a handler adds a frame
        return
    frames = [frame for frame, _ in traceback.walk_tb(err.__traceback__)]
    if all(frame.f_globals.get("__package__") == __package__ for frame in frames):
        return
    handlers = [getattr(signal.getsignal(n), "__code__", None) for n in range(1, signal.NSIG)]
    for interrupted, frame in zip(frames, frames[1:]):
        if any(frame.f_code is code for code in handlers) or _received(frame, interrupted):
            raise err


def _received(frame: FrameType, interrupted: FrameType) -> bool:
    """Recognizes a handler that is wrapped or already uninstalled by its frame argument."""
    for value in list(frame.f_locals.values()):
        if value is interrupted or type(value) is tuple and any(v is interrupted for v in value):
            return True
    return False


def _native_starter() -> Optional[Callable[..., object]]:
    """Returns the unpatched start_new_thread if a greenlet of this thread might never run.

    That applies to the native thread pools of gevent and eventlet, which block between jobs.
    """
    if not green_threads() or sys.platform != "linux":
        return None
    native = threading.get_native_id()
    if native == os.getpid() or native in _running.copy().values():  # the main thread, or our own
        return None
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    start: Optional[Callable[..., object]] = None
    if gevent is not None and gevent.is_module_patched("threading"):
        start = gevent.get_original("_thread", "start_new_thread")
    elif eventlet is not None and eventlet.is_monkey_patched("thread"):
        start = eventlet.original("_thread").start_new_thread
    return start


def in_native_pool() -> bool:
    """Reports whether this thread belongs to such a pool. Its sockets end with its event hub."""
    return _native_starter() is not None


def delegate(target: Callable[[], object]) -> bool:
    """If this thread is in a native pool, runs target in a thread whose greenlets do run.

    That thread lasts until exit: each one would leak an event hub.
    """
    start_native = _native_starter()
    if start_native is None:
        return False

    def serve() -> None:
        _running[serve] = threading.get_native_id()
        while not _delegate_exit:
            while targets:
                spawn(targets.pop(0))
            sleep(_DELEGATE_POLL)
        _delegate_exit["done"] = True

    new: list[Callable[[], object]] = []
    targets = _delegated.setdefault(process(), new)
    targets.append(target)
    if targets is new:
        try:
            start_native(serve, ())
        except RuntimeError:  # no thread is available: the next call tries again
            del _delegated[process()]
            raise
    return True


def join_threads(timeout: float) -> None:
    """Waits at exit until the client's other native threads have ended.

    OpenSSL frees its state at exit. The process crashes if a thread is in OpenSSL at that moment,
    or if a thread that has used OpenSSL ends. For greenlets, see stop_delegate.
    """
    end = monotonic() + timeout
    while (_threads_run() or _threads_exit()) and monotonic() < end:
        sleep(0.002)


def _threads_run() -> bool:
    me = threading.get_native_id()
    return any(t.name == "coordd" and t.native_id != me and t.is_alive()
               and (getattr(t, "coordd_joined", False) or green_sockets())
               for t in threading.enumerate())


def _threads_exit() -> bool:
    """Python considers a thread ended before the destructors of its native thread have run."""
    now = monotonic()
    if not os.path.isdir("/proc/self/task"):
        return any(now - at < _DELEGATE_POLL for _, at in _ended.copy())
    return any(now - at < _NATIVE_EXIT and os.path.exists(f"/proc/self/task/{native}")
               for native, at in _ended.copy())


def stop_delegate(timeout: float) -> None:
    """Ends delegate's thread: greenlet can crash if one wakes while the interpreter finalizes."""
    if process() in _delegated:
        _delegate_exit["requested"] = True
        end = monotonic() + timeout
        while "done" not in _delegate_exit and monotonic() < end:
            sleep(0.005)
        sleep(_DELEGATE_POLL)  # Python 3.12 and earlier cannot join a thread of `_thread`


def in_uwsgi_master() -> bool:
    worker_id = getattr(sys.modules.get("uwsgi"), "worker_id", None)
    return worker_id is not None and worker_id() == 0


def join_before_fork(timeout: float) -> None:
    """Waits for the client's threads in uWSGI's master.

    uWSGI forks without resetting the GIL. If a thread holds the GIL at that moment, the worker
    waits for it forever.
    """
    if _prefork and in_uwsgi_master() and threading.current_thread() not in _prefork:
        end = monotonic() + timeout
        while _prefork:
            _prefork.pop().join(max(0.0, end - monotonic()))


def spawn(target: Callable[[], object], joined: bool = True) -> bool:
    """Starts a daemon thread, and reports whether the interpreter allowed that.

    The exit waits for the thread if it is `joined`. Others may last as long as the program likes.
    """
    kind = threading.Lock
    if delegate(target):
        return True

    def run() -> None:
        native = threading.get_native_id()
        try:
            _running[run] = native
            target()
        finally:
            _running.pop(run, None)
            # After a monkey patch, the threads that this one started are its greenlets.
            while threading.Lock is not kind and native in _running.copy().values():
                sleep(0.01)
            if type(kind()).__module__ == "_thread":
                _ended.append((native, monotonic()))

    try:
        thread = threading.Thread(target=run, name="coordd", daemon=True)
        setattr(thread, "coordd_joined", joined)
        thread.start()
    except RuntimeError as err:
        if "new thread" not in str(err):  # no thread is available, or Python 3.12 is exiting
            raise
        return False
    if in_uwsgi_master():
        _prefork[:] = [*(t for t in _prefork if t.is_alive()), thread]
    return True


class Flag:
    """An event that is set once. Unlike threading.Event, it is safe in a signal handler."""

    __slots__ = ("is_set", "waiters")

    def __init__(self) -> None:
        self.is_set = False
        self.waiters: dict[Any, Optional[int]] = {}  # a green lock maps to its native thread

    def set(self) -> None:
        self.is_set = True
        for waiter, thread in self.waiters.copy().items() if self.waiters else ():
            # A green lock cannot be released from another native thread. Its waiter polls.
            if thread is None or thread == threading.get_native_id():
                try:
                    waiter.release()
                except RuntimeError as err:  # a concurrent call has released it
                    reraise_interrupt(err)

    def wait(self, timeout: float = math.inf) -> bool:
        start = monotonic()
        while not self.is_set:
            waited = monotonic() - start
            if waited >= timeout:
                return False
            self._block(min(timeout - waited, POLL), waited)
        return True

    def _block(self, timeout: float, waited: float) -> None:
        waiter = threading.Lock()
        native = type(waiter).__module__ == "_thread"
        if native and green_sockets():  # threads are not patched: a lock would block all greenlets
            time.sleep(min(timeout, max(0.005, waited / 4)))  # thousands may poll
            return
        waiter.acquire()
        try:
            self.waiters[waiter] = None if native else threading.get_native_id()
            if not self.is_set:
                waiter.acquire(True, timeout)
        finally:
            self.waiters.pop(waiter, None)


def sleep(duration: float) -> None:
    """Sleeps although a test has mocked time.sleep."""
    Flag().wait(duration)
