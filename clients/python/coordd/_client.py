"""The clients for threads and for asyncio. Each can be obtained from the other."""

from __future__ import annotations

import os
import threading
import uuid
from typing import (Any, AsyncIterator, Awaitable, Callable, Generator, Iterable, Iterator, Mapping,
                    NoReturn, Optional, TypeVar, Union)

from . import _args
from ._acquire import Spec, acquire, make_spec, run_acquire
from ._aio import Acquisition, AsyncLock, finish_in_background, in_background
from ._args import Duration
from ._attempt import Call
from ._core import Core
from ._election import AsyncElection, Election
from ._env import DEFAULT_HOST, options_from_env
from ._hook import Hook, HookFunction
from ._ids import Drawn, Range, Ranges, Source, snowflakes, uuid8
from ._info import LockInfo, LockPages, lock_info
from ._jobreport import new_once
from ._jobs import AsyncJob, Job, JobResult, selector
from ._lock import ASYNC_REMEDY, Lock
from ._mutex import AsyncMutex, Mutex
from ._namespace import check_namespace
from ._node import Node, split_addresses
from ._ping import Pinger
from ._runtime import caller
from ._steps import run
from ._tls import TLS, Authority, FilePath
from ._transport import Transport

T = TypeVar("T")
Addresses = Union[str, Iterable[str]]


def connect(addresses: Optional[Addresses] = None, user: Optional[str] = None,
            password: Optional[str] = None, ca: Optional[Authority] = None,
            namespace: Optional[str] = None, owner: Optional[str] = None, ttl: Duration = 15,
            timeout: Duration = 5, *, cert: Optional[FilePath] = None,
            key: Optional[FilePath] = None, hook: Optional[HookFunction] = None) -> Client:
    """Creates a client without sending anything. `await` or `async with` gives an AsyncClient.

    addresses: the nodes' URLs, as a list or separated by commas. Default: $COORDD_HTTP_URL, or
        http://127.0.0.1:8411.
    user, password: a NATS user of the cluster, as with `curl -u`.
    ca: the CA of the nodes' certificates: a path, PEM text or an ssl.SSLContext.
    cert, key: the paths of a client certificate and its key, read for each new connection. Without
        user and password, the certificate identifies the user. Default key: in the file `cert`.
    namespace: default: the user's own, or `default`; never $COORDD_NAMESPACE.
    owner: shown to other clients as the holder. Default: program, process ID and host.
    ttl: how long a lock outlives a crashed program, 1 to 86,400 seconds.
    timeout: how long a request is retried while no node responds.
    hook: a plain function that receives a HookEvent after each acquire, release, loss and job,
        with the context variables of the acquiring call. It runs in any thread, also concurrently,
        and never in the event loop of an AsyncClient. Its exceptions are logged. See coordd.otel.
    """
    return Client(addresses, user, password, ca, namespace, owner, ttl, timeout, cert=cert, key=key,
                  hook=hook)


def connect_from_env(*, addresses: Optional[Addresses] = None, user: Optional[str] = None,
                     password: Optional[str] = None, ca: Optional[Authority] = None,
                     namespace: Optional[str] = None, owner: Optional[str] = None,
                     ttl: Optional[Duration] = None, timeout: Optional[Duration] = None,
                     cert: Optional[FilePath] = None, key: Optional[FilePath] = None,
                     hook: Optional[HookFunction] = None) -> Client:
    """Like `connect`, but the command line's variables provide each option that is None.

    The variables are COORDD_HTTP_URL, COORDD_USER, COORDD_PASSWORD, COORDD_TLS_CA, COORDD_TLS_CERT,
    COORDD_TLS_KEY, COORDD_NAMESPACE, COORDD_OWNER, COORDD_TTL and COORDD_TIMEOUT. An empty variable
    is unset, and an invalid one raises ValueError. Without any, the client reaches `coordd dev`.

    With asyncio, use `await`, `async with` or `AsyncClient(connect_from_env())`.
    """
    options = options_from_env(addresses=addresses, user=user, password=password, ca=ca,
                               namespace=namespace, owner=owner, ttl=ttl, timeout=timeout,
                               cert=cert, key=key, hook=hook)
    client = Client.__new__(Client)
    client._ignores_env = False
    Client.__init__(client, **options)
    return client


