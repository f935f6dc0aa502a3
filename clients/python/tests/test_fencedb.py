"""The SQL fence check, on real databases.

Without further setup the tests use sqlite3. `make test-fences` starts PostgreSQL and MariaDB and
sets FENCEDB_POSTGRES (a port) and FENCEDB_MYSQL (a socket); a missing driver is then an error.
"""

import asyncio
import concurrent.futures
import contextlib
import importlib
import inspect
import os
import pickle
import secrets
import sqlite3
import sys
import tempfile
import types
import unittest
from unittest import mock

from cluster import Cluster, coordd
from coordd.fencedb import FenceTable, FenceTableMissing, Hold, StaleFence, TransactionEnded

POSTGRES, MYSQL = os.environ.get("FENCEDB_POSTGRES"), os.environ.get("FENCEDB_MYSQL")


async def resolve(result):
    return await result if inspect.isawaitable(result) else result


def connect(dialect, driver, name, autocommit=False):
    module = importlib.import_module(driver)
    if dialect == "sqlite":
        options = {"check_same_thread": False} if driver == "sqlite3" else {}
        return module.connect(name, isolation_level=None if autocommit else "", **options)
    if dialect == "mysql":
        options = {"db" if driver == "aiomysql" else "database": name}
        return module.connect(unix_socket=MYSQL, user="root", autocommit=autocommit, **options)
    connection = module.connect(postgres_url(name))
    if driver != "asyncpg":
        connection.autocommit = autocommit
    return connection


def postgres_url(name):
    return f"postgresql://root@127.0.0.1:{POSTGRES}/{name}"


class Database:
    """An empty database for one test, with an administrative connection in autocommit mode."""

    def __init__(self, test, dialect):
        self.dialect, self.name = dialect, "py" + secrets.token_hex(6)
        if dialect == "sqlite":
            directory = tempfile.TemporaryDirectory()
            test.addCleanup(directory.cleanup)
            self.name = os.path.join(directory.name, "test.db")
        else:
            with contextlib.closing(self.connect_admin(dialect)) as server:
                server.cursor().execute(f"CREATE DATABASE {self.name}")
        self.admin = self.connect_admin(self.name)
        test.addCleanup(self.admin.close)
        self.query("CREATE TABLE log (n INT PRIMARY KEY, fence BIGINT)")

    def connect_admin(self, name):
        driver = {"sqlite": "sqlite3", "postgres": "psycopg", "mysql": "pymysql"}[self.dialect]
        return connect(self.dialect, driver, name, autocommit=True)

    def query(self, sql):
        cursor = self.admin.cursor()
        cursor.execute(sql)
        return [tuple(row) for row in cursor.fetchall()] if cursor.description else []

    def log(self):
        return [fence for fence, in self.query("SELECT fence FROM log ORDER BY n")]


