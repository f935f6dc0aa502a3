"""A program for `mypy --strict`, which rejects a result of type Any and an unused "ignore"."""

import asyncio
import contextlib
import datetime
import pathlib
from typing import Optional

import coordd


def start(event: coordd.HookEvent) -> Optional[datetime.datetime]:
    if event.outcome == "aquired":  # type: ignore[comparison-overlap]
        return None
    return event.start


def in_threads() -> Optional[str]:
    coordd.connect_from_env(tll=5)  # type: ignore[call-arg]
    coordd.connect(hook=len)  # type: ignore[arg-type]
    with coordd.connect_from_env(hook=start, ca=pathlib.Path("ca.crt")) as c:
        c.ping(datetime.timedelta(seconds=1))
        with contextlib.ExitStack() as stack:
            stack.enter_context(c.mutex("a")).lost.wait(1)
            stack.enter_context(c.election("e").campaign()).proclaim("value")
        return c.once("a", lambda job: job.key, per=60).value


async def in_tasks() -> int:
    c = coordd.AsyncClient(coordd.connect_from_env())

    @c.mutex("a")
    async def lead(leadership: coordd.AsyncLeadership) -> int:
        await leadership.lost.wait()
        return leadership.fence

    async with contextlib.AsyncExitStack() as stack:
        other = await stack.enter_async_context(coordd.connect_from_env())
        await other.ping(timeout=1)
        first = await stack.enter_async_context(c.lock("a"))
        second = await asyncio.wait_for(c.shared("b"), 1)
        fences = first.fence + second.fence
    return fences + await asyncio.create_task(c.election("e").run(lead))
