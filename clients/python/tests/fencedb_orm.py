"""Fences in Django and SQLAlchemy. Only `make test-fences` runs this module."""

import asyncio
import contextlib
import gc
import os
import sys
import types
import unittest
from unittest import mock

import django.db
import sqlalchemy
from asgiref.sync import sync_to_async
from django.db.transaction import TransactionManagementError, atomic, on_commit
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

import orms
from cluster import TIMEOUT, coordd
from coordd.fencedb import FenceTable, Hold, StaleFence, TransactionEnded
from test_fencedb import Database

Account = orms.alchemy_model()
DjangoAccount = orms.django_model("sqlite", ":memory:")
NEWEST = os.environ.get("COORDD_TEST_VERSIONS") == "newest"
MYSQL_SETTINGS = "SELECT @@idle_write_transaction_timeout + @@net_write_timeout"


class Bank:
    dialect = driver = ""
    options = {}  # of the database in Django, or of the engine

    def setUp(self):
        self.db = Database(self, self.dialect)
        self.fences = FenceTable(self.dialect)
        self.lock = types.SimpleNamespace(name="a", fence=5, mode="EXCLUSIVE", check=mock.Mock())
        self.db.query("CREATE TABLE accounts (id INT PRIMARY KEY, balance INT)")
        self.db.query("INSERT INTO accounts VALUES (7, 100)")

    def use_django(self):
        self.target = django.db.connection
        settings = orms.django_settings(self.dialect, self.db.name, **self.options)
        self.target.settings_dict.update(settings)
        del django.db.connections["default"]
        if "pool" in self.options:
            self.addCleanup(self.target.close_pool)
        self.addCleanup(django.db.connections.close_all)

    def new_engine(self):
        url = orms.alchemy_url(self.dialect, self.db.name, self.driver)
        engine = sqlalchemy.create_engine(url, **self.options)
        self.addCleanup(engine.dispose)
        return engine

    def lose_lock(self):
        self.lock.check.side_effect = coordd.LockLost("NOT_HELD", "expired")

    def other_holder_writes(self, fence, balance):
        with self.fences.transaction(self.db.admin, Hold("a", fence)):
            self.db.query(f"UPDATE accounts SET balance = {balance}")

    def assert_balance(self, want):
        self.assertEqual(self.db.query("SELECT balance FROM accounts"), [(want,)], "stored balance")

    def fenced(self, lock=None, **options):
        options.setdefault("idle_timeout", TIMEOUT)
        return self.fences.transaction(self.target, lock or self.lock, **options)


class Rules(Bank):
    def assert_reusable(self, balance):
        """No earlier change or setting may reach the next transaction."""
        with self.fenced(Hold("a", 9)):
            self.withdraw()
        self.assert_balance(balance - 10)
        if self.dialect == "mysql":
            self.assertEqual(self.execute(MYSQL_SETTINGS).fetchone()[0], 60, "sum of timeouts")

    def test_block_commits(self):
        with self.fenced(isolation="serializable"):
            self.withdraw()
            self.assert_balance(100)
        self.assert_reusable(90)

    def test_stale_holder_is_rejected_before_the_block(self):
        self.other_holder_writes(6, 500)
        with self.assertRaises(StaleFence), self.fenced():
            self.fail("the block of a stale holder ran")
        self.assert_reusable(500)

    def test_loss_rolls_back(self):
        with self.assertRaises(StaleFence), self.fenced():
            self.withdraw()
            self.lose_lock()
        self.assert_reusable(100)

    def test_error_rolls_back(self):
        for error in (KeyError, KeyboardInterrupt):
            with self.assertRaises(error), self.fenced():
                self.withdraw()
                raise error
        with self.assertRaises(self.integrity_error), self.fenced():
            self.insert_duplicate()
        self.assert_reusable(100)

    def test_savepoints_stay_inside(self):
        with self.fenced():
            with self.savepoint():
                self.withdraw()
            with self.assertRaises(KeyError), self.savepoint():
                self.withdraw()
                raise KeyError
            self.assert_balance(100)
        self.assert_reusable(90)

    def test_commit_statement_is_reported(self):
        with self.assertRaises(TransactionEnded), self.fenced():
            self.execute("COMMIT")
        self.assert_reusable(100)

    def test_open_transaction_needs_check(self):
        self.other_holder_writes(4, 100)
        with self.begin():
            self.fences.check(self.target, self.lock)
            self.withdraw()
            with self.assertRaisesRegex(coordd.CoorddError, "FOREIGN_TRANSACTION"), self.fenced():
                self.fail("the block ran in a foreign transaction")
            self.fences.check(self.target, self.lock)
        with self.assertRaises(StaleFence), self.begin():
            self.fences.check(self.target, Hold("a", 4))
        self.assert_reusable(90)

    def test_idle_holder_does_not_block_the_next(self):
        if self.dialect == "sqlite":
            self.skipTest("SQLite has no idle timeout")
        with self.assertRaises(StaleFence), self.fenced(idle_timeout=3):
            self.other_holder_writes(6, 500)
            self.lose_lock()
            self.withdraw()
        self.assert_reusable(500)

    def test_failed_commit_rolls_back(self):
        if self.dialect != "sqlite":
            self.skipTest("only SQLite keeps a transaction open after a failed commit")
        with self.assertRaisesRegex(Exception, "database is locked"), self.fenced():
            self.execute("PRAGMA busy_timeout = 0").close()
            self.withdraw()
            self.db.query("BEGIN")
            self.assert_balance(100)
        self.db.query("ROLLBACK")
        self.assert_reusable(100)

    def test_named_table(self):
        schema = {"sqlite": "main", "postgres": "public", "mysql": self.db.name}[self.dialect]
        self.fences = FenceTable(self.dialect, schema=schema, table="100%s :x ?")
        self.other_holder_writes(6, 500)
        self.assertRaises(StaleFence, self.fenced().__enter__)


