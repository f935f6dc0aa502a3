"""A client for coordd: locks that tell their holder when they are lost, and IDs. All times are in seconds.

    import coordd

    with coordd.connect("http://127.0.0.1:8411") as c:
        with c.lock("orders/42", wait=10) as l:
            for order in orders:
                l.check()                   # raises LockLost before anybody else can have the lock
                write(order, fence=l.fence)

A client may be used by all threads of a process. With asyncio everything is the same, and awaited:

    async with coordd.connect("http://127.0.0.1:8411") as c:
        async with c.lock("orders/42", wait=10) as l:
            ...
"""

from __future__ import annotations

import asyncio
import atexit
import base64
import contextlib
import dataclasses
import fractions
import functools
import http.client
import inspect
import json
import math
import os
import secrets
import socket
import ssl
import sys
import threading
import time
import urllib.parse
import uuid
import weakref
from typing import Any, Callable, Dict, Generator, Generic, Iterator, List, Mapping, NamedTuple, NoReturn, Optional, Set, Tuple, Type, TypeVar, Union
from typing import Sequence as Several

__all__ = ["connect", "Client", "AsyncClient", "Lock", "AsyncLock", "Sequence", "AsyncSequence", "LockInfo", "Holder",
           "CoorddError", "Locked", "WaitTimeout", "LockLost", "Denied", "NoLeader"]

T = TypeVar("T")
Addresses = Union[str, Several[str]]
Authority = Union[str, "os.PathLike[str]", ssl.SSLContext]

# ---- Errors


class CoorddError(Exception):
    """Any error of the cluster. Decide by the code, never by the message. Wrong arguments are a TypeError or a ValueError."""

    def __init__(self, code: str, message: str, retryable: bool = False, details: Optional[Mapping[str, Any]] = None) -> None:
        super().__init__(code, message, retryable, details)
        self.code = code  # as `coordd errors` lists them
        self.message = message
        self.retryable = retryable  # the same may succeed a little later
        self.details: Mapping[str, Any] = details or {}

    def __str__(self) -> str:
        return f"{self.message} ({self.code})"


class Locked(CoorddError):
    """Somebody else has the lock."""

    @property
    def holder(self) -> str:
        return str(self.details.get("holder", ""))


class WaitTimeout(CoorddError):
    """The wait is over, and the lock is not held."""


class LockLost(CoorddError):
    """The lock is not held any more: it was lost, or released (the code is RELEASED)."""


class Denied(CoorddError):
    """The user or password is wrong, or may not do this."""


class NoLeader(CoorddError):
    """No node answers, or the cluster has no leader."""


_CLASSES: Dict[str, Type[CoorddError]] = {
    "LOCKED": Locked, "WAIT_TIMEOUT": WaitTimeout, "NOT_HELD": LockLost, "RELEASED": LockLost, "DENIED": Denied, "NOT_LEADER": NoLeader, "TIMEOUT": NoLeader}


def _error(code: str, message: str, retryable: bool = False, details: Optional[Mapping[str, Any]] = None) -> CoorddError:
    return _CLASSES.get(code, CoorddError)(code, message, retryable, details)


# ---- Time. The rules are those of docs/protocol.md, "How long a hold may be relied on". No clock is read and nothing is sent here, but by _Clock.


class _Instant(NamedTuple):
    """One reading of both clocks, in nanoseconds since the reader's start."""

    mono: int
    wall: int


class _Forward:
    """Reads a wall clock without its steps back, so that a sleep after one still counts in full."""

    NOISE = 10_000_000  # by so much two readings may differ though no clock was set

    def __init__(self) -> None:
        self.ahead = 0  # of monotonic time, at the last step or sleep
        self.back = 0  # all steps back

    def read(self, at: _Instant) -> _Instant:
        wall = at.wall + self.back
        ahead = wall - at.mono
        if ahead > self.ahead + self.NOISE:
            self.ahead = ahead
        elif ahead < self.ahead - self.NOISE:
            self.back += self.ahead - ahead
            wall = at.mono + self.ahead
        return _Instant(at.mono, wall)


class _Budget(NamedTuple):
    """So much time from an instant on."""

    sent: _Instant
    time: int

    def passed(self, at: _Instant) -> int:
        """The clock counts that went further."""
        return max(at.mono - self.sent.mono, at.wall - self.sent.wall)

    def left(self, at: _Instant) -> int:
        return self.time - self.passed(at)


class _Term:
    """For how long a hold may be relied on. Once it is lost it stays lost, whoever finds out first."""

    def __init__(self) -> None:
        self.lost = False
        self.lease: Optional[_Budget] = None  # None: nothing was heard yet

    def left(self, at: _Instant) -> int:
        if self.lease is None or self.lost:
            return 0
        left = self.lease.left(at)
        self.lost = self.lost or left <= 0
        return max(0, left)

    def answered(self, sent: _Instant, at: _Instant, expires_in: int) -> None:
        if self.lease is None or self.left(at) > 0 and sent.mono + expires_in > self.lease.sent.mono + self.lease.time:
            self.lease = _Budget(sent, expires_in)

    def due(self, at: _Instant) -> int:
        """How long until it is to be renewed: when a third is over."""
        return 0 if self.lease is None else self.lease.time // 3 - self.lease.passed(at)


def _nanoseconds(text: str) -> int:
    """Reads a duration of an answer, as 12.548s."""
    return int(fractions.Fraction(text[:-1]) * 1_000_000_000) if text.endswith("s") else 0


class _Clock:
    """This machine's clocks. Linux has one that goes on while the machine sleeps."""

    def __init__(self) -> None:
        self.boot: Optional[int] = getattr(time, "CLOCK_BOOTTIME", None)
        self.mutex = threading.RLock()  # a signal handler may ask while its thread does
        self.forward = _Forward()
        self.start = self.read()

    def read(self) -> _Instant:
        return _Instant(time.monotonic_ns() if self.boot is None else time.clock_gettime_ns(self.boot), time.time_ns())

    def now(self) -> _Instant:
        with self.mutex:
            at = self.read()
            return self.forward.read(_Instant(at.mono - self.start.mono, at.wall - self.start.wall))