class Client:
    """Acquires locks and generates IDs. Threads may share a client.

    The client stays with the first cluster that responds. It moves, with a warning, only if every
    address refuses connections or reports the same new cluster. Its locks are then lost, and its
    waits fail with the code WRONG_CLUSTER.

    After a fork, the child can use the client, but has none of the parent's locks or numbers.
    """

    _ignores_env = True

    def __init__(self, addresses: Optional[Addresses] = None, user: Optional[str] = None,
                 password: Optional[str] = None, ca: Optional[Authority] = None,
                 namespace: Optional[str] = None, owner: Optional[str] = None, ttl: Duration = 15,
                 timeout: Duration = 5, *, cert: Optional[FilePath] = None,
                 key: Optional[FilePath] = None, hook: Optional[HookFunction] = None) -> None:
        if addresses is None:
            addresses = os.environ.get("COORDD_HTTP_URL", "").strip() or f"http://{DEFAULT_HOST}"
        urls = split_addresses(addresses) if isinstance(addresses, str) else addresses
        if cert is not None and user is not None and not password:
            raise TypeError("invalid credentials: omit user, because cert identifies the user")
        tls = TLS(ca, cert, key)
        nodes = [Node(url, tls) for url in urls]
        if not nodes:
            raise ValueError("the list of addresses is empty")
        headers = {"Content-Type": "application/json", "Accept-Encoding": "identity"}
        if user is not None or password is not None:
            if not isinstance(user, str) or not isinstance(password, str):
                raise TypeError("invalid credentials: user and password must both be strings")
            headers["Authorization"] = "Basic " + _args.encode(f"{user}:{password}".encode())
        common = {} if namespace is None else {"namespace": _args.text("namespace", namespace)}
        transport = Transport(nodes, headers, common, _args.seconds("timeout", timeout, 0.001))
        self._core = Core(transport, None if owner is None else _args.text("owner", owner),
                          _args.seconds("ttl", ttl, 1), None if hook is None else Hook(hook))
        self._pinger = Pinger(self._core)
        self._ranges = Ranges(self._core)
        self._uuids = Source(self._ranges, "uuid", "UUID")
        self._uuid7s = Source(self._ranges, "uuid7", "UUID7")
        if self._ignores_env:
            check_namespace(self._core, namespace, has_login=bool(user or cert))

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> AsyncClient:
        return await self._async()

    async def __aexit__(self, *_: object) -> None:
        await (await self._async()).close()

    def __await__(self) -> Generator[Any, None, AsyncClient]:
        return self._async().__await__()

    async def _async(self) -> AsyncClient:
        return AsyncClient(self)

    def __reduce__(self) -> NoReturn:
        self._core.__reduce__()

    def close(self) -> None:
        """Ends all waits, tells all holders that their locks are lost, and releases the locks.

        The interpreter's exit does the same, but a fatal signal does not.
        """
        self._core.close()

    def ping(self, timeout: Optional[Duration] = None) -> None:
        """Returns if a leader with a quorum accepts the login and the namespace.

        Otherwise raises an error such as NoLeader or Denied within `timeout`, by default the
        client's. A ping creates no state, and no rate limit or quota applies to it.
        """
        self._pinger.ping(timeout)

    def lock(self, name: str, wait: Optional[Duration] = None, ttl: Optional[Duration] = None,
             metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[Duration] = None,
             delay: Optional[Duration] = None, *, cancel: Optional[threading.Event] = None) -> Lock:
        """Acquires an exclusive lock. Raises WaitTimeout after `wait`, or Locked if `wait` is 0.

        wait: default: no limit.
        metadata: shown to other clients.
        max_hold: ends the hold after this time, despite renewals.
        delay: keeps the lock unavailable for this time if it expires without a release.
        cancel: setting this event ends the wait with Canceled. A held lock is not affected.
        """
        return self._acquire(make_spec("locks", name, wait, ttl, metadata, max_hold, delay, cancel))

    def try_lock(self, name: str, ttl: Optional[Duration] = None,
                 metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[Duration] = None,
                 delay: Optional[Duration] = None) -> Lock:
        """Acquires a lock if it is free, and raises Locked otherwise."""
        return self._acquire(make_spec("locks", name, 0, ttl, metadata, max_hold, delay))

    def shared(self, name: str, wait: Optional[Duration] = None, ttl: Optional[Duration] = None,
               metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[Duration] = None,
               delay: Optional[Duration] = None, *,
               cancel: Optional[threading.Event] = None) -> Lock:
        """Acquires a read lock, which other shared holders can have at the same time."""
        return self._acquire(
            make_spec("locks", name, wait, ttl, metadata, max_hold, delay, cancel, shared=True))

    def semaphore(self, name: str, limit: int, count: int = 1, wait: Optional[Duration] = None,
                  ttl: Optional[Duration] = None, metadata: Optional[Mapping[str, str]] = None,
                  max_hold: Optional[Duration] = None, delay: Optional[Duration] = None, *,
                  cancel: Optional[threading.Event] = None) -> Lock:
        """Acquires `count` of `limit` permits."""
        return self._acquire(make_spec(
            "locks", name, wait, ttl, metadata, max_hold, delay, cancel,
            limit=_args.integer("limit", limit, 1), count=_args.integer("count", count, 1)))

    def _acquire(self, spec: Spec) -> Lock:
        return run_acquire(self._core, spec, acquire(self._core, spec, Call(), Lock))

    def mutex(self, name: str, wait: Optional[Duration] = None, ttl: Optional[Duration] = None,
              metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[Duration] = None,
              delay: Optional[Duration] = None, *, cancel_on_loss: bool = True,
              cancel: Optional[threading.Event] = None) -> Mutex:
        """Returns a reusable lock object without acquiring it. The options are those of `lock`.

        cancel_on_loss applies to decorated `async def` functions.
        """
        spec = make_spec("locks", name, wait, ttl, metadata, max_hold, delay, cancel)
        return Mutex(self._core, spec, cancel_on_loss)

    def election(self, name: str) -> Election:
        """Returns an election without campaigning."""
        return Election(self._core, name)

    def once(self, name: str, fn: Callable[[Job], T], key: Optional[str] = None, *,
             per: Optional[Duration] = None, cron: Optional[str] = None,
             timezone: Optional[str] = None, wait: Optional[Duration] = None,
             keep: Optional[Duration] = None, ttl: Optional[Duration] = None,
             metadata: Optional[Mapping[str, str]] = None, max_hold: Optional[Duration] = None,
             delay: Optional[Duration] = None, by_time: Optional[bool] = None,
             cancel: Optional[threading.Event] = None) -> JobResult[T]:
        """Runs fn(job) under the lock `name` unless the job is done, and then marks it as done.

        If fn raises, the cluster records the exception's type, and the next caller runs the job.
        If fn returned but the marking failed, the error's `details["ran"]` is true.

        key, per, cron: exactly one selects the job: by key, by period, or by the latest scheduled
            time of a cron expression in `timezone` (default UTC). Weekday 0 is Sunday.
        by_time: if true, the scheduled time alone identifies a run, so a time in two schedules runs
            once. If false, each schedule has its own runs. The default is false with a warning.
        wait: an explicit wait also covers an outage before the client has reached any node.
        keep: how long the record is kept. Default: 35 days for a key, ten intervals otherwise.
        The other options are those of `lock`.
        """
        _args.plain_function("once", fn, ASYNC_REMEDY)
        spec = make_spec("jobs", name, wait, ttl, metadata, max_hold, delay, cancel)
        once = new_once(self._core, spec, selector(key, per, cron, timezone, by_time), keep)
        return once.run(fn)

    def lock_info(self, name: str) -> LockInfo:
        """Returns the holders of a lock."""
        return run(lock_info(self._core, name))

    def list_locks(self, prefix: str = "", *, contains: str = "",
                   page_size: Optional[int] = None) -> Iterator[LockInfo]:
        """Yields the locks in use, sorted by name. Pages are read on demand, and form no snapshot.

        contains: selects the names that contain this text, ignoring case.
        page_size: the most locks that one request reads.
        """
        return iter(LockPages(self._core, prefix, contains, page_size))

    def new_uuid(self) -> uuid.UUID:
        """Returns a unique UUID of version 8, usually without a request."""
        return uuid8(self._uuids.cached() or run(self._uuids.take()))

    def new_uuid7(self) -> uuid.UUID:
        """Returns a unique UUID of version 7, which sorts by time."""
        source = self._uuid7s
        return source.uuid7(source.cached() or run(source.take()))

    def sequence(self, name: str) -> Sequence:
        """Returns a sequence. Its first use creates it if necessary."""
        _args.path("sequences", name)
        return Sequence(self, name)

    def snowflake(self, pool: str = "default") -> Snowflake:
        """Returns a source of time-ordered 64-bit IDs."""
        _args.path("workers", pool)
        return Snowflake(self, pool)

    def int53(self, pool: str = "default-int53") -> Snowflake:
        """Returns a source of time-ordered IDs below 2**53, which JavaScript does not round."""
        _args.path("workers", pool)
        return Snowflake(self, pool, _layout="int53")

    def _range(self, name: str, purpose: str) -> Range:
        """Returns the cache of a sequence, for tests."""
        return self._ranges.get(name, purpose)


