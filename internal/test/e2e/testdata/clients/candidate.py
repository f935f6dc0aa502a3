"""Campaigns in an election and observes it until the process is killed.

    python3 candidate.py sync|asyncio ADDRESSES ELECTION OWNER DIRECTORY

A leader resigns when DIRECTORY contains a file named after its fence. The output has one event
per line:

    leading FENCE TIME             the leadership was valid after TIME (monotonic nanoseconds)
    ended FENCE                    the leader's function has ended
    observed FENCE OWNER VALUE     the observer reported this leader
"""

import asyncio
import os
import sys
import threading
import time

import coordd
from login import LOGIN

mode, addresses, name, owner, directory = sys.argv[1:]
OPTIONS = {"owner": owner, "ttl": 2, "timeout": 60, **LOGIN}


def report(*fields):
    os.write(1, (" ".join(map(str, fields)) + "\n").encode())  # one write: threads share stdout


def report_leader(leader):
    if leader is not None:
        report("observed", leader.fence, leader.owner, leader.text)


def keeps_leading(leadership):
    now = time.monotonic_ns()
    if leadership.lost.is_set():
        return False
    report("leading", leadership.fence, now)
    return not os.path.exists(os.path.join(directory, str(leadership.fence)))


def run_sync():
    election = coordd.connect(addresses, **OPTIONS).election(name)

    def lead(leadership):
        try:
            if keeps_leading(leadership):
                leadership.proclaim("proclaimed")
            while keeps_leading(leadership):
                time.sleep(0.01)
        finally:
            report("ended", leadership.fence)

    def observe():
        for leader in election.observe():
            report_leader(leader)

    threading.Thread(target=observe, daemon=True).start()
    while True:
        election.run(lead, "elected")


async def run_asyncio():
    election = coordd.AsyncClient(addresses, **OPTIONS).election(name)

    async def lead(leadership):
        try:
            if keeps_leading(leadership):
                await leadership.proclaim("proclaimed")
            while keeps_leading(leadership):
                await asyncio.sleep(0.01)
        finally:
            report("ended", leadership.fence)

    async def observe():
        async for leader in election.observe():
            report_leader(leader)

    async def campaign():
        while True:
            await election.run(lead, "elected")

    await asyncio.gather(observe(), campaign())


if mode == "sync":
    run_sync()
else:
    asyncio.run(run_asyncio())
