"""What differs between databases in the fence check. The rules are those of Go's fencedb.

Statements have no parameters, because each driver has its own placeholder style. Lock names are
encoded as numbers, and each result is one text column, which no driver converts or rounds.
"""

from __future__ import annotations

import abc
import hashlib
from collections.abc import Iterator

from ._errors import CoorddError
from ._fenceconn import Connection

SAVEPOINT = "coordd_fence"


def foreign_transaction() -> CoorddError:
    return CoorddError("FOREIGN_TRANSACTION", "the connection is already in a transaction: "
                       "commit or roll back first, or use check in that transaction")


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    """Frameworks such as Django wrap the errors of the driver."""
    for _ in range(5):
        if error is not None:
            yield error
            error = error.__cause__


def has_code(error: BaseException, *codes: object) -> bool:
    """Matches an SQLSTATE of PostgreSQL or an error number of MySQL."""
    return any(code in codes for e in _causes(error) for code in (
        getattr(e, "sqlstate", None), getattr(e, "pgcode", None), *e.args[:1]))


def _has_text(error: BaseException, *texts: str) -> bool:
    return any(text in str(error) for text in texts)


class Dialect(abc.ABC):
    """Table names are already quoted."""

    delimiter = '"'
    name_type = "VARCHAR(512)"
    table_options = ""

    def quote(self, identifier: str) -> str:
        return (self.delimiter + identifier.replace(self.delimiter, 2 * self.delimiter)
                + self.delimiter)

    def create_statement(self, table: str) -> str:
        return (f"CREATE TABLE IF NOT EXISTS {table} (resource {self.name_type} NOT NULL PRIMARY "
                f"KEY, exclusive_seen BIGINT NOT NULL, newest_seen BIGINT NOT NULL)"
                + self.table_options)

    async def prepare(self, db: Connection, idle: int) -> str | None:
        """Configures the connection, and returns a statement that restores its settings."""
        return None

    @abc.abstractmethod
    async def begin(self, db: Connection, isolation: str | None) -> None: ...

    async def mark(self, db: Connection, idle: int) -> str:
        """Returns the value by which `is_open` identifies the current transaction."""
        await db.query(f"SAVEPOINT {SAVEPOINT}")
        return SAVEPOINT

    @abc.abstractmethod
    async def is_open(self, db: Connection, mark: str) -> bool:
        """Reports, once, whether the marked transaction is still open."""

    @abc.abstractmethod
    async def in_transaction(self, db: Connection) -> bool:
        """Reports, after `record`, whether any transaction is open."""

    @abc.abstractmethod
    async def record(self, db: Connection, table: str, name: str, exclusive: int,
                     newest: int, fresh: bool) -> str | None:
        """Locks the name's row and raises its numbers to at least those given.

        Returns "EXCLUSIVE NEWEST MATCH", where MATCH is 1 if the row has exactly this name. The
        numbers may be those before the change.
        Fails if the snapshot lacks a previous holder's commit. A `fresh` transaction has none yet.
        """

    async def end(self, db: Connection, statement: str) -> None:
        """Runs COMMIT or ROLLBACK. A driver that begins transactions must end them itself."""
        await (db.call(statement.lower()) if self.implicit(db) else db.query(statement))

    async def committed(self, db: Connection, mark: str) -> bool:
        """Reports, after a rollback, whether the marked transaction is known to have committed."""
        return False

    def implicit(self, db: Connection) -> bool:
        """Whether the driver begins each transaction itself."""
        return False

    @abc.abstractmethod
    def missing(self, error: BaseException) -> bool:
        """Whether the table does not exist."""

    @abc.abstractmethod
    def contended(self, error: BaseException) -> bool:
        """Whether a conflict with another transaction caused the error."""

    def rolled_back(self, error: BaseException) -> bool:
        """Whether the server rolls back the whole transaction with this error."""
        return False


