"""Threads for the program's callbacks. A mass loss of locks must not start a thread for each."""

from __future__ import annotations

import collections
from typing import Callable

from ._runtime import green_threads, process, reraise_interrupt, sleep, spawn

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
        while self._queue and self._supervisor.setdefault("thread", me) is me:
            started = self._started
            sleep(_STALL)
            if self._queue and self._started == started:
                spawn(self._work, joined=False)
            del self._supervisor["thread"]
