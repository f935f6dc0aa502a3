"""Acquires a lock once for each line of stdin, and increments a ledger that checks fences.

    python3 turns.py ADDRESSES LOCK LEDGER OWNER

Each turn prints "inside FENCE", and then its fence, the first and last time at which the lock was
valid, and whether the ledger accepted the write. The program writes even if the lock is lost.
"""

import subprocess
import sys
import time

import coordd
from login import LOGIN

addresses, name, ledger, owner = sys.argv[1:]


def change(what: str, fence: int) -> str:
    """Updates the ledger and returns its number, or "" if the fence is stale."""
    statement = f"UPDATE ledger SET {what}, fence = {fence} WHERE fence <= {fence} RETURNING number"
    command = ["sqlite3", "-cmd", ".timeout 60000", ledger, statement]
    return subprocess.check_output(command, text=True).strip()


with coordd.connect(addresses, owner=owner, ttl=2, timeout=60, **LOGIN) as c:
    for _ in sys.stdin:
        lock = c.lock(name)
        held = []
        number = change("number = number", lock.fence)
        print("inside", lock.fence, flush=True)
        for _ in range(5):
            at = time.monotonic_ns()
            if not lock.lost.is_set():
                held.append(at)
            time.sleep(0.005)
        written = number and change(f"number = {number} + 1", lock.fence)
        first, last = (held[0], held[-1]) if held else (0, 0)
        print(lock.fence, first, last, "written" if written else "refused", flush=True)
        lock.release()
