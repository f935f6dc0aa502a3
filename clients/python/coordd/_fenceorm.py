"""Connections of Django and SQLAlchemy, whose transactions the ORM must begin and end itself.

An ORM that is unaware of a transaction commits in the middle of it, or writes after its end. This
module uses only an ORM that the program has already imported.
"""

from __future__ import annotations

import abc
import contextlib
import importlib
import sys
import threading
import weakref
from collections.abc import Callable, Iterator
from typing import Any, TypeVar, cast

from ._errors import CoorddError
from ._fenceconn import Connection, first_value, require_mode
from ._fencesql import Dialect, foreign_transaction

R = TypeVar("R")

# Keys in the `info` dictionaries of SQLAlchemy.
_RESTORE = "coordd_restore"
_CHECKED = "coordd_checked"

_watched_pools: weakref.WeakSet[Any] = weakref.WeakSet()
_watched_pools_lock = threading.Lock()


class OrmConnection(Connection, abc.ABC):
    managed = True

    @abc.abstractmethod
    async def begin(self, dialect: Dialect, idle: int) -> None:
        """Begins the ORM's transaction, and applies the dialect's settings until its end."""

    @abc.abstractmethod
    async def commit(self) -> None: ...

    @abc.abstractmethod
    async def rollback(self) -> bool:
        """Undoes whatever remains of `begin`. Returns False if the connection was lost."""

    async def flush(self) -> None:
        """Writes the changes that the ORM has buffered."""

    def ended(self) -> bool:
        """Whether the caller has ended the transaction through the ORM."""
        return False

    def reports_transaction(self) -> bool:
        return False  # `begin` rejects a foreign transaction


class DjangoConnection(OrmConnection):
    def __init__(self, wrapper: Any) -> None:
        super().__init__(wrapper, False)
        self.stack = contextlib.ExitStack()
        self.raw: Any = None
        self.restore: str | None = None

    async def begin(self, dialect: Dialect, idle: int) -> None:
        wrapper = self.driver
        if wrapper.in_atomic_block:
            raise foreign_transaction()
        wrapper.ensure_connection()
        self.raw = wrapper.connection
        _reject_sqlite_autocommit(self.raw)
        if (getattr(self.raw, "in_transaction", False)
                or Connection(self.raw, False).reports_transaction()):
            raise foreign_transaction()
        self.restore = await dialect.prepare(self, idle)
        self.stack.callback(self.restore_settings)
        if not wrapper.get_autocommit():  # atomic would only set a savepoint
            wrapper.set_autocommit(True)
            self.stack.callback(wrapper.set_autocommit, False)
        transaction = importlib.import_module("django.db.transaction")
        self.stack.enter_context(transaction.atomic(wrapper.alias))
        wrapper.on_commit(self.restore_settings)  # the caller's hooks may begin a transaction

    def restore_settings(self) -> None:
        statement = self.restore
        self.restore = None
        if statement and self.driver.connection is self.raw and not _execute(self.raw, statement):
            self.driver.close()

    async def commit(self) -> None:
        self.stack.close()

    async def rollback(self) -> bool:
        self.stack.__exit__(Exception, Exception(), None)
        return self.driver.connection is self.raw