_clock = _Clock()

# ---- Arguments


def _seconds(what: str, value: object, least: float = 0) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise TypeError(f"{what} is a number of seconds, not {value!r}")
    if not math.isfinite(value) or value < least:
        raise ValueError(f"{what} is a number of seconds from {least:g} on, not {value!r}")
    return float(value)


def _text(what: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{what} is a text, not {value!r}")
    return value


def _number(what: str, value: object, least: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{what} is a whole number, not {value!r}")
    if value < least:
        raise ValueError(f"{what} is a whole number from {least} on, not {value!r}")
    return value


def _duration(seconds: float) -> str:
    """Formats the decimal number that the caller wrote, rounded up to a millisecond. As floats, 2.007 * 1000 exceeds 2007."""
    return f"{math.ceil(fractions.Fraction(repr(seconds)) * 1000)}ms"


def _path(kind: str, name: str) -> str:
    """The path of something that has a name, which is one segment of it."""
    try:
        segment = urllib.parse.quote(_text("a name", name), safe="")
    except UnicodeEncodeError:
        raise _error("BAD_NAME", f"the name {name!r} is no Unicode text") from None
    if not segment:
        raise _error("BAD_NAME", "the name is empty")
    return f"/{kind}/{segment}"


# ---- HTTP

_CONNECT = 2.0  # how long a connection may take
_LONGEST_ANSWER = 4 << 20


class _Call:
    """Something that is under way, and that another thread can end."""

    def __init__(self) -> None:
        self.ended = threading.Event()
        self.sent = False  # the last request, so that a node may have it
        self.sock: Optional[socket.socket] = None

    def end(self) -> None:
        self.ended.set()
        sock = self.sock
        if sock is not None:
            try:
                socket.socket.shutdown(sock, socket.SHUT_RDWR)  # that of TLS is not for two threads
            except OSError:
                pass  # it is closed


class _Silent(Exception):
    """The request was sent, and there is no answer yet."""


class _Overdue(Exception):
    """A wait is over, and its node is silent. A request that was sent anew may have begun another one."""


class _Node:
    """The connections to one address."""

    def __init__(self, address: str, authority: Optional[Authority]) -> None:
        url = urllib.parse.urlsplit(_text("an address", address).strip())
        if url.scheme not in ("http", "https") or not url.hostname or url.query or url.fragment:
            raise ValueError(f"{address!r} is not the address of a node's HTTP API, like http://127.0.0.1:8411")
        if url.username is not None:
            raise ValueError("give the user and password as user= and password=, not in the address")
        if authority is not None and url.scheme != "https":
            raise ValueError(f"there is a ca, and {address!r} does not begin with https://")
        self.url, self.host, self.port = f"{url.scheme}://{url.netloc}", url.hostname, url.port
        self.base = url.path.rstrip("/") + "/api/v1"
        self.tls = _context(authority) if url.scheme == "https" else None
        self.idle: List[http.client.HTTPConnection] = []
        self.most = 16  # of them

    def connection(self) -> Tuple[http.client.HTTPConnection, bool]:
        """Returns a connection, and whether it was used before."""
        try:
            return self.idle.pop(), True
        except IndexError:
            pass
        if self.tls is not None:
            return http.client.HTTPSConnection(self.host, self.port, context=self.tls), False
        return http.client.HTTPConnection(self.host, self.port), False

    def ask(self, call: _Call, limit: float, method: str, path: str, body: bytes, headers: Mapping[str, str]) -> Tuple[int, bytes]:
        """Sends one request, and returns status and body of the answer."""
        while True:
            conn, used = self.connection()
            call.sent = False
            try:
                if not used:
                    conn.timeout = min(limit, _CONNECT)
                    conn.connect()
                call.sock = conn.sock
                conn.sock.settimeout(limit)
                if call.ended.is_set():
                    raise ConnectionAbortedError("ended by the program")
                conn.request(method, self.base + path, body, headers)
                call.sent = True
                answer = conn.getresponse()
                data = answer.read(_LONGEST_ANSWER)
                if answer.length or answer.read(1):  # without a length it ends with the connection
                    raise http.client.HTTPException("the answer does not end")
            except BaseException as err:
                conn.close()
                if isinstance(err, socket.timeout) and call.sent:
                    raise _Silent("no answer in time") from None
                if used and isinstance(err, (ConnectionError, http.client.BadStatusLine)) and not call.ended.is_set():
                    continue  # the node had closed it
                raise
            finally:
                call.sock = None
            if conn.sock is not None and len(self.idle) < self.most:
                self.idle.append(conn)
            else:
                conn.close()
            return answer.status, data

    def close(self) -> None:
        self.most = 0
        while self.idle:
            self.idle.pop().close()


def _context(authority: Optional[Authority]) -> ssl.SSLContext:
    if isinstance(authority, ssl.SSLContext):
        return authority
    if isinstance(authority, str) and "-----BEGIN" in authority:
        return ssl.create_default_context(cadata=authority)
    try:
        return ssl.create_default_context(cafile=authority)
    except ssl.SSLError as err:
        raise ValueError(f"there is no certificate in {authority!r}: {err}") from None


class _Stranger(Exception):
    """Something answers that is not coordd."""


def _read_answer(field: str, status: int, data: bytes) -> Dict[str, Any]:
    """Reads an answer, which has this field if it is coordd's, and raises the error that it is."""
    try:
        answer = json.loads(data)
        if status == 200 and isinstance(answer, dict) and answer.get(field) is not None:
            return answer
        told = answer["error"]
        err = _error(told["code"], told["message"], told["retryable"], told["details"])
    except (ValueError, KeyError, TypeError):
        proxy = status in (408, 429, 500, 502, 503, 504)  # that has no node, or no time, at the moment
        raise (http.client.HTTPException if proxy else _Stranger)(f"status {status} with {data[:100]!r}") from None
    raise err


def _hopeless(err: Exception) -> bool:
    """Whether a failure is one that stays."""
    if isinstance(err, http.client.BadStatusLine):
        return not isinstance(err, http.client.RemoteDisconnected)
    return isinstance(err, (ssl.SSLCertVerificationError, _Stranger)) or isinstance(err, ssl.SSLError) and err.reason == "WRONG_VERSION_NUMBER"


# ---- The client

_LONGEST_WAIT = 3600.0  # of one request
_UNDER_WAY = 0.1  # a request that is ended may still arrive for so long, and what gives it up has to come after it
_OVERTIME = 1.0  # how long after its end the answer to a wait may come
_UNCLEAR = ("TIMEOUT", "NOT_LEADER", "OUTCOME_UNKNOWN", "BUSY", "CLOSED", "NOT_COORDD")  # a request may have been executed all the same


def connect(addresses: Addresses, user: Optional[str] = None, password: Optional[str] = None, ca: Optional[Authority] = None,
            namespace: Optional[str] = None, owner: Optional[str] = None, ttl: float = 15, timeout: float = 5) -> Client:
    """Makes a client. Nothing is sent yet.

    addresses: the nodes, as http://127.0.0.1:8411, several with commas between them, or a list.
    user, password: a NATS user of the cluster, as with `curl -u`.
    ca: the authority that the nodes' certificates are from: a file's name, PEM, or an ssl.SSLContext.
    namespace: absent: `default`, or the user's own.
    owner: shown to others as the holder; absent: program, process ID and host.
    ttl: how long a lock outlives a program that crashed, 1 to 86,400.
    timeout: for how long a request is repeated if no node answers.
    """
    return Client(addresses, user, password, ca, namespace, owner, ttl, timeout)


@dataclasses.dataclass(frozen=True)
class Holder:
    """Somebody who has a lock."""

    owner: str
    fence: int
    mode: str  # EXCLUSIVE, SHARED or SEMAPHORE
    count: int
    metadata: Mapping[str, str]
    expires_in: float


@dataclasses.dataclass(frozen=True)
class LockInfo:
    """A lock as others see it."""

    name: str
    state: str  # FREE, HELD or DELAYED
    holders: List[Holder]
    waiting: int


class _Wish(NamedTuple):
    """A lock that somebody wants."""

    name: str
    path: str
    wait: Optional[float]  # None: without limit; 0: not at all
    ttl: Optional[float]
    params: Dict[str, Any]


def _wish(name: str, wait: Optional[float], ttl: Optional[float], metadata: Optional[Mapping[str, str]], max_hold: Optional[float],
          delay: Optional[float], params: Dict[str, Any]) -> _Wish:
    if metadata is not None:
        if not isinstance(metadata, Mapping):
            raise TypeError(f"metadata is a dict of texts, not {metadata!r}")
        params["metadata"] = {_text("a key of metadata", k): _text("a value of metadata", v) for k, v in metadata.items()}
    if max_hold is not None:
        params["max_hold"] = _duration(_seconds("max_hold", max_hold))
    if delay is not None:
        params["delay"] = _duration(_seconds("delay", delay))
    path, wait = _path("locks", name), None if wait is None else _seconds("wait", wait)
    return _Wish(name, path, wait, None if ttl is None else _seconds("ttl", ttl, 1), params)


L = TypeVar("L")


class _Locks(Generic[L]):
    """The ways to take a lock, which are those of threads and of asyncio."""

    def _take(self, wish: _Wish) -> L:
        raise NotImplementedError

    def lock(self, name: str, wait: Optional[float] = None, ttl: Optional[float] = None, metadata: Optional[Mapping[str, str]] = None,
             max_hold: Optional[float] = None, delay: Optional[float] = None) -> L:
        """Takes a lock, and waits for it: for `wait` seconds, or without limit. Raises WaitTimeout, and Locked with wait=0.

        metadata is shown to others. max_hold frees the lock after so long, however often it is renewed. delay keeps others out for so long if
        the lock is not released but expires.
        """
        return self._take(_wish(name, wait, ttl, metadata, max_hold, delay, {}))

    def try_lock(self, name: str, ttl: Optional[float] = None, metadata: Optional[Mapping[str, str]] = None,
                 max_hold: Optional[float] = None, delay: Optional[float] = None) -> L:
        """Takes a lock if it is free, and raises Locked otherwise."""
        return self._take(_wish(name, 0, ttl, metadata, max_hold, delay, {}))

    def shared(self, name: str, wait: Optional[float] = None, ttl: Optional[float] = None, metadata: Optional[Mapping[str, str]] = None,
               max_hold: Optional[float] = None, delay: Optional[float] = None) -> L:
        """Takes a lock together with other shared holders: for those who only read."""
        return self._take(_wish(name, wait, ttl, metadata, max_hold, delay, {"shared": True}))

    def semaphore(self, name: str, limit: int, count: int = 1, wait: Optional[float] = None, ttl: Optional[float] = None,
                  metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[float] = None, delay: Optional[float] = None) -> L:
        """Takes `count` of `limit` permits."""
        permits = {"limit": _number("limit", limit, 1), "count": _number("count", count, 1)}
        return self._take(_wish(name, wait, ttl, metadata, max_hold, delay, permits))


class Client(_Locks["Lock"]):
    """Takes locks and draws IDs. All threads may use it. After a fork the child has none of its locks, and may take others."""

    def __init__(self, addresses: Addresses, user: Optional[str], password: Optional[str], ca: Optional[Authority],
                 namespace: Optional[str], owner: Optional[str], ttl: float, timeout: float) -> None:
        self._nodes = [_Node(address, ca) for address in (addresses.split(",") if isinstance(addresses, str) else addresses)]
        if not self._nodes:
            raise ValueError("there is no address")
        self._different = len({node.url for node in self._nodes})
        self._headers = {"Content-Type": "application/json"}
        if user is not None or password is not None:
            login = f"{_text('user', user)}:{_text('password', password)}".encode()
            self._headers["Authorization"] = "Basic " + base64.b64encode(login).decode()
        self._common = {} if namespace is None else {"namespace": _text("namespace", namespace)}
        self._owner = None if owner is None else _text("owner", owner)
        self._ttl, self._timeout = _seconds("ttl", ttl, 1), _seconds("timeout", timeout, 0.001)
        self._closed = False
        self._begin()
        _clients.add(self)

    def _begin(self) -> None:
        """Makes what belongs to one process."""
        self._at = 0  # the node that answered last
        self._mutex = threading.RLock()  # guards what follows
        self._locks: Set[Lock] = set()
        self._calls: Set[_Call] = set()  # waits for locks
        self._later: Set[threading.Thread] = set()  # what goes on though nobody waits for it
        self._ranges: Dict[Tuple[str, str], _Range] = {}
        self._watcher: Optional[threading.Thread] = None
        self._news = threading.Event()  # wakes it

    def _forked(self) -> None:
        """Leaves to the parent what is its own: connections, locks, and the numbers at hand."""
        for node in self._nodes:
            node.idle = []
        locks = self._locks
        self._begin()
        for lock in locks:
            lock._forked()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> AsyncClient:
        return AsyncClient(self)

    async def __aexit__(self, *_: object) -> None:
        await _in_thread(lambda _: self.close())

    def __reduce__(self) -> NoReturn:
        raise TypeError("a client stays in its process: connect in the other one too")

    def close(self) -> None:
        """Releases all locks and ends all waits. The end of the program does that too, but not one by a signal that it does not handle."""
        with self._mutex:
            if self._closed:
                return
            self._closed = True
            locks, calls = list(self._locks), list(self._calls)
        for call in calls:
            call.end()
        for lock in locks:
            lock._end("RELEASED", "the client was closed")
        end = time.monotonic() + self._timeout
        for lock in locks:
            if time.monotonic() < end:  # later the TTL does it
                lock._give_back(end - time.monotonic())
        while self._later - {threading.current_thread()} and time.monotonic() < end:
            time.sleep(0.01)
        for node in self._nodes:
            node.close()

    def lock_info(self, name: str) -> LockInfo:
        """Shows who holds a lock."""
        lock = self._request("GET", _path("locks", name), "lock")["lock"]
        holders = [Holder(h["owner"], int(h["fence"]), h["mode"], int(h["count"]), h["metadata"], _nanoseconds(h["expires_in"]) / 1e9) for h in lock["holders"]]
        return LockInfo(lock["name"], lock["state"], holders, int(lock["waiting"]))

    def new_uuid(self) -> uuid.UUID:
        """Draws a UUID that nobody else gets: of version 8, from numbers at hand."""
        return self._range("uuid", "UUID").take().uuid8()

    def new_uuid7(self) -> uuid.UUID:
        """Draws a UUID of version 7, which sorts by time."""
        return self._range("uuid7", "UUID7").take().uuid7()

    def sequence(self, name: str) -> Sequence:
        """The numbers of a sequence, which is made if it is not there."""
        _path("sequences", name)
        return Sequence(self, name)

    def _range(self, name: str, purpose: str) -> _Range:
        with self._mutex:
            found = self._ranges.get((name, purpose))
            if found is None:
                found = self._ranges[name, purpose] = _Range(self, name, purpose)
            return found

    def _who(self) -> str:
        return _default_owner() if self._owner is None else self._owner

    # Taking locks

    def _take(self, wish: _Wish, call: Optional[_Call] = None) -> Lock:
        call = call or _Call()
        with self._mutex:
            if self._closed:
                raise _error("CLOSED", "the client is closed")
            self._calls.add(call)
        try:
            return self._wait(wish, call)
        finally:
            with self._mutex:
                self._calls.discard(call)

    def _wait(self, wish: _Wish, call: _Call) -> Lock:
        ttl = self._ttl if wish.ttl is None else wish.ttl
        params = {"ttl": _duration(ttl), "keep_place": True, "owner": self._who(), **wish.params}
        end = math.inf if wish.wait is None else time.monotonic() + wish.wait
        while True:
            left = 0 if wish.wait == 0 else min(_LONGEST_WAIT, max(0.001, end - time.monotonic()))
            try:
                lock = self._take_once(call, wish, ttl, left, {**params, "wait": _duration(left)})
            except WaitTimeout:
                if time.monotonic() + 0.001 >= end:
                    raise
            else:
                if lock is not None:
                    return lock
                if time.monotonic() >= end:
                    raise LockLost("NOT_HELD", f"the lock {wish.name!r} was lost before it could be used")

    def _take_once(self, call: _Call, wish: _Wish, ttl: float, wait: float, params: Dict[str, Any]) -> Optional[Lock]:
        """Sends one wish. None: what it got was over before it could be used."""
        headers = {"Idempotency-Key": secrets.token_hex(16)}

        def give_up() -> None:
            time.sleep(_UNDER_WAY)
            self._delete(wish.path, params, headers, ttl)  # what has this key

        try:
            try:
                sent, answer = self._ask(call, "POST", wish.path, "fence", params, headers, wait + self._timeout, waits=ttl if wait else 0)
            except _Overdue:
                time.sleep(_UNDER_WAY)
                with contextlib.suppress(LockLost):  # it had the lock, and lost it
                    self._ask(call, "DELETE", wish.path, "state", params, headers, self._timeout)
                return self._last_try(call, wish, ttl, params)
        except BaseException as err:
            if not isinstance(err, CoorddError) or err.code in _UNCLEAR:
                self._do_later(give_up)
            raise
        lock, held = Lock(self, wish, ttl, int(answer["fence"]), answer["token"]), False
        try:
            lock._begin(sent, _nanoseconds(answer["expires_in"]), call)
            if lock.valid():
                self._hold(lock)
                held = True
        except LockLost:
            pass
        finally:
            if not held:
                lock._end("RELEASED", "it was never used")
                lock._give_back()
        return lock if held else None

    def _last_try(self, call: _Call, wish: _Wish, ttl: float, params: Dict[str, Any]) -> Optional[Lock]:
        """Ends a wait that was given up. Silence does not say that somebody has the lock: its node may be gone."""
        try:
            return self._take_once(call, wish, ttl, 0, {**params, "wait": "0s"})
        except Locked:
            raise WaitTimeout("WAIT_TIMEOUT", f"the wait for {wish.name!r} ended before the lock was free") from None

    def _hold(self, lock: Lock) -> None:
        """Begins to renew a lock, and to watch its time."""
        with self._mutex:
            if self._closed:
                raise _error("CLOSED", "the client is closed")
            if self._watcher is None:
                watcher = _thread(self._watch)
                watcher.start()
                self._watcher = watcher
            self._locks.add(lock)
        self._news.set()
        _thread(lock._keep).start()

    def _watch(self) -> None:
        """Notices the end of each hold in time, whatever the threads that renew them wait for."""
        while True:
            self._news.clear()
            with self._mutex:
                locks = list(self._locks)
                if not locks:
                    self._watcher = None
                    return
            # Often, since after a sleep of the machine a timer still has its time before it.
            self._news.wait(min([0.2] + [lock.remaining() for lock in locks]))

    def _delete(self, path: str, params: Dict[str, Any], headers: Dict[str, str], limit: float) -> bool:
        """Gives up a lock, or the wish for it, and returns whether that is known to the cluster."""
        try:
            self._ask(_Call(), "DELETE", path, "state", params, headers, limit)
        except CoorddError as err:
            return err.code not in _UNCLEAR
        return True

    def _do_later(self, do: Callable[[], object]) -> None:
        """Does something that nobody waits for but `close`."""

        def run() -> None:
            try:
                do()
            finally:
                self._later.discard(thread)

        thread = _thread(run)
        self._later.add(thread)
        try:
            thread.start()
        except RuntimeError:  # the interpreter ends
            self._later.discard(thread)

    # Requests

    def _request(self, method: str, path: str, field: str, params: Optional[Dict[str, Any]] = None) -> Dict[str, Any]:
        if self._closed:
            raise _error("CLOSED", "the client is closed")
        return self._ask(_Call(), method, path, field, params or {}, {}, self._timeout)[1]

    def _ask(self, call: _Call, method: str, path: str, field: str, params: Dict[str, Any], headers: Dict[str, str], limit: float,
             waits: float = 0) -> Tuple[_Instant, Dict[str, Any]]:
        """Sends a request until it has an answer, to one node after the other. Returns that, and when this very request was sent.

        It has to be one that may be repeated. field: one that its answer has. waits: it waits for a lock of this TTL, for the limit less the
        time-out; until then silence is no fault, and after that _Overdue.
        """
        headers, params = {**self._headers, **headers}, {**self._common, **params}
        body = json.dumps(params).encode()
        if method == "GET":
            path, body = f"{path}?{urllib.parse.urlencode(params)}", b""
        # The place in the queue outlives a node if another one is asked within the TTL.
        patience = min(waits / 2, 20) if waits else min(max(limit / 3, 0.25), self._timeout)
        start = time.monotonic()
        end, end_of_failures = start + limit, start + (self._timeout if waits else limit)
        due = end - self._timeout if waits else math.inf
        failures: Dict[str, Exception] = {}
        pause, tries = 0.01, 0
        while True:
            at = self._at
            node = self._nodes[at % len(self._nodes)]
            sent, begun = _clock.now(), time.monotonic()
            most = max(0.001, min(patience, end - begun, max(0, due - begun) + _OVERTIME))
            try:
                return sent, _read_answer(field, *node.ask(call, most, method, path, body, headers))
            except CoorddError as err:
                if not err.retryable and err.code != "OUTCOME_UNKNOWN":
                    raise
                failures[node.url] = err
            except (OSError, http.client.HTTPException, _Silent, _Stranger) as err:
                failures[node.url] = err
            if call.ended.is_set():
                raise _error("CLOSED", "the call was ended")
            if self._at == at:
                self._at = at + 1
            now = time.monotonic()
            if now >= due and isinstance(failures[node.url], _Silent):
                raise _Overdue
            if waits and call.sent and (isinstance(failures[node.url], _Silent) or now - begun > _CONNECT):
                end_of_failures = now + self._timeout  # until now a node had the request
            if now >= min(end, end_of_failures) or len(failures) == self._different and all(map(_hopeless, failures.values())):
                raise _no_answer(failures)
            tries += 1
            if tries % len(self._nodes) == 0:
                call.ended.wait(min(pause, max(0, end - time.monotonic())))
                pause = min(2 * pause, 0.5)


def _no_answer(failures: Dict[str, Exception]) -> CoorddError:
    """The error of a request that nobody answered."""
    for err in reversed(list(failures.values())):
        if isinstance(err, CoorddError):
            return err
    reasons = "; ".join(f"{url}: {err}" for url, err in failures.items())
    if all(map(_hopeless, failures.values())):
        return _error("NOT_COORDD", f"no coordd to be trusted answers at {reasons}")
    return _error("TIMEOUT", f"no node answers: {reasons}", True)


def _default_owner() -> str:
    program = os.path.basename(sys.argv[0])[:100].encode(errors="replace").decode() or "python"
    return f"{program}[{os.getpid()}]@{socket.gethostname()}"


def _thread(do: Callable[[], object]) -> threading.Thread:
    return threading.Thread(target=do, name="coordd", daemon=True)


# ---- Locks


class _Lost(threading.Event):
    """Set when a lock is lost. Whoever asks finds that out at once, though the thread that watches was stopped with the process."""

    def __init__(self, lock: Lock) -> None:
        super().__init__()
        self._lock = lock

    def is_set(self) -> bool:
        self._lock.remaining()
        return self._lock._ended is not None and self._lock._ended.code != "RELEASED"

    def wait(self, timeout: Optional[float] = None) -> bool:
        return self.is_set() or super().wait(timeout)


class Lock:
    """A lock that is held, and renewed by itself until it is released.

    name
    fence: grows with each grant. Have what the lock protects refuse a smaller one than it has seen.
    lost: a threading.Event that is set before anybody else can have the lock; not by a release.
    """

    def __init__(self, client: Client, wish: _Wish, ttl: float, fence: int, token: str) -> None:
        self.name, self.fence = wish.name, fence
        self.lost: threading.Event = _Lost(self)
        self._client, self._path, self._ttl = client, wish.path, ttl
        self._headers = {"Coordd-Token": token}
        self._term = _Term()
        self._call = _Call()  # of renewals
        self._ended: Optional[LockLost] = None  # why; guarded by the client's mutex, as the next two
        self._gone = False  # nothing is left to give back
        self._callbacks: List[Callable[[LockLost], object]] = []

    def __enter__(self) -> Lock:
        self.check()  # a lock that has ended protects nothing
        return self

    def __exit__(self, kind: Optional[Type[BaseException]], *_: object) -> None:
        """Releases the lock, and raises LockLost if it was lost meanwhile."""
        lost = self.lost.is_set()
        self.release()
        if lost and kind is None:
            self.check()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a lock stays in its process: give the other one its fence")

    def __repr__(self) -> str:
        return f"<lock {self.name!r}, fence {self.fence}, {f'{self.remaining():.1f} s left' if self.valid() else 'not held'}>"

    def remaining(self) -> float:
        """For how long the lock is surely held if nobody renews it. 0: not any more."""
        if self._ended is not None:
            return 0.0
        left = self._term.left(_clock.now())
        if left == 0:
            self._end("NOT_HELD", "its time ran out without an answer to a renewal")
        return left / 1e9

    def valid(self) -> bool:
        """Whether the lock is held. It looks at the clocks, and is right also after the process was stopped or the machine slept."""
        return self.remaining() > 0

    def check(self) -> None:
        """Raises LockLost unless the lock is held."""
        if not self.valid() and self._ended is not None:
            raise LockLost(self._ended.code, self._ended.message)

    def on_lost(self, callback: Callable[[LockLost], object]) -> None:
        """Calls back, in a thread, when the lock is lost."""
        _callback(callback)
        with self._client._mutex:
            if self._ended is None:
                self._callbacks.append(callback)
                return
            ended = self._ended
        if ended.code != "RELEASED":
            self._client._do_later(functools.partial(callback, ended))

    def release(self) -> None:
        """Releases the lock. If no node answers in time it goes on in the background; this never raises because of it."""
        if self._end("RELEASED", "it was released"):
            self._give_back(self._client._timeout)
        else:
            self._give_back()

    def _end(self, code: str, why: str) -> bool:
        """Ends the lock for its holder. Only the first end counts."""
        with self._client._mutex:
            if self._ended is not None:
                return False
            self._ended = LockLost(code, f"the lock {self.name!r} is not held any more: {why}")
            self._client._locks.discard(self)
            callbacks, self._callbacks = self._callbacks, []
        self._call.end()
        if code != "RELEASED":
            self.lost.set()
            for callback in callbacks:
                self._client._do_later(functools.partial(callback, self._ended))
        return True

    def _give_back(self, limit: float = 0) -> None:
        """Tells the cluster that the lock is free: within the limit, and beyond that in the background."""
        with self._client._mutex:
            gone, self._gone = self._gone, True
        if gone:
            return
        done = False
        try:
            done = limit > 0 and self._delete(limit)
        finally:
            if not done:
                self._client._do_later(lambda: self._delete(self._ttl))

    def _delete(self, limit: float) -> bool:
        return self._client._delete(self._path, {}, self._headers, limit)

    # Keeping it

    def _begin(self, sent: _Instant, expires_in: int, call: _Call) -> None:
        """Takes the answer that granted the lock."""
        now = _clock.now()
        self._term.answered(sent, now, expires_in)
        if self._term.due(now) <= 0:  # it waited: the time counts from a renewal
            self._term = _Term()
            self._renew(call, self._client._timeout)

    def _renew(self, call: _Call, limit: float) -> None:
        sent, answer = self._client._ask(call, "PUT", self._path, "expires_in", {}, self._headers, limit)
        self._term.answered(sent, _clock.now(), _nanoseconds(answer["expires_in"]))

    def _keep(self) -> None:
        """Renews the lock until it ends."""
        while not self._call.ended.wait(max(0.02, self._term.due(_clock.now()) / 1e9)):
            left = self.remaining()
            try:
                if left:
                    self._renew(self._call, left)
            except LockLost as err:
                self._gone = True
                self._end(err.code, err.message)
            except CoorddError:  # while time is left nothing is lost
                self._call.ended.wait(min(0.5, left / 10))

    def _forked(self) -> None:
        """Ends the lock in a child process. What its threads had in hand is never touched again."""
        self._ended = LockLost("NOT_HELD", f"the lock {self.name!r} is not held here, but by the process that forked this one")
        self._gone, self._callbacks, self._call = True, [], _Call()
        self.lost = _Lost(self)
        self.lost.set()


# ---- Numbers

_SESSION_USED = 60.0  # for so long numbers are asked for in one session
_SESSION_OVER = ("SESSION_EXPIRED", "SESSION_UNKNOWN", "DENIED")  # the last: a cluster that began anew has given its number to another one


class Sequence:
    """Numbers that nobody else gets. They are taken in ranges, so that there may be gaps, and those of several programs interleave."""

    def __init__(self, client: Client, name: str) -> None:
        self.name, self._client = name, client

    def next(self) -> int:
        """Draws a number."""
        return self._client._range(self.name, "NUMBER").take().number


class _Drawn(NamedTuple):
    """A number, and what makes a UUID of it."""

    number: int
    domain: int
    sequence: int
    millis: int

    def uuid8(self) -> uuid.UUID:
        n = self.number % (1 << 64)
        bits = n >> 16 << 66 | 8 << 62 | (n >> 4 & 0xFFF) << 50 | 2 << 48 | (n & 15) << 44 | self.domain << 28 | self.sequence << 4 | 4
        check = 0
        for octet in bits.to_bytes(15, "big"):
            check = (check << 8 & 0x3FFF) ^ _CRC14[check >> 6 ^ octet]
        return uuid.UUID(int=bits << 14 | check ^ 0x3FFF)

    def uuid7(self) -> uuid.UUID:
        n = self.number
        return uuid.UUID(int=self.millis << 80 | 7 << 76 | (n >> 30 & 0xFFF) << 64 | 2 << 62 | (n & 0x3FFFFFFF) << 32 | n >> 42 << 16 | self.domain)


def _crc14_of(octet: int) -> int:
    rest = octet << 6
    for _ in range(8):
        rest = rest << 1 ^ (0x202D if rest & 0x2000 else 0)
    return rest & 0x3FFF


_CRC14 = [_crc14_of(octet) for octet in range(256)]


class _Range:
    """The numbers of a sequence that are at hand, for one purpose."""

    def __init__(self, client: Client, name: str, purpose: str) -> None:
        self.client, self.path, self.purpose = client, _path("sequences", name), purpose
        self.size, self.most = (1, 0) if purpose == "NUMBER" else (100, 0)  # most 0: the sequence is not known yet
        self.filled = -math.inf  # when
        self.mutex, self.filling = threading.RLock(), threading.RLock()
        self.numbers: Tuple[Iterator[int], int, int] = iter(()), 0, 0
        self.millis = 0
        self.session: Dict[str, Any] = {}  # that numbers are asked for in, and its last seq
        self.opened = -math.inf  # when

    def at_hand(self) -> Optional[_Drawn]:
        with self.mutex:
            numbers, domain, sequence = self.numbers
            for n in numbers:
                self.millis = max(self.millis, time.time_ns() // 1_000_000)
                return _Drawn(n, domain, sequence, self.millis)
            return None

    def take(self) -> _Drawn:
        while True:
            drawn = self.at_hand()
            if drawn is None:
                with self.filling:
                    drawn = self.at_hand()  # another thread may have been first
                    if drawn is None:
                        self.fill()
            if drawn is not None:
                return drawn

    def fill(self) -> None:
        """Takes a range."""
        now = time.monotonic()
        if now - self.filled < 1:
            self.size *= 2
        elif now - self.filled > 10:
            self.size = max(1, self.size // 2)
        for again in (True, False):
            if not self.most:
                self.most = 1_000_000 if self.purpose == "UUID7" else self.describe()
            self.size = min(self.size, self.most)
            try:
                r = self.alloc({"count": self.size, "min_count": 1, "purpose": self.purpose})
                break
            except CoorddError as err:
                if err.code != "SEQ_NOT_FOUND" or not again:
                    raise
                self.most = 0  # it was deleted
        lo, count, step = int(r["lo"]), int(r["count"]), int(r["step"])
        with self.mutex:
            self.filled = now
            self.numbers = iter(range(lo, lo + count * step, step)), int(r["domain"]), int(r["sequence_id"])

    def alloc(self, params: Dict[str, Any]) -> Dict[str, Any]:
        """Asks for numbers once, however often that is sent. An Idempotency-Key would cost the cluster a session for each request, which is
        each number of a strict sequence: these are numbered in one session."""
        if self.purpose != "NUMBER":  # a UUID that nobody got is no loss
            return self.client._request("POST", self.path + "/alloc", "lo", params)
        while True:
            now = time.monotonic()
            old = now - self.opened < _SESSION_USED
            if not old:
                secret = secrets.token_hex(16)  # which is base64 too
                ttl = _duration(min(_SESSION_USED + 2 * self.client._timeout, 86_400))  # it outlives the repeats of its last request
                opened = self.client._request("POST", "/sessions", "session",
                                              {"ttl": ttl, "owner": self.client._who(), "secret": secret, "nonce": secrets.token_hex(16)})
                self.session, self.opened = {"session": opened["session"], "secret": secret, "seq": 0}, now
            self.session["seq"] += 1
            try:
                return self.client._request("POST", self.path + "/alloc", "lo", {**params, **self.session})
            except CoorddError as err:
                if err.code not in _SESSION_OVER or not old:
                    raise
                self.opened = -math.inf

    def describe(self) -> int:
        """How many numbers may be taken at once. The sequence is made if it is not there."""
        while True:
            for method in ("GET", "POST"):
                try:
                    info = self.client._request(method, self.path, "sequence")["sequence"]
                    return 1 if info["order"] == "STRICT" else int(info["max_range"])
                except CoorddError as err:
                    if err.code not in ("SEQ_NOT_FOUND", "SEQ_CONFLICT"):  # the latter: somebody else made it in this moment
                        raise


# ---- asyncio


async def _in_thread(do: Callable[[_Call], T], undo: Optional[Callable[[T], object]] = None) -> T:
    """Does something in a thread of its own, so that the event loop neither waits for it, nor anything for the event loop."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()
    call = _Call()

    def deliver(result: Callable[[], T]) -> None:
        try:
            value = result()
        except BaseException as err:
            if not future.cancelled():
                future.set_exception(err)
            return
        if not future.cancelled():
            future.set_result(value)
        elif undo is not None:
            _thread(functools.partial(undo, value)).start()

    def run() -> None:
        try:
            result: Callable[[], T] = functools.partial(_same, do(call))
        except BaseException as err:
            result = functools.partial(_throw, err)
        try:
            loop.call_soon_threadsafe(deliver, result)
        except RuntimeError:  # the loop is closed
            if undo is not None:
                undo(result())

    _thread(run).start()
    try:
        return await future
    except asyncio.CancelledError:
        call.end()
        if undo is not None and future.done() and not future.cancelled() and future.exception() is None:  # it came before the task woke
            _thread(functools.partial(undo, future.result())).start()
        raise


def _callback(callback: object) -> None:
    if not callable(callback) or inspect.iscoroutinefunction(callback):
        raise TypeError(f"on_lost takes a plain function, not {callback!r}; a coroutine awaits lock.lost.wait()")


def _same(value: T) -> T:
    return value


def _throw(err: BaseException) -> NoReturn:
    raise err


class AsyncClient(_Locks["_Taking"]):
    """A client for asyncio. Its locks are renewed by threads, also while the event loop is blocked."""

    def __init__(self, client: Client) -> None:
        self._client = client

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Releases all locks and ends all waits."""
        await _in_thread(lambda _: self._client.close())

    def _take(self, wish: _Wish) -> _Taking:
        return _Taking(self._client, wish)

    async def lock_info(self, name: str) -> LockInfo:
        """Shows who holds a lock."""
        return await _in_thread(lambda _: self._client.lock_info(name))

    async def new_uuid(self) -> uuid.UUID:
        """Draws a UUID that nobody else gets: of version 8, from numbers at hand."""
        return (await _take_number(self._client._range("uuid", "UUID"))).uuid8()

    async def new_uuid7(self) -> uuid.UUID:
        """Draws a UUID of version 7, which sorts by time."""
        return (await _take_number(self._client._range("uuid7", "UUID7"))).uuid7()

    def sequence(self, name: str) -> AsyncSequence:
        """The numbers of a sequence, which is made if it is not there."""
        return AsyncSequence(self._client.sequence(name))


async def _take_number(numbers: _Range) -> _Drawn:
    drawn = numbers.at_hand()
    return await _in_thread(lambda _: numbers.take()) if drawn is None else drawn


class AsyncSequence:
    """Numbers that nobody else gets, as those of Sequence."""

    def __init__(self, sequence: Sequence) -> None:
        self.name, self._sequence = sequence.name, sequence

    async def next(self) -> int:
        """Draws a number."""
        return (await _take_number(self._sequence._client._range(self.name, "NUMBER"))).number


class _Taking:
    """A lock that is being taken: `await` it, or `async with` it."""

    def __init__(self, client: Client, wish: _Wish) -> None:
        self._client, self._wish = client, wish

    def __await__(self) -> Generator[Any, None, AsyncLock]:
        return self._take().__await__()

    async def _take(self) -> AsyncLock:
        return AsyncLock(await _in_thread(lambda call: self._client._take(self._wish, call), Lock.release))

    async def __aenter__(self) -> AsyncLock:
        self._lock = await self
        return self._lock

    async def __aexit__(self, kind: Optional[Type[BaseException]], *_: object) -> None:
        await self._lock.__aexit__(kind)


class _AsyncLost(asyncio.Event):
    """Set when a lock is lost. Whoever asks finds that out at once, though the event loop was blocked."""

    def __init__(self, lock: Lock) -> None:
        super().__init__()
        self._lock = lock

    def is_set(self) -> bool:
        return self._lock.lost.is_set()


class AsyncLock:
    """A lock that is held, and renewed by itself until it is released. Its fields are those of Lock; lost is an asyncio.Event."""

    def __init__(self, lock: Lock) -> None:
        self.name, self.fence = lock.name, lock.fence
        self.lost: asyncio.Event = _AsyncLost(lock)
        self._lock, self._loop = lock, asyncio.get_running_loop()
        self.on_lost(lambda _: self.lost.set())

    async def __aenter__(self) -> AsyncLock:
        self.check()
        return self

    async def __aexit__(self, kind: Optional[Type[BaseException]], *_: object) -> None:
        """Releases the lock, and raises LockLost if it was lost meanwhile."""
        await _in_thread(lambda _: self._lock.__exit__(kind))

    def __repr__(self) -> str:
        return repr(self._lock)

    def remaining(self) -> float:
        """For how long the lock is surely held if nobody renews it. 0: not any more."""
        return self._lock.remaining()

    def valid(self) -> bool:
        """Whether the lock is held. It looks at the clocks, and is right also after the event loop was blocked."""
        return self._lock.valid()

    def check(self) -> None:
        """Raises LockLost unless the lock is held."""
        self._lock.check()

    def on_lost(self, callback: Callable[[LockLost], object]) -> None:
        """Calls back, in the event loop, when the lock is lost."""
        _callback(callback)

        def tell(why: LockLost) -> None:
            try:
                self._loop.call_soon_threadsafe(callback, why)
            except RuntimeError:
                pass  # the loop is closed

        self._lock.on_lost(tell)

    async def release(self) -> None:
        """Releases the lock. If no node answers in time it goes on in the background; this never raises because of it."""
        await _in_thread(lambda _: self._lock.release())


# ---- The process

_clients: weakref.WeakSet[Client] = weakref.WeakSet()


def _at_exit() -> None:
    for client in list(_clients):
        client.close()


def _after_fork() -> None:
    _clock.mutex = threading.RLock()
    for client in list(_clients):
        client._forked()


atexit.register(_at_exit)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