class DjangoRules(Rules):
    integrity_error = django.db.IntegrityError
    begin = savepoint = staticmethod(atomic)

    def setUp(self):
        super().setUp()
        self.use_django()

    def execute(self, sql):
        cursor = django.db.connection.cursor()
        cursor.execute(sql)
        return cursor

    def withdraw(self):
        with atomic():  # as in delete, get_or_create and bulk_create
            account = DjangoAccount.objects.select_for_update().get(id=7)
            account.balance -= 10
            account.save()

    def insert_duplicate(self):
        DjangoAccount.objects.create(id=7, balance=0)

    def test_ignored_error_is_not_reported_as_a_commit(self):
        with self.assertRaises(TransactionManagementError), self.fenced():
            self.withdraw()
            self.assertRaises(self.integrity_error, self.insert_duplicate)
        self.assert_reusable(100)

    def test_hook_runs_after_the_commit(self):
        with self.fenced():
            on_commit(lambda: self.assert_reusable(90))
            self.withdraw()
        self.assert_reusable(80)

    def test_drivers_connection_uses_the_transaction_of_django(self):
        self.target.ensure_connection()
        self.target = self.target.connection
        self.test_loss_rolls_back()

    def test_autocommit_stays_off(self):
        self.target.set_autocommit(False)
        self.test_loss_rolls_back()
        self.assertFalse(self.target.get_autocommit(), "autocommit after the transaction")

    def test_nothing_is_written_after_a_close(self):
        errors = (django.db.Error, self.target.Database.Error)
        with self.assertRaises(errors), self.fenced():
            self.withdraw()
            self.target.close()  # returns a pooled connection
            self.withdraw()
        with self.assertRaises(errors), self.fenced():
            self.withdraw()
            self.target.close()
        self.assert_reusable(100)

    def test_check_requires_atomic(self):
        self.other_holder_writes(4, 100)
        self.assertRaises(TransactionEnded, self.fences.check, self.target, self.lock)

    def test_sync_to_async(self):
        def forget_connection():  # the thread outlives the test's database
            django.db.connection.close()
            del django.db.connections["default"]

        async def view():
            try:
                await sync_to_async(self.test_loss_rolls_back)()
            finally:
                await sync_to_async(forget_connection)()
            with self.assertRaisesRegex(TypeError, "sync_to_async"):
                await self.fences.transaction_async(self.target, self.lock).__aenter__()
            self.target = django.db.connections["default"]
            with self.assertRaisesRegex(TypeError, "another thread"):
                await sync_to_async(self.fenced().__enter__)()

        asyncio.run(view())


