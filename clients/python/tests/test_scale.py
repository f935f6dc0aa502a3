"""Many concurrent calls: shared requests, local queues, and the bounds on connections and threads.

The conformance suite has the full sizes.
"""

import asyncio
import contextlib
import http.server
import json
import logging
import threading
import time
import unittest
from unittest import mock

from cluster import HOST_PYTHON, TIMEOUT, ClusterTest, coordd, needs_hosts, until
from faults import Proxy, Server, background
from scripted import NO_LEADER, ScriptedTest, serve

LIMIT = 32
TTL = 600  # no test depends on a renewal or on the end of a poll

# Prints the peak numbers of sockets and native threads after a program.
PEAKS = """
import atexit, socket
peaks, connect = [0, 0], socket.socket.connect
def measure(*args):
    sockets = 0
    for fd in os.listdir("/proc/self/fd"):
        try:
            sockets += os.readlink("/proc/self/fd/" + fd).startswith("socket:")
        except FileNotFoundError:
            pass
    peaks[:] = max(peaks[0], sockets), max(peaks[1], len(os.listdir("/proc/self/task")))
    return args and connect(*args)
socket.socket.connect = measure
atexit.register(lambda: print(*peaks))
"""


async def acquire(c, name, **options):
    return await c.lock(name, **options)


class BoundsTest(ClusterTest):
    def assert_bounded(self, process, threads=LIMIT):
        sockets, peak = map(int, self.output(process)[-1].split())
        self.assertIn(sockets, range(1, LIMIT + 1), "peak number of sockets")
        self.assertIn(peak, range(1, threads + 1), "peak number of threads")

    def test_tasks_hold_wait_and_observe(self):
        self.assert_bounded(self.program(PEAKS + """
import asyncio
a = coordd.AsyncClient(ttl=600, timeout=60, **login)
async def wait(i):
    await asyncio.sleep(i / 200)  # separate arrivals fill the connections for waits
    async with a.election(f"{name}/{i}").campaign("second"):
        await seen[i].wait()
async def observe(i):
    async for leader in a.election(f"{name}/{i}").observe():
        if leader and leader.text == "second":
            return seen[i].set()
async def lead(i):
    return await a.election(f"{name}/{i}").campaign("first")
async def main():
    global seen
    seen = [asyncio.Event() for _ in range(100)]
    held = await asyncio.gather(*map(lead, range(100)))
    tasks = [asyncio.gather(wait(i), observe(i)) for i in range(100)]
    while sum([info.waiting async for info in a.list_locks(name)]) < 100:
        await asyncio.sleep(0.05)
    measure()
    for i in (7, 99, 50):  # each result arrives while the others wait
        await held[i].resign()
        await tasks[i]
    await asyncio.gather(*(leadership.resign() for leadership in held), *tasks)
asyncio.run(main())
"""))

    def test_threads_share_the_connections(self):
        self.assert_bounded(self.program(PEAKS + """
from concurrent.futures import ThreadPoolExecutor
inside = []
def work(_):
    with c.lock(name, ttl=600, cancel=threading.Event()) as lock:
        inside.append(lock.fence)
with ThreadPoolExecutor(100) as pool:
    with c.lock(name):
        results = pool.map(work, range(100))
        while c.lock_info(name).waiting < 100:
            time.sleep(0.05)
        measure()
    list(results)
assert len(inside) == 100 and inside == sorted(inside), inside
"""), threads=100 + LIMIT)

    @needs_hosts
    def test_greenlets_share_the_connections(self):
        for patch in ("from gevent import monkey; monkey.patch_all(); from gevent.pool import Pool",
                      "from gevent import monkey; monkey.patch_all(thread=False)\n"
                      "from gevent.pool import Pool",
                      "import eventlet; eventlet.monkey_patch(); Pool = eventlet.GreenPool"):
            with self.subTest(patch):
                self.assert_bounded(self.program(patch + PEAKS + """
def work(i):
    with c.lock(f"{name}/{i % 20}", ttl=600) as lock:
        return lock.fence
assert len(set(Pool(100).imap(work, range(100)))) == 100
""", python=HOST_PYTHON))

    def test_exit_notifies_and_releases_many_holds(self):
        self.assert_bounded(self.program(PEAKS + """
import asyncio
async def hold(i):
    lock = await coordd.AsyncClient(c).lock(f"{name}/{i}", ttl=600)
    lock.on_lost(lambda _: notified.append(measure() if i % 100 == 0 else time.sleep(0.001)))
    return lock
async def main():
    return await asyncio.gather(*map(hold, range(2000)))
notified = []
held = asyncio.run(main())
c.close()
assert len(notified) == 2000, len(notified)
"""))
        self.assertEqual(list(self.c.list_locks(self.name)), [])

    def test_blocked_callbacks_delay_no_other_callback(self):
        locks = [self.c.lock(f"{self.name}/{i}") for i in range(20)]
        together = threading.Barrier(len(locks) + 1, timeout=TIMEOUT)
        for lock in locks:
            lock.on_lost(lambda _: together.wait())
        closing = background(self.c.close)
        together.wait()  # raises unless all callbacks run at once
        self.assertIsNone(closing.result(TIMEOUT))

    def test_child_of_a_fork_leaves_shared_requests_alone(self):
        self.assertEqual(self.output(self.program("""
import asyncio, gc
held = c.lock(name, ttl=600)
async def wait():
    async with coordd.AsyncClient(c).lock(name, ttl=600):
        pass
async def main():
    await asyncio.gather(*(wait() for _ in range(50)))
thread = threading.Thread(target=asyncio.run, args=[main()])
thread.start()
while c.lock_info(name).waiting < 50:
    time.sleep(0.05)
if os.fork() == 0:
    c.lock(name + "/child").release()
    c.close()
    gc.collect()
    os._exit(0)
print(os.wait()[1], c.lock_info(name).waiting)
held.release()
thread.join()
"""))[-1], "0 50")


