"""The actor of the conformance suite: actor.py Python|asyncio OPTIONS|describe.

docs/reference/writing-a-client.md describes its input and output.
"""

import asyncio
import itertools
import json
import os
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Union

import coordd
from login import LOGIN

if sys.argv[2] == "describe":
    lacks = [] if sys.argv[1] == "asyncio" else ["semaphore"]  # each waiter would need a thread
    print(json.dumps({"like": sys.argv[1], "lacks": lacks}))
    sys.exit()

OPTIONS = json.loads(sys.argv[2])
FORM = OPTIONS["form"]
NAME = OPTIONS["name"]
WAIT = OPTIONS.get("wait")
POLL = 0.05
CALLERS = 16  # threads that acquire many locks
SETTINGS = {name: OPTIONS[name] for name in ("ttl", "timeout", "namespace") if name in OPTIONS}

client = coordd.connect(OPTIONS["addresses"], **{**SETTINGS, **OPTIONS.get("connect", LOGIN)})
holds: list[Union[coordd.Lock, coordd.AsyncLock]] = []  # of the function that started last
numbers = itertools.count()
finish = threading.Semaphore(0)
stop = threading.Event()


def report(line: str) -> None:
    os.write(1, f"{line}\n".encode())  # one write, so that the lines of threads stay intact


def result_of(err: BaseException) -> str:
    report(f"error {err!r}")
    if isinstance(err, (coordd.Canceled, asyncio.CancelledError)):
        return "stopped"
    if isinstance(err, coordd.LockLost):
        return "lost"
    if isinstance(err, coordd.NoLeader):
        return "unavailable"
    return "closed" if getattr(err, "code", "") == "CLOSED" else "error"


def code_of(err: BaseException) -> str:
    return getattr(err, "code", "INVALID" if isinstance(err, ValueError) else type(err).__name__)


def report_end(began: float, code: str, result: str) -> None:
    report(f"ended {code} {time.monotonic() - began:.3f}\nresult {result}")


def report_start(*locks: Union[coordd.Lock, coordd.AsyncLock]) -> None:
    holds[:] = locks
    report(f"working {locks[0].fence}")


def holds_are_valid() -> bool:
    return all(hold.valid() for hold in holds)


def check(seconds: str) -> None:
    end = time.monotonic() + float(seconds)
    report("checking")
    while time.monotonic() < end:
        pass  # the check must be the first action after a suspension
    report("checked valid" if holds_are_valid() else "checked lost")


def connect() -> None:
    try:
        client.try_lock(f"connect/{os.getpid()}/{next(numbers)}").release()
        report("connected OK")
    except coordd.CoorddError as err:
        report(f"connected {err.code}")


def work(lock: coordd.Lock, *more: coordd.Lock) -> str:
    report_start(lock, *more)
    while not finish.acquire(timeout=POLL):
        # Only an election forwards the stop to its function.
        if lock.lost.is_set() or FORM != "election" and stop.is_set():
            report("notified")
            finish.acquire()
            break
    if holds_are_valid():
        report("valid")
    return "ok"


def hold_many_locks() -> None:
    with ThreadPoolExecutor(CALLERS) as pool:
        locks = list(pool.map(client.lock, (f"{NAME}/{i}" for i in range(OPTIONS["count"]))))
        work(*locks)
        list(pool.map(coordd.Lock.release, locks))


def call() -> None:
    began = time.monotonic()
    code = "OK"
    result = "ok"
    try:
        if FORM == "try_lock":
            client.try_lock(f"{NAME}/{next(numbers)}")
        elif FORM == "many_locks":
            hold_many_locks()
        elif FORM == "sequence":
            client.sequence(NAME).next()
        elif FORM == "observer":
            for leader in client.election(NAME).observe():
                report(f"observed {leader.fence if leader else 0}")
        elif FORM == "election":
            result = client.election(NAME).run(work, stop=stop) or "stopped"
        elif FORM == "job":
            result = client.once(NAME, work, key="key", wait=WAIT, cancel=stop).value
        else:
            with client.lock(NAME, wait=WAIT, cancel=stop) as lock:
                result = work(lock)
    except Exception as err:
        code = code_of(err)
        result = result_of(err)
    report_end(began, code, result)


def close() -> None:
    client.close()
    report("closed")


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    actions = {"connect": [connect], "call": [call], "finish": [finish.release],
               "check": [check], "close": [close, close]}
    report("ready")
    for line in sys.stdin:
        command, *arguments = line.split()
        for action in actions[command]:
            threading.Thread(target=action, args=arguments, daemon=True).start()


async def connect_async(c: coordd.AsyncClient) -> None:
    try:
        lock = await c.try_lock(f"connect/{os.getpid()}/{next(numbers)}")
        await lock.release()
        report("connected OK")
    except coordd.CoorddError as err:
        report(f"connected {err.code}")


async def work_async(*locks: coordd.AsyncLock) -> str:
    report_start(*locks)
    while not finish.acquire(blocking=False):
        try:
            await asyncio.sleep(POLL)
        except asyncio.CancelledError:
            report("notified")
    if holds_are_valid():
        report("valid")
    return "ok"


async def hold_many_locks_async(c: coordd.AsyncClient) -> None:
    locks = await asyncio.gather(*(c.lock(f"{NAME}/{i}") for i in range(OPTIONS["count"])))
    await work_async(*locks)
    await asyncio.gather(*(lock.release() for lock in locks))


async def pass_semaphore(c: coordd.AsyncClient) -> None:
    inside = 0
    peak = 0

    async def task() -> None:
        nonlocal inside, peak
        async with c.semaphore(f"{NAME}/permits", OPTIONS["limit"]):
            inside += 1
            peak = max(peak, inside)
            await asyncio.sleep(0.01)
            inside -= 1

    await asyncio.gather(*(task() for _ in range(OPTIONS["count"])))
    report(f"peak {peak}")


async def call_async(c: coordd.AsyncClient) -> None:
    began = time.monotonic()
    code = "OK"
    result = "ok"
    try:
        if FORM == "try_lock":
            await c.try_lock(f"{NAME}/{next(numbers)}")
        elif FORM == "many_locks":
            await hold_many_locks_async(c)
        elif FORM == "semaphore":
            async with c.lock(NAME) as lock:
                await pass_semaphore(c)
                await work_async(lock)
        elif FORM == "sequence":
            await c.sequence(NAME).next()
        elif FORM == "observer":
            async for leader in c.election(NAME).observe():
                report(f"observed {leader.fence if leader else 0}")
        elif FORM == "election":
            result = await c.election(NAME).run(work_async)
        elif FORM == "job":
            result = (await c.once(NAME, work_async, key="key", wait=WAIT)).value
        else:
            async with c.lock(NAME, wait=WAIT, cancel_on_loss=True) as lock:
                result = await work_async(lock)
    except (Exception, asyncio.CancelledError) as err:
        code = code_of(err)
        result = result_of(err)
    report_end(began, code, result)


async def close_async(c: coordd.AsyncClient) -> None:
    await c.close()
    report("closed")


async def main_async() -> None:
    c = await client
    tasks = []  # the event loop keeps only weak references
    report("ready")
    while command := (await asyncio.to_thread(sys.stdin.readline)).strip():
        if command == "connect":
            await connect_async(c)
        elif command == "call":
            task = asyncio.create_task(call_async(c))
            tasks.append(task)
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
        elif command.startswith("check "):
            check(command.split()[1])
        elif command == "close":
            await asyncio.gather(close_async(c), close_async(c))
        else:
            finish.release()


if sys.argv[1] == "asyncio":
    asyncio.run(main_async())
else:
    main()
