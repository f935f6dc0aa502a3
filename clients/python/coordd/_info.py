"""The state of a lock, as other clients see it."""

from __future__ import annotations

import dataclasses
from typing import Mapping

from . import _args
from ._core import Core
from ._node import Json, expect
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


def lock_info(core: Core, name: str) -> LockInfo:
    def parse(response: Json) -> LockInfo:
        lock = response["lock"]
        expect("lock", lock["name"], name)
        holders = [Holder(h["owner"], int(h["fence"]), h["mode"], int(h["count"]), h["metadata"],
                          _args.parse_duration(h["expires_in"]) / SECOND) for h in lock["holders"]]
        return LockInfo(name, lock["state"], holders, int(lock["waiting"]))

    return core.request("GET", _args.path("locks", name), {}, parse)
