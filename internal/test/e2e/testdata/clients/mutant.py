"""Runs actor.py with an unsafe client: mutant.py MUTANT Python|asyncio OPTIONS|describe."""

import pathlib
import runpy
import sys
from typing import Optional

from coordd._time import SECOND, Instant, Lease

extend = Lease.extend


def left_forever(lease: Lease, at: Instant) -> int:
    return 0 if lease.lost else 3600 * SECOND


def extend_from_response(lease: Lease, sent: Instant, at: Instant, expires_in: int,
                         renew_offset: Optional[int] = None) -> None:
    extend(lease, at, at, expires_in, renew_offset)


MUTANTS = {
    "endless_lease": ("left", left_forever),
    "lease_from_response": ("extend", extend_from_response),
}

setattr(Lease, *MUTANTS[sys.argv.pop(1)])
runpy.run_path(str(pathlib.Path(__file__).with_name("actor.py")))
