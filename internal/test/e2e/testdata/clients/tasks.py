"""Runs one lock or job for each line of stdin, with the default namespace and timeouts.

A line is a JSON object: the lock's "name", the "wait" in seconds, and for a job its "key" or its
"cron" and "timezone". With the lock, the program prints "started KEY", and reads the exit code of
the work. It prints "lost" after a loss. The result is "ok", "locked" or an error.
"""

import json
import os
import sys

import coordd

client = coordd.connect(user=os.environ["COORDD_USER"], password=os.environ["COORDD_PASSWORD"],
                        ca=os.environ["COORDD_TLS_CA"])


def work(lock):
    lock.on_lost(lambda *_: print("lost", flush=True))
    print("started", getattr(lock, "key", ""), flush=True)
    if input() != "0":
        raise RuntimeError("the work failed")


for task in map(json.loads, sys.stdin):
    name = task.pop("name")
    try:
        if "cron" in task:
            client.once(name, work, by_time=True, **task)
        elif "key" in task:
            client.once(name, work, **task)
        else:
            with client.lock(name, **task) as held:
                work(held)
        print("ok", flush=True)
    except coordd.Locked:
        print("locked", flush=True)
    except (RuntimeError, coordd.CoorddError) as err:
        print(repr(err), flush=True)