class AlchemyConnection(OrmConnection):
    """A Connection of SQLAlchemy. `proxy` is its asyncio counterpart, if the caller passed one."""

    def __init__(self, driver: Any, proxy: Any) -> None:
        self.driver = driver
        self.proxy = proxy
        self.asyncpg = False
        self.stack = contextlib.ExitStack()
        self.transaction: Any = None
        self.connection: Any = None

    async def run(self, function: Callable[[], R]) -> R:
        if self.proxy is None:
            return function()
        return cast(R, await self.proxy.run_sync(lambda _: function()))

    def connect(self) -> Any:
        return self.driver

    async def query(self, sql: str) -> str | None:
        def execute() -> str | None:
            result = self.connect().exec_driver_sql(sql, execution_options={"no_parameters": True})
            return first_value(result.fetchall() if result.returns_rows else [])

        return await self.run(execute)

    def autocommits(self) -> bool:
        return not self.driver.in_transaction()  # SQLAlchemy 1.4 then commits after each write

    def sessions(self) -> list[Any]:
        """Returns the sessions that buffer reads and writes for this connection."""
        return _sessions_using(self.driver)

    def checked(self, hold: object) -> None:
        for session in self.sessions():
            _expire_objects(session, hold)

    def discard_changes(self, error_type: object, _error: object, _traceback: object) -> None:
        """Keeps a later commit from writing what a failed block has changed."""
        if error_type is not None:
            for session in self.sessions():
                session.rollback()
                session.expire_all()

    def enter(self) -> None:
        if self.driver.in_transaction() or any(map(_has_changes, self.sessions())):
            raise foreign_transaction()
        listeners = self.stack.enter_context(contextlib.ExitStack())  # outlive the transaction
        self.stack.push(self.discard_changes)
        self.stack.push(self.reset)
        # As a context manager, the transaction rejects statements that follow an early end.
        self.transaction = self.stack.enter_context(self.driver.begin())
        self.connection = self.connect()
        _reject_sqlite_autocommit(getattr(self.connection.connection, "driver_connection", None))
        if getattr(self.connection.dialect, "skip_autocommit_rollback", False):
            # SQLAlchemy would leave the rejected writes for the connection's next commit.
            _listen(listeners, self.connection, "rollback", _roll_back_driver)
        if self.connection is self.driver:
            # SQLAlchemy warns if a bound session rolls back after its connection.
            self.stack.push(self.discard_changes)

    async def begin(self, dialect: Dialect, idle: int) -> None:
        await self.run(self.enter)
        restore = await dialect.prepare(self, idle)
        if restore:
            self.connection.info[_RESTORE] = restore
            # A session returns its connection to the pool as part of the commit.
            _listen_once(self.connection.engine.pool, "checkin", _restore_settings)
        elif self.connection.dialect.driver == "aiosqlite":
            _listen_once(self.connection.engine.pool, "invalidate", _unlock_file)

    def reset(self, error_type: object, _error: object, _traceback: object) -> None:
        """Does the pool's work for a connection that the caller keeps."""
        connection = self.connection
        if connection is None or connection.closed:
            return
        # After a failed commit, SQLAlchemy ends neither its own transaction nor the driver's.
        if error_type is not None and connection.get_transaction() is not None:
            connection.get_transaction().rollback()
        if connection.invalidated:
            return
        if error_type is not None:
            connection.connection.rollback()
        _restore_settings(connection.connection, connection)

    def ended(self) -> bool:
        return self.driver.get_transaction() is not self.transaction

    async def flush(self) -> None:
        for session in self.sessions():
            # A session that has joined the connection's transaction does not end that transaction.
            await self.run(session.flush if session is self.driver else session.commit)
        while self.driver.in_nested_transaction():  # the probe would release these savepoints
            await self.run(self.driver.get_nested_transaction().commit)

    def commit_transaction(self) -> None:
        try:
            self.transaction.commit()
        except Exception:
            # SQLite keeps the transaction open, and SQLAlchemy 2 would return the connection to the
            # pool in that state. The next commit would then include these writes.
            if self.connection.dialect.name == "sqlite":
                _roll_back_driver(self.connection)
            raise

    async def commit(self) -> None:
        await self.run(self.commit_transaction)
        await self.run(self.stack.close)

    async def rollback(self) -> bool:
        lost = self.connection is None or self.connection.invalidated
        await self.run(lambda: self.stack.__exit__(Exception, Exception(), None))
        return not lost


