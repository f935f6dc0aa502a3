"""Transfers money for pkg/client/fencedb's tests: ORM DIALECT DATABASE.

Each input line is a transfer: SOURCE TARGET TTL FENCING PAUSE. FENCING is "lock", "token" (without
the lease, so that only the database can reject it) or "none". At the point PAUSE, the program
prints "paused" and waits for a line. Each transfer ends with "committed" or "failed: ERROR".
"""

import asyncio
import json
import os
import sys
from typing import Any, Callable

import coordd
import orms
from coordd import fencedb

orm, dialect, database = sys.argv[1:]
fences = fencedb.FenceTable(dialect)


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

    def in_session(self, session: Any) -> None:
        self.move(lambda id: session.get(Account, id), lambda _: session.flush())

    async def run(self, lock: Any) -> None:
        token = fencedb.Hold(lock.name, lock.fence)
        hold = {"lock": lock, "token": token, "none": None}[self.fencing]
        self.reach("acquired")
        if orm == "django":
            await sync_to_async(self.in_django)(hold)
        elif orm == "session":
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


if orm == "django":
    from asgiref.sync import sync_to_async
    from django.db import connection, transaction
    Account = orms.django_model(dialect, database)
else:
    from sqlalchemy import create_engine
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
    from sqlalchemy.orm import Session
    Account = orms.alchemy_model()
    if orm == "session":
        session = Session(create_engine(orms.alchemy_url(dialect, database)))
    else:
        session = AsyncSession(create_async_engine(orms.alchemy_url(dialect, database, True)))
asyncio.run(main())
