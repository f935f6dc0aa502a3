"""HTTP connections to one node."""

from __future__ import annotations

import errno
import functools
import http.client
import itertools
import json
import os
import re
import socket
import ssl
import urllib.parse
from typing import Any, Callable, NamedTuple, Optional, Protocol, Sequence, TypeVar

from ._attempt import Attempt, Call, SocketAddress, reraise_foreign
from ._cluster import Binding, Cluster, OtherCluster, read_body
from ._errors import CoorddError, closed_error, error
from ._http import Connection
from ._resolver import Resolver
from ._runtime import in_native_pool, process, reraise_interrupt, scheduler, tls_turn
from ._steps import Steps
from ._time import monotonic
from ._tls import TLS

T = TypeVar("T")
Json = dict[str, Any]

CONNECT_TIMEOUT = 2.0
TIMED_OUT = "the request timed out"
_MAX_OPEN = 28  # idle connections are closed to keep a client within this number
# A node delays a renewal by up to 0.1 s. Without shared requests, thousands of holds therefore need
# more connections, which the client keeps for as long as it would otherwise lose locks.
MAX_SPARE = 256
_decode_json = json.JSONDecoder().decode
_PATH_SAFE = "/%:@!$&'()*+,;="


class NoResponse(Exception):
    """The request was sent, and the response did not arrive in time."""


class BadResponse(Exception):
    """The response does not come from coordd."""


class Mismatch(BadResponse):
    """The response belongs to another request."""


class Queued(Exception):
    """A poll has ended, and the wait keeps its place for one TTL."""


# What a failed attempt raises, apart from CoorddError.
FAILURES = (OSError, http.client.HTTPException, NoResponse, BadResponse, OtherCluster, Queued)


def expect(what: str, got: object, wanted: object) -> None:
    if got != wanted:
        raise Mismatch(f"the response is for the {what} {got!r}, the request for {wanted!r}")


class Reader(NamedTuple):
    """Consumes a successful response of a media type while it arrives."""

    media_type: bytes
    consume: Callable[[Connection], Steps[None]]


class Message(NamedTuple):
    """One HTTP request."""

    method: str
    path: str
    body: str  # ASCII
    headers: str  # beyond those of the Sender; each line ends with CRLF


# Every release serves this path without a login, and without its disk or its peers.
_PROBE = Message("HEAD", "/livez", "", "")


class Sender(Protocol):
    """What a node needs from its Transport to keep requests within the client's cluster."""

    binding: Binding
    nodes: list[Node]
    header_lines: str
    spare_until: float

    def lookup(self, cluster: Cluster) -> Message: ...

    def release(self, acquire: Message, token: str) -> Message: ...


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
        response = _decode_json(data.decode())
    except ValueError as err:
        reraise_interrupt(err)
        raise _unexpected(status, data) from None
    return interpret(status, response, parse, data)


def interpret(status: int, response: Any, parse: Callable[[Json], T], data: bytes = b"") -> T:
    try:
        if status == 200:
            return parse(response)
        if status == 202 and response["state"] == "QUEUED":
            raise Queued("unexpected response: the request is queued")
        failure = error_of(response, status)
    except (ValueError, LookupError, TypeError, AttributeError) as err:
        reraise_interrupt(err)
        raise _unexpected(status, data or json.dumps(response).encode()) from None
    raise failure


def _unexpected(status: int, data: bytes) -> Exception:
    proxy = status in (408, 429, 500, 502, 503, 504)  # a proxy without a healthy node
    kind = http.client.HTTPException if proxy else BadResponse
    return kind(f"unexpected response: status {status}, {data[:100]!r}")


def is_definite(err: CoorddError) -> bool:
    """Reports whether a rejected request has certainly not been executed."""
    return err.code not in ("TIMEOUT", "OUTCOME_UNKNOWN")


def error_of(response: Json, status: int) -> CoorddError:
    fields = response["error"]
    err = error(fields["code"], fields["message"], fields["retryable"],
                dict(fields["details"] or {}))
    err._status = status
    return err


