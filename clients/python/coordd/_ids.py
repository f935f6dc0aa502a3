"""Ranges of numbers, and the UUIDs that are made of them."""

from __future__ import annotations

import itertools
import math
import secrets
import threading
import uuid
from typing import Iterator, NamedTuple, Optional

from . import _args
from ._core import Core
from ._errors import CoorddError
from ._node import Json, Mismatch, expect
from ._runtime import process, reraise_interrupt
from ._time import monotonic, wall_ns

_SESSION_USE = 60.0  # how long one session serves allocations
_SESSION_OVER = ("SESSION_EXPIRED", "SESSION_UNKNOWN", "DENIED")  # DENIED: after a restore
_MAX_UUID7_RANGE = 1_000_000
_MAX_SNOWFLAKES = 1000  # in one request


def _crc14(octet: int) -> int:
    rest = octet << 6
    for _ in range(8):
        rest = rest << 1 ^ (0x202D if rest & 0x2000 else 0)
    return rest & 0x3FFF


_CRC14 = [_crc14(octet) for octet in range(256)]


class _Block(NamedTuple):
    """An allocated range. Advancing `drawn` is atomic, so drawing needs no mutex."""

    lo: int
    size: int
    step: int
    domain: int
    sequence: int
    drawn: Iterator[int]


Drawn = tuple[int, _Block]


