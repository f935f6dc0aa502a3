"""Ranges of numbers, and the UUIDs that are made of them."""

from __future__ import annotations

import dataclasses
import functools
import itertools
import math
import os
import secrets
import threading
import uuid
from typing import Callable, Iterator, Optional, TypeVar

from . import _args
from ._attempt import Call
from ._cluster import Cluster
from ._core import Core
from ._errors import CoorddError, error
from ._gate import Gate
from ._node import Json, Mismatch, expect
from ._policy import ErrorClass, classify
from ._runtime import Flag, process, processes, reraise_interrupt
from ._steps import WHICH_RUNNER, Steps, Wait, run
from ._time import monotonic, wall_ns

T = TypeVar("T")

_SESSION_USE = 60.0  # how long one session serves allocations
_MAX_RANGE = 1_000_000  # a node shortens a range to the sequence's max_range
_GATE_GRACE = 0.5  # lets an earlier call end, whose error explains the timeout
_GATE_POLL = 0.005
_MAX_SNOWFLAKES = 1000  # in one request
_MAX_NEW_DOMAIN = 32767  # only a restore or a recovery gives a cluster a higher ID domain

# The remedies for a sequence that would repeat numbers.
_CREATE = "run `coordd seq create NAME --start N` with the sequence's other settings"
_RECREATE = f"stop the sequence's other clients, run `coordd seq delete NAME`, then {_CREATE}"
_ADVANCE = "run `coordd seq advance NAME --to N`"


@dataclasses.dataclass(frozen=True)
class Block:
    """An allocated range. Advancing `drawn` is atomic, so drawing needs no mutex."""

    lo: int
    size: int
    step: int
    domain: int
    sequence: int
    drawn: Iterator[int]
    cluster: Cluster

    def precedes(self, number: int) -> bool:
        return (number - self.lo - self.size * self.step) * self.step >= 0

    def repeat_error(self, name: str, remedy: str) -> CoorddError:
        side = "above" if self.step > 0 else "below"
        reached = self.lo + (self.size - 1) * self.step
        return error("WRONG_CLUSTER",
                     f"sequence {name!r} could repeat numbers of cluster {self.cluster.id}, which "
                     f"was replaced: {remedy}; N must be {side} every number that any client has "
                     f"received (this client alone has reached {reached})")


Drawn = tuple[int, Block]


