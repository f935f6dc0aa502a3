"""HTTP connections to one node."""

from __future__ import annotations

import _socket
import encodings.idna  # noqa: F401  (getaddrinfo would import it lazily, which a signal can break)
import http.client
import json
import os
import socket
import ssl
import urllib.parse
from typing import Any, Callable, Mapping, NamedTuple, Optional, TypeVar, Union

from . import _args
from ._errors import CoorddError, closed_error, error
from ._runtime import Flag, in_native_pool, process, reraise_interrupt, scheduler

T = TypeVar("T")
Authority = Union[str, "os.PathLike[str]", ssl.SSLContext]
Json = dict[str, Any]

CONNECT_TIMEOUT = 2.0
MAX_RESPONSE = 4 << 20
_MAX_IDLE = 16


class NoResponse(Exception):
    """The request was sent, and the response did not arrive in time."""


class BadResponse(Exception):
    """The response does not come from coordd."""


class Mismatch(BadResponse):
    """The response belongs to another request."""


# What a failed attempt raises, apart from CoorddError.
FAILURES = (OSError, http.client.HTTPException, NoResponse, BadResponse)


def expect(what: str, got: object, wanted: object) -> None:
    if got != wanted:
        raise Mismatch(f"the response is for the {what} {got!r}, the request for {wanted!r}")


def reraise_foreign(err: BaseException) -> None:
    """Raises err again if the program raised it during I/O, and the network did not."""
    reraise_interrupt(err)
    # gevent.Timeout and similar tools inject exceptions without a handler's frame.
    if isinstance(err, TimeoutError) and err.errno is None and "timed out" not in str(err):
        raise err


class Call:
    """An operation in flight, which another thread or a signal handler can cancel."""

    def __init__(self) -> None:
        self.process = process()
        self.cancelled = Flag()
        self.sock: Optional[socket.socket] = None
        self.sent = False  # the latest attempt may have reached a node
        self.unresolved = 0  # attempts that were sent and not definitely rejected

    def check(self) -> None:
        if self.process is not process():  # greenlets and generators survive a fork
            raise error("CLOSED", "the call belongs to the process that forked this one")
        if self.cancelled.is_set:
            raise closed_error()

    def cancel(self) -> None:
        self.cancelled.set()
        sock = self.sock
        # Use the plain socket: the wrappers of TLS, gevent and eventlet are not thread-safe.
        plain = getattr(sock, "_sock", None) or getattr(sock, "fd", None) or sock
        if isinstance(plain, _socket.socket) and self.process is process():
            try:
                _socket.socket.shutdown(plain, socket.SHUT_RDWR)
            except OSError as err:  # the socket is closed
                reraise_interrupt(err)


class Message(NamedTuple):
    """One HTTP request."""

    method: str
    path: str
    body: bytes
    headers: Mapping[str, str]


class Timeouts(NamedTuple):
    """The limits of one attempt, in seconds."""

    connect: float  # also applies to the TLS handshake
    response: float


def decode(status: int, data: bytes, parse: Callable[[Json], T]) -> T:
    """Parses a response, and raises it if it is an error."""
    try:
        response = json.loads(data)
        if status == 200:
            return parse(response)
        failure = error_of(response)
    except (ValueError, LookupError, TypeError, AttributeError) as err:
        reraise_interrupt(err)
        proxy = status in (408, 429, 500, 502, 503, 504)  # a proxy without a healthy node
        kind = http.client.HTTPException if proxy else BadResponse
        raise kind(f"unexpected response: status {status}, {data[:100]!r}") from None
    raise failure


def error_of(response: Json) -> CoorddError:
    fields = response["error"]
    return error(fields["code"], fields["message"], fields["retryable"], fields["details"])