class Rules:
    """Tests for every driver. The helpers hide whether the driver is asynchronous."""

    dialect = driver = ""
    autocommit = asynchronous = False

    async def asyncSetUp(self):
        asyncio.get_running_loop().slow_callback_duration = 600  # the tests block the loop
        self.db, self.fences = Database(self, self.dialect), FenceTable(self.dialect)
        self.conn = await self.connect()

    async def open(self):
        return await resolve(connect(self.dialect, self.driver, self.db.name, self.autocommit))

    async def connect(self):
        connection = await self.open()

        async def close():
            with contextlib.suppress(Exception):  # some drivers reject a second close
                await resolve(connection.close())

        self.addAsyncCleanup(close)
        return connection

    async def execute(self, sql, conn=None):
        conn = conn or self.conn
        if self.driver == "asyncpg":
            return await conn.execute(sql)
        cursor = await resolve(conn.cursor())
        await resolve(cursor.execute(sql))
        await resolve(cursor.close())

    async def append(self, fence, conn=None):
        await self.execute(f"INSERT INTO log SELECT COUNT(*), {fence} FROM log", conn)

    @contextlib.asynccontextmanager
    async def transaction(self, lock, conn=None, **options):
        if self.asynchronous:
            async with self.fences.transaction_async(conn or self.conn, lock, **options):
                yield
        else:
            with self.fences.transaction(conn or self.conn, lock, **options):
                yield

    async def write(self, lock, conn=None, **options):
        async with self.transaction(lock, conn, **options):
            await self.append(lock.fence, conn)

    async def check(self, lock):
        check = self.fences.check_async if self.asynchronous else self.fences.check
        await resolve(check(self.conn, lock))

    async def begin(self):
        if self.autocommit:
            await self.execute("BEGIN")

    async def end(self, statement):
        await (self.execute(statement) if self.autocommit
               else resolve(getattr(self.conn, statement.lower())()))

    async def test_exclusive_and_shared_rules(self):
        for mode, fence, seen in [
                ("EXCLUSIVE", 5, None), ("EXCLUSIVE", 5, None), ("EXCLUSIVE", 4, 5),
                ("SHARED", 4, 5), ("SHARED", 8, None), ("SHARED", 7, None), ("EXCLUSIVE", 6, 8),
                ("EXCLUSIVE", 9, None), ("SHARED", 8, 9)]:
            if seen is None:
                await self.write(Hold("a", fence, mode))
                continue
            with self.assertRaises(StaleFence) as raised:
                await self.write(Hold("a", fence, mode))
            self.assertEqual(raised.exception.details, {"fence": str(fence), "seen": str(seen)})
        self.assertEqual(self.db.log(), [5, 5, 8, 7, 9])

    async def test_names_and_large_fences_are_exact(self):
        names = ["a", "A", "a ", "ä", "'; --\\ %s ? :x $1 🔒", "x" * 512, "no such table"]
        for i, name in enumerate(names):
            await self.write(Hold("other", 2**53 - 1 - i), name=name)
        stored = [r.decode() if isinstance(r, bytes) else r
                  for r, in self.db.query("SELECT resource FROM fences ORDER BY newest_seen DESC")]
        self.assertEqual(stored, names)
        self.db.query(f"UPDATE fences SET newest_seen = {2**63 - 1}")
        with self.assertRaisesRegex(StaleFence, str(2**63 - 1)):
            await self.write(Hold("a", 2**53 - 1))

    async def test_error_rolls_back_writes_and_fence(self):
        with self.assertRaises(KeyError):
            async with self.transaction(Hold("a", 9)):
                await self.append(9)
                raise KeyError
        with self.assertRaisesRegex(Exception, "absent") as raised:
            async with self.transaction(Hold("a", 9)):
                await self.append(9)
                await self.execute("DELETE FROM absent")
        self.assertNotIsInstance(raised.exception, coordd.CoorddError)
        await self.write(Hold("a", 1))
        self.assertEqual(self.db.log(), [1])

    async def test_cancellation_rolls_back(self):
        written = asyncio.Event()

        async def work():
            async with self.transaction(Hold("a", 9)):
                await self.append(9)
                written.set()
                await asyncio.Event().wait()

        task = asyncio.ensure_future(work())
        await asyncio.wait_for(written.wait(), 60)
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task
        await self.write(Hold("a", 1))
        self.assertEqual(self.db.log(), [1])

    async def test_early_end_is_reported(self):
        for statement in ("COMMIT", "ROLLBACK"):
            with self.assertRaises(TransactionEnded):
                async with self.transaction(Hold("a", 1)):
                    await self.end(statement)
                    await self.begin()
                    await self.append(1)
        with self.assertRaises(TransactionEnded):
            async with self.transaction(Hold("a", 2)):
                await self.append(2)
                await self.end("COMMIT")
                await self.begin()
                await self.execute("DELETE FROM absent")
        await self.write(Hold("a", 3))
        self.assertEqual(self.db.log(), [2, 3])

    async def test_open_transaction_is_left_alone(self):
        await self.begin()
        await self.append(7)
        with self.assertRaisesRegex(coordd.CoorddError, "FOREIGN_TRANSACTION"):
            await self.write(Hold("a", 1))
        self.assertEqual(self.db.log(), [])
        await self.end("COMMIT")
        self.assertEqual(self.db.log(), [7])

    async def test_check_joins_the_callers_transaction(self):
        await self.begin()
        with self.assertRaises(FenceTableMissing) as raised:
            await self.check(Hold("a", 5))
        self.assertIn(self.fences.create_statement(), str(raised.exception))
        await self.end("ROLLBACK")
        self.db.query(self.fences.create_statement())
        for fence, statement in ((9, "ROLLBACK"), (5, "COMMIT")):
            await self.begin()
            await self.check(Hold("a", fence))
            await self.append(fence)
            await self.end(statement)
        await self.begin()
        with self.assertRaisesRegex(StaleFence, "seen fence 5"):
            await self.check(Hold("a", 4))
        await self.end("ROLLBACK")
        self.assertEqual(self.db.log(), [5])
        if self.autocommit:
            with self.assertRaises(TransactionEnded):
                await self.check(Hold("a", 6))

    async def test_named_table(self):
        schema = {"sqlite": "main", "postgres": "public", "mysql": self.db.name}[self.dialect]
        await self.write(Hold("a", 9))
        self.fences = FenceTable(self.dialect, schema=schema, table='My "100%s" `fences`?')
        await self.write(Hold("a", 2))
        with self.assertRaises(StaleFence):
            await self.write(Hold("a", 1))
        self.fences = FenceTable(self.dialect, schema="absent")
        with self.assertRaisesRegex(FenceTableMissing, "could not be created"):
            await self.write(Hold("a", 3))
        self.assertEqual(self.db.log(), [9, 2])

    async def test_table_that_confuses_names_is_rejected(self):
        column = {"sqlite": "TEXT COLLATE NOCASE", "postgres": "VARCHAR(1)", "mysql": "CHAR(9)"}
        self.db.query(f"CREATE TABLE fences (resource {column[self.dialect]} PRIMARY KEY, "
                      "exclusive_seen BIGINT, newest_seen BIGINT)")
        await self.write(Hold("a", 1))
        with self.assertRaisesRegex(coordd.CoorddError, "BAD_FENCE_TABLE"):
            await self.write(Hold("a " if self.dialect == "postgres" else "A", 2))

    async def test_concurrent_writers_commit_in_fence_order(self):
        async def writer(first, isolation):
            conn = await self.open()
            try:
                for fence in range(first, 25, 4):
                    with contextlib.suppress(StaleFence):
                        await self.write(Hold("a", fence), conn, isolation=isolation)
            finally:
                await resolve(conn.close())

        # The writers also race to create the table.
        levels = [None, "read committed", "repeatable read", "repeatable read"]
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(asyncio.run, [writer(i + 1, level) for i, level in enumerate(levels)]))
        log = self.db.log()
        self.assertEqual((log, log[-1]), (sorted(log), 24))