class Postgres(Dialect):
    name_type = 'VARCHAR(512) COLLATE "C"'

    def implicit(self, db: Connection) -> bool:
        return db.managed or not (db.asyncpg or getattr(db.driver, "autocommit", False))

    async def begin(self, db: Connection, isolation: str | None) -> None:
        if db.reports_transaction():
            raise foreign_transaction()
        if not self.implicit(db):
            await db.query("BEGIN")
        if isolation:
            await db.query(f"SET TRANSACTION ISOLATION LEVEL {isolation}")

    async def mark(self, db: Connection, idle: int) -> str:
        # The mark is the transaction ID: a savepoint would make every write a subtransaction. A
        # server that is blocked sending a long result is not idle, hence tcp_user_timeout.
        timeout = "idle_in_transaction_session_timeout"
        mark = await db.query(f"""SELECT CASE WHEN txid_current_if_assigned() IS NOT NULL THEN ''
            ELSE concat_ws(' ', txid_current(),
            CASE WHEN current_setting('{timeout}')::interval NOT BETWEEN '1ms' AND '{idle}s'
                THEN set_config('{timeout}', '{idle}s', true) END,
            CASE WHEN (current_setting('tcp_user_timeout') || 'ms')::interval
                NOT BETWEEN '1ms' AND '{idle}s'
                THEN set_config('tcp_user_timeout', '{idle}s', true) END) END AS result""")
        if not mark:
            raise foreign_transaction()
        return mark.split()[0]

    async def _current(self, db: Connection) -> str | None:
        return await db.query("SELECT COALESCE(txid_current_if_assigned(), 0)::text AS result")

    async def is_open(self, db: Connection, mark: str) -> bool:
        return await self._current(db) == mark

    async def in_transaction(self, db: Connection) -> bool:
        return await self._current(db) != "0"

    async def committed(self, db: Connection, mark: str) -> bool:
        status = await db.query(f"SELECT txid_status({int(mark)}) AS result")
        if self.implicit(db) and not db.managed:
            await db.call("rollback")
        return status == "committed"

    async def record(self, db: Connection, table: str, name: str, exclusive: int,
                     newest: int, fresh: bool) -> str | None:
        key = f"convert_from(decode('{name.encode().hex()}', 'hex'), 'UTF8')"
        return await db.query(f"""INSERT INTO {table} AS f (resource, exclusive_seen, newest_seen)
            VALUES ({key}, {exclusive}, {newest}) ON CONFLICT (resource) DO UPDATE
            SET exclusive_seen = GREATEST(f.exclusive_seen, {exclusive}),
                newest_seen = GREATEST(f.newest_seen, {newest})
            RETURNING concat_ws(' ', exclusive_seen, newest_seen,
                (resource::text = {key} COLLATE "C")::int) AS result""")

    async def fence_tables(self, db: Connection) -> str | None:
        """Lists the database's fence tables, and blocks other callers until the commit."""
        await db.query(f"SELECT pg_advisory_xact_lock({0x636f6f726464})::text")  # "coordd"
        # Unlike information_schema, the catalog lists tables that the role may not access.
        return await db.query("""SELECT COALESCE(string_agg(
                quote_ident(n.nspname) || '.' || quote_ident(c.relname), ', '), '') AS result
            FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
            WHERE c.relkind IN ('r', 'p', 'f') AND c.relpersistence <> 't' AND 3 = (
                SELECT count(*) FROM pg_catalog.pg_attribute WHERE attrelid = c.oid
                AND attname IN ('resource', 'exclusive_seen', 'newest_seen'))""")

    def missing(self, error: BaseException) -> bool:
        return has_code(error, "42P01")

    def contended(self, error: BaseException) -> bool:
        # A serialization failure, a deadlock, or a concurrent CREATE TABLE.
        return has_code(error, "40001", "40P01", "23505")