class ConnectionRules(Rules):
    integrity_error = sqlalchemy.exc.IntegrityError

    def setUp(self):
        super().setUp()
        self.engine = self.new_engine()
        self.target = self.open()
        self.addCleanup(self.target.close)
        self.begin = self.target.begin
        self.savepoint = self.target.begin_nested

    def open(self):
        return self.engine.connect()

    def execute(self, sql):
        return self.target.execute(sqlalchemy.text(sql))

    def withdraw(self):
        self.execute("UPDATE accounts SET balance = balance - 10")

    def insert_duplicate(self):
        self.execute("INSERT INTO accounts VALUES (7, 0)")

    def test_check_rejects_autocommit(self):
        if "autocommit" in self.options.get("connect_args", {}):
            self.skipTest("this option of sqlite3 overrides the isolation level")
        self.other_holder_writes(4, 100)
        self.engine = self.engine.execution_options(isolation_level="AUTOCOMMIT")
        with self.open() as target, target.begin():
            self.assertRaises(TransactionEnded, self.fences.check, target, self.lock)

    def test_autocommit_does_not_escape_through_the_pooled_connection(self):
        withdrawal = sqlalchemy.text("UPDATE accounts SET balance = balance - 10")
        with self.engine.connect() as connection:
            with self.assertRaises((TransactionEnded, StaleFence)):
                with self.fences.transaction(connection.connection, self.lock):
                    self.lose_lock()
                    connection.execute(withdrawal)
                    connection.execute(withdrawal)
            connection.connection.commit()
        self.assert_reusable(100)

    def test_nothing_is_written_after_an_early_end(self):
        for end in ("commit", "rollback", "close"):
            with self.assertRaises(TransactionEnded), self.fenced():
                getattr(self.target.get_transaction(), end)()
                self.withdraw()
        self.assert_reusable(100)


class SessionRules(ConnectionRules):
    def open(self):
        return Session(self.engine, expire_on_commit=False,
                       future=NEWEST or "future" in self.options)

    def withdraw(self):
        self.target.get(Account, 7).balance -= 10

    def insert_duplicate(self):
        self.target.add(Account(id=7))

    def test_ignored_error_is_not_reported_as_a_commit(self):
        with self.assertRaises(sqlalchemy.exc.InvalidRequestError), self.fenced():
            self.insert_duplicate()
            self.assertRaises(self.integrity_error, self.target.flush)
        self.assert_reusable(100)

    def test_change_after_an_early_commit_is_discarded(self):
        with self.assertRaises(TransactionEnded), self.fenced():
            account = self.target.get(Account, 7)
            self.target.commit()
            account.balance = 0
        self.target.commit()
        self.assert_reusable(100)

    def test_loaded_objects_are_read_again(self):
        session = self.target
        with session.begin():
            account = session.get(Account, 7)
        self.other_holder_writes(4, 500)
        with self.fenced():
            self.assertEqual(account.balance, 500, "balance in the transaction")
        self.other_holder_writes(6, 600)
        self.fences.check(session.connection().connection, Hold("a", 7))
        self.assertEqual(account.balance, 600, "balance after the check")
        account.balance = 1
        self.fences.check(session, Hold("b", 8))
        session.commit()
        self.assert_balance(1)

    def test_check_of_the_sessions_connection_expires_objects(self):
        with self.begin():
            account = self.target.get(Account, 7)
        self.other_holder_writes(4, 500)
        self.fences.check(self.target.connection(), self.lock)
        self.assertEqual(account.balance, 500, "balance after the check")

    def test_connection_fences_its_bound_session(self):
        with self.engine.connect() as connection, Session(connection) as session:
            with self.assertRaisesRegex(TypeError, "pass the session"):
                self.fences.transaction(connection.connection, self.lock).__enter__()
            for target in (connection, session, connection):
                with self.fences.transaction(target, self.lock):
                    session.get(Account, 7).balance -= 10
            with self.assertRaises(KeyError), self.fences.transaction(connection, self.lock):
                session.get(Account, 7).balance -= 10
                raise KeyError
            with self.assertRaises(StaleFence), self.fences.transaction(connection, self.lock):
                session.get(Account, 7).balance -= 10
                self.lose_lock()
            session.commit()
        self.assert_balance(70)

    def test_session_that_the_block_binds_writes_inside(self):
        with self.engine.connect() as connection:
            with self.fences.transaction(connection, self.lock):
                session = Session(connection)
                session.get(Account, 7).balance -= 10
            self.assert_balance(90)
            session.close()

    def test_session_that_the_block_binds_keeps_no_changes_after_an_error(self):
        with self.engine.connect() as connection:
            with self.assertRaises(KeyError), self.fences.transaction(connection, self.lock):
                session = Session(connection)
                session.add(Account(id=8, balance=1))
                raise KeyError
            session.commit()
        self.assert_balance(100)

    def test_scoped_session_with_binds(self):
        self.target = scoped_session(sessionmaker(binds={Account: self.engine}))
        with self.fenced():
            self.withdraw()
        self.assert_balance(90)

    def test_unfenceable_objects_are_rejected(self):
        pooled = self.target.connection().connection
        for target in (self.engine, sessionmaker(self.engine), pooled, pooled.dbapi_connection,
                       Session(self.engine, binds={Account: self.new_engine()}), AsyncSession()):
            with self.assertRaises(TypeError), self.fences.transaction(target, self.lock):
                self.fail(f"the block ran with {target}")

    def test_raw_connection_without_a_session_is_accepted(self):
        with contextlib.closing(self.engine.raw_connection()) as raw:
            with self.fences.transaction(raw, self.lock):
                raw.cursor().execute("UPDATE accounts SET balance = 1")
        self.assert_balance(1)

    def test_routing_to_another_engine_is_rejected(self):
        other = self.new_engine()
        self.target.get_bind = lambda mapper=None, **_: other if mapper else self.engine
        with self.assertRaisesRegex(coordd.CoorddError, "second connection"), self.fenced():
            self.withdraw()
        self.assert_balance(100)


