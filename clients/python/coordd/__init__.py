"""A client for coordd: distributed locks, elections, run-once jobs and IDs.

    import coordd

    with coordd.connect_from_env() as c:
        with c.lock("orders/42", wait=10) as lock:
            for order in orders:
                lock.check()  # raises LockLost before another holder can get the lock
                write(order, fence=lock.fence)

With asyncio, the same calls are awaited:

    c = coordd.AsyncClient(coordd.connect_from_env())

    async def handler():
        async with c.lock("orders/42", wait=10) as lock:
            ...

Durations are seconds or timedeltas. Threads, tasks and forked workers may share a client.
"""

from ._aio import AsyncLock
from ._client import (Addresses, AsyncClient, AsyncSequence, AsyncSnowflake, Client, Sequence,
                      Snowflake, connect, connect_from_env)
from ._election import AsyncElection, AsyncLeadership, Election, Leadership
from ._errors import Canceled, CoorddError, Denied, Locked, LockLost, NoLeader, WaitTimeout
from ._hook import HookEvent
from ._info import Holder, LockInfo
from ._jobs import AsyncJob, Job, JobResult, Mark
from ._lock import Lock
from ._mutex import AsyncMutex, Mutex
from ._observe import Leader
from ._tls import Authority

__version__ = "0.6.0"

__all__ = [
    "connect", "connect_from_env", "Client", "AsyncClient", "Addresses", "Authority", "HookEvent",
    "Lock", "AsyncLock", "Mutex", "AsyncMutex", "LockInfo", "Holder",
    "Election", "AsyncElection", "Leadership", "AsyncLeadership", "Leader",
    "Job", "AsyncJob", "JobResult", "Mark",
    "Sequence", "AsyncSequence", "Snowflake", "AsyncSnowflake",
    "CoorddError", "Locked", "WaitTimeout", "Canceled", "LockLost", "Denied", "NoLeader",
]
