"""Forks, signals and the end of a program."""

import gc
import itertools
import os
import re
import signal
import sqlite3
import sys
import tempfile
import warnings

from cluster import HERE, ClusterTest, until
from faults import Proxy

# Since 3.13, Python lists the threads that wait for a lock, with entries on their stacks. A child's
# new threads reuse those stacks, so the interpreter can crash unless the child empties that list.
FORK_WITHOUT_HOOKS = """
import ctypes
def fork(native=ctypes.PyDLL(None)):
    pid = native.fork()
    if pid == 0 and hasattr(native, "_PyParkingLot_AfterFork"):
        native._PyParkingLot_AfterFork()
    return pid
"""
FORKS = {"os.fork": "fork = os.fork\n", "without hooks": FORK_WITHOUT_HOOKS}


class ForkTest(ClusterTest):
    def test_child_has_none_of_the_parents_numbers_or_connections(self):
        for how, fork in FORKS.items():
            with self.subTest(how):
                lines = self.output(self.program(fork + """
numbers = c.sequence(name)
def draw():
    for _ in range(20):
        os.write(1, f"{c.new_uuid()} {c.new_uuid7()} {numbers.next()}\\n".encode())
        assert c.lock_info(str(os.getpid())).name == str(os.getpid())
draw()
for _ in range(3):
    if fork() == 0:
        draw()
        os._exit(0)
draw()
assert [os.wait()[1] for _ in range(3)] == [0] * 3
"""))
                self.assertEqual(len(set(" ".join(lines).split())), 300)

    def test_child_has_none_of_the_parents_locks(self):
        for (how, fork), first_use in itertools.product(FORKS.items(), (
                "assert not lock.valid()", "assert lock.lost.wait(0)", "lock.release()",
                "c.close()")):
            with self.subTest(how=how, first_use=first_use):
                lines = self.output(self.program(fork + f"""
with c.lock(name, ttl=600) as lock:
    lock.on_lost(print)
    time.sleep(0.05)  # a fork without hooks hangs if another thread is waiting for the GIL
    if fork() == 0:
        {first_use}
        try:
            lock.check()
        except coordd.LockLost as err:
            print("forked" in str(err), lock.lost.is_set())
        with coordd.connect(timeout=30, **login).lock(name + "/child") as own:
            print(own.valid())
        sys.exit()  # through the block and atexit
    print(os.wait()[1], lock.valid(), [h.fence for h in c.lock_info(name).holders] == [lock.fence])
"""))
                self.assertEqual(lines, ["True True", "True", "0 True True"])

    def test_descendant_with_a_reused_process_id_has_none_of_the_numbers(self):
        self.assertEqual(self.output(self.program("""
from unittest import mock
numbers = c.sequence(name)
c._range(name, "NUMBER").size = 100
cached = numbers.next() + 1
with mock.patch("os.getpid", lambda: 0):  # a child, whose own child gets the first ID again
    c.lock_info(name)
print(numbers.next() != cached)
""")), ["True"])

    def test_multiprocessing_child_releases_at_exit(self):
        self.assertEqual(self.output(self.program("""
import multiprocessing
held = []
def work():
    held.append(c.lock(name, ttl=600))
    held[0].on_lost(lambda _: print("notified"))
child = multiprocessing.get_context("fork").Process(target=work)
child.start()
child.join()
print(child.exitcode, c.lock_info(name).state)
""")), ["notified", "0 FREE"])

    def test_each_start_method_releases_at_exit_without_a_warning(self):
        for method in ("fork", "forkserver", "spawn"):
            with self.subTest(method):
                process = self.start(sys.executable, "-W", "error",
                                     HERE / "apps/workers.py", method)
                self.assertEqual(self.output(process), ["acquired", "released"] * 4 + ["0 FREE"])