class ServerRules(Rules):
    async def test_old_snapshot_is_rejected(self):
        other = await self.connect()
        self.db.query(self.fences.create_statement())
        for previous in (1, 1, 1, 2):
            await self.begin()
            if self.dialect == "postgres":
                await self.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            await self.execute("SELECT * FROM log")
            await self.write(Hold("a", previous), other)
            with self.assertRaisesRegex(Exception, "OLD_SNAPSHOT|could not serialize"):
                await self.check(Hold("a", 9))
            await self.end("ROLLBACK")

    async def test_idle_holder_does_not_block_the_next(self):
        other = await self.connect()
        lock = types.SimpleNamespace(name="a", fence=1, mode="EXCLUSIVE", check=mock.Mock())
        with self.assertRaises(StaleFence):
            async with self.transaction(lock, idle_timeout=2):
                await self.write(Hold("a", 2), other)  # waits for the server to end the first
                lock.check.side_effect = coordd.LockLost("NOT_HELD", "expired")
                await self.append(1)
        self.assertEqual(self.db.log(), [2])


class PostgresRules(ServerRules):
    dialect = "postgres"

    async def check_pool(self, pool, acquire):
        with self.assertRaisesRegex(TypeError, "a pool"):
            await self.write(Hold("a", 3), pool)
        async with acquire() as conn:
            await self.write(Hold("a", 2), conn)
        async with acquire() as conn:
            with self.assertRaises(StaleFence):
                await self.write(Hold("a", 1), conn)
        self.assertEqual(self.db.log(), [2], "committed fences")

    async def test_second_default_table_is_not_created(self):
        self.db.query("CREATE SCHEMA other")
        self.db.query(FenceTable("postgres", schema="other").create_statement())
        with self.assertRaisesRegex(FenceTableMissing, "other.fences"):
            await self.write(Hold("a", 1))

    async def test_ignored_error_is_not_reported_as_a_commit(self):
        with self.assertRaisesRegex(Exception, "transaction is aborted"):
            async with self.transaction(Hold("a", 1)):
                with contextlib.suppress(Exception):
                    await self.execute("DELETE FROM absent")

    async def test_isolation_is_set(self):
        async with self.transaction(Hold("a", 1), isolation="serializable"):
            await self.append("(current_setting('transaction_isolation') = 'serializable')::int")
        self.assertEqual(self.db.log(), [1])


