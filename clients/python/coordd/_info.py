"""The state of a lock, as other clients see it."""

from __future__ import annotations

import dataclasses
from typing import Iterator, Mapping, Optional

from . import _args
from ._attempt import Call
from ._cluster import Cluster
from ._core import Core
from ._node import Json, expect
from ._steps import Steps, run
from ._time import SECOND


@dataclasses.dataclass(frozen=True)
class Holder:
    """One holder of a lock."""

    owner: str
    fence: int
    mode: str  # EXCLUSIVE, SHARED or SEMAPHORE
    count: int
    metadata: Mapping[str, str]
    expires_in: float


@dataclasses.dataclass(frozen=True)
class LockInfo:
    """The holders of a lock, and the length of its queue."""

    name: str
    state: str  # FREE, HELD or DELAYED
    holders: list[Holder]
    waiting: int


def _parse_lock(lock: Json) -> LockInfo:
    holders = [Holder(h["owner"], int(h["fence"]), h["mode"], int(h["count"]), h["metadata"],
                      _args.parse_duration(h["expires_in"]) / SECOND) for h in lock["holders"]]
    return LockInfo(lock["name"], lock["state"], holders, int(lock["waiting"]))


def lock_info(core: Core, name: str) -> Steps[LockInfo]:
    def parse(response: Json) -> LockInfo:
        expect("lock", response["lock"]["name"], name)
        return _parse_lock(response["lock"])

    return core.request("GET", _args.path("locks", name), {}, parse)


class LockPages:
    """Reads a list of locks page by page. A page before the last one can be empty."""

    def __init__(self, core: Core, prefix: str, contains: str, page_size: Optional[int]) -> None:
        self.more = True
        self._core = core
        self._cluster: Optional[Cluster] = None  # of the first page
        self._query: Json = {"prefix": _args.text("prefix", prefix)}
        if _args.text("contains", contains):
            self._query["contains"] = contains
        if page_size is not None:
            self._query["limit"] = _args.integer("page_size", page_size, 1)

    def __iter__(self) -> Iterator[LockInfo]:
        while self.more:
            yield from run(self.read(Call()))

    def read(self, call: Call) -> Steps[list[LockInfo]]:
        def parse(response: Json) -> tuple[list[LockInfo], str]:
            return [_parse_lock(lock) for lock in response["locks"]], response["next_page_token"]

        call.only_in = self._cluster
        locks, token = yield from self._core.request("GET", "/locks", self._query, parse, call=call)
        self._cluster = call.cluster
        self._query["page"] = token
        self.more = bool(token)
        return locks
