"""Losses that only a release reveals, and planned stops, in the forms that only Python has."""

import asyncio
import contextlib
import sqlite3
import threading
import time
from typing import Callable
from unittest import mock

from cluster import TIMEOUT, ClusterTest, coordd, until
from coordd import fencedb
from faults import Proxy, background, rejection

TTL = 3600  # no renewal reveals the loss


class ReleaseTest(ClusterTest):
    def test_every_block_raises(self) -> None:
        c = self.connect(ttl=TTL)
        forms = {"try_lock": c.try_lock, "shared": c.shared, "mutex": c.mutex,
                 "semaphore": lambda name: c.semaphore(name, 2),
                 "campaign": lambda name: c.election(name).campaign()}
        for form, block in forms.items():
            with self.subTest(form), self.assertRaises(coordd.LockLost):
                with block(self.name + form) as lock:
                    self.force_release(lock)

    def test_mutex_raises(self) -> None:
        mutex = self.c.mutex(self.name, ttl=TTL)
        self.assertRaises(coordd.LockLost, mutex(lambda: self.force_release(mutex.current)))
        mutex.acquire()
        self.force_release(mutex.current)
        self.assertRaises(coordd.LockLost, mutex.release)

    def test_async_mutex_raises(self) -> None:
        async def main() -> None:
            mutex = (await self.c).mutex(self.name, ttl=TTL)

            @mutex
            async def decorated() -> None:
                self.force_release(mutex.current)

            with self.assertRaises(coordd.LockLost):
                await decorated()
            await mutex.acquire()
            self.force_release(mutex.current)
            with self.assertRaises(coordd.LockLost):
                await mutex.release()

        asyncio.run(main())

    def test_release_notifies_the_holder(self) -> None:
        lock = self.c.lock(self.name, ttl=TTL)
        losses = []
        lock.on_lost(losses.append)
        self.force_release(lock)
        lock.release()
        self.assert_code("NOT_HELD", lock.check)
        until("on_lost is called", lambda: losses)

    def test_rejected_release_is_logged(self) -> None:
        proxy = Proxy(self)
        with self.assertLogs("coordd") as logs, self.connect(proxy.address).lock(self.name):
            proxy.handle = lambda _: rejection(401, "DENIED")
        self.assertIn("DENIED", logs.output[0])