class Node:
    """The address of a node, and its idle connections."""

    def __init__(self, address: str, authority: Optional[Authority]) -> None:
        url = urllib.parse.urlsplit(_args.text("address", address).strip())
        if url.username is not None:
            raise ValueError("the address contains credentials: pass them as user= and password=")
        if url.scheme not in ("http", "https") or not url.hostname or url.query or url.fragment:
            raise ValueError(f"invalid address {address!r}: must be the URL of a node's HTTP API, "
                             "such as http://127.0.0.1:8411")
        if authority is not None and url.scheme != "https":
            raise ValueError(f"invalid address {address!r}: must begin with https:// if ca is set")
        self.url = f"{url.scheme}://{url.netloc}"
        self._host, self._base = url.hostname, url.path.rstrip("/") + "/api/v1"
        self._default_port = 443 if url.scheme == "https" else 80
        self._port = self._default_port if url.port is None else url.port
        self._authority = authority
        self._tls = (ssl.SSLContext, _context(authority)) if url.scheme == "https" else None
        self._pools: dict[tuple[object, ...], list[http.client.HTTPConnection]] = {}
        self._closed = False

    def exchange(self, call: Call, timeouts: Timeouts, message: Message,
                 parse: Callable[[Json], T]) -> T:
        """Sends one request and parses its response."""
        pool = self._pool()
        conn = _pop(pool)
        if conn is not None:
            try:
                return self._exchange(conn, pool, call, timeouts, message, parse)
            except (ConnectionError, ssl.SSLEOFError, http.client.BadStatusLine, BadResponse) as e:
                reraise_interrupt(e)  # otherwise the idle connection was stale: use a new one
        return self._exchange(self._connection(), pool, call, timeouts, message, parse)

    def _exchange(self, conn: http.client.HTTPConnection, pool: list[http.client.HTTPConnection],
                  call: Call, timeouts: Timeouts, message: Message,
                  parse: Callable[[Json], T]) -> T:
        reusable = False
        try:
            with self._send(conn, call, timeouts, message) as response:
                data = response.read(MAX_RESPONSE)
                if response.length or response.read(1):
                    raise http.client.HTTPException("the response is truncated or too large")
            if call.process is not process():
                call.check()
            result = decode(response.status, data, parse)
            reusable = True
            return result
        except CoorddError as err:
            reraise_interrupt(err)
            reusable = call.process is process()
            if reusable and err.code not in ("TIMEOUT", "OUTCOME_UNKNOWN") and call.sent:
                call.unresolved -= 1
            raise
        except socket.timeout as err:
            reraise_foreign(err)
            if call.sent:
                raise NoResponse("the request timed out") from None
            raise
        finally:
            call.sock = None  # before the check: cancel must not hit a pooled connection
            if (reusable and conn.sock and not call.cancelled.is_set and len(pool) < _MAX_IDLE
                    and not in_native_pool()):
                pool.append(conn)
                if self._closed:
                    _drain(pool)
            else:
                conn.close()

    def stream(self, call: Call, timeout: float, message: Message) -> Stream:
        """Sends a request on a connection of its own, and returns the response unread."""
        conn = self._connection()
        try:
            return Stream(conn, self._send(conn, call, Timeouts(timeout, timeout), message))
        except BaseException:
            conn.close()
            raise

    def close(self) -> None:
        self._closed = True
        for pool in self._pools.copy().values():
            _drain(pool)

    def drop_inherited(self) -> None:
        """Closes this process's copies of its parent's idle connections. That sends nothing."""
        for key in self._pools.copy():
            if key[0] is not process():
                _drain(self._pools.pop(key, []))

    def _pool(self) -> list[http.client.HTTPConnection]:
        # A socket from before a monkey patch blocks all greenlets, and a green socket works only
        # in the native thread that created it.
        return self._pools.setdefault((process(), scheduler()), [])

    def _connection(self) -> http.client.HTTPConnection:
        conn = http.client.HTTPConnection(self._host, self._port)
        conn.default_port = self._default_port
        conn.auto_open = 0
        return conn

    def _send(self, conn: http.client.HTTPConnection, call: Call, timeouts: Timeouts,
              message: Message) -> http.client.HTTPResponse:
        call.sent = False
        connect_timeout = min(timeouts.connect, timeouts.response, CONNECT_TIMEOUT)
        sock = call.sock = conn.sock or self._connect(conn, call, connect_timeout)
        sock.settimeout(timeouts.response)
        call.check()
        call.unresolved += 1
        call.sent = True
        conn.request(message.method, self._base + message.path, message.body, message.headers)
        return conn.getresponse()

    def _connect(self, conn: http.client.HTTPConnection, call: Call,
                 timeout: float) -> socket.socket:
        # socket.create_connection would swallow an OSError that a signal handler raises.
        failure = OSError(f"{self._host} has no address")
        for family, kind, protocol, _, address in socket.getaddrinfo(
                self._host, self._port, 0, socket.SOCK_STREAM):
            try:
                sock = call.sock = conn.sock = socket.socket(family, kind, protocol)
                call.check()
                sock.settimeout(timeout)
                sock.connect(address)
                break
            except OSError as err:
                reraise_foreign(err)
                conn.close()
                failure = err
        else:
            raise failure
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self._tls is not None:
            if self._tls[0] is not ssl.SSLContext:  # gevent or eventlet has patched `ssl`
                self._tls = (ssl.SSLContext, _context(self._authority))
            # The wrapper detaches the plain socket, so cancel needs it before the handshake blocks.
            sock = call.sock = conn.sock = self._tls[1].wrap_socket(
                sock, server_hostname=self._host, do_handshake_on_connect=False)
            call.check()
            sock.do_handshake()
        return sock


class Stream(NamedTuple):
    """A response that is read as it arrives."""

    conn: http.client.HTTPConnection
    response: http.client.HTTPResponse

    def close(self) -> None:
        self.response.close()
        self.conn.close()


def _pop(pool: list[http.client.HTTPConnection]) -> Optional[http.client.HTTPConnection]:
    try:
        return pool.pop()
    except IndexError as err:
        reraise_interrupt(err)
        return None


def _drain(pool: list[http.client.HTTPConnection]) -> None:
    while (conn := _pop(pool)) is not None:
        conn.close()


def _context(authority: Optional[Authority]) -> ssl.SSLContext:
    if authority is not None and not isinstance(authority, (str, bytes, os.PathLike)):
        if not hasattr(authority, "wrap_socket"):  # a monkey patch replaces the class
            raise TypeError(f"invalid ca {authority!r}: must be a path, PEM or an ssl.SSLContext")
        return authority
    if isinstance(authority, str) and "-----BEGIN" in authority:
        return ssl.create_default_context(cadata=authority)
    try:
        return ssl.create_default_context(cafile=authority)
    except ssl.SSLError as err:
        raise ValueError(f"invalid ca {authority!r}: no certificate found: {err}") from None
    except OSError as err:
        err.filename = authority  # the ssl module omits the path
        raise