class Sequence:
    """Unique numbers. Clients cache ranges, so the numbers have gaps and interleave."""

    def __init__(self, client: Client, name: str) -> None:
        self.name, self._source = name, Source(client._ranges, name, "NUMBER")

    def next(self) -> int:
        """Returns the next number. Fails with WRONG_CLUSTER if a new cluster could repeat one."""
        return self._source.number()


class Snowflake:
    """Snowflake IDs, unique within their pool. Each call is a request: use `batch` for many."""

    def __init__(self, client: Client, pool: str, *, _layout: str = "snowflake") -> None:
        self.pool, self._core = pool, client._core
        self._layout = _layout

    def next(self) -> int:
        """Returns one ID."""
        return self.batch(1)[0]

    def batch(self, count: int) -> list[int]:
        """Returns `count` IDs."""
        return run(snowflakes(self._core, self.pool, self._layout, count))


class AsyncClient:
    """A client for asyncio. It needs no event loop to be created, and works in any number of them.

    The arguments are those of `connect`, or a Client whose locks and connections to share. The
    methods are those of Client.
    """

    def __init__(self, addresses: Union[Addresses, Client, None] = None, user: Optional[str] = None,
                 password: Optional[str] = None, ca: Optional[Authority] = None,
                 namespace: Optional[str] = None, owner: Optional[str] = None, ttl: Duration = 15,
                 timeout: Duration = 5, *, cert: Optional[FilePath] = None,
                 key: Optional[FilePath] = None, client: Optional[Client] = None,
                 hook: Optional[HookFunction] = None) -> None:
        options = (user, password, ca, namespace, owner, ttl, timeout)
        if isinstance(addresses, Client):
            client, addresses = addresses, None
        if client is None:
            client = Client(addresses, *options, cert=cert, key=key, hook=hook)
        elif (addresses, cert, key, hook, *options) != (None,) * 9 + (15, 5):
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
        await finish_in_background(self._core, self._core.finish_close(closer, None))

    async def ping(self, timeout: Optional[Duration] = None) -> None:
        """Returns if a leader with a quorum accepts the login. See Client.ping."""
        await self._client._pinger.ping_async(timeout)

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
        once = new_once(self._core, spec, selector(key, per, cron, timezone, by_time), keep)
        return await once.run_async(fn, cancel_on_loss)

    async def lock_info(self, name: str) -> LockInfo:
        """Returns the holders of a lock."""
        return await in_background(self._core, lock_info(self._core, name))

    async def list_locks(self, prefix: str = "", *, contains: str = "",
                         page_size: Optional[int] = None) -> AsyncIterator[LockInfo]:
        """Yields the locks in use: use `async for`. See Client.list_locks."""
        pages = LockPages(self._core, prefix, contains, page_size)
        while pages.more:
            call = Call()
            for lock in await in_background(self._core, pages.read(call), call):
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

    def int53(self, pool: str = "default-int53") -> AsyncSnowflake:
        """Returns a source of time-ordered IDs below 2**53, which JavaScript does not round."""
        return AsyncSnowflake(self._client.int53(pool))


async def _take(source: Source) -> Drawn:
    drawn = source.cached()
    return await in_background(source.range().core, source.take()) if drawn is None else drawn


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
        core = self._source._core
        return await in_background(core, snowflakes(core, self.pool, self._source._layout, count))
