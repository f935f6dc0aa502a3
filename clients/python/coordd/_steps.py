"""Work that either blocks its caller's thread, or shares the client's background thread.

Such work is a generator of steps. `run` performs each step by blocking; a Runner multiplexes them.
The retry rules therefore exist once, for threads, greenlets and asyncio.
"""

from __future__ import annotations

import math
import socket
import ssl
from typing import Any, Callable, Generator, Optional, Protocol, TypeVar, cast

from ._runtime import Flag, reraise_interrupt

T = TypeVar("T")


class Step:
    """A step without a delay. Its result is the Runner of the work, or None if the work blocks."""

    __slots__ = ()

    def perform(self) -> object:
        return None


WHICH_RUNNER = Step()
Steps = Generator[Step, Any, T]


class Wait(Step):
    """Waits for a flag, and reports whether it is set."""

    __slots__ = ("flag", "timeout")

    def __init__(self, flag: Flag, timeout: float = math.inf) -> None:
        self.flag = flag
        self.timeout = timeout

    def perform(self) -> object:
        return self.flag.wait(self.timeout)


class SocketUser(Protocol):
    sock: Optional[socket.socket]


class SocketStep(Step):
    """Calls `function(timeout)`, which uses `user.sock`. A timeout of 0 means not to block."""

    __slots__ = ("function", "user", "timeout", "writes")

    def __init__(self, function: Callable[[float], object], user: SocketUser, timeout: float,
                 writes: bool) -> None:
        self.function = function
        self.user = user
        self.timeout = timeout
        self.writes = writes

    def perform(self) -> object:
        try:
            return self.function(self.timeout)
        except ssl.SSLError as err:
            if err.args != ("timed out",):  # how eventlet reports a timeout on a TLS socket
                raise
            reraise_interrupt(err)
            raise socket.timeout("timed out") from None


def run(steps: Steps[T], step: Optional[Step] = None) -> T:
    """Performs work in the calling thread. `step` is the one at which the work is suspended."""
    try:
        step = step or next(steps)
        while True:
            try:
                result = step.perform()
            except BaseException as err:
                step = steps.throw(err)
            else:
                step = steps.send(result)
    except StopIteration as end:
        return cast(T, end.value)
    except BaseException:
        steps.close()  # an interrupt between two steps must not skip the work's cleanup
        raise
