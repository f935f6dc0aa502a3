"""Transfers money for pkg/client/fencedb's tests: DIALECT DATABASE LAYER [DRIVER].

LAYER is django, django-pool, session, async-session, driver or async-driver.

Each input line is a transfer: SOURCE TARGET TTL FENCING PAUSE. FENCING is "lock", "token" (without
the lease, so that only the database can reject it) or "none". At the point PAUSE, the program
prints "paused" and waits for a line. Each transfer ends with "committed" or "failed: ERROR".
"""

import asyncio
import contextlib
import json
import os
import sys
from typing import Any, Callable

import coordd
import orms
from coordd import fencedb
from test_fencedb import connect, postgres_url, resolve

dialect, database, layer = sys.argv[1:4]
driver = sys.argv[-1]
fences = fencedb.FenceTable(dialect)


async def open_connection() -> Any:
    if (layer, driver) == ("async-driver", "psycopg"):
        from psycopg import AsyncConnection
        return await AsyncConnection.connect(postgres_url(database), autocommit=True)
    return await resolve(connect(dialect, driver, database, autocommit=True))


async def query(db: Any, sql: str) -> Any:
    if driver == "asyncpg":
        return await db.fetch(sql)
    cursor = await resolve(db.cursor())
    await resolve(cursor.execute(sql))
    return await resolve(cursor.fetchall()) if cursor.description else []


class Transfer:
    def __init__(self, line: str) -> None:
        source, target, ttl, self.fencing, self.pause = line.split()
        self.accounts = (int(source), int(target))
        self.ttl = int(ttl)

    def reach(self, point: str) -> None:
        if point == self.pause:
            print("paused", flush=True)
            sys.stdin.readline()

    def move(self, load: Callable[[int], Any], save: Callable[[Any], None]) -> None:
        source, target = map(load, self.accounts)
        self.reach("read")
        source.balance -= 10
        save(source)
        self.reach("debited")
        target.balance += 10
        save(target)
        self.reach("credited")

    def in_django(self, hold: Any) -> None:
        fenced = fences.transaction(connection, hold, idle_timeout=self.ttl)
        with fenced if hold else transaction.atomic():
            self.move(lambda id: Account.objects.get(id=id), Account.save)
        connection.close()  # as at the end of a request

    def in_session(self, session: Any) -> None:
        self.move(lambda id: session.get(Account, id), lambda _: session.flush())

    async def in_sql(self, db: Any) -> None:
        balances = dict(await query(db, "SELECT id, balance FROM accounts"))
        self.reach("read")
        for id, amount, point in zip(self.accounts, (-10, 10), ("debited", "credited")):
            balance = balances[id] + amount
            await query(db, f"UPDATE accounts SET balance = {balance} WHERE id = {id}")
            self.reach(point)

    async def in_driver(self, hold: Any) -> None:
        db = await open_connection()
        try:
            if not hold:
                await query(db, "BEGIN")
                await self.in_sql(db)
                await query(db, "COMMIT")
            elif layer == "driver":
                with fences.transaction(db, hold, idle_timeout=self.ttl):
                    await self.in_sql(db)
            else:
                async with fences.transaction_async(db, hold, idle_timeout=self.ttl):
                    await self.in_sql(db)
        finally:
            with contextlib.suppress(Exception):  # some drivers reject a second close
                await resolve(db.close())

    async def run(self, lock: Any) -> None:
        token = fencedb.Hold(lock.name, lock.fence)
        hold = {"lock": lock, "token": token, "none": None}[self.fencing]
        self.reach("acquired")
        if layer.endswith("driver"):
            await self.in_driver(hold)
        elif layer.startswith("django"):
            await sync_to_async(self.in_django)(hold)
        elif layer == "session":
            fenced = fences.transaction(session, hold, idle_timeout=self.ttl)
            with fenced if hold else session.begin():
                self.in_session(session)
        else:
            fenced = fences.transaction_async(session, hold, idle_timeout=self.ttl)
            async with fenced if hold else session.begin():
                await session.run_sync(self.in_session)


async def main() -> None:
    client = coordd.connect(timeout=60, **json.loads(os.environ["LOGIN"]))
    for transfer in map(Transfer, sys.stdin):
        result = None
        try:
            with client.lock(database, ttl=transfer.ttl) as lock:
                await transfer.run(lock)
                result = "committed"
        except Exception as error:  # a loss at the release does not undo the commit
            result = result or f"failed: {error!r}"
        print(result, flush=True)


if layer.startswith("django"):
    from asgiref.sync import sync_to_async
    from django.db import connection, transaction
    options = {"pool": {"min_size": 1}} if layer == "django-pool" else {}
    Account = orms.django_model(dialect, database, **options)
elif layer.endswith("session"):
    from sqlalchemy import create_engine
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
    from sqlalchemy.orm import Session
    Account = orms.alchemy_model()
    url = orms.alchemy_url(dialect, database, driver)
    if layer == "session":
        session = Session(create_engine(url))
    else:
        session = AsyncSession(create_async_engine(url))
asyncio.run(main())
