"""An operation in flight, and its attempts."""

from __future__ import annotations

import _socket
import math
import socket
from typing import Any, Callable, Mapping, Optional, TypeVar

from ._cluster import Cluster
from ._errors import CoorddError, closed_error, error
from ._runtime import Flag, process, reraise_interrupt
from ._steps import SocketStep, Steps, Wait
from ._time import monotonic

T = TypeVar("T")
SocketAddress = tuple[Any, ...]  # empty before the name is resolved

SLOW = 0.2  # an attempt is slow after this much silence
_MIN_TIMEOUT = 0.01  # a process that was paused past a deadline still reads what has arrived


def reraise_foreign(err: BaseException) -> None:
    """Raises err again if the program raised it during I/O, and the network did not."""
    reraise_interrupt(err)
    # gevent.Timeout and similar tools inject exceptions without a handler's frame.
    if isinstance(err, TimeoutError) and err.errno is None and "timed out" not in str(err):
        raise err


class Call:
    """An operation in flight, which another thread or a signal handler can cancel."""

    throttled = 0  # rejections by the rate limit
    cause: Optional[CoorddError] = None  # of its latest delay, for the calls behind it
    sock: Optional[socket.socket] = None
    waiting: Optional[Flag] = None  # a cancellation sets this flag too
    sent = False  # the latest attempt may have reached a node
    sends = 0  # how often a request was written to a connection, unless its poll has ended
    unresolved = 0  # attempts that were sent and not definitely rejected
    cluster: Optional[Cluster] = None  # of the latest attempt

    def __init__(self, only_in: Optional[Cluster] = None, deadline: float = math.inf) -> None:
        self.process = process()
        self.deadline = deadline  # of all its requests together
        self.cancelled = Flag()
        self.only_in = only_in  # requests fail with WRONG_CLUSTER once the client has left it

    def check(self) -> None:
        if self.process is not process():  # greenlets and generators survive a fork
            raise error("CLOSED", "the call belongs to the process that forked this one")
        if self.cancelled.is_set:
            raise closed_error()

    def cancel(self) -> None:
        self.cancelled.set()
        sock, waiting = self.sock, self.waiting
        if waiting is not None:
            waiting.set()
        if sock is not None and self.process is process():
            _shut_down(sock)

    def wait(self, flag: Flag, timeout: float) -> Steps[None]:
        """Waits for a flag that no other call waits for. Raises if the call is cancelled."""
        self.waiting = flag
        self.check()
        yield Wait(flag, timeout)
        self.check()


class Attempt:
    """One attempt of a call at one node. Another thread can interrupt a slow attempt."""

    sock: Optional[socket.socket] = None
    cluster: Optional[Cluster] = None  # default: the client's at the start of the exchange
    confirmed = False  # a node of that cluster has responded, or had the connection
    slow = interrupted = ended = False
    shared = False  # the request was a part of POST /operations
    streamed = False  # a Reader has received a part of the response
    on_sent: Optional[Callable[[], object]] = None
    slow_after = SLOW
    interruptions = 0  # of the earlier attempts of the same request
    queued = False  # the request may be waiting in a queue, so a healthy node is silent too
    idle = False  # the silence is likely to last, so frequent probes would be wasted
    repeatable = True  # a late duplicate of the request is harmless
    fresh = False  # the attempt must not use an idle connection
    end = math.inf  # no step lasts longer
    address: SocketAddress = ()  # of the connection
    generation = 0  # of the connection
    unreachable: Mapping[SocketAddress, Exception] = {}  # addresses that accepted no connection

    def __init__(self, call: Call, connect_timeout: float, response_timeout: float,
                 on_slow: Optional[Callable[[Attempt], object]] = None) -> None:
        self.call, self._on_slow = call, on_slow
        self.connect_timeout = connect_timeout  # also applies to the TLS handshake
        self.response_timeout = response_timeout
        self.began = monotonic()
        self.deadline = self.began + response_timeout

    def allow(self, timeout: float) -> None:
        """Sets the deadline of the next steps."""
        deadline = monotonic() + timeout
        self.deadline = deadline if deadline < self.end else self.end

    def use(self, sock: socket.socket) -> None:
        """Exposes a socket to cancellation and interruption."""
        self.sock = self.call.sock = sock
        self.call.check()
        if self.interrupted:
            raise socket.timeout("timed out")

    def count_send(self) -> None:
        call = self.call
        call.unresolved += 1
        call.sends += 1
        if call.cancelled.is_set:  # after the count, which decides on a withdrawal
            raise closed_error()
        call.sent = True
        if self.on_sent is not None:
            self.on_sent()

    def block(self, step: Callable[[float], T], writes: bool = False) -> Steps[T]:
        """Runs a step of I/O that takes a timeout, and that can be called again after it."""
        on_slow = self._on_slow
        result: T
        if on_slow is not None and not self.slow and monotonic() + self.slow_after < self.deadline:
            try:
                result = yield SocketStep(step, self, self.slow_after, writes)
                return result
            except socket.timeout as err:
                reraise_foreign(err)
                err.__traceback__ = None  # gevent raises one instance, whose traceback would grow
            self.slow = True
            on_slow(self)
        timeout = max(_MIN_TIMEOUT, self.deadline - monotonic())
        result = yield SocketStep(step, self, timeout, writes)
        return result

    def interrupt(self) -> None:
        """Ends the attempt as its timeout would."""
        self.interrupted = True
        sock = self.sock
        if sock is not None and self.call.process is process():
            _shut_down(sock)


def _shut_down(sock: socket.socket) -> None:
    # Use the plain socket: the wrappers of TLS, gevent and eventlet are not thread-safe.
    plain = getattr(sock, "_sock", None) or getattr(sock, "fd", None) or sock
    if isinstance(plain, _socket.socket):
        try:
            _socket.socket.shutdown(plain, socket.SHUT_RDWR)
        except OSError as err:  # the socket is closed
            reraise_interrupt(err)