class AlchemySession(AlchemyConnection):
    def __init__(self, session: Any, proxy: Any) -> None:
        super().__init__(session, proxy)
        by_model = _binds_by_model(session)
        binds = {session.bind, *by_model} - {None}
        if len(binds) > 1 or session.twophase:
            raise TypeError("cannot fence a session with several engines or two-phase commit: "
                            "use a session that is bound to one engine")
        self.bind = binds.pop() if by_model else None
        self.failure: CoorddError | None = None

    def connect(self) -> Any:
        if self.failure is not None:
            raise self.failure
        return self.driver.connection(bind_arguments={"bind": self.bind} if self.bind else None)

    def enter(self) -> None:
        session = self.driver
        bind = self.bind or session.get_bind()
        if hasattr(bind, "in_transaction") and bind.in_transaction():
            raise foreign_transaction()
        self.failure = None
        super().enter()
        _listen(self.stack, session, "after_begin", self.reject_other_connection)

    def reject_other_connection(self, _session: Any, _transaction: Any, connection: Any) -> None:
        """A session that overrides get_bind reveals its other engines only by using them."""
        if connection is not self.connection:
            self.failure = CoorddError("FOREIGN_TRANSACTION", "the session uses a second "
                                       "connection, which is not fenced: bind it to one engine")
            raise self.failure

    def sessions(self) -> list[Any]:
        return [self.driver]


class SessionDriver(Connection):
    """The driver's connection of one or more sessions."""

    def checked(self, hold: object) -> None:
        for session in _sessions_using(self.driver):
            _expire_objects(session, hold)


class PooledDriver(Connection):
    """A connection from a pool of SQLAlchemy 1, which may belong to a Connection.

    That Connection would commit after each write. No reference leads to the Connection, so the
    transaction cannot reject the driver's connection in advance.
    """

    @contextlib.contextmanager
    def block(self) -> Iterator[None]:
        self.driver.commit = self.reject_commit
        try:
            yield
        finally:
            del self.driver.commit

    def reject_commit(self) -> None:
        self.driver.rollback()
        raise TypeError("cannot commit inside a fenced transaction: remove the commit, or pass "
                        "the Connection of SQLAlchemy instead of its DB-API connection")


def _execute(raw: Any, statement: str) -> bool:
    """Returns False on failure, because a lost connection must not hide the commit's result."""
    try:
        with contextlib.closing(raw.cursor()) as cursor:
            cursor.execute(statement)
    except Exception:
        return False
    return True


def _roll_back_driver(connection: Any) -> None:
    if connection.closed or connection.invalidated:
        return
    try:
        connection.connection.rollback()
    except Exception as error:
        connection.invalidate(error)


def _reject_sqlite_autocommit(driver: Any) -> None:
    raw = driver._conn if _is_instance(driver, "aiosqlite", "Connection") else driver
    if not _is_instance(raw, "sqlite3", "Connection"):
        return
    with contextlib.suppress(raw.ProgrammingError):  # check_same_thread may hide the setting
        if getattr(raw, "autocommit", None) is True:
            raise TypeError("sqlite3 ignores the commits and rollbacks of an ORM if it has "
                            "autocommit=True: remove that option")


def _listen(stack: contextlib.ExitStack, target: Any, name: str,
            listener: Callable[..., None]) -> None:
    """Adds a listener until the stack closes."""
    event = sys.modules["sqlalchemy.event"]
    event.listen(target, name, listener)
    stack.callback(event.remove, target, name, listener)


def _listen_once(pool: Any, event: str, listener: Callable[..., None]) -> None:
    """Adds the one listener that the pool's dialect needs."""
    with _watched_pools_lock:
        if pool not in _watched_pools:
            sys.modules["sqlalchemy.event"].listen(pool, event, listener)
            _watched_pools.add(pool)


def _unlock_file(raw: Any, _record: Any, _error: Any) -> None:
    """A cancellation closes the connection, but SQLite keeps its lock while a cursor exists."""
    _execute(raw, "ROLLBACK")


def _restore_settings(raw: Any, owner: Any) -> None:
    statement = owner.info.pop(_RESTORE, None)
    if statement and raw is not None and not _execute(raw, statement):
        owner.invalidate()


def _has_changes(session: Any) -> bool:
    return bool(session.new or session.dirty or session.deleted)


def _expire_objects(session: Any, hold: object) -> None:
    """Expires what was loaded before a hold's first check: another holder may have changed it."""
    checked = session.info.setdefault(_CHECKED, weakref.WeakKeyDictionary())
    transaction = session.get_transaction()
    holds = set() if transaction is None else checked.setdefault(transaction, set())
    if hold in holds:
        return
    holds.add(hold)
    if not _has_changes(session):
        session.expire_all()
        return
    for instance in session.identity_map.values():
        state = sys.modules["sqlalchemy"].inspect(instance)
        unchanged = state.unmodified - state.unloaded
        if unchanged:
            session.expire(instance, unchanged)