class Range:
    """The cached numbers of one sequence, for one purpose and one process."""

    def __init__(self, core: Core, name: str, purpose: str) -> None:
        self.core, self.name, self.purpose = core, name, purpose
        self.path, self.process = _args.path("sequences", name), process()
        self.block = _Block(0, 0, 1, 0, 0, itertools.count())
        self.size = 1 if purpose == "NUMBER" else 100
        self.max_size = 0  # 0: the sequence is not known yet
        self.filled = self.opened = -math.inf
        self.session: Json = {}  # with the last `seq`
        self.millis = 0
        self._gates: dict[object, threading.RLock] = {}
        self._filling = False

    def cached(self) -> Optional[Drawn]:
        block = self.block
        index = next(block.drawn)
        return (block.lo + index * block.step, block) if index < block.size else None

    def take(self) -> Drawn:
        drawn = self.cached()
        if drawn is None:
            # A monkey patch replaces threading.Lock, and then needs a gate of its own kind.
            with self._gates.setdefault(threading.Lock, threading.RLock()):
                drawn = self.cached() or self._fill()
        return drawn

    def _fill(self) -> Drawn:
        """Allocates a range and returns its first number. A signal handler may re-enter."""
        nested, before = self._filling, self.block
        try:
            self._filling = True
            block = self._allocate(nested)
        finally:
            if not nested:
                self._filling = False
        if self.block is before or (block.lo - self.block.lo) * block.step > 0:  # keeps the order
            self.block = block
        return block.lo, block

    def _allocate(self, nested: bool) -> _Block:
        now = monotonic()
        if now - self.filled < 1:
            self.size *= 2
        elif now - self.filled > 10:
            self.size = max(1, self.size // 2)
        retried = False
        while True:
            limit = self.max_size
            if not limit:
                limit = _MAX_UUID7_RANGE if self.purpose == "UUID7" else self._describe()
            size = min(self.size, limit)
            self.size, self.max_size = size, limit
            try:
                block = self._request(size, nested)
            except CoorddError as err:
                if err.code != "SEQ_NOT_FOUND" or retried:
                    raise
                self.max_size, retried = 0, True  # the sequence was deleted
            else:
                self.filled = now
                return block

    def _request(self, size: int, nested: bool) -> _Block:
        """Allocates exactly once, however often the request is sent.

        An idempotency key would cost the cluster a session for each number of a strict sequence,
        so requests are numbered in one session instead.
        """

        def parse(response: Json) -> _Block:
            count = int(response["count"])
            if not 1 <= count <= size:
                raise Mismatch(f"the response has {count} numbers, the request asked for {size}")
            return _Block(int(response["lo"]), count, int(response["step"]),
                          int(response["domain"]), int(response["sequence_id"]), itertools.count(1))

        path = self.path + "/alloc"
        params = {"count": size, "min_count": 1, "purpose": self.purpose}
        if self.purpose != "NUMBER":  # a gap between UUIDs is harmless
            return self.core.request("POST", path, params, parse)
        if nested or self.process is not process():  # another request may be using the session
            key = {"Idempotency-Key": secrets.token_hex(16)}
            return self.core.request("POST", path, params, parse, key)
        while True:
            reused = monotonic() - self.opened < _SESSION_USE
            if not reused:
                self._open_session()
            self.session["seq"] += 1
            try:
                return self.core.request("POST", path, {**params, **self.session}, parse)
            except CoorddError as err:
                if err.code not in _SESSION_OVER or not reused:
                    raise
                self.opened = -math.inf

    def _open_session(self) -> None:
        now, secret = monotonic(), secrets.token_hex(16)  # hex is valid base64
        ttl = min(_SESSION_USE + 2 * self.core.timeout, 86_400)  # outlasts the last retry
        params = {"ttl": _args.format_duration(ttl), "owner": self.core.owner(), "secret": secret,
                  "nonce": secrets.token_hex(16)}
        session = self.core.request("POST", "/sessions", params, lambda r: int(r["session"]))
        self.session = {"session": str(session), "secret": secret, "seq": 0}
        self.opened = now

    def _describe(self) -> int:
        """Returns the largest range of the sequence, and creates the sequence if necessary."""

        def parse(response: Json) -> int:
            info = response["sequence"]
            expect("sequence", info["name"], self.name)
            return 1 if info["order"] == "STRICT" else int(info["max_range"])

        while True:
            for method in ("GET", "POST"):
                try:
                    return self.core.request(method, self.path, {}, parse)
                except CoorddError as err:
                    reraise_interrupt(err)
                    if err.code not in ("SEQ_NOT_FOUND", "SEQ_CONFLICT"):  # created concurrently
                        raise

    def uuid7(self, drawn: Drawn) -> uuid.UUID:
        n, block = drawn
        millis = self.millis = max(self.millis, wall_ns() // 1_000_000)
        return uuid.UUID(int=millis << 80 | 7 << 76 | (n >> 30 & 0xFFF) << 64 | 2 << 62
                         | (n & 0x3FFFFFFF) << 32 | n >> 42 << 16 | block.domain)


def uuid8(drawn: Drawn) -> uuid.UUID:
    n, block = drawn[0] % (1 << 64), drawn[1]
    bits = (n >> 16 << 66 | 8 << 62 | (n >> 4 & 0xFFF) << 50 | 2 << 48 | (n & 15) << 44
            | block.domain << 28 | block.sequence << 4 | 4)
    check = 0
    for octet in bits.to_bytes(15, "big"):
        check = (check << 8 & 0x3FFF) ^ _CRC14[check >> 6 ^ octet]
    return uuid.UUID(int=bits << 14 | check ^ 0x3FFF)


def range_of(core: Core, name: str, purpose: str) -> Range:
    """Returns this process's range. Callers must not keep it: a fork invalidates it."""
    ranges, key = core.state().ranges, (name, purpose)
    return ranges.get(key) or ranges.setdefault(key, Range(core, name, purpose))


def snowflakes(core: Core, pool: str, count: int) -> list[int]:
    """Requests snowflakes. The client caches none, because each contains a timestamp."""
    ids: list[int] = []
    while len(ids) < count:
        size = min(count - len(ids), _MAX_SNOWFLAKES)

        def parse(response: Json) -> list[int]:
            expect("count", len(response["ids"]), size)
            return [int(text) for text in response["ids"]]

        ids += core.request("POST", "/ids", {"format": "snowflake", "pool": pool, "count": size},
                            parse)
    return ids