def _redact(address: str) -> str:
    """Hides what may be a password, even one with unescaped delimiters."""
    address = re.sub(r"(?s)^(\s*\w+://)?.*@", r"\1***@", address)
    # A comma in a password ends the address before its @.
    return re.sub(r"(?s)^(\s*\w+://[^:/@[]*:)(?!\d+(?:[/?#\s]|$)).+", r"\1***", address)


def split_addresses(text: str) -> list[str]:
    """Splits at commas, and at white space before a URL, because a proxy's path may have spaces."""
    return [item for item in re.split(r"(?i),|\s(?=https?://)", text) if item.strip()]


def _parse_address(address: str) -> urllib.parse.SplitResult:
    if not isinstance(address, str):
        raise TypeError(f"invalid address {_redact(repr(address))}: must be a string")
    try:
        url = urllib.parse.urlsplit(address.strip())
        url.port  # validates the port
        is_http = url.scheme in ("http", "https")
        valid = is_http and bool(url.hostname) and not url.query and not url.fragment
    except ValueError:  # its text can quote a part of a password
        valid = False
    if not valid:
        raise ValueError(f"invalid address {_redact(address)!r}: must be the URL of a node's HTTP "
                         "API without credentials, such as http://127.0.0.1:8411")
    if url.username is not None:
        raise ValueError("the address contains credentials: pass them as user= and password=")
    return url


