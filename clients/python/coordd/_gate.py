"""A local queue in front of a limited resource."""

from __future__ import annotations

import collections
from typing import Optional

from ._runtime import Flag, reraise_interrupt


class Gate:
    """Admits callers in arrival order. Concurrent threads can exceed the limit by one each."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._inside: set[object] = set()
        self._queue: collections.OrderedDict[object, Flag] = collections.OrderedDict()

    def enter(self, member: object) -> Optional[Flag]:
        """Returns None, or the flag that announces the member's turn. Always call `leave`."""
        if len(self._inside) < self._limit and not self._queue:
            self._inside.add(member)
            return None
        turn = self._queue[member] = Flag()
        self._admit()
        return turn

    def leave(self, member: object) -> bool:
        """Reports whether the gate is now unused."""
        self._queue.pop(member, None)
        self._inside.discard(member)
        if self._queue:
            self._admit()
        return not self._inside

    def _admit(self) -> None:
        while self._queue and len(self._inside) < self._limit:
            try:
                member, turn = next(iter(self._queue.items()))
            except (StopIteration, RuntimeError, KeyError) as err:  # another thread was faster
                reraise_interrupt(err)
                continue
            self._inside.add(member)  # first, so that a concurrent `leave` cannot miss the place
            if self._queue.pop(member, None) is None:
                self._inside.discard(member)
            turn.set()
