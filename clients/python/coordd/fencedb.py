"""Makes an SQL database reject the writes of a holder that has lost its lock.

    fences = fencedb.FenceTable("postgres")

    with client.lock("accounts/7") as lock, fences.transaction(connection, lock):
        connection.cursor().execute("UPDATE accounts SET balance = balance - 10 WHERE id = 7")

The table and the rules are those of the Go and JavaScript clients: see docs/fences.md.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import datetime
import math
import time
from collections.abc import AsyncIterator, Iterator
from typing import Any, Protocol

from ._errors import CoorddError, LockLost
from ._fenceconn import Connection, run
from ._fenceorm import OrmConnection, SessionDriver, adapt
from ._fencesql import DIALECTS, Postgres, SQLite
from ._lock import BaseLock
from ._time import monotonic

__all__ = ["FenceTable", "Hold", "StaleFence", "FenceTableMissing", "TransactionEnded"]

_ISOLATION_LEVELS = ("READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")
_RETRY_SECONDS = 60


class StaleFence(LockLost):
    """The hold has ended. `details` has `fence`, and `seen` if the database has a newer one."""


class FenceTableMissing(CoorddError):
    """The fence table does not exist. The message has the statement that creates it."""


class TransactionEnded(CoorddError):
    """The transaction ended early, or none was open: writes may have committed unfenced."""


class _Lock(Protocol):
    @property
    def name(self) -> str: ...

    @property
    def fence(self) -> int: ...

    @property
    def mode(self) -> str: ...


@dataclasses.dataclass(frozen=True)
class Hold:
    """A fence without its lock, such as one from a request. `mode` is EXCLUSIVE or SHARED."""

    name: str
    fence: int
    mode: str = "EXCLUSIVE"


class FenceTable:
    """The table of fences. All writers of the same data must use the same table.

    dialect: postgres, mysql, mariadb or sqlite.
    schema: a schema in PostgreSQL, a database in MySQL, `main` or an attached database in SQLite.
        Without it the table is `fences`, wherever the connection finds that name.
    table: another name than `fences`; requires `schema`. Pass both without quotes.
    """

    def __init__(self, dialect: str, *, schema: str | None = None,
                 table: str | None = None) -> None:
        if dialect not in DIALECTS:
            raise ValueError(f"invalid dialect {dialect!r}: must be one of {', '.join(DIALECTS)}")
        self._dialect = DIALECTS[dialect]
        self._table = "fences"
        if schema is not None:
            limit = 63 if dialect == "postgres" else 512  # PostgreSQL truncates longer names
            names = (_name("schema", schema, limit),
                     _name("table", "fences" if table is None else table, limit))
            self._table = ".".join(map(self._dialect.quote, names))
        elif table is not None:
            raise ValueError(f"table {table!r} has no schema: pass one, such as public or main")

    def create_statement(self) -> str:
        """Returns the CREATE TABLE statement, for a migration."""
        return self._dialect.create_statement(self._table)

    def check(self, connection: Any, lock: _Lock, *, name: str | None = None) -> None:
        """Checks and records the fence in the current transaction.

        `connection` is a connection of DB-API, Django or SQLAlchemy, or a Session. A hold's first
        check expires the objects that the Session has loaded.

        Call it before the transaction reads or writes, and roll back on any error. No newer holder
        passes until the transaction ends. `name` selects another row than the lock's name.
        Raises StaleFence, FenceTableMissing, or TransactionEnded outside a transaction. If the
        snapshot lacks a previous holder's commit, raises OLD_SNAPSHOT or the database's own error.
        """
        run(_Check(self, adapt(connection, False), lock, name).run())

    async def check_async(self, connection: Any, lock: _Lock, *, name: str | None = None) -> None:
        """`check` for psycopg, asyncpg, aiosqlite, aiomysql, AsyncSession and AsyncConnection."""
        await _Check(self, adapt(connection, True), lock, name).run()

    @contextlib.contextmanager
    def transaction(self, connection: Any, lock: _Lock, *, name: str | None = None,
                    isolation: str | None = None,
                    idle_timeout: float | datetime.timedelta | None = None) -> Iterator[None]:
        """Runs the block in a new transaction that begins with `check`, and creates the table.

        Commits if the block succeeds and the lock is still held, and rolls back otherwise. The
        block must not commit or roll back: that raises TransactionEnded. A connection that cannot
        be rolled back is closed. With Django or SQLAlchemy, the transaction is the ORM's own.

        isolation: such as "SERIALIZABLE". The default is the connection's.
        idle_timeout: the server ends the transaction after this many seconds without a statement.
            The default is the rest of the lease, at least 5; 15 for a Hold. SQLite has no timeout.
        """
        check = _Check(self, adapt(connection, False), lock, name)
        transaction = _new_transaction(check, isolation, idle_timeout, asynchronous=False)
        run(transaction.enter())
        try:
            with check.db.block():
                yield
        except BaseException as error:
            run(transaction.abort(error))
            raise
        run(transaction.commit())

    @contextlib.asynccontextmanager
    async def transaction_async(
            self, connection: Any, lock: _Lock, *, name: str | None = None,
            isolation: str | None = None,
            idle_timeout: float | datetime.timedelta | None = None) -> AsyncIterator[None]:
        """`transaction` for the connections of `check_async`. Cancellation rolls back."""
        check = _Check(self, adapt(connection, True), lock, name)
        transaction = _new_transaction(check, isolation, idle_timeout, asynchronous=True)
        await transaction.enter()
        try:
            yield
        except BaseException as error:
            await transaction.abort(error)
            raise
        await transaction.commit()


def _name(what: str, value: object, limit: int) -> str:
    if not isinstance(value, str):
        raise TypeError(f"invalid {what} {value!r}: must be a string")
    if not 0 < len(value.encode()) <= limit or "\0" in value:
        raise ValueError(f"invalid {what} {value[:40]!r}: must be 1 to {limit} bytes without NUL")
    return value


def _ended() -> TransactionEnded:
    return TransactionEnded(
        "TRANSACTION_ENDED", "the fenced transaction ended early, so writes may have committed "
        "unfenced: check the data, and remove the statement that ends the transaction")


class _Check:
    """The check of one hold on one connection."""

    def __init__(self, table: FenceTable, db: Connection, lock: _Lock, name: str | None) -> None:
        if not all(hasattr(lock, field) for field in ("name", "fence", "mode")):
            raise TypeError(f"invalid lock {lock!r}: must be an acquired lock or a fencedb.Hold")
        if isinstance(lock.fence, bool) or not isinstance(lock.fence, int):
            raise TypeError(f"invalid fence {lock.fence!r}: must be an integer")
        if not 0 < lock.fence < 2**53:  # a larger number would reject every holder permanently
            raise ValueError(f"invalid fence {lock.fence}: must be from 1 to 2**53 - 1")
        if lock.mode not in ("EXCLUSIVE", "SHARED"):
            raise ValueError(f"cannot fence a hold of mode {lock.mode!r}: "
                             "must be EXCLUSIVE or SHARED")
        self.dialect, self.table, self.db, self.lock = table._dialect, table._table, db, lock
        self.name = _name("lock name", lock.name if name is None else name, 512)
        self.fence = int(lock.fence)

    def require_held(self) -> None:
        try:
            if isinstance(self.lock, BaseLock):
                self.lock._check_for_write()
            elif hasattr(self.lock, "check"):
                self.lock.check()
        except LockLost as error:
            raise self.stale(error.message) from error

    def default_idle_timeout(self) -> float:
        if isinstance(self.lock, BaseLock):
            left = self.lock._remaining_for_write()
        elif hasattr(self.lock, "remaining"):
            left = self.lock.remaining()
        else:
            return 15
        return max(5, left)  # little of the lease may be left just before a renewal

    def stale(self, reason: str, **details: str) -> StaleFence:
        return StaleFence("STALE_FENCE", f"fence {self.fence} of {self.name!r} is stale: {reason}",
                          False, {"fence": str(self.fence), **details})

    def missing(self, reason: str = "") -> FenceTableMissing:
        return FenceTableMissing("NO_FENCE_TABLE", f"the fence table is missing{reason}; create it "
                                 f"with: {self.dialect.create_statement(self.table)}")

    async def run(self, fresh: bool = False) -> None:
        self.require_held()
        shared = self.lock.mode == "SHARED"
        try:
            row = await self.dialect.record(self.db, self.table, self.name,
                                            0 if shared else self.fence, self.fence, fresh)
        except Exception as error:
            if self.dialect.missing(error):
                raise self.missing() from error
            raise
        if row is None or not row.endswith(" 1"):
            raise CoorddError("BAD_FENCE_TABLE", f"the fence table truncates {self.name!r} or "
                              "confuses it with another name; its columns must be as in: "
                              + self.dialect.create_statement(self.table))
        if self.db.autocommits() or not await self.dialect.in_transaction(self.db):
            raise TransactionEnded("TRANSACTION_ENDED", "the connection is not in a transaction, "
                                   "so its writes are unfenced: disable autocommit, or begin a "
                                   "transaction before the check")
        seen = row.split()[0 if shared else 1]
        if self.fence < int(seen):
            raise self.stale(f"the database has seen fence {seen}", seen=seen)
        self.require_held()  # the wait for the row may have been long
        self.db.checked((self.name, self.fence))


class _Transaction:
    def __init__(self, check: _Check, isolation: str | None,
                 idle: float | datetime.timedelta | None, asynchronous: bool) -> None:
        self.check, self.db, self.dialect = check, check.db, check.dialect
        self.isolation = None if isolation is None else str(isolation).upper()
        if self.isolation not in (None, *_ISOLATION_LEVELS):
            raise ValueError(f"invalid isolation {isolation!r}: "
                             f"must be one of {', '.join(_ISOLATION_LEVELS)}")
        if isinstance(idle, datetime.timedelta):
            idle = idle.total_seconds()
        elif idle is None:
            idle = check.default_idle_timeout()
        if isinstance(idle, bool) or not isinstance(idle, (int, float)) or not idle > 0:
            raise ValueError(f"invalid idle_timeout {idle!r}: must be a positive number of seconds")
        self.idle = math.ceil(min(idle, 86400))
        self.asynchronous = asynchronous
        self.mark = ""
        self.restore: str | None = None

    async def enter(self) -> None:
        """Retries until a transaction has passed the check. The caller's block has not run yet."""
        deadline = monotonic() + _RETRY_SECONDS
        missing: FenceTableMissing | None = None
        while True:
            self.check.require_held()
            try:
                try:
                    async with self.attempt(self.isolation):
                        await self.check.run(fresh=True)
                    return
                except FenceTableMissing:
                    if missing is not None:
                        raise missing
                missing = await self.create_table()
            except Exception as error:
                if not await self.backoff(error, deadline):
                    raise

    async def backoff(self, error: Exception, deadline: float) -> bool:
        """Waits and returns True if a retry may succeed."""
        if (isinstance(error, CoorddError) or not self.dialect.contended(error)
                or monotonic() >= deadline):
            return False
        if self.asynchronous:
            await asyncio.sleep(0.02)
        else:
            time.sleep(0.02)
        return True

    @contextlib.asynccontextmanager
    async def attempt(self, isolation: str | None) -> AsyncIterator[None]:
        """Begins a transaction, which stays open unless the block fails."""
        try:
            await self.prepare()
            await self.dialect.begin(self.db, isolation)
            self.mark = await self.dialect.mark(self.db, self.idle)
            yield
        except BaseException as error:
            if self.db.managed or getattr(error, "code", None) != "FOREIGN_TRANSACTION":
                await self.clean_up(rollback=True)
            raise

    async def create_table(self) -> FenceTableMissing:
        """Returns the error to raise if the table is still missing: others may create it too."""
        others = None
        try:
            # READ COMMITTED shows a table that was created during the wait for the advisory lock.
            async with self.attempt("READ COMMITTED"):
                # Each role can have its own search path, and two tables do not fence each other.
                if isinstance(self.dialect, Postgres) and self.check.table == "fences":
                    others = await self.dialect.fence_tables(self.db)
                if not others:
                    await self.db.query(self.dialect.create_statement(self.check.table))
                await self.send_commit()
        except Exception as error:
            if self.dialect.contended(error):
                raise
            return self.check.missing(f" and could not be created ({error})")
        await self.clean_up(rollback=False)
        if not others:
            return self.check.missing()
        return FenceTableMissing(
            "NO_FENCE_TABLE", f"the fence table is missing, but the database has fences in "
            f"{others}. A second table would let stale holders write: pass schema and table")

    async def commit(self) -> None:
        try:
            still_open = await self.is_open()
        except BaseException as error:  # also if the block ignored an error in PostgreSQL
            await self.discard(error)
            raise
        deadline = monotonic() + _RETRY_SECONDS
        try:
            if not still_open:
                raise _ended()
            while True:
                self.check.require_held()
                try:
                    await self.send_commit()
                    break
                except Exception as error:
                    # Only SQLite keeps the transaction open after a COMMIT that readers block.
                    retriable = isinstance(self.dialect, SQLite) and not self.db.managed
                    if not (retriable and await self.backoff(error, deadline)):
                        raise
        except BaseException:
            await self.clean_up(rollback=True)
            raise
        await self.clean_up(rollback=False)

    async def abort(self, error: BaseException) -> None:
        """Rolls back after an error of the block. Raises only an error that must replace it."""
        if not isinstance(error, Exception):  # cancellation or an interrupt
            await self.clean_up(rollback=True)
            return
        try:
            # The probe must precede the rollback, which would destroy the evidence.
            still_open = await self.is_open()
        except BaseException as probe_error:
            await self.discard(error if isinstance(probe_error, Exception) else probe_error)
            if isinstance(probe_error, Exception):
                return
            raise
        await self.clean_up(rollback=True)
        if not still_open and not self.dialect.rolled_back(error):
            raise _ended() from error

    async def discard(self, error: BaseException) -> None:
        """Rolls back a transaction that cannot be probed, and raises the cause if it is known."""
        connected = await self.clean_up(rollback=True)
        if not isinstance(error, Exception):
            return
        if not connected:
            self.check.require_held()  # a holder that resumes after a pause sees only a disconnect
        elif await self.committed():
            raise _ended() from error

    async def prepare(self) -> None:
        self.restore = await self.dialect.prepare(self.db, self.idle)

    async def is_open(self) -> bool:
        return await self.dialect.is_open(self.db, self.mark)

    async def send_commit(self) -> None:
        await self.dialect.end(self.db, "COMMIT")

    async def committed(self) -> bool:
        return await self.dialect.committed(self.db, self.mark)

    async def clean_up(self, rollback: bool) -> bool:
        """Restores the connection and returns True, or closes it so that nothing commits later."""
        restore, self.restore = self.restore, None
        try:
            if rollback:
                await self.dialect.end(self.db, "ROLLBACK")
            if restore:
                await self.db.query(restore)
        except BaseException as error:
            with contextlib.suppress(Exception):
                await self.db.call("close")
            if not isinstance(error, Exception):
                raise
            return False
        return True