class Node:
    """The address of a node, and its idle connections."""

    sender: Sender

    def __init__(self, address: str, tls: TLS) -> None:
        url = _parse_address(address)
        if url.scheme == "https":
            tls.load()
        elif tls.required_by:
            raise ValueError(f"invalid address {_redact(address)!r}: must begin with https:// if "
                             f"{tls.required_by} is set")
        self.url = f"{url.scheme}://{url.netloc}"
        self.latency = Latency()  # of probes
        assert url.hostname is not None  # checked by _parse_address
        self._host = url.hostname
        self._base = urllib.parse.quote(url.path.rstrip("/"), _PATH_SAFE)
        default_port = 443 if url.scheme == "https" else 80
        self._port = default_port if url.port is None else url.port
        self._resolver = Resolver(self._host, self._port)
        self._host_header = _host_header(self._host, self._port, default_port)
        self._tls = tls if url.scheme == "https" else None
        self._pools: dict[tuple[object, ...], list[Connection]] = {}
        self._generation = 0  # connections of earlier generations are not reused
        # The order of the name's addresses: those without a failure, then the oldest failure.
        self._ranks: dict[SocketAddress, tuple[bool, int]] = {}
        self._next_rank = itertools.count()
        self._closed = self._aborted = False
        self._calls: set[Call] = set()  # with an exchange in flight
        self._needs_lookup: Optional[bool] = None  # the node ignores Coordd-Cluster; None: unknown

    @property
    def has_several_addresses(self) -> bool:
        return len(self._ranks) > 1

    def label(self, address: SocketAddress) -> str:
        """Names one of the node's addresses in an error."""
        if not address or not self.has_several_addresses:
            return self.url
        host, port = address[:2]
        return f"{self.url} ([{host}]:{port})" if ":" in host else f"{self.url} ({host}:{port})"

    def avoid(self, attempt: Attempt) -> None:
        """Directs later requests away from the server at which an attempt has failed.

        The idle connections may lead to the same server, even through a load balancer.
        """
        self._demote(attempt.address)
        if attempt.generation == self._generation:  # newer connections have replaced the others
            self._generation += 1
            self.drop_idle()

    def _demote(self, address: SocketAddress) -> None:
        if address in self._ranks:
            self._ranks[address] = (True, next(self._next_rank))

    def exchange(self, attempt: Attempt, message: Message, parse: Callable[[Json], T]) -> Steps[T]:
        """Sends one request and parses its response."""
        return self._pooled(attempt, message, lambda status, data: decode(status, data, parse))

    def probe(self, attempt: Attempt, message: Message = _PROBE) -> Steps[int]:
        """Sends a request without an effect, and returns the status of its response."""
        return self._pooled(attempt, message, lambda status, _: status)

    def fetch(self, attempt: Attempt, message: Message,
              reader: Reader) -> Steps[Optional[tuple[int, bytes]]]:
        """Returns the status and body of a response that is not for the reader."""
        return self._pooled(attempt, message,
                            lambda status, data: (status, data) if status else None, reader)

    def _pooled(self, attempt: Attempt, message: Message, read: Callable[[int, bytes], T],
                reader: Optional[Reader] = None) -> Steps[T]:
        pool = self._pool()
        conn = None if attempt.fresh else _pop(pool)
        if conn is not None:
            try:
                return (yield from self._exchange(conn, pool, attempt, message, read, reader))
            except (ConnectionError, ssl.SSLEOFError, http.client.BadStatusLine, BadResponse) as e:
                reraise_interrupt(e)
                if attempt.streamed:  # otherwise the idle connection was stale: use a new one
                    raise
            _drain(pool)  # the others have been idle for longer
        return (yield from self._exchange(None, pool, attempt, message, read, reader))

    def _exchange(self, conn: Optional[Connection], pool: list[Connection], attempt: Attempt,
                  message: Message, read: Callable[[int, bytes], T],
                  reader: Optional[Reader]) -> Steps[T]:
        call, reusable = attempt.call, False
        try:
            call.sent = False
            self._calls.add(call)
            if self._aborted:  # after the registration, so that abort cannot miss the call
                raise closed_error()
            cluster = attempt.cluster = attempt.cluster or self.sender.binding.current()
            # A request on a dropped connection would seem to have reached the node.
            if conn is not None and (conn.generation != self._generation or conn.dropped()):
                conn.close()
            if conn is None or not conn.reusable:
                conn = yield from self._connect(attempt)
            attempt.address = conn.address
            attempt.generation = conn.generation
            unchecked = bool(cluster.id) if self._needs_lookup is None else self._needs_lookup
            if unchecked and conn.looked_up is not cluster and message is not _PROBE:
                yield from self._look_up(conn, attempt, cluster)
                if not conn.reusable:
                    conn.close()
                    conn = yield from self._connect(attempt)
            status = yield from self._write(conn, attempt, message, counts=message is not _PROBE)
            if reader and status == 200 and conn.head.media_type.startswith(reader.media_type):
                attempt.streamed = True
                yield from self._check_response(conn, attempt, cluster, message, status, b"")
                yield from reader.consume(conn)
                status = 0
                data = b""
            else:
                data = yield from conn.read_body(attempt)
                if call.process is not process():
                    call.check()
                if conn.head.cluster_id == cluster.id != "" and conn.served_by is cluster:
                    cluster.responses += 1  # the usual case
                    attempt.confirmed = True
                    self._needs_lookup = False
                else:
                    yield from self._check_response(conn, attempt, cluster, message, status, data)
            if status in (401, 503) and not conn.reusable:
                _drain(pool)  # the idle connections may have the same expired certificate
            result = read(status, data)
            reusable = True
            return result
        except Queued:
            reusable = True
            raise
        except CoorddError as err:
            reraise_interrupt(err)
            reusable = call.process is process()
            if reusable and is_definite(err) and call.sent:
                call.unresolved -= 1
            raise
        except FAILURES as err:
            reraise_foreign(err)
            if call.sent and conn is not None and conn.served_by is attempt.cluster:
                attempt.confirmed = True
            if not attempt.interrupted and not isinstance(err, socket.timeout):
                raise
            if call.sent:
                raise NoResponse(TIMED_OUT) from None
            raise socket.timeout("timed out") from None
        finally:
            # Before the checks: a cancellation or interruption must not hit a pooled connection.
            call.sock = attempt.sock = None
            self._calls.discard(call)
            if conn is not None:
                self._finish(conn, pool,
                             reusable and not call.cancelled.is_set and not attempt.interrupted)

    def _look_up(self, conn: Connection, attempt: Attempt, cluster: Cluster) -> Steps[None]:
        """Checks the cluster of a node that may execute a request for any cluster."""
        expected = cluster.id
        status = yield from self._write(conn, attempt, self.sender.lookup(cluster))
        data = yield from conn.read_body(attempt)
        reported = conn.head.cluster_id
        if conn.head.from_node and not reported:
            reported = expected if status == 200 else read_body(data)[0]
            if status == 409 and expected and not reported:
                raise error("NOT_LEADER", "the node has not joined a cluster yet", True)
        if status < 500:  # after a denial, only the responses can reveal the cluster
            conn.looked_up = cluster
            self._needs_lookup = conn.head.from_node and not conn.head.cluster_id
        if reported:
            cluster.confirm(reported)
            conn.served_by = cluster

    def _check_response(self, conn: Connection, attempt: Attempt, cluster: Cluster,
                        message: Message, status: int, data: bytes) -> Steps[None]:
        """Raises OtherCluster if the response is from another cluster."""
        if not conn.head.from_node or conn.looked_up is not cluster:
            conn.served_by = None
        if not conn.head.from_node and not conn.head.cluster_id:
            return
        self._needs_lookup = not conn.head.cluster_id
        reported = conn.head.cluster_id or read_body(data)[0]
        if reported:
            try:
                cluster.confirm(reported)
            except OtherCluster:
                yield from self._undo(conn, attempt, message, data)
                raise
            conn.served_by = cluster
        elif not cluster.id and conn.looked_up is not cluster and status < 500 and status != 401:
            yield from self._try(conn, self._look_up(conn, attempt, cluster))
        if conn.served_by is cluster:
            attempt.confirmed = True

    def _undo(self, conn: Connection, attempt: Attempt, message: Message,
              data: bytes) -> Steps[None]:
        """Leaves nothing in another cluster that has received a request."""
        call, token = attempt.call, read_body(data)[1]
        if call.sent:
            call.unresolved -= 1
            call.sent = False
        if token is not None:  # if the release fails, the TTL frees the lock
            release = self.sender.release(message, token)
            yield from self._try(conn, self._write(conn, attempt, release))

    @staticmethod
    def _try(conn: Connection, steps: Steps[object]) -> Steps[None]:
        """Runs an extra request, whose failure must not replace the response before it."""
        try:
            if conn.reusable:
                yield from steps
        except (OSError, http.client.HTTPException) as err:
            reraise_foreign(err)
            conn.close()

    def _finish(self, conn: Connection, pool: list[Connection], reusable: bool) -> None:
        has_room = len(pool) < _MAX_OPEN or len(pool) < self._max_open()
        if reusable and conn.reusable and has_room and not in_native_pool():
            pool.append(conn)
            if self._closed:
                _drain(pool)
        else:
            conn.close()

    def close(self) -> None:
        self._closed = True
        for pool in self._pools.copy().values():
            _drain(pool)

    def abort(self) -> None:
        """Ends the requests that outlast close, such as probes and retries of a release."""
        self._aborted = True
        for call in self._calls.copy():
            call.cancel()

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

    def _write(self, conn: Connection, attempt: Attempt, message: Message,
               counts: bool = False) -> Steps[int]:
        """`counts` marks the attempt's own request."""
        method, path, body, headers = message
        if message is not _PROBE:
            headers = self.sender.header_lines + headers
        if counts and attempt.cluster is not None and (expected := attempt.cluster.id):
            headers += f"Coordd-Cluster: {expected}\r\n"
        length = f"Content-Length: {len(body)}\r\n" if body else ""
        text = f"{method} {self._base}{path} HTTP/1.1\r\n{self._host_header}{headers}{length}\r\n"
        attempt.use(conn.sock)
        attempt.allow(attempt.response_timeout)
        if counts:
            attempt.count_send()
        status = yield from conn.request(attempt, (text + body).encode("ascii"))
        if status == 401 and conn.certificate_problem:  # a retry may find the rotation complete
            raise OSError("the node rejected the previous client certificate: "
                          + conn.certificate_problem)
        return status

    def _max_open(self) -> int:
        return _MAX_OPEN + MAX_SPARE if monotonic() < self.sender.spare_until else _MAX_OPEN

    def _make_room(self) -> None:
        """Closes idle connections, at any node, that a new one would put above the limit."""
        nodes = self.sender.nodes
        excess = sum(len(node._pool()) + len(node._calls) for node in nodes) - self._max_open()
        for node in nodes:
            while excess > 0 and (conn := _pop(node._pool())) is not None:
                conn.close()
                excess -= 1

    def _connect(self, attempt: Attempt) -> Steps[Connection]:
        timeout = min(attempt.connect_timeout, attempt.response_timeout, CONNECT_TIMEOUT)
        attempt.generation = self._generation
        self._make_room()
        sock = yield from self._dial_any(attempt, timeout)
        try:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            certificate_problem = ""
            if self._tls is not None:
                with tls_turn():
                    context, certificate_problem = self._tls.reload()
                    # The wrapper detaches the plain socket, so cancel needs it before a handshake.
                    # A certificate names its host without the final dot of an absolute name.
                    sock = context.wrap_socket(sock, server_hostname=self._host.rstrip("."),
                                               do_handshake_on_connect=False)
                attempt.use(sock)
                attempt.allow(timeout)
                yield from attempt.block(functools.partial(_shake_hands, sock))
            conn = Connection(sock, certificate_problem)
            conn.address = attempt.address
            conn.generation = attempt.generation
            return conn
        except BaseException:
            sock.close()
            raise

    def _dial_any(self, attempt: Attempt, timeout: float) -> Steps[socket.socket]:
        # socket.create_connection would swallow an OSError that a signal handler raises.
        failure = OSError(f"{self._host} has no address")
        for target in self._rank((yield from self._resolver.resolve(attempt.deadline))):
            attempt.address = target[4]
            try:
                attempt.allow(timeout)
                return (yield from _dial(attempt, target))
            except OSError as err:
                reraise_foreign(err)
                if attempt.interrupted:
                    raise
                self._demote(attempt.address)
                attempt.unreachable = {**attempt.unreachable, attempt.address: err}
                # A name refuses connections only if none of its hosts may still be running.
                if not isinstance(failure, socket.timeout) and failure.errno != errno.EHOSTUNREACH:
                    failure = err
            if monotonic() >= attempt.end:
                raise socket.timeout("timed out")
        raise failure

    def _rank(self, targets: Sequence[tuple[Any, ...]]) -> list[tuple[Any, ...]]:
        """The order is stable, so that probes reach the server of a request."""
        ranks = {target[4]: self._ranks.setdefault(target[4], (False, next(self._next_rank)))
                 for target in targets}
        for removed in self._ranks.copy().keys() - ranks.keys():
            self._ranks.pop(removed, None)
        return sorted(targets, key=lambda target: ranks[target[4]])