class MySQLRules(ServerRules):
    dialect = "mysql"

    async def test_implicit_commit_is_reported_and_settings_are_restored(self):
        with self.assertRaises(TransactionEnded):
            async with self.transaction(Hold("a", 1), idle_timeout=40):
                await self.execute("CREATE TABLE t (n INT)")
        await self.append("@@idle_write_transaction_timeout + @@net_write_timeout")
        await self.end("COMMIT")
        self.assertEqual(self.db.log(), [60])


Case = unittest.IsolatedAsyncioTestCase


class Sqlite3(Rules, Case):
    dialect, driver = "sqlite", "sqlite3"

    async def test_row_factories(self):
        self.conn.text_factory = bytes
        factories = [sqlite3.Row, lambda _, row: {"result": row[0]}, lambda _, row: row[0]]
        for fence, self.conn.row_factory in enumerate(factories, 1):
            await self.write(Hold("a", fence))
        self.assertEqual(self.db.log(), [1, 2, 3])

    @unittest.skipIf(sys.version_info < (3, 12), "sqlite3 has no autocommit attribute")
    async def test_autocommit_attribute(self):
        for fence, self.conn.autocommit in ((2, False), (4, True)):
            await self.write(Hold("a", fence))
            with self.assertRaises(StaleFence):
                await self.write(Hold("a", fence - 1))
        self.assertEqual(self.db.log(), [2, 4])

    async def test_commit_waits_for_a_reader(self):
        await self.write(Hold("a", 1))
        await self.execute("PRAGMA busy_timeout = 0")
        self.db.query("BEGIN")
        self.db.log()
        commits = []

        def release_reader_on_retry(sql):
            commits.append(sql == "COMMIT")
            if sum(commits) == 2:
                self.db.admin.rollback()

        self.conn.set_trace_callback(release_reader_on_retry)
        await self.write(Hold("a", 2))
        self.assertEqual((sum(commits), self.db.log()), (2, [1, 2]))


class Sqlite3Autocommit(Rules, Case):
    dialect, driver, autocommit = "sqlite", "sqlite3", True


if POSTGRES:
    class Psycopg2(PostgresRules, Case):
        driver = "psycopg2"

    class Psycopg2Autocommit(Psycopg2):
        autocommit = True

    class Psycopg(PostgresRules, Case):
        driver = "psycopg"

        @contextlib.asynccontextmanager
        async def enter(self, manager):
            async with contextlib.AsyncExitStack() as stack:
                enter = stack.enter_async_context if self.asynchronous else stack.enter_context
                yield await resolve(enter(manager))

        async def test_pipeline_and_nested_transaction_stay_inside(self):
            for nested in (self.conn.pipeline, self.conn.transaction):
                async with self.transaction(Hold("a", 1)), self.enter(nested()):
                    await self.append(1)
                with self.assertRaises(KeyError):
                    async with self.transaction(Hold("a", 2)):
                        async with self.enter(nested()):
                            await self.append(2)
                        raise KeyError
            self.assertEqual(self.db.log(), [1, 1], "committed fences")

        async def test_pipeline_mode_is_rejected(self):
            await self.write(Hold("a", 2))
            async with self.enter(self.conn.pipeline()):
                for operation in (self.write, self.check):
                    with self.assertRaisesRegex(TypeError, "pipeline"):
                        await operation(Hold("a", 1))
            await self.write(Hold("a", 3))
            self.assertEqual(self.db.log(), [2, 3], "committed fences")

        async def test_pool(self):
            from psycopg_pool import AsyncConnectionPool, ConnectionPool
            kind = AsyncConnectionPool if self.asynchronous else ConnectionPool
            async with self.enter(kind(postgres_url(self.db.name), min_size=1, open=False)) as pool:
                await self.check_pool(pool, lambda: self.enter(pool.connection()))

    class PsycopgAutocommit(Psycopg):
        autocommit = True

    class PsycopgAsync(Psycopg):
        asynchronous = True

        async def open(self):
            import psycopg.rows
            return await psycopg.AsyncConnection.connect(
                postgres_url(self.db.name), row_factory=psycopg.rows.dict_row)

    class Asyncpg(PostgresRules, Case):
        driver, asynchronous, autocommit = "asyncpg", True, True

        async def test_pool(self):
            import asyncpg
            async with asyncpg.create_pool(postgres_url(self.db.name), min_size=1) as pool:
                await self.check_pool(pool, pool.acquire)

    class Aiosqlite(Rules, Case):
        dialect, driver, asynchronous = "sqlite", "aiosqlite", True