class Ranges:
    """The cached numbers of a client."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._last: dict[str, Block] = {}  # by sequence; a child process inherits them
        self._ranges: dict[tuple[object, str, str], Range] = {}

    def get(self, name: str, purpose: str) -> Range:
        """Returns the range of the current process."""
        key = (process(), name, purpose)
        return self._ranges.get(key) or self._ranges.setdefault(
            key, Range(self._core, self._last, name, purpose))


class Range:
    """The cached numbers of one sequence, for one purpose and one process."""

    def __init__(self, core: Core, last_ranges: dict[str, Block], name: str, purpose: str) -> None:
        self.core, self.name, self.purpose = core, name, purpose
        self.last_ranges = last_ranges
        self.path, self.process = _args.path("sequences", name), process()
        self.cluster = core.transport.binding.current()  # of the session and the description
        self.block = Block(0, 0, 1, 0, 0, itertools.count(), self.cluster)
        self.size = 1 if purpose == "NUMBER" else 100
        self.max_size = 0  # 0: the sequence is not known yet
        self.sequence_id = 0  # stays 0 for the cluster's own sequence of UUID7s
        self.cycles = False
        self.start = 0
        self.restored: Optional[bool] = None  # the cluster comes from a restore; None: unknown
        self.filled = self.opened = -math.inf
        self.session: Json = {}  # with the last `seq`
        self._gates: dict[object, threading.RLock] = {}
        self._queues: dict[object, Gate] = {}  # of each runner's routines, which share one thread
        self._served = 0.0  # the end of the latest allocation that the cluster did not delay
        self._filling = False
        self._latest = Call()  # of the latest allocation

    def cached(self) -> Optional[Drawn]:
        block = self.block
        index = next(block.drawn)
        if index < block.size and not block.cluster.successor:
            return block.lo + index * block.step, block
        return None

    def take(self) -> Steps[Drawn]:
        """Returns a number. The timeout includes the time behind calls that the cluster delays."""
        start, runner = monotonic(), (yield WHICH_RUNNER)
        if runner is None:
            return (yield from self._take(start, blocks=True))
        queue = self._queues.get(runner) or self._queues.setdefault(runner, Gate(1))
        member = object()
        try:
            turn = queue.enter(member)
            while turn is not None and not (yield Wait(turn, self._patience(start))):
                if self._patience(start) <= 0:
                    raise self._queue_error()
            return (yield from self._take(start, blocks=False))
        finally:
            queue.leave(member)

    def _deadline(self, start: float) -> float:
        return max(start, self._served) + self.core.timeout

    def _patience(self, start: float) -> float:
        return min(self._deadline(start) + _GATE_GRACE - monotonic(), threading.TIMEOUT_MAX)

    def _take(self, start: float, blocks: bool) -> Steps[Drawn]:
        drawn = self.cached()
        if drawn is not None:
            return drawn
        # A monkey patch replaces threading.Lock, and then needs a gate of its own kind.
        gate = self._gates.setdefault(threading.Lock, threading.RLock())
        try:
            entered = False
            while not entered and (left := self._patience(start)) > 0:
                entered = gate.acquire(timeout=left) if blocks else gate.acquire(blocking=False)
                if not entered:
                    yield Wait(Flag(), _GATE_POLL)
            drawn = self.cached()
            if drawn is None and (not entered or monotonic() >= self._deadline(start)):
                raise self._queue_error()
            return drawn or (yield from self._fill(Call(deadline=self._deadline(start))))
        finally:
            try:  # `entered` would be unset after an interrupt that directly follows the acquire
                gate.release()
            except RuntimeError as err:
                reraise_interrupt(err)

    def _queue_error(self) -> CoorddError:
        cause = self._latest.cause
        message = f"timed out behind other requests for sequence {self.name!r}"
        if cause is None:
            return error("TIMEOUT", message, True)
        return error(cause.code, f"{message}: {cause.message}", cause.retryable, cause.details)

    def _fill(self, call: Call) -> Steps[Drawn]:
        """Allocates a range and returns its first number. A signal handler may re-enter."""
        nested, before = self._filling, self.block
        try:
            self._filling = True
            self._latest = call
            block = yield from self._allocate(call, nested)
            if call.cause is None:
                self._served = monotonic()
        finally:
            if not nested:
                self._filling = False
        if self.block is before or (block.lo - self.block.lo) * block.step > 0:  # keeps the order
            self.block = block
            if self.purpose == "NUMBER":
                self.last_ranges[self.name] = block
        return block.lo, block

    def _allocate(self, call: Call, nested: bool) -> Steps[Block]:
        now = monotonic()
        if now - self.filled < 1:
            self.size *= 2
        elif now - self.filled > 10:
            self.size = max(1, self.size // 2)
        retried = False
        while True:
            cluster = self.core.transport.binding.current()
            if cluster is not self.cluster:
                self.max_size = 0
                self.opened = -math.inf
                self.restored = None
                self.cluster = cluster
            try:
                if self.purpose == "UUID7":
                    self.max_size = self.max_size or _MAX_RANGE
                elif not self.max_size or self._earlier_range():
                    yield from self._describe(call)
                size = self.size = max(1, min(self.size, self.max_size))
                block = yield from self._request(call, size, nested)
                yield from self._check_continues(call, block.lo, block.step)
            except CoorddError as err:
                reraise_interrupt(err)
                if classify(err) is ErrorClass.OTHER_CLUSTER and cluster.successor:
                    continue
                if err.code == "COUNT_TOO_LARGE" and self.size > 1:  # from a node before 0.5.0
                    self.max_size = self.size // 2
                    continue
                if err.code != "SEQ_NOT_FOUND" or retried:
                    raise
                self.max_size, retried = 0, True  # the sequence was deleted
            else:
                self.size = block.size
                self.filled = now
                return block

    def _earlier_range(self) -> Optional[Block]:
        """Returns the last range of the sequence, if that range came from a replaced cluster."""
        last = self.last_ranges.get(self.name) if self.purpose == "NUMBER" else None
        return last if last is not None and last.cluster is not self.cluster else None

    def _check_continues(self, call: Call, first: Optional[int], step: int) -> Steps[None]:
        """Raises unless an operator has set the sequence past the range of a replaced cluster.

        `first` proves nothing by itself, because other clients also move a sequence that began
        again. A restored cluster is the exception: it issues no number before an advance.
        """
        last = self._earlier_range()
        if last is None or self.cycles:
            return
        if first is None:
            raise last.repeat_error(self.name, _CREATE)
        same_direction = step * last.step > 0
        if not same_direction or not (last.precedes(self.start)
                                      or (yield from self._was_restored(call))):
            raise last.repeat_error(self.name, _RECREATE)
        if not last.precedes(first):
            raise last.repeat_error(self.name, _ADVANCE)

    def _was_restored(self, call: Call) -> Steps[bool]:
        if self.restored is None:
            # Not the range's session, which an interrupted request may be using.
            _, domain = yield from self._new_session(call)
            self.restored = domain > _MAX_NEW_DOMAIN
        return self.restored

    def _send(self, call: Call, method: str, path: str, params: Json, parse: Callable[[Json], T],
              headers: Optional[dict[str, str]] = None) -> Steps[T]:
        call.only_in = self.cluster
        return self.core.request(method, path, params, parse, headers, call)

    def _request(self, call: Call, size: int, nested: bool) -> Steps[Block]:
        """Allocates a range, and checks that it belongs to the sequence."""
        cluster = self.cluster

        def parse(response: Json) -> Block:
            count = int(response["count"])
            if not 1 <= count <= size:
                raise Mismatch(f"received {count} numbers, but requested {size}")
            sequence_id = int(response["sequence_id"])
            if self.purpose == "UUID7" or described:
                expect("sequence ID", sequence_id, self.sequence_id)
            return Block(int(response["lo"]), count, int(response["step"]),
                         int(response["domain"]), sequence_id, itertools.count(1), cluster)

        described = False
        block = yield from self._request_once(call, size, nested, parse)
        if block.sequence != self.sequence_id:  # as after a sequence was deleted and created again
            yield from self._describe(Call(deadline=call.deadline))
        if block.sequence == self.sequence_id:
            return block
        described = True
        return (yield from self._request_once(call, size, nested, parse))

    def _request_once(self, call: Call, size: int, nested: bool,
                      parse: Callable[[Json], Block]) -> Steps[Block]:
        """Allocates exactly once, however often the request is sent.

        An idempotency key would cost the cluster a session for each number of a strict sequence,
        so requests are numbered in one session instead.
        """
        path = self.path + "/alloc"
        params = {"count": size, "min_count": 1, "purpose": self.purpose}
        if self.purpose != "NUMBER":  # a gap between UUIDs is harmless
            return (yield from self._send(call, "POST", path, params, parse))
        if nested or self.process is not process():  # another request may be using the session
            key = {"Idempotency-Key": secrets.token_hex(16)}
            return (yield from self._send(call, "POST", path, params, parse, key))
        while True:
            reused = monotonic() - self.opened < _SESSION_USE
            if not reused:
                yield from self._open_session(call)
            self.session["seq"] += 1
            try:
                numbered = {**params, **self.session}
                return (yield from self._send(call, "POST", path, numbered, parse))
            except CoorddError as err:
                reraise_interrupt(err)
                # DENIED: another client has the session's ID, in a cluster that was not reported.
                session_over = classify(err) is ErrorClass.LOST or err.code == "DENIED"
                if not session_over or not reused:
                    raise
                self.opened = -math.inf

    def _open_session(self, call: Call) -> Steps[None]:
        now = monotonic()
        self.session, _ = yield from self._new_session(call)
        self.opened = now

    def _new_session(self, call: Call) -> Steps[tuple[Json, int]]:
        """Returns a session, and the ID domain of its cluster."""
        secret = secrets.token_hex(16)  # hex is valid base64
        ttl = min(_SESSION_USE + 2 * self.core.timeout, 86_400)  # outlasts the last retry
        params = {"ttl": _args.format_duration(ttl), "owner": self.core.state().owner,
                  "secret": secret, "nonce": secrets.token_hex(16)}

        def parse(response: Json) -> tuple[Json, int]:
            session = {"session": str(int(response["session"])), "secret": secret, "seq": 0}
            return session, int(response.get("domain", 0))

        return self._send(call, "POST", "/sessions", params, parse)

    def _describe(self, call: Call) -> Steps[None]:
        """Reads the settings of the sequence, and creates the sequence if necessary."""

        def parse(response: Json) -> Json:
            info: Json = response["sequence"]
            expect("sequence", info["name"], self.name)
            self.sequence_id = int(info["sequence_id"])
            self.cycles = bool(info.get("cycle"))
            self.start = int(info.get("start", 0))
            self.max_size = 1 if info["order"] == "STRICT" else _MAX_RANGE
            return info

        while True:
            for method in ("GET", "POST"):
                try:
                    info = yield from self._send(call, method, self.path, {}, parse)
                except CoorddError as err:
                    reraise_interrupt(err)
                    if err.code not in ("SEQ_NOT_FOUND", "SEQ_CONFLICT"):  # created concurrently
                        raise
                    self.cycles = False
                    yield from self._check_continues(call, None, 0)  # a new one would start again
                else:
                    if info.get("restored"):  # the allocation fails with RESTORED
                        self.restored = True
                    elif self._earlier_range():
                        # Before the allocation, so that failing calls do not advance the sequence.
                        yield from self._check_continues(call, int(info["next"]),
                                                         int(info["step"]))
                    return


class Source:
    """Draws from the current process's range. A fork invalidates the range, not the source."""

    def __init__(self, ranges: Ranges, name: str, purpose: str) -> None:
        self._ranges, self._key = ranges, (name, purpose)
        self._range: Optional[Range] = None
        # The bits that consecutive UUID7s share, after the time, number and domain they apply to.
        self._uuid7_base = (0, 0, 0, 0)

    def range(self) -> Range:
        numbers = self._range = self._ranges.get(*self._key)
        return numbers

    def cached(self) -> Optional[Drawn]:
        numbers = self._range
        if numbers is None or numbers.process is not processes.get(os.getpid()):
            numbers = self.range()
        block = numbers.block  # Range.cached, inlined: this is the path of almost every ID
        index = next(block.drawn)
        if index < block.size and not block.cluster.successor:
            return block.lo + index * block.step, block
        return None

    def take(self) -> Steps[Drawn]:
        return self.range().take()

    def number(self) -> int:
        """Does what `cached` and `take` do for a plain number, without building a tuple."""
        numbers = self._range
        if numbers is not None and numbers.process is processes.get(os.getpid()):
            block = numbers.block
            index = next(block.drawn)
            if index < block.size and not block.cluster.successor:
                return block.lo + index * block.step
        return run(self.take())[0]

    def uuid7(self, drawn: Drawn) -> uuid.UUID:
        n, block = drawn
        until, high, domain, bits = self._uuid7_base
        now = wall_ns()
        if now >= until or n >> 30 != high or block.domain != domain:
            millis = max(now, until - 1) // 1_000_000  # ignores a backward step of the clock
            bits = (millis << 80 | 7 << 76 | (n >> 30 & 0xFFF) << 64 | 2 << 62 | n >> 42 << 16
                    | block.domain)
            self._uuid7_base = ((millis + 1) * 1_000_000, n >> 30, block.domain, bits)
        return _uuid(bits | (n & 0x3FFFFFFF) << 32)


