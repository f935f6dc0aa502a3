"""HTTP connections to one node."""

from __future__ import annotations

import encodings.idna  # noqa: F401  (getaddrinfo would import it lazily, which a signal can break)
import errno
import functools
import http.client
import itertools
import json
import re
import socket
import ssl
import urllib.parse
from typing import Any, Callable, NamedTuple, Optional, Protocol, TypeVar

from ._attempt import Attempt, Call, SocketAddress, reraise_foreign
from ._cluster import Binding, Cluster, OtherCluster, read_body
from ._errors import CoorddError, closed_error, error
from ._http import Connection
from ._runtime import in_native_pool, process, reraise_interrupt, resolve, scheduler, tls_turn
from ._time import monotonic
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
FAILURES = (OSError, http.client.HTTPException, NoResponse, BadResponse, OtherCluster)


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


class Sender(Protocol):
    """What a node needs from its Transport to keep requests within the client's cluster."""

    binding: Binding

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
        response = json.loads(data.decode())
        if status == 200:
            return parse(response)
        failure = error_of(response, status)
    except (ValueError, LookupError, TypeError, AttributeError) as err:
        reraise_interrupt(err)
        proxy = status in (408, 429, 500, 502, 503, 504)  # a proxy without a healthy node
        kind = http.client.HTTPException if proxy else BadResponse
        raise kind(f"unexpected response: status {status}, {data[:100]!r}") from None
    raise failure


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

    def exchange(self, attempt: Attempt, message: Message, parse: Callable[[Json], T]) -> T:
        """Sends one request and parses its response."""
        return self._pooled(attempt, message, lambda status, data: decode(status, data, parse))

    def probe(self, attempt: Attempt, message: Message = _PROBE) -> int:
        """Sends a request without an effect, and returns the status of its response."""
        return self._pooled(attempt, message, lambda status, _: status)

    def _pooled(self, attempt: Attempt, message: Message, read: Callable[[int, bytes], T]) -> T:
        pool = self._pool()
        conn = None if attempt.fresh else _pop(pool)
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
            self._calls.add(call)
            if self._aborted:  # after the registration, so that abort cannot miss the call
                raise closed_error()
            cluster = attempt.cluster = attempt.cluster or self.sender.binding.current()
            # A request on a dropped connection would seem to have reached the node.
            if conn is not None and (conn.generation != self._generation or conn.dropped()):
                conn.close()
            if conn is None or not conn.reusable:
                conn = self._connect(attempt)
            attempt.address = conn.address
            attempt.generation = conn.generation
            unchecked = bool(cluster.id) if self._needs_lookup is None else self._needs_lookup
            if unchecked and conn.looked_up is not cluster and message is not _PROBE:
                self._look_up(conn, attempt, cluster)
                if not conn.reusable:
                    conn.close()
                    conn = self._connect(attempt)
            status = self._send(conn, attempt, message)
            data = conn.read_body(attempt)
            if call.process is not process():
                call.check()
            self._check_response(conn, attempt, cluster, message, status, data)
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
            if call.sent and conn is not None and conn.served_by is attempt.cluster:
                attempt.confirmed = True
            if not attempt.interrupted and not isinstance(err, socket.timeout):
                raise
            if call.sent:
                raise NoResponse("the request timed out") from None
            raise socket.timeout("timed out") from None
        finally:
            # Before the checks: a cancellation or interruption must not hit a pooled connection.
            call.sock = attempt.sock = None
            self._calls.discard(call)
            if conn is not None:
                self._finish(conn, pool,
                             reusable and not call.cancelled.is_set and not attempt.interrupted)

    def _look_up(self, conn: Connection, attempt: Attempt, cluster: Cluster) -> None:
        """Checks the cluster of a node that may execute a request for any cluster."""
        expected = cluster.id
        status = self._write(conn, attempt, self.sender.lookup(cluster))
        data = conn.read_body(attempt)
        reported = conn.cluster_id
        if conn.from_node and not reported:
            reported = expected if status == 200 else read_body(data)[0]
            if status == 409 and expected and not reported:
                raise error("NOT_LEADER", "the node has not joined a cluster yet", True)
        if status < 500:  # after a denial, only the responses can reveal the cluster
            conn.looked_up = cluster
            self._needs_lookup = conn.from_node and not conn.cluster_id
        if reported:
            cluster.confirm(reported)
            conn.served_by = cluster

    def _check_response(self, conn: Connection, attempt: Attempt, cluster: Cluster,
                        message: Message, status: int, data: bytes) -> None:
        """Raises OtherCluster if the response is from another cluster."""
        if not conn.from_node or conn.looked_up is not cluster:
            conn.served_by = None
        if not conn.from_node and not conn.cluster_id:
            return
        self._needs_lookup = not conn.cluster_id
        reported = conn.cluster_id or read_body(data)[0]
        if reported:
            try:
                cluster.confirm(reported)
            except OtherCluster:
                self._undo(conn, attempt, message, data)
                raise
            conn.served_by = cluster
        elif not cluster.id and conn.looked_up is not cluster and status < 500 and status != 401:
            self._try(conn, lambda: self._look_up(conn, attempt, cluster))
        if conn.served_by is cluster:
            attempt.confirmed = True

    def _undo(self, conn: Connection, attempt: Attempt, message: Message, data: bytes) -> None:
        """Leaves nothing in another cluster that has received a request."""
        call, token = attempt.call, read_body(data)[1]
        if call.sent:
            call.unresolved -= 1
            call.sent = False
        if token is not None:  # if the release fails, the TTL frees the lock
            release = self.sender.release(message, token)
            self._try(conn, lambda: self._write(conn, attempt, release))

    @staticmethod
    def _try(conn: Connection, step: Callable[[], object]) -> None:
        """Runs an extra request, whose failure must not replace the response before it."""
        try:
            if conn.reusable:
                step()
        except (OSError, http.client.HTTPException) as err:
            reraise_foreign(err)
            conn.close()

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
        cluster = attempt.cluster = self.sender.binding.current()
        conn = self._connect(attempt)
        try:
            status = self._send(conn, attempt, message)
            if conn.cluster_id:
                cluster.confirm(conn.cluster_id)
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

    def _send(self, conn: Connection, attempt: Attempt, message: Message) -> int:
        """Sends the request of an attempt."""
        if message is _PROBE:
            return self._write(conn, attempt, message)
        expected = attempt.cluster and attempt.cluster.id
        header = f"Coordd-Cluster: {expected}\r\n" if expected else ""
        return self._write(conn, attempt, message, header, counts=True)

    def _write(self, conn: Connection, attempt: Attempt, message: Message, header: str = "",
               counts: bool = False) -> int:
        method, path, body, headers = message
        headers += header
        length = f"Content-Length: {len(body)}\r\n" if body else ""
        text = f"{method} {self._base}{path} HTTP/1.1\r\n{self._host_header}{headers}{length}\r\n"
        attempt.use(conn.sock)
        attempt.allow(attempt.response_timeout)
        if counts:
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
        attempt.generation = self._generation
        sock = self._dial_any(attempt, timeout)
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
            conn = Connection(sock, certificate_problem)
            conn.address = attempt.address
            conn.generation = attempt.generation
            return conn
        except BaseException:
            sock.close()
            raise

    def _dial_any(self, attempt: Attempt, timeout: float) -> socket.socket:
        # socket.create_connection would swallow an OSError that a signal handler raises.
        failure = OSError(f"{self._host} has no address")
        for target in self._targets(attempt):
            attempt.address = target[4]
            try:
                attempt.allow(timeout)
                return attempt.block(functools.partial(_dial, attempt, target))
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

    def _targets(self, attempt: Attempt) -> list[tuple[Any, ...]]:
        """Resolves the name. The order is stable, so that probes reach the server of a request."""
        targets = resolve(self._host, self._port, attempt.deadline)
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