class _OrmTransaction(_Transaction):
    db: OrmConnection

    async def commit(self) -> None:
        try:
            if not self.db.ended():
                await self.db.flush()
        except BaseException as error:
            await self.abort(error)
            raise
        await super().commit()

    async def prepare(self) -> None:
        await self.db.begin(self.dialect, self.idle)

    async def is_open(self) -> bool:
        return not self.db.ended() and await super().is_open()

    async def send_commit(self) -> None:
        await self.db.commit()

    async def committed(self) -> bool:
        if not isinstance(self.dialect, Postgres):
            return False
        try:
            await self.prepare()
            return await super().committed()
        finally:
            await self.clean_up(rollback=True)

    async def clean_up(self, rollback: bool) -> bool:
        try:
            return not rollback or await self.db.rollback()
        except Exception:  # the ORM discards a connection that cannot roll back
            return False


def _new_transaction(check: _Check, isolation: str | None,
                     idle: float | datetime.timedelta | None, asynchronous: bool) -> _Transaction:
    if isinstance(check.db, SessionDriver):
        raise TypeError("the connection belongs to a Session of SQLAlchemy, which could write "
                        "after the fenced transaction: pass the session instead")
    kind = _OrmTransaction if check.db.managed else _Transaction
    return kind(check, isolation, idle, asynchronous)
