"""Uses the client from greenlets. Arguments: the library, and the step before which it patches."""

import atexit
import json
import os
import sys
import threading
import time

LIBRARY, STEP = sys.argv[1:]
NAME = f"{os.environ['LOCK_NAME']}/{LIBRARY}/{STEP}"
green = __import__(LIBRARY.split("-")[0])


def before(step):
    if step != STEP:
        return
    if LIBRARY == "eventlet":
        green.monkey_patch()
    else:
        from gevent import monkey
        monkey.patch_all(thread=LIBRARY == "gevent")


def finish(greenlet):
    return greenlet.wait() if LIBRARY == "eventlet" else greenlet.get()


def check_threads():
    """greenlet aborts the process if a native thread wakes while the interpreter finalizes."""
    left = [t for t in threading.enumerate()
            if t.name == "coordd" and t.is_alive() and t.native_id != threading.get_native_id()]
    if left:
        print(f"native threads at exit: {left}, want none")
        os._exit(1)


def main():
    atexit.register(check_threads)  # runs after the client's handlers
    before("import")
    import coordd
    coordd._monitor._INTERVAL = 2.0  # the waiter's monitor is still asleep after close
    before("connect")
    c = coordd.connect(timeout=30, ttl=10, **json.loads(os.environ["LOGIN"]))
    mutex, numbers = c.mutex(NAME), c.sequence(NAME)
    with mutex:
        numbers.next()
    early = c.lock(NAME + "/early")
    before("use")

    def work():
        drawn = [numbers.next() for _ in range(20)]
        with mutex as lock:
            time.sleep(0.01)
            assert [h.fence for h in c.lock_info(NAME).holders] == [lock.fence]
            assert mutex.current is lock
        return drawn

    drawn = [n for greenlet in [green.spawn(work) for _ in range(8)] for n in finish(greenlet)]
    assert len(set(drawn)) == 160

    stop = threading.Event()

    def lead(leadership: coordd.Leadership) -> list[bool]:
        stop.set()
        reader = green.spawn(lambda: leadership.lost.is_set() and leadership.valid())
        return [finish(reader), finish(green.spawn(leadership.valid))]

    valid = c.election(NAME + "/election").run(lead, stop=stop)
    assert valid == [True, False], f"valid returned {valid}, want True only after a read of lost"

    held = c.lock(NAME)
    waiter, watcher = green.spawn(mutex.acquire), green.spawn(held.lost.wait)
    assert not early.lost.wait(10.5), early.check()  # both are renewed
    held.check()
    c.close()
    assert finish(watcher)
    try:
        finish(waiter)
    except coordd.CoorddError as err:
        assert err.code == "CLOSED", err
    else:
        raise AssertionError("close did not end the wait")


main()