def _is_instance(value: object, module: str, name: str) -> bool:
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def _django_wrapper(target: Any) -> Any:
    """Returns the connection of this thread's models that `target` refers to, or None."""
    db = sys.modules.get("django.db")
    if db is None or not sys.modules["django.conf"].settings.configured:
        return None
    if target is db.connection or _is_instance(target, "django.utils.connection",
                                               "ConnectionProxy"):
        return db.connections[target.alias]
    for alias in db.connections:
        wrapper = getattr(db.connections._connections, alias, None)  # loads no unused backend
        if wrapper is not None and target in (wrapper, wrapper.connection or wrapper):
            return wrapper
    if (_is_instance(target, "django.db.backends.base.base", "BaseDatabaseWrapper")
            and not target.allow_thread_sharing and target._thread_ident != threading.get_ident()):
        raise TypeError("the connection belongs to another thread: pass django.db.connection, "
                        "or look up the alias inside the function that sync_to_async runs")
    return None


def _binds_by_model(session: Any) -> list[Any]:
    binds = getattr(session, "binds", None) or getattr(session, "_Session__binds", {})
    return list(binds.values())


def _uses(session: Any, target: Any) -> bool:
    transaction = getattr(session, "_transaction", None)
    while getattr(transaction, "parent", None) is not None:
        transaction = cast(Any, transaction).parent
    active = list(getattr(transaction, "_connections", None) or ())
    for connection in (*active, getattr(session, "bind", None), *_binds_by_model(session)):
        pooled = getattr(connection, "_dbapi_connection", None)
        raw = getattr(pooled, "dbapi_connection", None)
        if connection is not None and target is connection:
            return True
        if raw is not None and target in (pooled, raw, getattr(raw, "driver_connection", raw)):
            return True
    return False


def _sessions_using(target: Any) -> list[Any]:
    """Returns the sessions of a Connection or of its driver. SQLAlchemy has no API for this."""
    registry = getattr(sys.modules.get("sqlalchemy.orm.session"), "_sessions", None)
    sessions = [reference() for reference in registry.valuerefs()] if registry else []
    return [session for session in sessions if _uses(session, target)]


def _adapt_alchemy(target: Any) -> AlchemyConnection | None:
    aio = "sqlalchemy.ext.asyncio"
    if (_is_instance(target, "sqlalchemy.orm", "scoped_session")
            or _is_instance(target, aio, "async_scoped_session")):
        target = target()
    if _is_instance(target, "sqlalchemy.orm", "Session"):
        return AlchemySession(target, None)
    if _is_instance(target, aio, "AsyncSession"):
        return AlchemySession(target.sync_session, target)
    if _is_instance(target, "sqlalchemy.engine", "Connection"):
        return AlchemyConnection(target, None)
    if _is_instance(target, aio, "AsyncConnection") and target.sync_connection is not None:
        return AlchemyConnection(target.sync_connection, target)
    return None


def adapt(target: Any, asynchronous: bool) -> Connection:
    """Wraps the caller's connection or session, or raises TypeError if it cannot be fenced."""
    alchemy = _adapt_alchemy(target)
    if alchemy is not None:
        require_mode(asynchronous, alchemy.proxy is not None)
        return alchemy
    wrapper = _django_wrapper(target)
    if wrapper is not None:
        if asynchronous:
            raise TypeError("the connection is synchronous: Django needs the whole transaction "
                            "in one function, which sync_to_async runs")
        return DjangoConnection(wrapper)
    if _sessions_using(target):
        return SessionDriver(target, asynchronous)
    if (_is_instance(target, "sqlalchemy.pool", "_ConnectionFairy")
            and sys.modules["sqlalchemy"].__version__.startswith("1.")):
        return PooledDriver(target, asynchronous)
    return Connection(target, asynchronous)
