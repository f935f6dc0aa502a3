"""The client for asyncio."""

import asyncio
import contextlib
import sys
import threading
import time
import unittest

from cluster import TIMEOUT, ClusterTest, coordd
from faults import Proxy, background


class AsyncTest(ClusterTest, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().slow_callback_duration = TIMEOUT  # tests block the loop
        self.aio = coordd.AsyncClient(self.cluster.addresses, timeout=30, **self.cluster.login)
        self.addAsyncCleanup(self.aio.close)

    async def test_lock_excludes_others(self):
        c = self.aio
        async with c.lock(self.name, wait=TIMEOUT) as first:
            self.assertTrue(first.valid() and 0 < first.remaining() < 15)
            with self.assertRaises(coordd.Locked):
                await c.try_lock(self.name)
            with self.assertRaises(coordd.WaitTimeout):
                await c.lock(self.name, wait=0.2)
            self.assertEqual((await c.lock_info(self.name)).holders[0].fence, first.fence)
            for callback in ("x", asyncio.sleep):
                self.assertRaises(TypeError, first.on_lost, callback)
        second = await c.lock(self.name)
        self.assertGreater(second.fence, first.fence)
        await second.release()
        self.assert_code("RELEASED", second.check)
        async with c.shared(self.name), c.shared(self.name):
            self.assertEqual(len(self.fences()), 2)

    async def test_connect_can_be_awaited_or_entered(self):
        c = await coordd.connect(self.cluster.addresses, **self.cluster.login)
        self.assertIsInstance(c, coordd.AsyncClient)
        await c.close()
        async with coordd.connect(self.cluster.addresses, timeout=30, **self.cluster.login) as c:
            lock = await c.lock(self.name)
        self.assertEqual((lock.lost.is_set(), self.fences()), (True, []))

    async def test_tasks_share_one_object(self):
        async def work(shared, limit):
            async with shared as lock:
                inside.add(lock)
                await asyncio.sleep(0.01 * (lock.fence % 3))
                self.assertTrue(lock.valid() and len(inside) <= limit)
                inside.remove(lock)

        inside = set()
        for shared, limit in ((self.aio.semaphore(self.name, 3), 3), (self.aio.lock(self.name), 1),
                              (self.aio.mutex(self.name), 1)):
            await asyncio.gather(*(work(shared, limit) for _ in range(12)))
            self.assertEqual(self.fences(), [])

    async def test_block_that_ends_in_another_task_releases_its_own_hold(self):
        permits = self.aio.semaphore(self.name, 3)

        async def holder():
            async with permits as permit:
                yield permit

        generator = holder()
        await asyncio.ensure_future(generator.__anext__())
        async with contextlib.AsyncExitStack() as stack:
            await stack.enter_async_context(permits)
            async with permits as mine:
                await generator.aclose()
                await stack.aclose()
                self.assertEqual(self.fences(), [mine.fence])

    async def test_mutex_belongs_to_the_calling_task(self):
        mutex = self.aio.mutex(self.name)

        async def intruder():
            self.assertFalse(await mutex.acquire(blocking=False))
            await mutex.release()

        self.assertTrue(await asyncio.wait_for(mutex.acquire(), TIMEOUT))
        with self.assertRaisesRegex(RuntimeError, "has not acquired"):
            await asyncio.ensure_future(intruder())
        self.assertTrue(await mutex.locked() and mutex.owned())
        await asyncio.shield(mutex.release())
        self.assertFalse(await mutex.locked())

    async def test_numbers(self):
        c, sequence = self.aio, self.aio.sequence(self.name)
        ids = await asyncio.gather(*(f() for f in (c.new_uuid, c.new_uuid7) for _ in range(150)))
        self.assertEqual(len(set(ids)), 300)
        numbers = await asyncio.gather(*(sequence.next() for _ in range(100)))
        self.assertEqual(sorted(numbers), list(range(1, 101)))
        self.assertEqual(len({await c.snowflake().next(), *await c.snowflake().batch(5)}), 6)
        small = {await c.int53().next(), *await c.int53().batch(5)}
        self.assertEqual(len(small), 6)
        self.assertLess(max(small), 2 ** 53)

    async def test_hold_that_is_too_short_to_use(self):
        with self.assertRaises(coordd.LockLost):
            await self.aio.try_lock(self.name, max_hold=0.001)

    async def test_cancelled_waiter_leaves_the_queue(self):
        async with self.aio.lock(self.name):
            waiter = asyncio.ensure_future(self.aio.lock(self.name, ttl=600))
            await asyncio.to_thread(self.await_waiters, 1)
            waiter.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await waiter
            self.await_waiters(0)
        self.assertEqual(self.fences(), [])

    async def test_cancellation_between_grant_and_wakeup_releases(self):
        task = asyncio.ensure_future(self.aio.lock(self.name, ttl=600))
        await asyncio.sleep(0)
        granted = task._fut_waiter
        while not granted.done():  # the task wakes one iteration later
            await asyncio.sleep(0)
        self.assertTrue(task.cancel())
        with self.assertRaises(asyncio.CancelledError):
            await task
        self.await_free()

    async def test_blocked_event_loop_keeps_its_lock(self):
        async with self.aio.lock(self.name, ttl=4) as lock:
            time.sleep(5)
            self.assertTrue(lock.valid())

    async def test_loss_is_visible_while_the_event_loop_is_blocked(self):
        proxy, notified = Proxy(self), asyncio.Event()
        c = await self.connect(proxy.address)
        with self.assertRaises(coordd.LockLost):
            async with c.lock(self.name, ttl=2) as lock:
                lock.on_lost(lambda _: notified.set())
                forward, proxy.handle = proxy.handle, lambda _: None
                time.sleep(2)
                self.assertEqual((lock.lost.is_set(), notified.is_set()), (True, False))
                proxy.handle = forward
                await asyncio.wait_for(asyncio.gather(lock.lost.wait(), notified.wait()), TIMEOUT)

    async def test_loss_cancels_the_block(self):
        c, name = self.aio, self.name
        for block in (c.lock(name, ttl=3, cancel_on_loss=True), c.mutex(name, ttl=3),
                      c.election(name).campaign(ttl=3)):
            with self.assertRaises(coordd.LockLost):
                async with block as lock:
                    self.force_release(lock)
                    await asyncio.sleep(TIMEOUT)
                    self.fail("the block was not cancelled")
            if sys.version_info >= (3, 11):
                self.assertEqual(asyncio.current_task().cancelling(), 0)

    async def test_other_cancellation_is_not_reported_as_a_loss(self):
        async def work():
            async with self.aio.mutex(self.name):
                asyncio.current_task().cancel()
                await asyncio.sleep(TIMEOUT)

        with self.assertRaises(asyncio.CancelledError):
            await asyncio.ensure_future(work())
        self.assertEqual(self.fences(), [])

    async def test_close_notifies_a_working_task_before_the_release(self):
        events, working = [], asyncio.Event()
        proxy = Proxy(self, lambda request: events.append(request.method) or request.forward())
        c = await self.connect(proxy.address)

        async def work():
            async with c.lock(self.name) as lock:
                lock.on_lost(lambda _: events.append("callback"))
                working.set()
                await lock.lost.wait()

        worker = asyncio.ensure_future(work())
        await working.wait()
        await c.close()
        self.assertLess(events.index("callback"), events.index("DELETE"))
        with self.assertRaises(coordd.LockLost):
            await worker


class SeveralLoopsTest(ClusterTest):
    def test_event_loops_share_a_client_and_a_mutex(self):
        mutex = coordd.AsyncClient(self.c).mutex(self.name)

        @mutex
        async def work():
            await asyncio.sleep(0.01)
            return self.fences() == [mutex.current.fence]

        futures = [background(asyncio.run, work()) for _ in range(4)]
        self.assertEqual([future.result(TIMEOUT) for future in futures], [True] * 4)
        self.assertTrue(asyncio.run(work()))

    def test_lock_outlives_its_event_loop(self):
        notified = threading.Event()

        async def acquire():
            lock = await coordd.AsyncClient(self.c).lock(self.name, ttl=3)
            lock.on_lost(lambda _: notified.set())
            return lock

        lock = asyncio.run(acquire())
        self.force_release(lock)
        self.assertTrue(background(asyncio.run, lock.lost.wait()).result(TIMEOUT))
        self.assertTrue(notified.wait(TIMEOUT))
