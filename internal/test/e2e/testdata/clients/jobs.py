"""Calls once() for each line of stdin.

    python3 jobs.py sync|asyncio ADDRESSES OWNER

A line is a JSON object: the lock's "name", the "options" that select the key, and the "outcome"
of the job if it runs (succeed, fail or crash). The output has one event per line:

    started KEY FENCE      the job began
    succeeded KEY FENCE    the job is about to return
    ran KEY                result: this call ran the job and marked the key
    found KEY FENCE        result: the key has the mark of that fence
    error TEXT             result: the job or the client failed
"""

import asyncio
import json
import os
import signal
import sys
import time

import coordd
from login import LOGIN

mode, addresses, owner = sys.argv[1:]
OPTIONS = {"owner": owner, "ttl": 2, "timeout": 60, **LOGIN}


class JobFailed(Exception):
    pass


def report(*fields):
    print(*fields, flush=True)


def finish(job, outcome):
    if outcome == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    if outcome == "fail":
        raise JobFailed()
    report("succeeded", job.key, job.fence)


def report_result(result):
    if result.ran:
        report("ran", result.key)
    else:
        report("found", result.key, result.mark.fence)


def run_sync():
    client = coordd.connect(addresses, **OPTIONS)

    def work(job):
        report("started", job.key, job.fence)
        time.sleep(0.01)
        finish(job, call["outcome"])

    for call in map(json.loads, sys.stdin):
        try:
            report_result(client.once(call["name"], work, wait=60, **call["options"]))
        except (JobFailed, coordd.CoorddError) as err:
            report("error", repr(err))


async def run_asyncio():
    client = coordd.AsyncClient(addresses, **OPTIONS)

    async def work(job):
        report("started", job.key, job.fence)
        await asyncio.sleep(0.01)
        finish(job, call["outcome"])

    while line := await asyncio.to_thread(sys.stdin.readline):
        call = json.loads(line)
        try:
            report_result(await client.once(call["name"], work, wait=60, **call["options"]))
        except (JobFailed, coordd.CoorddError) as err:
            report("error", repr(err))


if mode == "sync":
    run_sync()
else:
    asyncio.run(run_asyncio())
