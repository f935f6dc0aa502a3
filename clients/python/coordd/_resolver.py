"""Name lookups, which have no timeout and no form that does not block."""

from __future__ import annotations

import encodings.idna  # noqa: F401  (getaddrinfo would import it lazily, which a signal can break)
import re
import socket
import sys
import threading
import traceback
from typing import Any, Optional, Sequence

from ._runtime import Flag, green_sockets, process, sleep, spawn
from ._steps import WHICH_RUNNER, Steps, Wait
from ._time import monotonic

Targets = Sequence[tuple[Any, ...]]

_NUMERIC = re.compile(r"\d+(\.\d+){3}|.*:.*")
_first_lookups: dict[object, dict[str, int]] = {}  # each process's first lookup after a patch


class _Lookup(Flag):
    targets: Targets = ()
    failure: Optional[Exception] = None


class Resolver:
    """Resolves the name of one node. The routines of a runner share a lookup in another thread."""

    def __init__(self, host: str, port: int) -> None:
        self._host, self._port = host, port
        self._lookups: dict[object, _Lookup] = {}  # by runner, while in flight

    def resolve(self, deadline: float) -> Steps[Targets]:
        runner = yield WHICH_RUNNER
        if runner is None or _NUMERIC.fullmatch(self._host) and not green_sockets():
            return _resolve(self._host, self._port, deadline)
        lookup = self._lookups.get(runner)
        if lookup is None:
            lookup = self._lookups[runner] = _Lookup()
            if not spawn(lambda: self._look_up(runner, deadline), joined=False):
                self._look_up(runner, deadline)
        if not (yield Wait(lookup, deadline - monotonic())):
            raise socket.timeout("timed out")
        if lookup.failure is not None:
            raise lookup.failure
        return lookup.targets

    def _look_up(self, runner: object, deadline: float) -> None:
        lookup = self._lookups[runner]
        try:
            lookup.targets = _resolve(self._host, self._port, deadline)
        except Exception as err:
            lookup.failure = err
        finally:
            del self._lookups[runner]
            lookup.set()


def _resolve(host: str, port: int, deadline: float) -> Targets:
    """Looks up a host. The first lookup after a monkey patch runs alone, and after the patch.

    That lookup imports gevent's resolver and queues, and gevent raises LoopExit in a thread that
    waits for another thread's import.
    """
    if not green_sockets():
        return socket.getaddrinfo(host, port, 0, socket.SOCK_STREAM)
    first, me = _first_lookups.setdefault(process(), {}), threading.get_native_id()
    try:
        while "done" not in first and (_patching() or first.setdefault("by", me) != me):
            if monotonic() >= deadline:
                raise socket.timeout("timed out")
            sleep(0.005)
        return socket.getaddrinfo(host, port, 0, socket.SOCK_STREAM)
    finally:
        if first.get("by") == me:
            first["done"] = True


def _patching() -> bool:
    """Reports whether another thread is running gevent's monkey patch."""
    own = sys._getframe()
    frames = [frame for top in sys._current_frames().values() if top is not own
              for frame, _ in traceback.walk_stack(top)]
    return any(str(frame.f_globals.get("__name__")).startswith("gevent.monkey")
               and frame.f_code.co_name.startswith("patch_") for frame in frames)
