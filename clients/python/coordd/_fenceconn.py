"""One interface for synchronous and asynchronous database connections.

The fence logic is written once, as coroutines. On a synchronous connection they never suspend, so
`run` completes them without an event loop.
"""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Coroutine, Iterator, Mapping
from typing import Any, TypeVar, cast

T = TypeVar("T")


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as done:
        return cast(T, done.value)
    coroutine.close()
    raise TypeError("the connection is asynchronous: use check_async or transaction_async")


async def _resolve(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


def require_mode(wants_async: bool, is_async: bool) -> None:
    if wants_async != is_async:
        raise TypeError(
            "the connection is synchronous: use check or transaction" if wants_async else
            "the connection is asynchronous: use check_async or transaction_async")


def first_value(rows: Any) -> str | None:
    if not rows:
        return None
    value = rows[0]  # its type depends on the connection's row factory
    if isinstance(value, Mapping):
        value = next(iter(value.values()))
    elif not isinstance(value, (str, bytes)):
        value = value[0]
    return value.decode() if isinstance(value, (bytes, bytearray)) else str(value)


class Connection:
    """A DB-API connection, an asyncio counterpart of one, or a connection of asyncpg."""

    managed = False  # whether an ORM begins and ends the transactions

    def __init__(self, driver: Any, asynchronous: bool) -> None:
        self.driver = driver
        self.asyncpg = hasattr(driver, "fetch") and hasattr(driver, "is_in_transaction")
        if not hasattr(driver, "cursor") or not (self.asyncpg or hasattr(driver, "commit")):
            raise TypeError(f"invalid connection {type(driver).__name__}: "
                            "pass one connection or session, not a cursor, a pool or an engine")
        require_mode(asynchronous, self.asyncpg or inspect.iscoroutinefunction(driver.commit))
        if getattr(getattr(driver, "pgconn", None), "pipeline_status", 0):
            raise TypeError("the connection is in pipeline mode, which defers the result of the "
                            "fence check: open the pipeline inside the fenced transaction")

    async def query(self, sql: str) -> str | None:
        """Returns the only column of the first row as text, or None without a row."""
        if self.asyncpg:
            rows = await self.driver.fetch(sql)
        else:
            cursor = await _resolve(self.driver.cursor())
            try:
                await _resolve(cursor.execute(sql))
                rows = await _resolve(cursor.fetchall()) if cursor.description else []
            finally:
                await _resolve(cursor.close())
        return first_value(rows)

    def autocommits(self) -> bool:
        """Whether a layer above the driver commits each write, unknown to the database."""
        return False

    def checked(self, hold: object) -> None:
        """Runs after `hold` has passed the check."""

    @contextlib.contextmanager
    def block(self) -> Iterator[None]:
        """Surrounds the caller's synchronous block."""
        yield

    async def call(self, method: str) -> None:
        await _resolve(getattr(self.driver, method)())

    def reports_transaction(self) -> bool:
        """Whether the PostgreSQL driver knows of an open transaction."""
        if self.asyncpg:
            return bool(self.driver.is_in_transaction())
        status = getattr(getattr(self.driver, "info", None), "transaction_status", 0)
        return status in (1, 2, 3)  # libpq: active, idle in a transaction, failed
