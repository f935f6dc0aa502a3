"""Clocks and leases. The rules are in docs/protocol.md, "How long a hold may be relied on"."""

from __future__ import annotations

import datetime
import functools
import time
from typing import Callable, NamedTuple, Optional

SECOND = 1_000_000_000
EPOCH = datetime.datetime.fromisoformat("1970-01-01T00:00:00+00:00")


def _reader(clock: str, fallback: Callable[[], int]) -> Callable[[], int]:
    """Binds a system clock at import. The cluster's time runs on while a test freezes or mocks
    `time`, and freezegun also replaces bare references to its functions in other modules."""
    for name in clock.split():
        if hasattr(time, name):
            return functools.partial(time.clock_gettime_ns, getattr(time, name))
    return functools.partial(fallback)


# CLOCK_BOOTTIME keeps counting while the machine is suspended.
monotonic_ns = _reader("CLOCK_BOOTTIME CLOCK_MONOTONIC", time.monotonic_ns)
wall_ns = _reader("CLOCK_REALTIME", time.time_ns)


def monotonic() -> float:
    return monotonic_ns() / SECOND


class Instant(NamedTuple):
    """One reading of both clocks, in nanoseconds since the reader's start."""

    mono: int
    wall: int


class ForwardClock:
    """Removes backward steps from the wall clock, so that a later suspend counts in full."""

    NOISE = 10_000_000  # two readings may differ by this much although no clock was set

    def __init__(self) -> None:
        # The wall clock's lead at the last step or suspend, and the sum of all backward steps.
        # One attribute holds both, so that concurrent readers need no mutex.
        self._offsets = (0, 0)

    def read(self, source: Callable[[], Instant]) -> Instant:
        ahead, back = self._offsets  # before the clocks: an old reading must not undo a suspend
        at = source()
        lead = at.wall + back - at.mono
        if lead > ahead + self.NOISE:
            self._offsets = (lead, back)
        elif lead < ahead - self.NOISE:
            self._offsets = (ahead, back + ahead - lead)
            lead = ahead
        return Instant(at.mono, at.mono + lead)

    def now(self) -> Instant:
        """Reads this machine's clocks, and reads them again with care if they have diverged."""
        ahead, back = self._offsets
        mono, wall = monotonic_ns() - _START.mono, wall_ns() - _START.wall + back
        if -self.NOISE <= wall - mono - ahead <= self.NOISE:
            return tuple.__new__(Instant, (mono, wall))  # skips a frame
        return self.read(read_clocks)


class _Budget:
    """A duration that counts from an instant."""

    __slots__ = ("sent", "length", "renew_offset")

    def __init__(self, sent: Instant, length: int, renew_offset: Optional[int]) -> None:
        self.sent, self.length = sent, length
        self.renew_offset = renew_offset  # see Lease.due

    def elapsed(self, at: Instant) -> int:
        """Uses the clock that advanced further."""
        mono, wall = at.mono - self.sent.mono, at.wall - self.sent.wall
        return mono if mono > wall else wall


class Lease:
    """How long a hold may be relied on. A lost lease stays lost."""

    def __init__(self) -> None:
        self.lost = False
        self._budget: Optional[_Budget] = None  # None before the first response

    def left(self, at: Instant) -> int:
        budget = self._budget
        if budget is None or self.lost:
            return 0
        left = budget.length - budget.elapsed(at)
        if left > 0:
            return left
        self.lost = True
        return 0

    def extend(self, sent: Instant, at: Instant, expires_in: int,
               renew_offset: Optional[int] = None) -> None:
        """Applies a response that arrived at `at` for a request that left at `sent`."""
        old = self._budget
        if old is None or self.left(at) > 0 and sent.mono + expires_in > old.sent.mono + old.length:
            self._budget = _Budget(sent, expires_in, renew_offset)

    def due(self, at: Instant) -> int:
        """Returns the time until the next renewal, which is due after a third of the lease.

        The renewal moves up by less than a second to fall on the leader's beat.
        """
        budget = self._budget
        if budget is None:
            return 0
        interval = budget.length // 3
        if budget.renew_offset is not None and interval >= SECOND:
            interval -= (interval - budget.renew_offset) % SECOND
        return interval - budget.elapsed(at)


def read_clocks() -> Instant:
    for _ in range(3):  # a thread switch between the two readings would look like a suspend
        mono, wall = monotonic_ns(), wall_ns()
        if monotonic_ns() - mono < ForwardClock.NOISE // 10:
            break
    return Instant(mono - _START.mono, wall - _START.wall)


_START = Instant(monotonic_ns(), wall_ns())
now = ForwardClock().now