if MYSQL:
    class PyMySQL(MySQLRules, Case):
        driver = "pymysql"

    class Mysqlclient(MySQLRules, Case):
        driver = "MySQLdb"

    class Aiomysql(MySQLRules, Case):
        driver, asynchronous, autocommit = "aiomysql", True, True


class Arguments(Case):
    async def test_invalid_arguments_are_rejected(self):
        fences, conn = FenceTable("sqlite"), Database(self, "sqlite").admin
        for hold in (Hold("a", 0), Hold("a", 2**53), Hold("", 1), Hold("a\0", 1),
                     Hold("ä" * 257, 1), Hold("\ud800", 1), Hold("a", 1, "SEMAPHORE")):
            self.assertRaises(ValueError, fences.check, conn, hold)
        for lock in (None, 1, Hold("a", "1"), Hold("a", True)):
            self.assertRaises(TypeError, fences.check, conn, lock)
        self.assertRaises(TypeError, fences.check, conn.cursor(), Hold("a", 1))
        with self.assertRaisesRegex(TypeError, "is synchronous"):
            await fences.check_async(conn, Hold("a", 1))
        for options in ({"isolation": "none"}, {"idle_timeout": 0}):
            self.assertRaises(ValueError,
                              fences.transaction(conn, Hold("a", 1), **options).__enter__)
        self.assertRaises(ValueError, FenceTable, "oracle")
        self.assertRaises(ValueError, FenceTable, "postgres", table="t")
        self.assertRaises(ValueError, FenceTable, "postgres", schema="s" * 64)


class RealLocks(Case):
    async def test_locks_of_the_client(self):
        asyncio.get_running_loop().slow_callback_duration = 600  # the test blocks the loop
        cluster = Cluster()
        self.addCleanup(cluster.close)
        client, db = cluster.connect(self, ttl=60), Database(self, "sqlite")
        fences = FenceTable("sqlite")

        def write(lock, then=lambda: None):
            with fences.transaction(db.admin, lock):
                db.query(f"INSERT INTO log SELECT COUNT(*), {lock.fence} FROM log")
                then()

        with client.shared("a") as first, client.shared("a") as second:
            write(second)
            write(first)
        with client.semaphore("b", 2) as permit:
            self.assertRaises(ValueError, write, permit)
        lock = client.lock("a")
        write(lock)
        with self.assertRaises(StaleFence) as raised:
            write(lock, then=lock.release)
        self.assertIsInstance(pickle.loads(pickle.dumps(raised.exception)), StaleFence)
        self.assertRaises(coordd.LockLost, write, lock)
        self.assertRaises(StaleFence, write, Hold("a", second.fence, "SHARED"))
        async with coordd.AsyncClient(cluster.addresses, ttl=60, timeout=30,
                                      **cluster.login) as async_client:
            leadership = await async_client.election("e").campaign("v")
            write(leadership)
        self.assertRaises(StaleFence, write, leadership)
        self.assertEqual(db.log(), [second.fence, first.fence, lock.fence, leadership.fence])
