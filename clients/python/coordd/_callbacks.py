"""Threads for the program's callbacks. A mass loss of locks must not start a thread for each."""

from __future__ import annotations

import collections
import threading
from typing import Callable

from ._runtime import (POLL, Flag, green_threads, in_uwsgi_master, process, reraise_interrupt,
                       sleep, spawn)

_THREADS = 8
_STALL = 0.05  # a callback may block forever, so each such stall of the queue adds a thread

_pools: dict[object, _Pool] = {}


def call_back(callback: Callable[[], object]) -> bool:
    """Runs a callback in a thread that the exit does not wait for. Reports whether one exists."""
    if green_threads():
        return spawn(callback, joined=False)
    return (_pools.get(process()) or _pools.setdefault(process(), _Pool())).submit(callback)


class _Pool:
    def __init__(self) -> None:
        self._queue: collections.deque[Callable[[], object]] = collections.deque()
        self._workers: set[object] = set()
        self._supervisor: dict[str, object] = {}
        self._started = 0

    def submit(self, callback: Callable[[], object]) -> bool:
        self._queue.append(callback)
        if self._signal_idle_thread():
            return True
        if len(self._workers) >= _THREADS:
            if not self._supervisor:
                spawn(self._supervise, joined=False)
        elif not spawn(self._work, joined=False) and not self._workers:
            try:
                self._queue.remove(callback)
                return False
            except ValueError as err:  # a worker has run it
                reraise_interrupt(err)
        return True

    def _signal_idle_thread(self) -> bool:
        return False

    def _work(self) -> None:
        me = object()
        while self._queue:
            self._workers.add(me)
            try:
                try:
                    callback = self._queue.popleft()
                except IndexError:
                    continue
                self._started += 1
                callback()
            except BaseException:  # threading.excepthook reports it
                if self._queue:
                    spawn(self._work, joined=False)
                raise
            finally:
                self._workers.discard(me)

    def _supervise(self) -> None:
        me = object()
        while self._supervisor.setdefault("thread", me) is me:
            started = self._started
            sleep(_STALL)
            if self._queue and self._started == started:
                spawn(self._work, joined=False)
            del self._supervisor["thread"]
            if not self._queue:  # only after a sleep, or a burst would start many supervisors
                return


class LingeringPool(_Pool):
    """A pool for frequent callbacks, whose idle threads wait briefly for more.

    The start of a thread blocks the submitter for milliseconds while another thread uses the CPU.
    """

    def __init__(self) -> None:
        super().__init__()
        self._idle: dict[Flag, None] = {}
        self._threads: set[threading.Thread] = set()
        self._lingers = not in_uwsgi_master()

    def submit(self, callback: Callable[[], object]) -> bool:
        return call_back(callback) if green_threads() else super().submit(callback)

    def stop_lingering(self) -> None:
        self._lingers = False
        for idle in self._idle.copy():
            idle.set()

    def has_threads(self) -> bool:
        return any(thread.is_alive() for thread in self._threads.copy())

    def _signal_idle_thread(self) -> bool:
        try:
            idle, _ = self._idle.popitem()
        except KeyError as err:
            reraise_interrupt(err)
            return False
        idle.set()
        return True

    def _work(self) -> None:
        self._threads.difference_update([t for t in self._threads.copy() if not t.is_alive()])
        self._threads.add(threading.current_thread())
        signaled = True
        while signaled or self._queue:
            super()._work()
            idle = Flag()
            self._workers.add(idle)
            self._idle[idle] = None
            signaled = self._lingers and not self._queue and idle.wait(POLL)
            self._workers.discard(idle)
            self._idle.pop(idle, None)
