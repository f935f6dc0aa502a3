"""Uses a client in a parent and in a child, and never closes it. Argument: the start method."""

import asyncio
import json
import multiprocessing
import os
import sys

import coordd

NAME = os.environ["LOCK_NAME"]
c = coordd.connect(timeout=30, ttl=600, hook=lambda event: print(event.outcome),
                   **json.loads(os.environ["LOGIN"]))
c.ping()  # a fork server may import this module, and fork while the client's thread runs
held: list[coordd.Lock] = []


@c.mutex(NAME)
async def step() -> None:
    await coordd.AsyncClient(c).new_uuid7()


def work() -> None:
    asyncio.run(step())
    held.append(c.lock(NAME))


if __name__ == "__main__":
    work()
    held[0].release()
    child = multiprocessing.get_context(sys.argv[1]).Process(target=work)
    child.start()
    child.join()
    print(child.exitcode, c.lock_info(NAME).state)
