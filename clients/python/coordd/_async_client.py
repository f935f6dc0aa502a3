"""The client for asyncio."""

from __future__ import annotations

import uuid
from typing import Any, AsyncIterator, Awaitable, Callable, Generator, Mapping, Optional
from typing import TypeVar, Union

from . import _args
from ._acquire import Spec, make_spec
from ._aio import Acquisition, AsyncLock, finish_in_thread, in_thread
from ._args import Duration
from ._client import Addresses, Client, Sequence, Snowflake
from ._election import AsyncElection
from ._ids import Drawn, Source, uuid8
from ._info import LockInfo, LockPages
from ._jobs import AsyncJob, JobResult, Once, selector
from ._mutex import AsyncMutex
from ._runtime import caller
from ._tls import Authority, FilePath

T = TypeVar("T")


class AsyncClient:
    """A client for asyncio. It needs no event loop to be created, and works in any number of them.

    The arguments are those of `connect`, or a Client whose locks and connections to share. The
    methods are those of Client.
    """

    def __init__(self, addresses: Union[Addresses, Client, None] = None, user: Optional[str] = None,
                 password: Optional[str] = None, ca: Optional[Authority] = None,
                 namespace: Optional[str] = None, owner: Optional[str] = None, ttl: Duration = 15,
                 timeout: Duration = 5, *, cert: Optional[FilePath] = None,
                 key: Optional[FilePath] = None, client: Optional[Client] = None) -> None:
        options = (user, password, ca, namespace, owner, ttl, timeout)
        if isinstance(addresses, Client):
            client, addresses = addresses, None
        if client is None:
            client = Client(addresses, *options, cert=cert, key=key)
        elif (addresses, cert, key, *options) != (None,) * 8 + (15, 5):
            raise TypeError("AsyncClient takes either a Client or connection options, not both")
        self._client, self._core = client, client._core

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __await__(self) -> Generator[Any, None, AsyncClient]:
        return self.__aenter__().__await__()

    async def close(self) -> None:
        """Ends all waits, tells all holders that their locks are lost, and releases the locks."""
        closer = caller()
        self._core.revoke()
        await finish_in_thread(lambda: self._core.finish_close(closer, None))

    def lock(self, name: str, wait: Optional[Duration] = None, ttl: Optional[Duration] = None,
             metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[Duration] = None,
             delay: Optional[Duration] = None, *,
             cancel_on_loss: bool = False) -> Acquisition[AsyncLock]:
        """Acquires an exclusive lock: use `await` or `async with`. See Client.lock.

        cancel_on_loss: a loss cancels the `async with` block, which then raises LockLost.
        """
        spec = make_spec("locks", name, wait, ttl, metadata, max_hold, delay)
        return self._acquisition(spec, cancel_on_loss)

    def try_lock(self, name: str, ttl: Optional[Duration] = None,
                 metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[Duration] = None,
                 delay: Optional[Duration] = None, *,
                 cancel_on_loss: bool = False) -> Acquisition[AsyncLock]:
        """Acquires a lock if it is free, and raises Locked otherwise."""
        spec = make_spec("locks", name, 0, ttl, metadata, max_hold, delay)
        return self._acquisition(spec, cancel_on_loss)

    def shared(self, name: str, wait: Optional[Duration] = None, ttl: Optional[Duration] = None,
               metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[Duration] = None,
               delay: Optional[Duration] = None, *,
               cancel_on_loss: bool = False) -> Acquisition[AsyncLock]:
        """Acquires a read lock, which other shared holders can have at the same time."""
        spec = make_spec("locks", name, wait, ttl, metadata, max_hold, delay, shared=True)
        return self._acquisition(spec, cancel_on_loss)

    def semaphore(self, name: str, limit: int, count: int = 1, wait: Optional[Duration] = None,
                  ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
                  max_hold: Optional[Duration] = None, delay: Optional[Duration] = None, *,
                  cancel_on_loss: bool = False) -> Acquisition[AsyncLock]:
        """Acquires `count` of `limit` permits."""
        spec = make_spec("locks", name, wait, ttl, metadata, max_hold, delay,
                         limit=_args.integer("limit", limit, 1),
                         count=_args.integer("count", count, 1))
        return self._acquisition(spec, cancel_on_loss)

    def _acquisition(self, spec: Spec, cancel_on_loss: bool) -> Acquisition[AsyncLock]:
        return Acquisition(self._core, spec, lambda hold: AsyncLock(hold, cancel_on_loss))

    def mutex(self, name: str, wait: Optional[Duration] = None, ttl: Optional[Duration] = None,
              metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[Duration] = None,
              delay: Optional[Duration] = None, *, cancel_on_loss: bool = True) -> AsyncMutex:
        """Returns a reusable lock object without acquiring it. The options are those of `lock`."""
        spec = make_spec("locks", name, wait, ttl, metadata, max_hold, delay)
        return AsyncMutex(self._core, spec, cancel_on_loss)

    def election(self, name: str) -> AsyncElection:
        """Returns an election without campaigning."""
        return AsyncElection(self._core, name)

    async def once(self, name: str, fn: Callable[[AsyncJob], Awaitable[T]],
                   key: Optional[str] = None, *, per: Optional[Duration] = None,
                   cron: Optional[str] = None, timezone: Optional[str] = None,
                   wait: Optional[Duration] = None, keep: Optional[Duration] = None,
                   ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
                   max_hold: Optional[Duration] = None, delay: Optional[Duration] = None,
                   cancel_on_loss: bool = True, by_time: Optional[bool] = None) -> JobResult[T]:
        """Awaits fn(job) unless the job is done, and then marks it as done. See Client.once."""
        _args.function("once", fn)
        spec = make_spec("jobs", name, wait, ttl, metadata, max_hold, delay)
        once = Once(self._core, spec, selector(key, per, cron, timezone, by_time), keep)
        return await once.run_async(fn, cancel_on_loss)

    async def lock_info(self, name: str) -> LockInfo:
        """Returns the holders of a lock."""
        return await in_thread(lambda _: self._client.lock_info(name))

    async def list_locks(self, prefix: str = "", *, contains: str = "",
                         page_size: Optional[int] = None) -> AsyncIterator[LockInfo]:
        """Yields the locks in use: use `async for`. See Client.list_locks."""
        pages = LockPages(self._core, prefix, contains, page_size)
        while pages.more:
            for lock in await in_thread(pages.read):
                yield lock

    async def new_uuid(self) -> uuid.UUID:
        """Returns a unique UUID of version 8, usually without a request."""
        return uuid8(await _take(self._client._uuids))

    async def new_uuid7(self) -> uuid.UUID:
        """Returns a unique UUID of version 7, which sorts by time."""
        source = self._client._uuid7s
        return source.uuid7(await _take(source))

    def sequence(self, name: str) -> AsyncSequence:
        """Returns a sequence. Its first use creates it if necessary."""
        return AsyncSequence(self._client.sequence(name))

    def snowflake(self, pool: str = "default") -> AsyncSnowflake:
        """Returns a source of time-ordered 64-bit IDs."""
        return AsyncSnowflake(self._client.snowflake(pool))


async def _take(source: Source) -> Drawn:
    drawn = source.cached()
    return await in_thread(lambda _: source.take()) if drawn is None else drawn


class AsyncSequence:
    """A Sequence for asyncio."""

    def __init__(self, sequence: Sequence) -> None:
        self.name, self._source = sequence.name, sequence._source

    async def next(self) -> int:
        """Returns the next number."""
        return (await _take(self._source))[0]


class AsyncSnowflake:
    """A Snowflake for asyncio."""

    def __init__(self, source: Snowflake) -> None:
        self.pool, self._source = source.pool, source

    async def next(self) -> int:
        """Returns one ID."""
        return (await self.batch(1))[0]

    async def batch(self, count: int) -> list[int]:
        """Returns `count` IDs."""
        return await in_thread(lambda _: self._source.batch(count))
