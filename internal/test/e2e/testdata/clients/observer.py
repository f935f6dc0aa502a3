"""Prints the owner of each leader of an election, then the code of the error that ends the loop.

    python3 observer.py sync|asyncio ADDRESSES ELECTION
"""

import asyncio
import sys

import coordd
from login import LOGIN

mode, addresses, name = sys.argv[1:]


def observe() -> None:
    for leader in coordd.connect(addresses, **LOGIN).election(name).observe():
        print(leader and leader.owner, flush=True)


async def observe_async() -> None:
    async for leader in coordd.AsyncClient(addresses, **LOGIN).election(name).observe():
        print(leader and leader.owner, flush=True)


try:
    if mode == "sync":
        observe()
    else:
        asyncio.run(observe_async())
except coordd.CoorddError as err:
    print(err.code, flush=True)