class SharedTest(ClusterTest, unittest.IsolatedAsyncioTestCase):
    async def waiting(self, count):
        await asyncio.to_thread(self.await_waiters, count)

    async def test_each_operation_has_its_own_result(self):
        c, name = coordd.AsyncClient(self.connect(ttl=TTL)), self.name
        with self.c.lock(name):
            waiters = [asyncio.ensure_future(acquire(c, name)) for _ in range(10)]
            free, locked, timed_out, rejected = await asyncio.gather(
                acquire(c, name + "/free"), acquire(c, name, wait=0), acquire(c, name, wait=0.5),
                acquire(c, name + "/bad", ttl=10 ** 9), return_exceptions=True)
            self.assertEqual((free.valid(), locked.code, timed_out.code, rejected.code),
                             (True, "LOCKED", "WAIT_TIMEOUT", "BAD_REQUEST"))
            await free.release()
            await self.waiting(10)
            for waiter in waiters[1:]:
                waiter.cancel()
            await self.waiting(1)
        await (await asyncio.wait_for(waiters[0], TIMEOUT)).release()

    @mock.patch("coordd._acquire._MAX_WAITERS", 3)
    async def test_further_waiters_queue_locally_in_order(self):
        c, order = coordd.AsyncClient(self.connect(ttl=TTL)), []

        async def work(i):
            async with c.lock(self.name):
                order.append(i)

        with self.c.lock(self.name):
            tasks = [asyncio.ensure_future(work(i)) for i in range(3)]
            await self.waiting(3)
            tasks += [asyncio.ensure_future(work(i)) for i in range(3, 30)]
            with self.assertRaises(coordd.WaitTimeout):
                await c.lock(self.name, wait=0.2)
            self.assertEqual(self.c.lock_info(self.name).waiting, 3)
            tasks.pop().cancel()
        await asyncio.wait_for(asyncio.gather(*tasks), TIMEOUT)
        self.assertEqual(sorted(order), list(range(29)))
        early = [i for position, i in enumerate(order) if i >= position + 3]
        self.assertEqual(early, [], f"waiters that left the local queue early, of {order}")

    async def test_waits_beyond_the_connections_keep_their_places(self):
        c = self.connect(ttl=TTL)
        parked = c._core.transport.lanes()._lanes[coordd._operation.PARKED]
        parked.connections = parked.batch = 1
        held = [self.c.lock(f"{self.name}/{i}") for i in range(5)]
        waiters = [asyncio.ensure_future(acquire(coordd.AsyncClient(c), lock.name))
                   for lock in held]
        await asyncio.to_thread(until, "all five wait", lambda: 5 == sum(
            info.waiting for info in self.c.list_locks(self.name)))
        for lock, waiter in reversed(list(zip(held, waiters))):
            lock.release()
            await (await asyncio.wait_for(waiter, TIMEOUT)).release()
        self.assertEqual(list(self.c.list_locks(self.name)), [])

    async def test_blocked_log_handler_delays_no_renewal(self):
        blocked, resume = threading.Event(), threading.Event()
        handler = logging.Handler()
        handler.emit = lambda _: blocked.set() or resume.wait()
        logging.getLogger("coordd").addHandler(handler)
        self.addCleanup(logging.getLogger("coordd").removeHandler, handler)
        self.addCleanup(resume.set)
        c = coordd.AsyncClient(self.c)
        async with c.lock(self.name, ttl=6) as lock:
            for period in ("24h", "12h"):  # the second run of a scheduled time logs a warning
                key = "2026-01-05T02:00:00Z/cron/" + period
                await asyncio.wait_for(c.once(self.name + "/job", lambda _: None, key), TIMEOUT)
            self.assertTrue(await asyncio.to_thread(blocked.wait, TIMEOUT), "a warning was logged")
            later = time.monotonic() + lock.remaining() + 1
            await asyncio.to_thread(until, "a renewal",
                                    lambda: time.monotonic() + lock.remaining() > later
                                    and lock.valid())

    async def test_route_that_is_missing_or_blocked(self):
        for what, response in {"missing": (404, "not found"), "forbidden": (403, "no"),
                               "dropped": None, "failing": (502, "bad gateway")}.items():
            with self.subTest(what):
                proxy = Proxy(self, lambda r: response if "/operations" in r.path else r.forward())
                proxy.probe_status = 200
                c = coordd.AsyncClient(self.connect(proxy.address, ttl=TTL))
                c._core.transport._watch = lambda *_: None  # load must not cause a retry
                threads = threading.active_count()
                with self.c.lock(self.name):
                    waiters = [asyncio.ensure_future(c.shared(self.name).__aenter__())
                               for _ in range(40)]
                    await self.waiting(40)
                    own = [t for t in threading.enumerate() if t.name == "coordd"]
                    self.assertLess(len(own), threads + 10, "threads of the client")
                    await asyncio.wait_for(c.lock_info(self.name), TIMEOUT)
                locks = await asyncio.wait_for(asyncio.gather(*waiters), TIMEOUT)
                await asyncio.gather(*(lock.release() for lock in locks))
                self.await_free()

    async def test_proxy_that_buffers_responses(self):
        cluster, plain = self.cluster, set()

        class Buffering(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                plain.add(self.headers.get("Idempotency-Key"))
                with contextlib.closing(cluster.connection(cluster.addresses[0], TIMEOUT)) as conn:
                    conn.request(self.command, self.path, body, dict(self.headers))
                    response = conn.getresponse()
                    self.wfile.write(b"HTTP/1.0 %d -\r\nContent-Type: %b\r\n\r\n%b" % (
                        response.status, response.getheader("Content-Type", "").encode(),
                        response.read()))

            do_HEAD = do_PUT = do_DELETE = do_POST

        server = Server(Buffering, cluster.proxy_tls)
        background(server.serve_forever, 0.02)
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        c = coordd.AsyncClient(self.connect(cluster.url(server.server_port), ttl=6))
        with self.c.lock(self.name):
            waiters = [asyncio.ensure_future(c.shared(self.name).__aenter__()) for _ in range(20)]
            await asyncio.to_thread(until, "each wait has its own request", lambda: len(plain) > 20)
        for lock in await asyncio.wait_for(asyncio.gather(*waiters), TIMEOUT):
            await lock.release()


class BacklogTest(ScriptedTest, unittest.IsolatedAsyncioTestCase):
    """The scripted node has no route for shared requests."""

    def slow_client(self, timeout):
        """Returns a client, and advances its clock by a twentieth of `timeout` per response."""
        skipped, real = [0], coordd._time.monotonic_ns

        def slow(request):
            skipped[0] += timeout * 10 ** 9 // 20
            status, response = serve(request)
            response["sequence"]["order"] = "STRICT"
            return status, response

        for clock, read in (("monotonic_ns", real), ("wall_ns", coordd._time.wall_ns)):
            patch = mock.patch.object(coordd._time, clock, lambda read=read: read() + skipped[0])
            patch.start()
            self.addCleanup(patch.stop)
        self.node.handle = slow
        return coordd.AsyncClient(self.connect(timeout=timeout))

    @mock.patch("coordd._lanes._UNSHARED", (0, 0, 0, 0))
    async def test_backlog_is_no_outage(self):
        c = self.slow_client(600)
        infos = await asyncio.gather(*(c.lock_info("x") for _ in range(100)))
        self.assertEqual({info.name for info in infos}, {"x"})

    async def test_backlog_at_a_strict_sequence_is_no_outage(self):
        numbers = self.slow_client(600).sequence("x")
        self.assertEqual(len(await asyncio.gather(*(numbers.next() for _ in range(100)))), 100)

    async def test_slow_plain_renewals_keep_all_locks(self):
        """The usual connections would renew these locks too slowly."""
        def renew_slowly(request):
            time.sleep(6 * (request.method == "PUT"))
            return 200, {**serve(request)[1], "expires_in": "36s"}

        self.node.handle = renew_slowly
        c = self.connect()
        locks = [c.try_lock("x") for _ in range(100)]
        until("a lock is lost, or all are renewed twice", lambda: len(self.node.sent("PUT")) >= 200
              or not all(lock.valid() for lock in locks))
        self.assertEqual(sum(lock.valid() for lock in locks), len(locks), "valid locks")

    async def test_limit_of_a_wait_covers_the_time_before_its_turn(self):
        c, resume = self.reached(), threading.Event()
        self.addCleanup(resume.set)

        def backlog():
            yield from resume.wait() and ()

        c._core.transport.start(backlog())
        waiter = asyncio.ensure_future(coordd.AsyncClient(c).lock("x", wait=0.1))
        await asyncio.wait([waiter], timeout=1)  # beyond the limit
        resume.set()
        with self.assertRaises(coordd.WaitTimeout):
            await waiter
        self.assertEqual(self.node.requests, [])

    async def test_outage_ends_queued_calls(self):
        for what, handle in (("rejects", lambda _: NO_LEADER), ("silent", self.node.silence)):
            with self.subTest(what):
                self.node.handle = handle
                c = coordd.AsyncClient(self.connect(timeout=1))
                calls = asyncio.gather(*(c.lock_info("x") for _ in range(500)),
                                       return_exceptions=True)
                self.assertEqual({type(err) for err in await asyncio.wait_for(calls, TIMEOUT)},
                                 {coordd.NoLeader})

    async def test_wait_polls_with_one_key_and_ends_at_its_limit(self):
        def queued(request):
            time.sleep(0.05)
            return (202, {"state": "QUEUED"}) if request.method == "POST" else serve(request)

        c = coordd.AsyncClient(self.reached(ttl=10))
        self.node.handle = queued
        with self.assertRaises(coordd.WaitTimeout):
            await c.lock("x", wait=3)
        until("the client withdraws the wait", lambda: self.node.sent("DELETE"))
        polls = self.node.sent("POST")
        self.assertGreater(len(polls), 1, "number of polls")
        self.assertTrue(all("Coordd-Poll" in poll.headers for poll in polls), polls)
        self.assertEqual(len({(r.headers["Idempotency-Key"], json.dumps(r.params))
                              for r in self.node.requests}), 1, "number of different requests")