class SignalTest(ClusterTest):
    def test_exception_of_a_handler_ends_a_wait(self):
        with self.c.lock(self.name):
            process = self.program("""
import functools, socket
def handler(error, *_):
    signal.signal(signal.SIGUSR1, signal.SIG_IGN)
    raise error
for error in (TimeoutError("timed out"), socket.timeout(), ConnectionResetError(104, "reset"),
              OSError(), ValueError(), KeyboardInterrupt(), coordd.NoLeader("TIMEOUT", "", True)):
    signal.signal(signal.SIGUSR1, functools.partial(handler, error))
    try:
        c.lock(name, ttl=600)
    except BaseException as caught:
        print(caught is error)
    input()
""")
            for _ in range(7):
                self.await_waiters(1)
                process.send_signal(signal.SIGUSR1)
                self.assertEqual(process.stdout.readline(), "True\n")
                self.await_waiters(0)
                print(file=process.stdin, flush=True)
            self.assertEqual(self.output(process), [])

    def test_handler_may_use_the_client_at_any_point(self):
        self.assertEqual(self.output(self.program("""
drawn, numbers = [], c.sequence(name)
def use(lock_name):
    with c.lock(lock_name) as lock:
        lock.lost.wait(0.001)
        drawn.extend([c.new_uuid(), numbers.next()])
def handler(*_):
    global handled
    use(name + "/handler")
    handled += 1
    signal.setitimer(signal.ITIMER_REAL, 0.0001 * (handled % 40 + 1) * (handled < 100))
handled = 0
signal.signal(signal.SIGALRM, handler)
signal.setitimer(signal.ITIMER_REAL, 0.001)
while handled < 100:
    use(name)
print(len(drawn) == len(set(drawn)))
""")), ["True"])

    def test_handler_may_close_the_client_during_a_wait(self):
        with self.c.lock(self.name):
            process = self.program("""
signal.signal(signal.SIGTERM, lambda *_: c.close())
other = c.lock(name + "/other", ttl=600)
try:
    c.lock(name, ttl=600)
except coordd.CoorddError as err:
    print(err.code, other.lost.is_set())
""")
            self.await_waiters(1)
            process.terminate()
            self.assertEqual(self.output(process), ["CLOSED True"])
            self.await_waiters(0)
            self.assertEqual(self.fences(self.name + "/other"), [])

    def test_readme_handler_releases_locks_on_sigterm(self) -> None:
        readme = (HERE.parent / "README.md").read_text(encoding="utf-8")
        recipe = re.findall(r"`(signal\.signal\(signal\.SIGTERM.*?)`", readme)[0]
        with self.c.lock(self.name):
            process = self.program(recipe + """
other = c.lock(name + "/other", ttl=600)
c.lock(name, ttl=600)
""")
            self.await_waiters(1)
            process.terminate()
            self.assertEqual(self.output(process), [])
            self.assertEqual(self.fences(self.name + "/other"), [])

    def test_interrupt_at_any_line_releases_the_lock(self):
        """Python can also be interrupted just outside a `try`. The lock must then be visible."""
        c = self.connect(ttl=600)
        for make in (c.lock, c.mutex):
            seen, released, kept = set(), [], []
            for i in itertools.count():
                name = f"{self.name}/{make.__name__}/{i}"
                with warnings.catch_warnings(record=True) as caught:
                    warnings.simplefilter("always")
                    mutex = [make(name)] if make == c.mutex else []
                    if not interrupt_block(lambda: mutex[0] if mutex else make(name), seen):
                        break
                    if self.fences(name):
                        gc.collect()
                visible = any(name in str(w.message) for w in caught) or mutex and mutex[0].owned()
                (kept if visible else released).append(name)
            self.assertGreater(len(released), 200)
            self.assertLess(len(kept), 12)
            for name in released:
                self.await_free(name)


def interrupt_block(make, seen):
    """Interrupts a block at the first line of the client that is not in `seen`, if there is one."""
    package, tracer = str(HERE.parent / "coordd"), sys.gettrace()

    def trace(frame, event, _):
        if not frame.f_code.co_filename.startswith(package):
            return None
        where = (frame.f_code, frame.f_lineno, frame.f_back.f_code)
        if event == "line" and where not in seen:
            seen.add(where)
            raise KeyboardInterrupt
        return trace

    try:
        gc.disable()  # the interrupt must not hit the warning about an earlier block's lock
        sys.settrace(trace)
        with make():
            return False
    except KeyboardInterrupt:
        return True
    finally:
        sys.settrace(tracer)
        gc.enable()


