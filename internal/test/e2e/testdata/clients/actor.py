"""Makes the calls of the scenarios and the error table: actor.py Python|asyncio OPTIONS.

The input has one command per line. SIGTERM requests a planned stop.

    connect  acquire and release another lock, so that the client has reached the cluster
    call     run a function under a lock, as a leader or as a job; or try a lock, draw a number
             or observe an election. Calls run concurrently
    finish   let the function return
    close    close the client twice, concurrently

Output:

    ready            the client exists
    connected CODE   the result of connect: OK or an error code
    observed FENCE   the observer has seen a leader, or none (0)
    working FENCE    the function has started
    notified         the function was signaled to end
    valid            the lock was valid when the function returned
    closed           a close has returned
    ended CODE TIME  the call's code, and its duration in seconds
    result RESULT    the call has ended; the process continues, so its exit cleans up nothing
"""

import asyncio
import itertools
import json
import os
import signal
import sys
import threading
import time

import coordd
from login import LOGIN

OPTIONS = json.loads(sys.argv[2])
FORM = OPTIONS["form"]
NAME = OPTIONS["name"]
WAIT = OPTIONS["wait"]
POLL = 0.05

client = coordd.connect(OPTIONS["addresses"], ttl=OPTIONS["ttl"], timeout=OPTIONS["timeout"],
                        **{"namespace": OPTIONS.get("namespace"), **OPTIONS.get("connect", LOGIN)})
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


def connect() -> None:
    try:
        client.try_lock(f"connect/{os.getpid()}/{next(numbers)}").release()
        report("connected OK")
    except coordd.CoorddError as err:
        report(f"connected {err.code}")


def work(lock: coordd.Lock) -> str:
    report(f"working {lock.fence}")
    while not finish.acquire(timeout=POLL):
        # Only an election forwards the stop to its function.
        if lock.lost.is_set() or FORM != "election" and stop.is_set():
            report("notified")
            finish.acquire()
            break
    if lock.valid():
        report("valid")
    return "ok"


def call() -> None:
    began = time.monotonic()
    code = "OK"
    result = "ok"
    try:
        if FORM == "try_lock":
            client.try_lock(f"{NAME}/{next(numbers)}")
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
               "close": [close, close]}
    report("ready")
    for command in sys.stdin:
        for action in actions[command.strip()]:
            threading.Thread(target=action, daemon=True).start()


async def connect_async(c: coordd.AsyncClient) -> None:
    try:
        lock = await c.try_lock(f"connect/{os.getpid()}/{next(numbers)}")
        await lock.release()
        report("connected OK")
    except coordd.CoorddError as err:
        report(f"connected {err.code}")


async def work_async(lock: coordd.AsyncLock) -> str:
    report(f"working {lock.fence}")
    while not finish.acquire(blocking=False):
        try:
            await asyncio.sleep(POLL)
        except asyncio.CancelledError:
            report("notified")
    if lock.valid():
        report("valid")
    return "ok"


async def call_async(c: coordd.AsyncClient) -> None:
    began = time.monotonic()
    code = "OK"
    result = "ok"
    try:
        if FORM == "try_lock":
            await c.try_lock(f"{NAME}/{next(numbers)}")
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
        elif command == "close":
            await asyncio.gather(close_async(c), close_async(c))
        else:
            finish.release()


if sys.argv[1] == "asyncio":
    asyncio.run(main_async())
else:
    main()