_set_int, _set_is_safe = vars(uuid.UUID)["int"].__set__, vars(uuid.UUID)["is_safe"].__set__


def _uuid(bits: int, kind: type[uuid.UUID] = uuid.UUID,
          unknown: object = uuid.SafeUUID.unknown) -> uuid.UUID:
    """Does what uuid.UUID(int=bits) does, without the argument checks that double its cost."""
    result = object.__new__(kind)
    _set_int(result, bits)
    _set_is_safe(result, unknown)
    return result


def _with_crc14(bits: int) -> int:
    rest = bits << 14
    while rest >> 14:
        rest ^= 0x602D << rest.bit_length() - 15
    return bits << 14 | rest


def _number_bits(n: int) -> int:
    return n >> 16 << 66 | (n >> 4 & 0xFFF) << 50 | (n & 15) << 44


# The CRC is linear, so a UUID is the XOR of a part for the number's low byte and one for the rest.
@functools.lru_cache(maxsize=None)
def _uuid8_low(octet: int) -> int:
    return _with_crc14(_number_bits(octet))


@functools.lru_cache(maxsize=16)
def _uuid8_high(high: int, domain: int, sequence: int) -> int:
    number = _number_bits((high << 8) % (1 << 64))
    return _with_crc14(number | 8 << 62 | 2 << 48 | domain << 28 | sequence << 4 | 4) ^ 0x3FFF


def uuid8(drawn: Drawn) -> uuid.UUID:
    n, block = drawn
    return _uuid(_uuid8_high(n >> 8, block.domain, block.sequence) ^ _uuid8_low(n & 0xFF))


def snowflakes(core: Core, pool: str, layout: str, count: int) -> Steps[list[int]]:
    """Requests snowflakes. The client caches none, because each contains a timestamp."""
    ids: list[int] = []
    count = _args.integer("count", count, 1)
    while len(ids) < count:
        size = min(count - len(ids), _MAX_SNOWFLAKES)

        def parse(response: Json) -> list[int]:
            expect("count", len(response["ids"]), size)
            return [int(text) for text in response["ids"]]

        params = {"format": layout, "pool": pool, "count": size}
        ids += yield from core.request("POST", "/ids", params, parse)
    return ids
