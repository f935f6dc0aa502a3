"""HTTP connections to one node."""

from __future__ import annotations

import encodings.idna  # noqa: F401  (getaddrinfo would import it lazily, which a signal can break)
import functools
import http.client
import json
import socket
import ssl
import urllib.parse
from typing import Any, Callable, NamedTuple, Optional, TypeVar

from . import _args
from ._attempt import Attempt, reraise_foreign
from ._errors import CoorddError, error
from ._http import Connection
from ._runtime import in_native_pool, process, reraise_interrupt, resolve, scheduler, tls_turn
from ._tls import TLS

T = TypeVar("T")
Json = dict[str, Any]

CONNECT_TIMEOUT = 2.0
_MAX_IDLE = 64
_PATH_SAFE = "/%:@!$&'()*+,;="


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


class Message(NamedTuple):
    """One HTTP request."""

    method: str
    path: str
    body: str  # ASCII
    headers: str  # each line ends with CRLF


# Every release serves this path without a login, and without its disk or its peers.
_PROBE = Message("HEAD", "/livez", "", "")


class Latency:
    """The recent peak of a response time, in seconds."""

    def __init__(self) -> None:
        self._peak = 0.0

    def record(self, sample: float) -> None:
        self._peak = max(sample, 0.8 * self._peak)

    def limit(self, least: float) -> float:
        """Returns the time after which a response is late."""
        return max(least, 3 * self._peak)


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

    def __init__(self, address: str, tls: TLS) -> None:
        url = urllib.parse.urlsplit(_args.text("address", address).strip())
        if url.username is not None:
            raise ValueError("the address contains credentials: pass them as user= and password=")
        if url.scheme not in ("http", "https") or not url.hostname or url.query or url.fragment:
            raise ValueError(f"invalid address {address!r}: must be the URL of a node's HTTP API, "
                             "such as http://127.0.0.1:8411")
        if url.scheme == "https":
            tls.load()
        elif tls.required_by:
            raise ValueError(f"invalid address {address!r}: must begin with https:// if "
                             f"{tls.required_by} is set")
        self.url = f"{url.scheme}://{url.netloc}"
        self.latency = Latency()  # of probes
        self._host, self._base = url.hostname, urllib.parse.quote(url.path.rstrip("/"), _PATH_SAFE)
        default_port = 443 if url.scheme == "https" else 80
        self._port = default_port if url.port is None else url.port
        self._host_header = _host_header(self._host, self._port, default_port)
        self._tls = tls if url.scheme == "https" else None
        self._pools: dict[tuple[object, ...], list[Connection]] = {}
        self._closed = False

    def exchange(self, attempt: Attempt, message: Message, parse: Callable[[Json], T]) -> T:
        """Sends one request and parses its response."""
        return self._pooled(attempt, message, lambda status, data: decode(status, data, parse))

    def probe(self, attempt: Attempt) -> int:
        """Sends a request without an effect, and returns the status of its response."""
        return self._pooled(attempt, _PROBE, lambda status, _: status)

    def _pooled(self, attempt: Attempt, message: Message, read: Callable[[int, bytes], T]) -> T:
        pool = self._pool()
        conn = _pop(pool)
        if conn is not None:
            try:
                return self._exchange(conn, pool, attempt, message, read)
            except (ConnectionError, ssl.SSLEOFError, http.client.BadStatusLine, BadResponse) as e:
                reraise_interrupt(e)  # otherwise the idle connection was stale: use a new one
            _drain(pool)  # the others have been idle for longer
        return self._exchange(None, pool, attempt, message, read)

    def _exchange(self, conn: Optional[Connection], pool: list[Connection], attempt: Attempt,
                  message: Message, read: Callable[[int, bytes], T]) -> T:
        call, reusable = attempt.call, False
        try:
            call.sent = False
            if conn is None:
                conn = self._connect(attempt)
            status = self._send(conn, attempt, message)
            data = conn.read_body(attempt)
            if call.process is not process():
                call.check()
            if status in (401, 503) and not conn.reusable:
                _drain(pool)  # the idle connections may have the same expired certificate
            result = read(status, data)
            reusable = True
            return result
        except CoorddError as err:
            reraise_interrupt(err)
            reusable = call.process is process()
            if reusable and err.code not in ("TIMEOUT", "OUTCOME_UNKNOWN") and call.sent:
                call.unresolved -= 1
            raise
        except FAILURES as err:
            reraise_foreign(err)
            if not attempt.interrupted and not isinstance(err, socket.timeout):
                raise
            if call.sent:
                raise NoResponse("the request timed out") from None
            raise socket.timeout("timed out") from None
        finally:
            # Before the checks: a cancellation or interruption must not hit a pooled connection.
            call.sock = attempt.sock = None
            if conn is not None:
                self._finish(conn, pool,
                             reusable and not call.cancelled.is_set and not attempt.interrupted)

    def _finish(self, conn: Connection, pool: list[Connection], reusable: bool) -> None:
        if reusable and conn.reusable and len(pool) < _MAX_IDLE and not in_native_pool():
            pool.append(conn)
            if self._closed:
                _drain(pool)
        else:
            conn.close()

    def stream(self, attempt: Attempt, message: Message) -> Connection:
        """Sends a request on a connection of its own, and leaves a successful response unread."""
        attempt.call.sent = False
        conn = self._connect(attempt)
        try:
            status = self._send(conn, attempt, message)
            if status != 200:
                decode(status, conn.read_body(attempt), bool)
            return conn
        except BaseException:
            conn.close()
            raise

    def close(self) -> None:
        self._closed = True
        for pool in self._pools.copy().values():
            _drain(pool)

    def drop_idle(self) -> None:
        _drain(self._pool())

    def drop_inherited(self) -> None:
        """Closes this process's copies of its parent's idle connections. That sends nothing."""
        for key in self._pools.copy():
            if key[0] is not process():
                _drain(self._pools.pop(key, []))

    def _pool(self) -> list[Connection]:
        # A socket from before a monkey patch blocks all greenlets, and a green socket works only
        # in the native thread that created it.
        return self._pools.setdefault((process(), scheduler()), [])

    def _send(self, conn: Connection, attempt: Attempt, message: Message) -> int:
        method, path, body, headers = message
        length = f"Content-Length: {len(body)}\r\n" if body else ""
        text = f"{method} {self._base}{path} HTTP/1.1\r\n{self._host_header}{headers}{length}\r\n"
        attempt.use(conn.sock)
        attempt.allow(attempt.response_timeout)
        if message is not _PROBE:
            call = attempt.call
            call.unresolved += 1
            call.sends += 1
            call.sent = True
        status = conn.request(attempt, (text + body).encode("ascii"))
        if status == 401 and conn.certificate_problem:  # a retry may find the rotation complete
            raise OSError("the node rejected the previous client certificate: "
                          + conn.certificate_problem)
        return status

    def _connect(self, attempt: Attempt) -> Connection:
        timeout = min(attempt.connect_timeout, attempt.response_timeout, CONNECT_TIMEOUT)
        # socket.create_connection would swallow an OSError that a signal handler raises.
        failure = OSError(f"{self._host} has no address")
        for target in resolve(self._host, self._port, attempt.deadline):
            try:
                attempt.allow(timeout)
                sock = attempt.block(functools.partial(_dial, attempt, target))
                break
            except OSError as err:
                reraise_foreign(err)
                failure = err
        else:
            raise failure
        try:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            certificate_problem = ""
            if self._tls is not None:
                with tls_turn():
                    context, certificate_problem = self._tls.reload()
                    # The wrapper detaches the plain socket, so cancel needs it before a handshake.
                    sock = context.wrap_socket(sock, server_hostname=self._host,
                                               do_handshake_on_connect=False)
                attempt.use(sock)
                attempt.allow(timeout)
                attempt.block(functools.partial(_shake_hands, sock))
            return Connection(sock, certificate_problem)
        except BaseException:
            sock.close()
            raise


def _host_header(host: str, port: int, default_port: int) -> str:
    name = host if host.isascii() else host.encode("idna").decode()
    if ":" in name:
        name = f"[{name.partition('%')[0]}]"  # an IPv6 address, without its zone
    return f"Host: {name}\r\n" if port == default_port else f"Host: {name}:{port}\r\n"


def _dial(attempt: Attempt, target: tuple[Any, ...], timeout: float) -> socket.socket:
    """Uses a new socket for each call, because a connect cannot resume after a timeout."""
    family, kind, protocol, _, address = target
    sock = socket.socket(family, kind, protocol)
    try:
        attempt.use(sock)
        sock.settimeout(timeout)
        sock.connect(address)
        return sock
    except BaseException:
        sock.close()
        raise


def _shake_hands(sock: ssl.SSLSocket, timeout: float) -> None:
    sock.settimeout(timeout)
    sock.do_handshake()


def _pop(pool: list[Connection]) -> Optional[Connection]:
    try:
        return pool.pop()
    except IndexError as err:
        reraise_interrupt(err)
        return None


def _drain(pool: list[Connection]) -> None:
    while (conn := _pop(pool)) is not None:
        conn.close()
