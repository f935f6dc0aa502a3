"""The client for asyncio."""

import asyncio
import time
import unittest

from cluster import Cluster, Proxy, coordd, until

cluster: Cluster


def setUpModule() -> None:
    global cluster
    cluster = Cluster()


def tearDownModule() -> None:
    cluster.close()


async def become(what: str, ask) -> None:
    await asyncio.get_running_loop().run_in_executor(None, until, what, ask)


class AsyncTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().slow_callback_duration = 60  # or it complains of being blocked

    def connect(self, addresses=None, **options) -> coordd.Client:
        return coordd.connect(addresses or cluster.addresses, **{"timeout": 30, **options})

    async def test_cancelled_between_the_grant_and_waking(self) -> None:
        async with self.connect() as c:
            task = asyncio.ensure_future(c.lock(self.id()))
            await asyncio.sleep(0)
            granted = task._fut_waiter
            while not granted.done():  # each turn of the loop: the task wakes one later
                await asyncio.sleep(0)
            self.assertTrue(task.cancel())
            with self.assertRaises(asyncio.CancelledError):
                await task
            async with c.lock(self.id(), wait=30):
                pass

    async def test_a_hold_too_short_to_be_used(self) -> None:
        async with self.connect() as c:
            with self.assertRaises(coordd.LockLost):
                await asyncio.wait_for(c.try_lock(self.id(), max_hold=0.001), 60)

    async def test_a_callback_that_would_never_run(self) -> None:
        async with self.connect() as c, c.lock(self.id()) as lock:
            for wrong in ("x", asyncio.sleep):
                self.assertRaises(TypeError, lock.on_lost, wrong)

    async def test_one_at_a_time(self) -> None:
        async with self.connect() as c:
            async with c.lock(self.id(), wait=60) as first:
                first.check()
                self.assertTrue(first.valid() and 0 < first.remaining() < 15)
                with self.assertRaises(coordd.Locked):
                    await c.try_lock(self.id())
                with self.assertRaises(coordd.WaitTimeout):
                    async with c.lock(self.id(), wait=0.2):
                        pass
                self.assertEqual((await c.lock_info(self.id())).holders[0].fence, first.fence)
            second = await c.lock(self.id())
            self.assertGreater(second.fence, first.fence)
            await second.release()
            self.assertRaises(coordd.LockLost, second.check)
            async with c.shared(self.id()), c.shared(self.id()), c.semaphore(self.id() + "/pool", 2):
                pass

    async def test_many_tasks_take_turns(self) -> None:
        count = 0

        async def work() -> None:
            nonlocal count
            async with c.lock(self.id()):
                seen = count
                await asyncio.sleep(0)
                count = seen + 1

        async with self.connect() as c:
            await asyncio.gather(*(work() for _ in range(50)))
        self.assertEqual(count, 50)

    async def test_numbers(self) -> None:
        async with self.connect() as c:
            ids = await asyncio.gather(*(c.new_uuid() for _ in range(300)), *(c.new_uuid7() for _ in range(300)))
            self.assertEqual(len(set(ids)), 600)
            sequence = c.sequence(self.id())
            self.assertEqual(sorted(await asyncio.gather(*(sequence.next() for _ in range(100)))), list(range(1, 101)))

    async def test_a_task_that_is_cancelled_while_it_waits(self) -> None:
        async with self.connect(ttl=600) as c:
            async with c.lock(self.id()):
                waiting = asyncio.ensure_future(c.lock(self.id()))
                await become("it waits", lambda: cluster.api("/locks/" + self.id())["lock"]["waiting"] == "1")
                waiting.cancel()
                with self.assertRaises(asyncio.CancelledError):
                    await waiting
                await become("nobody waits", lambda: cluster.api("/locks/" + self.id())["lock"]["waiting"] == "0")
            async with await c.try_lock(self.id()):
                pass

    async def test_a_blocked_event_loop_keeps_its_lock(self) -> None:
        async with self.connect() as c, c.lock(self.id(), ttl=4) as lock:
            time.sleep(5)
            lock.check()

    async def test_a_lock_that_is_lost_while_the_event_loop_is_blocked(self) -> None:
        proxy, told = Proxy(self, cluster.addresses[0]), []
        with self.assertRaises(coordd.LockLost):
            async with self.connect(proxy.address, timeout=1) as c, c.lock(self.id(), ttl=2) as lock:
                lock.on_lost(told.append)
                self.assertFalse(lock.lost.is_set())
                proxy.deaf = True
                time.sleep(2)
                self.assertTrue(lock.lost.is_set())  # before the event loop could hear of it
                self.assertFalse(lock.valid())
                self.assertEqual(told, [])
                await lock.lost.wait()
                while not told:
                    await asyncio.sleep(0.01)
                proxy.deaf = False


if __name__ == "__main__":
    unittest.main()
