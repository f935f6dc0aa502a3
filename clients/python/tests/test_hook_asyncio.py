"""The hook of the client for asyncio."""

import asyncio
import functools
import threading
from typing import Any, Callable
from unittest import mock

from cluster import TIMEOUT, coordd, until
from faults import Proxy, Request
from hooks import HELD, LOST, HookedTest, request


def in_loop(test: Callable[..., Any]) -> Callable[[HookedTest], None]:
    @functools.wraps(test)
    def run(self: HookedTest) -> None:
        asyncio.run(asyncio.wait_for(test(self, coordd.AsyncClient(self.hooked)), 3 * TIMEOUT))

    return run


async def fence_of(lock: coordd.AsyncLock) -> int:
    return lock.fence


class AsyncHookTest(HookedTest):
    async def cancel_when(self, work: Any, what: str, probe: Callable[[], object]) -> None:
        task = asyncio.ensure_future(work)
        await asyncio.to_thread(until, what, probe)
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task

    @in_loop
    async def test_each_acquiring_call_is_reported(self, c: coordd.AsyncClient) -> None:
        request.set("task")
        for mode, acquire in (("exclusive", c.lock), ("exclusive", c.try_lock),
                              ("exclusive", c.mutex), ("shared", c.shared),
                              ("semaphore", lambda name: c.semaphore(name, 2)),
                              ("election", lambda name: c.election(name).campaign())):
            async with acquire(self.name) as lock:
                self.assertEqual(len(self.events), 1, "events before the block")
            await lock.release()
            self.expect_hold(mode, lock.fence)
        self.expect_hold("election", await c.election(self.name).run(fence_of))
        mutex = c.mutex(self.name)
        await mutex(asyncio.sleep)(0)
        self.expect(*HELD)
        await mutex.acquire()
        await mutex.acquire(blocking=False)
        await mutex.acquire(timeout=0.1)
        await c.close()
        self.expect("acquire acquired", "acquire locked", "acquire timeout", "release released")
        self.assertEqual(set(self.requests), {"task"})
        self.assertNotIn(threading.current_thread(), self.threads)

    @in_loop
    async def test_job_outcomes(self, c: coordd.AsyncClient) -> None:
        with self.assertRaises(ZeroDivisionError):
            await c.once(self.name, lambda _: 1 / 0, "k")
        self.expect(*HELD, "job failed")
        with self.assertRaises(coordd.LockLost):
            await c.once(self.name, self.force_release, "k")
        self.expect(*LOST, "job lost")
        with self.assertRaises(coordd.LockLost):
            await c.once(self.name, lambda job: self.force_release(job) or asyncio.sleep(600), "k",
                         ttl=3)
        self.expect_eventually(*LOST, "job lost")
        result = await c.once(self.name, fence_of, "k")
        self.assertEqual(self.expect(*HELD, "job done")[2].fence, result.value)
        await c.once(self.name, fence_of, "k")
        self.expect("job skipped")

    @mock.patch("coordd._report._CANCELED_WAIT", TIMEOUT)
    @in_loop
    async def test_canceled_wait_is_reported(self, c: coordd.AsyncClient) -> None:
        with self.c.lock(self.name):
            for work, job in ((c.lock(self.name), []), (c.election(self.name).run(fence_of), []),
                              (c.once(self.name, fence_of, "k"), ["job canceled"])):
                await self.cancel_when(work, "the task waits",
                                       lambda: self.c.lock_info(self.name).waiting)
                self.expect("acquire canceled", *job)
                self.await_waiters(0)

    @in_loop
    async def test_cancellation_during_the_hook_frees_the_lock(self, c: coordd.AsyncClient) -> None:
        self.react = lambda _: self.unblock.wait()
        await self.cancel_when(c.lock(self.name), "the hook runs", lambda: self.events)
        self.await_free()
        self.expect("acquire acquired")
        self.unblock.set()
        self.expect_eventually("release released")

    @in_loop
    async def test_release_and_mark_are_reported_after_a_cancellation(self, _: object) -> None:
        def stall(sent: Request) -> object:
            if sent.method == "DELETE" or sent.path.endswith("/done"):
                stalled.set()
                self.unblock.wait()
            return sent.forward()

        stalled = threading.Event()
        c = coordd.AsyncClient(self.connect_hooked(Proxy(self, stall).address))
        for work, job in ((c.once(self.name, fence_of, "k"), ["job done"]),
                          (c.mutex(self.name)(asyncio.sleep)(0), [])):
            stalled.clear()
            self.unblock.clear()
            await self.cancel_when(work, "the request is in flight", stalled.is_set)
            self.unblock.set()
            self.expect_eventually(*HELD, *job)

    @in_loop
    async def test_blocked_hook_delays_no_renewal_and_no_loss(self, c: coordd.AsyncClient) -> None:
        kept = await c.lock(self.name + "/kept", ttl=4)
        with self.assertRaises(coordd.LockLost):
            async with c.lock(self.name, ttl=4, cancel_on_loss=True) as lock:
                self.react = lambda _: self.unblock.wait()
                blocked = asyncio.gather(*(c.lock(f"{self.name}/{i}", ttl=4) for i in range(12)))
                await asyncio.sleep(4.5)  # longer than the TTL
                self.force_release(lock)
                await c.lock(kept.name)
        self.unblock.set()
        for other in (kept, *await blocked):
            async with other:
                other.check()

    @in_loop
    async def test_no_exception_of_the_hook_reaches_the_task(self, c: coordd.AsyncClient) -> None:
        self.react = mock.Mock(side_effect=[KeyboardInterrupt, SystemExit, ValueError])
        with self.assertLogs("coordd"):
            self.assertTrue((await c.once(self.name, fence_of, "k")).ran)
            await c.close()
        self.expect(*HELD, "job done")

    @in_loop
    async def test_many_tasks_share_few_threads(self, c: coordd.AsyncClient) -> None:
        async def work(name: str) -> None:
            request.set(name)
            async with c.lock(name):
                pass

        matches = []
        self.react = lambda event: matches.append(event.name == request.get())
        await asyncio.gather(*(work(f"{self.name}/{i}") for i in range(500)))
        self.assertEqual(matches, [True] * 1000)
        self.assertLess(len(self.threads), 150, "threads that ran the hook for 1,000 events")
        until("the threads have ended", lambda: not any(t.is_alive() for t in self.threads))