class JoinRules(Bank):
    def test_connection_fences_a_session_with_a_join_mode(self):
        engine = self.new_engine()
        for mode in ("rollback_only", "create_savepoint"):
            self.lock.check.side_effect = None
            self.other_holder_writes(5, 100)
            with self.subTest(mode), engine.connect() as self.target:
                session = Session(self.target, join_transaction_mode=mode)
                with self.fenced():
                    session.get(Account, 7).balance -= 10
                with self.assertRaises(StaleFence), self.fenced():
                    session.get(Account, 7).balance -= 10
                    self.lose_lock()
                session.commit()
                self.assert_balance(90)


class SkippedRollbackRules(Bank):
    def test_later_commit_excludes_rejected_writes(self):
        self.other_holder_writes(4, 100)
        engine = self.new_engine()
        withdrawal = sqlalchemy.text("UPDATE accounts SET balance = balance - 10")
        for connect in (sessionmaker(engine), engine.connect):
            with connect() as self.target:
                for end, error in ((self.lose_lock, StaleFence),
                                   (self.target.rollback, TransactionEnded)):
                    with self.assertRaises(error), self.fenced():
                        self.target.execute(withdrawal)
                        end()
                    self.lock.check.side_effect = None
                    self.target.execute(sqlalchemy.text("SELECT 1"))
                    self.target.commit()
                    self.assert_balance(100)


class SqliteAutocommitRules(Bank):
    def test_django_is_rejected(self):
        self.use_django()
        self.assertRaisesRegex(TypeError, "autocommit=True", self.fenced().__enter__)

    def test_session_is_rejected(self):
        url = orms.alchemy_url("sqlite", self.db.name, "pysqlite")
        self.target = Session(sqlalchemy.create_engine(url, connect_args=self.options))
        self.addCleanup(self.target.bind.dispose)
        self.assertRaisesRegex(TypeError, "autocommit=True", self.fenced().__enter__)

    def test_async_session_is_rejected(self):
        url = orms.alchemy_url("sqlite", self.db.name, "aiosqlite")
        engine = create_async_engine(url, connect_args=self.options, poolclass=sqlalchemy.NullPool)
        fenced = self.fences.transaction_async(AsyncSession(engine), self.lock)
        self.assertRaisesRegex(TypeError, "autocommit=True", asyncio.run, fenced.__aenter__())