def _host_header(host: str, port: int, default_port: int) -> str:
    name = host if host.isascii() else host.encode("idna").decode()
    if ":" in name:
        name = f"[{name.partition('%')[0]}]"  # an IPv6 address, without its zone
    return f"Host: {name}\r\n" if port == default_port else f"Host: {name}:{port}\r\n"


def _dial(attempt: Attempt, target: tuple[Any, ...]) -> Steps[socket.socket]:
    family, kind, protocol, _, address = target
    opened: list[socket.socket] = []

    def connect(timeout: float) -> socket.socket:
        if opened and not timeout:
            return _finish_connect(opened[0], address)
        if opened:  # a blocking connect cannot resume after a timeout
            opened.pop().close()
        opened.append(socket.socket(family, kind, protocol))
        attempt.use(opened[0])
        opened[0].settimeout(timeout)
        opened[0].connect(address)
        return opened[0]

    try:
        return (yield from attempt.block(connect, writes=True))
    except BaseException:
        for sock in opened:
            sock.close()
        raise


def _finish_connect(sock: socket.socket, address: SocketAddress) -> socket.socket:
    code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) or sock.connect_ex(address)
    if code not in (0, errno.EISCONN):
        raise OSError(code, os.strerror(code))  # BlockingIOError while the connect is pending
    return sock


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