class ExitTest(ClusterTest):
    def test_exit_notifies_holders_and_releases(self):
        for how in ("", "sys.exit(3)", "1 / 0", "signal.raise_signal(signal.SIGINT)"):
            with self.subTest(how):
                text, _ = self.program(f"""
working = threading.Event()
def work():
    with c.lock(name, ttl=600) as lock:
        lock.on_lost(lambda _: print(coordd.connect(timeout=30, **login).lock_info(name).state))
        working.set()
        time.sleep(600)
threading.Thread(target=work, daemon=True).start()
working.wait()
{how}
""").communicate()
                self.assertEqual((text.splitlines()[-1:], self.fences()), (["HELD"], []), text)

    def test_no_thread_outlasts_the_exit_handlers(self):
        """OpenSSL frees its state next, and crashes if a thread uses that state or ends."""
        frozen = Proxy(self)
        frozen.freeze()
        programs = {
            "idle asyncio workers": """
import asyncio
async def read(client):
    await asyncio.gather(*(client.lock_info(name) for _ in range(5)))
asyncio.run(read(coordd.AsyncClient(timeout=30, **login)))
""",
            "probe of a frozen node": """
import contextlib
client = coordd.connect(sys.argv[1], timeout=0.5, **login)
with contextlib.suppress(coordd.CoorddError):
    client.lock_info(name)
""",
            "retry of a release": """
client = coordd.connect(timeout=30, **login)
lock = client.lock(name, ttl=600)
other = coordd.connect(sys.argv[1], **login)
client._core.transport.nodes, client._core.timeout = other._core.transport.nodes, 0.3
lock.release()
""",
        }
        for what, source in programs.items():
            with self.subTest(what):
                lines = self.output(self.program(source + """
import atexit
atexit._run_exitfuncs()
print(len(os.listdir("/proc/self/task")))
""", frozen.address))
                self.assertEqual(lines[-1], "1", "threads after the exit handlers")

    def test_exit_handler_may_use_the_client(self):
        lines = self.output(self.program("""
import atexit
@atexit.register
@c.mutex(name, ttl=600)
def cleanup():
    print(c.lock_info(name).state)
"""))
        self.assertEqual((lines[-1], self.fences()), ("HELD", []))

    def test_interrupted_waiter_leaves_the_queue_before_the_exit(self):
        with self.c.lock(self.name):
            process = self.program("c.lock(name, ttl=600)")
            self.await_waiters(1)
            process.send_signal(signal.SIGINT)
            self.assertIn("KeyboardInterrupt", process.communicate()[0])
            self.assertEqual(self.c.lock_info(self.name).waiting, 0)

    def test_killed_holder_loses_its_lock(self):
        process = self.program("lock = c.lock(name, ttl=2); print(lock.fence); time.sleep(600)")
        self.assertEqual([int(process.stdout.readline())], self.fences())
        process.kill()
        self.await_free()

    def test_holder_that_is_paused_past_its_lease_stops_at_once(self):
        process = self.program("""
with c.lock(name, ttl=2) as lock:
    print(lock.fence)
    os.kill(os.getpid(), signal.SIGSTOP)
    print(lock.lost.is_set(), lock.valid(), lock.remaining())
""")
        first = int(process.stdout.readline())
        with self.c.lock(self.name) as lock:
            self.assertGreater(lock.fence, first)
            process.send_signal(signal.SIGCONT)
            text, _ = process.communicate()
        self.assertEqual(text.splitlines()[0], "True False 0.0")
        self.assertIn("coordd.LockLost", text)

    def test_processes_exclude_each_other_while_the_leader_dies(self):
        self.addCleanup(self.cluster.pids)
        with tempfile.TemporaryDirectory(prefix="coordd-py-") as directory:
            path = os.path.join(directory, "store.db")
            store = sqlite3.connect(path, timeout=60)
            self.addCleanup(store.close)
            store.executescript("CREATE TABLE t (n INT, fence INT); INSERT INTO t VALUES (0, 0)")
            processes = [self.program("""
import sqlite3
path = sys.argv[1]
store = sqlite3.connect(path, timeout=60, isolation_level=None)
for _ in range(60):
    with c.lock(name) as lock:
        os.close(os.open(path + ".alone", os.O_CREAT | os.O_EXCL))  # fails beside another holder
        store.execute("UPDATE t SET n = n + 1, fence = ? WHERE fence < ?", [lock.fence] * 2)
        os.remove(path + ".alone")
""", path) for _ in range(5)]
            until("they work", lambda: store.execute("SELECT n FROM t").fetchall()[0][0] > 30)
            self.cluster.kill_leader()
            self.assertEqual([self.output(process) for process in processes], [[]] * 5)
            self.assertEqual(store.execute("SELECT n FROM t").fetchall(), [(300,)])