class AsyncRules(Bank):
    async def asyncSetUp(self):
        asyncio.get_running_loop().slow_callback_duration = 600  # the tests block the loop
        url = orms.alchemy_url(self.dialect, self.db.name, self.driver)
        self.engine = create_async_engine(url, **self.options)
        self.addAsyncCleanup(self.engine.dispose)
        if self.dialect == "sqlite" and sys.version_info < (3, 10):
            # If a cursor outlives its connection, sqlite3 frees SQLAlchemy's function without the
            # GIL, and crashes. A built-in function is never freed.
            sqlalchemy.event.listen(self.engine.sync_engine, "connect",
                                    lambda raw, _: raw.create_function("regexp", 2, max))
        self.session = AsyncSession(self.engine)
        self.addAsyncCleanup(self.session.close)

    async def withdraw(self, then):
        async with self.fences.transaction_async(self.session, self.lock, idle_timeout=TIMEOUT):
            account = await self.session.get(Account, 7)
            account.balance -= 10
            then()

    async def test_commit_cancellation_and_loss(self):
        gc.disable()  # a collection would release the locks of an abandoned connection
        self.addCleanup(gc.enable)
        with self.assertRaises(asyncio.CancelledError):
            await asyncio.ensure_future(self.withdraw(lambda: asyncio.current_task().cancel()))
        await self.withdraw(lambda: self.assert_balance(100))
        with self.assertRaises(StaleFence):
            await self.withdraw(self.lose_lock)
        await self.session.commit()
        self.assert_balance(90)
        if self.dialect == "mysql":
            timeouts = await self.session.scalar(sqlalchemy.text(MYSQL_SETTINGS))
            self.assertEqual(timeouts, 60, "sum of timeouts")

    async def test_connection_fences_its_bound_session(self):
        async with self.engine.connect() as connection, AsyncSession(connection) as session:
            async with self.fences.transaction_async(connection, self.lock):
                account = await session.get(Account, 7)
                account.balance -= 10
        self.assert_balance(90)

    async def test_connection_and_check(self):
        async with self.engine.connect() as connection:
            async with self.fences.transaction_async(connection, self.lock):
                await connection.exec_driver_sql("UPDATE accounts SET balance = 1")
        self.assert_balance(1)
        await self.fences.check_async(self.session, self.lock)
        with self.assertRaises(StaleFence):
            await self.fences.check_async(self.session, Hold("a", 4))


def configurations():
    """Yields the rules, the dialect, the driver and the options of each test class."""
    for dialect, driver, async_driver in (("postgres", "psycopg2", "asyncpg"),
                                          ("mysql", "pymysql", "aiomysql"),
                                          ("sqlite", "pysqlite", "aiosqlite")):
        yield DjangoRules, dialect, "default", {}
        yield ConnectionRules, dialect, driver, {}
        yield SessionRules, dialect, driver, {}
        yield AsyncRules, dialect, async_driver, {}
        if NEWEST:
            yield JoinRules, dialect, driver, {}
        else:
            yield SessionRules, dialect, driver, {"future": True}  # the API of SQLAlchemy 2
    yield SessionRules, "mysql", "mysqldb", {}
    if not NEWEST:
        return
    for rules in (ConnectionRules, SessionRules, AsyncRules):
        yield rules, "postgres", "psycopg", {}
    yield DjangoRules, "postgres", "default", {"pool": {"min_size": 2}}
    yield DjangoRules, "postgres", "default", {"server_side_binding": True}
    yield DjangoRules, "sqlite", "default", {"transaction_mode": "IMMEDIATE"}
    for rules, driver in ((SessionRules, "pysqlite"), (AsyncRules, "aiosqlite")):
        yield rules, "sqlite", driver, {"connect_args": {"autocommit": False}}
    yield SqliteAutocommitRules, "sqlite", "default", {"autocommit": True}
    no_rollback = {"isolation_level": "AUTOCOMMIT", "skip_autocommit_rollback": True}
    yield SkippedRollbackRules, "sqlite", "pysqlite", no_rollback
    yield SkippedRollbackRules, "mysql", "pymysql", no_rollback


def load_tests(loader, suite, _pattern):
    for rules, dialect, driver, options in configurations():
        base = unittest.IsolatedAsyncioTestCase if rules is AsyncRules else unittest.TestCase
        case = type(f"{rules.__name__}_{dialect}_{driver}{options or ''}", (rules, base),
                    {"dialect": dialect, "driver": driver, "options": options})
        suite.addTests(loader.loadTestsFromTestCase(case))
    return suite