class StopTest(ClusterTest):
    def setUp(self) -> None:
        super().setUp()
        self.election = self.connect(ttl=TTL).election(self.name)
        self.stop = threading.Event()
        self.db = sqlite3.connect(":memory:")
        self.addCleanup(self.db.close)
        grace = mock.patch("coordd._election._STOP_GRACE", 0.01)
        grace.start()
        self.addCleanup(grace.stop)

    def write(self, leadership: coordd.Leadership) -> str:
        with fencedb.FenceTable("sqlite").transaction(self.db, leadership):
            return "written"

    def test_function_that_noticed_the_stop_can_write_after_the_grace(self) -> None:
        def lead(leadership: coordd.Leadership) -> str:
            notices = []
            leadership.on_lost(notices.append)
            self.stop.set()
            until("on_lost is called", lambda: notices)
            leadership.lost.wait()
            self.write(leadership)
            time.sleep(0.02)  # exceeds the grace
            return self.write(leadership)

        self.assertEqual(self.election.run(lead, stop=self.stop), "written")

    def test_loop_that_relies_on_a_check_ends(self) -> None:
        for form, ended in {"valid": lambda lock: not lock.valid(),
                            "check": lambda lock: lock.check(),
                            "wait": lambda lock: lock.lost.wait() and lock.check()}.items():
            def lead(leadership: coordd.Leadership) -> None:
                self.stop.set()
                until("the check fails", lambda: ended(leadership))

            self.stop.clear()
            with self.subTest(form), self.assertLogs("coordd"):
                self.assertIsNone(self.election.run(lead, stop=self.stop))

    def run_with_long_grace(self, lead: Callable[[coordd.Leadership], object]) -> object:
        self.stop.clear()
        with mock.patch("coordd._election._STOP_GRACE", TTL):
            return self.election.run(lead, stop=self.stop)

    def test_checks_fail_immediately_in_a_thread_that_never_read_lost(self) -> None:
        # Released in 0.5.0 and frozen, with the exceptions that the next four tests describe.
        def lead(leadership: coordd.Leadership) -> None:
            leadership.check()
            self.stop.set()
            self.assertTrue(background(leadership.lost.is_set).result(TIMEOUT))
            self.assertEqual((leadership.valid(), leadership.remaining()), (False, 0))
            with self.assertRaises(coordd.LockLost) as raised:
                leadership.check()
            self.assertEqual(raised.exception.code, "NOT_HELD")
            self.assertEqual(self.election.leader().fence, leadership.fence)
            leadership.check()
            self.fail("check returned after the stop, want LockLost")

        with self.assertLogs("coordd") as logs:
            self.assertIsNone(self.run_with_long_grace(lead))
        self.assertEqual(len(logs.output), 1, logs.output)
        self.assertIsNone(self.election.leader())

    def test_writes_succeed_in_a_thread_that_never_read_lost(self) -> None:
        def lead(leadership: coordd.Leadership) -> str:
            self.stop.set()
            self.assertRaises(coordd.LockLost, leadership.check)
            self.assertNotIn("not held", repr(leadership))
            leadership.proclaim("last")
            dialect = fencedb.DIALECTS["sqlite"]
            with mock.patch.object(dialect, "mark", wraps=dialect.mark) as mark, leadership:
                result = self.write(leadership)
            _, idle_timeout = mark.call_args.args
            self.assertGreater(idle_timeout, TTL / 2)
            return result

        with self.assertLogs("coordd"):
            self.assertEqual(self.run_with_long_grace(lead), "written")

    def test_loop_of_writes_ends_after_the_grace(self) -> None:
        def lead(leadership: coordd.Leadership) -> None:
            self.stop.set()
            until("a write fails", lambda: not self.write(leadership))

        with self.assertLogs("coordd"):
            self.assertRaises(fencedb.StaleFence, self.election.run, lead, stop=self.stop)

    def test_checks_succeed_in_a_thread_that_read_lost_before_the_stop(self) -> None:
        async def in_task(function: Callable[[], bool]) -> bool:
            return function()

        def direct(function: Callable[[], bool]) -> bool:
            return function()

        def task(function: Callable[[], bool]) -> bool:
            return asyncio.run(in_task(function))

        for read, check in ((direct, direct), (direct, task), (task, direct), (task, task)):
            def lead(leadership: coordd.Leadership) -> bool:
                self.assertFalse(read(leadership.lost.is_set))
                self.stop.set()
                return check(leadership.valid)

            with self.subTest(read=read.__name__, check=check.__name__):
                self.assertIs(self.run_with_long_grace(lead), True)

    def test_checks_succeed_in_a_callback_for_the_stop(self) -> None:
        def lead(leadership: coordd.Leadership) -> list[bool]:
            results = []
            leadership.on_lost(lambda _: results.append(leadership.valid()))
            self.stop.set()
            return until("on_lost is called", lambda: results)

        self.assertEqual(self.run_with_long_grace(lead), [True])

    def test_rejected_write_is_raised(self) -> None:
        def lead(leadership: coordd.Leadership) -> None:
            self.force_release(leadership)
            self.assertRaises(coordd.LockLost, leadership.proclaim, "")
            self.stop.set()
            self.write(leadership)

        self.assertRaises(fencedb.StaleFence, self.election.run, lead, stop=self.stop)

    def test_loss_of_another_lock_is_raised(self) -> None:
        def lead(_: coordd.Leadership) -> None:
            self.stop.set()
            with self.c.lock(self.name + "-other") as other:
                self.force_release(other)

        self.assertRaises(coordd.LockLost, self.election.run, lead, stop=self.stop)

    def test_shutdown_of_the_event_loop_cancels_the_function_once(self) -> None:
        events = []

        async def lead(leadership: coordd.AsyncLeadership) -> None:
            events.append("leading")
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(TIMEOUT)
            await leadership.proclaim("last")
            events.append("written")

        async def main() -> None:
            task = asyncio.ensure_future((await self.c).election(self.name).run(lead))
            while not events and not task.done():
                await asyncio.sleep(0.01)

        for _ in range(10):  # asyncio.run cancels the tasks in an arbitrary order
            events.clear()
            asyncio.run(main())
            self.assertEqual(events, ["leading", "written"])