class MySQL(Dialect):
    delimiter = "`"
    name_type = "VARBINARY(512)"
    table_options = " ENGINE=InnoDB"

    async def prepare(self, db: Connection, idle: int) -> str | None:
        # START TRANSACTION would commit an open transaction; setting the access mode fails in one.
        # MariaDB has a timeout for write transactions, and keeps its wait_timeout.
        try:
            await db.query(f"""SET /*M! @@tx_read_only = @@tx_read_only, */
                /*!50720 @@transaction_read_only = @@transaction_read_only, */
                /*M!100300 @coordd_idle = @@idle_write_transaction_timeout,
                @@idle_write_transaction_timeout = CAST(LEAST({idle}, COALESCE(
                    NULLIF(@@idle_write_transaction_timeout, 0),
                    NULLIF(@@idle_transaction_timeout, 0), @@wait_timeout)) AS UNSIGNED), */
                @coordd_wait = @@wait_timeout, @coordd_write = @@net_write_timeout,
                @@wait_timeout = CAST(
                    LEAST(@@wait_timeout, {idle} /*M!100300 + @@wait_timeout */) AS UNSIGNED),
                @@net_write_timeout = CAST(LEAST(@@net_write_timeout, {idle}) AS UNSIGNED)""")
        except Exception as error:
            if has_code(error, 1568):
                raise foreign_transaction() from error
            raise
        return """SET /*M!100300 @@idle_write_transaction_timeout = @coordd_idle, */
            @@wait_timeout = @coordd_wait, @@net_write_timeout = @coordd_write"""

    async def begin(self, db: Connection, isolation: str | None) -> None:
        if isolation:
            await db.query(f"SET TRANSACTION ISOLATION LEVEL {isolation}")
        await db.query("START TRANSACTION")

    async def is_open(self, db: Connection, mark: str) -> bool:
        try:
            await db.query(f"RELEASE SAVEPOINT {mark}")
        except Exception as error:
            if has_code(error, 1305):
                return False
            raise
        return True

    async def in_transaction(self, db: Connection) -> bool:
        await db.query("SAVEPOINT coordd_check")  # has no effect outside a transaction
        return await self.is_open(db, "coordd_check")

    async def record(self, db: Connection, table: str, name: str, exclusive: int,
                     newest: int, fresh: bool) -> str | None:
        # InnoDB writes to a row that is newer than the snapshot without an error. Each transaction
        # therefore changes the name's row or its counter row: see docs/reference/fences.md.
        key = f"X'{name.encode().hex()}'"
        digest = hashlib.sha256(name.encode()).hexdigest()[:16]
        counter = f"X'7e00{digest.encode().hex()}'"
        insert = f"INSERT INTO {table} (resource, exclusive_seen, newest_seen) VALUES"
        # Lock without a change, which would make the latest row visible. Create missing rows,
        # because a locking read would lock their gaps and block other names.
        rows = f"({key}, 0, 0)" if fresh else f"({key}, 0, 0), ({counter}, 0, 0)"
        await db.query(f"{insert} {rows} ON DUPLICATE KEY UPDATE newest_seen = newest_seen")
        row = await db.query(f"""SELECT CONCAT_WS(' ', exclusive_seen, newest_seen,
            CAST(resource AS BINARY) = {key}) AS result
            FROM {table} WHERE resource = {key} FOR UPDATE""")
        if row is None or not row.endswith(" 1"):
            return row
        exclusive_seen, newest_seen, _ = map(int, row.split())
        if newest < (newest_seen if exclusive else exclusive_seen):
            return row
        if not fresh:
            column = "newest_seen" if exclusive else "exclusive_seen"
            reads = [f"SELECT {column} FROM {table} WHERE resource = {k}" for k in (key, counter)]
            current = " AND ".join(f"COALESCE(({read}), 0) = ({read} FOR UPDATE)" for read in reads)
            if await db.query(f"SELECT CONCAT({current}) AS result") != "1":
                raise CoorddError(
                    "OLD_SNAPSHOT", "the transaction's snapshot is older than the last commit "
                    f"under {name!r}: roll back, and check the fence before the first read")
        if newest > newest_seen or exclusive > exclusive_seen:
            await db.query(f"""UPDATE {table}
                SET exclusive_seen = GREATEST(exclusive_seen, {exclusive}),
                newest_seen = GREATEST(newest_seen, {newest}) WHERE resource = {key}""")
        else:
            step = min(exclusive, 1)
            await db.query(f"""{insert} ({counter}, {step}, 1) ON DUPLICATE KEY UPDATE
                exclusive_seen = exclusive_seen + {step}, newest_seen = newest_seen + 1""")
        return row

    def missing(self, error: BaseException) -> bool:
        return has_code(error, 1146)

    def contended(self, error: BaseException) -> bool:
        # A row or table that is newer than the snapshot, a lock wait timeout, or a deadlock.
        return has_code(error, 1020, 1412, 1205, 1213)

    def rolled_back(self, error: BaseException) -> bool:
        return has_code(error, 1020, 1213)


class SQLite(Dialect):
    def implicit(self, db: Connection) -> bool:
        # Python 3.12 and later keep a transaction open at all times in this mode.
        return db.managed or getattr(db.driver, "autocommit", None) is False

    async def _try_begin(self, db: Connection) -> bool:
        try:
            await db.query("BEGIN")
        except Exception as error:
            if _has_text(error, "within a transaction"):
                return False
            raise
        return True

    async def begin(self, db: Connection, isolation: str | None) -> None:
        # A deferred BEGIN is enough: the first access is a write, so no read lock is upgraded.
        if not await self._try_begin(db) and not self.implicit(db):
            raise foreign_transaction()

    async def end(self, db: Connection, statement: str) -> None:
        try:
            await super().end(db, statement)
        except Exception as error:
            if statement != "ROLLBACK" or not _has_text(error, "no transaction is active"):
                raise

    async def is_open(self, db: Connection, mark: str) -> bool:
        try:
            await db.query(f"RELEASE SAVEPOINT {mark}")
        except Exception as error:
            if _has_text(error, "no such savepoint"):
                return False
            raise
        return True

    async def in_transaction(self, db: Connection) -> bool:
        if not await self._try_begin(db):  # SQL has no other way to query the autocommit state
            return True
        await db.query("ROLLBACK")
        return False

    async def record(self, db: Connection, table: str, name: str, exclusive: int,
                     newest: int, fresh: bool) -> str | None:
        # A blob cast to text would depend on the file's encoding. char takes 127 arguments.
        points = [str(ord(c)) for c in name]
        key = " || ".join(f"char({','.join(points[i:i + 100])})" for i in range(0, len(name), 100))
        return await db.query(f"""INSERT INTO {table} AS f (resource, exclusive_seen, newest_seen)
            VALUES ({key}, {exclusive}, {newest}) ON CONFLICT (resource) DO UPDATE
            SET exclusive_seen = MAX(exclusive_seen, {exclusive}),
                newest_seen = MAX(newest_seen, {newest})
            RETURNING exclusive_seen || ' ' || newest_seen || ' '
                || (hex(resource) = hex({key})) AS result""")

    def missing(self, error: BaseException) -> bool:
        return _has_text(error, "no such table")

    def contended(self, error: BaseException) -> bool:
        return _has_text(error, "database is locked", "table is locked", "schema is locked")


DIALECTS = {"postgres": Postgres(), "mysql": MySQL(), "mariadb": MySQL(), "sqlite": SQLite()}
