"""Elections."""

import asyncio
import contextlib
import builtins
import queue
import sys
import threading
import unittest

from cluster import TIMEOUT, ClusterTest, coordd, until
from faults import Proxy, Request, background, rejection


class ElectionTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.election = self.connect(owner="ann").election(self.name)

    def test_campaign_proclaim_and_resign(self):
        self.assertIsNone(self.election.leader())
        leadership = self.election.campaign("nöde")
        leader = self.election.leader()
        self.assertEqual(leader, coordd.Leader("ann", leadership.fence, "nöde".encode()))
        self.assertEqual((leader.text, leadership.text), ("nöde", "nöde"))
        self.assertRaises(coordd.Locked, self.election.campaign, "b", wait=0)
        self.assertRaises(coordd.WaitTimeout, self.election.campaign, "b", wait=0.05)
        for value, text in ((b"\xff\x00", None), (b"", "")):
            leadership.proclaim(value)
            leader = self.election.leader()
            self.assertEqual((leader.value, leader.text, leadership.value), (value, text, value))
        self.assert_code("TOO_LARGE", leadership.proclaim, bytes(5000))
        leadership.resign()
        self.assertIsNone(self.election.leader())
        self.assert_code("RELEASED", leadership.proclaim, "late")

    def test_proclaim_detects_a_loss(self):
        leadership = self.election.campaign("a", ttl=600)
        self.force_release(leadership)
        self.assertRaises(coordd.LockLost, leadership.proclaim, "b")
        self.assertTrue(leadership.lost.is_set())

    def test_observer_sees_each_change(self):
        with contextlib.closing(self.election.observe()) as leaders:
            self.assertIsNone(next(leaders))
            with self.election.campaign("a") as first:
                self.assertEqual(next(leaders).text, "a")
                second = background(self.election.campaign, "c")
                self.await_waiters(1)
                first.proclaim("b")
                self.assertEqual(next(leaders).text, "b")
            with second.result(TIMEOUT) as leadership:
                self.assertEqual(next(leaders), coordd.Leader("ann", leadership.fence, b"c"))
            self.assertIsNone(next(leaders))

    def test_close_ends_an_observer(self):
        c = self.connect()
        leaders = c.election(self.name).observe()
        next(leaders)
        waiting = background(next, leaders)
        c.close()
        self.assert_code("CLOSED", waiting.result, TIMEOUT)

    def test_observer_outlasts_an_outage(self):
        proxy = Proxy(self, lambda _: rejection(503, "NOT_LEADER", True))
        leaders = self.connect(proxy.address, timeout=3).election(self.name).observe()
        with self.election.campaign("a"), self.assertLogs("coordd") as logs:
            first = background(next, leaders)
            until("the observer reports the outage", lambda: logs.output or first.done())
            proxy.handle = lambda request: None if "/events" in request.path else request.forward()
            self.assertEqual(first.result(TIMEOUT).text, "a")

    def test_run_campaigns_again_after_a_loss(self):
        fences = []

        def lead(leadership):
            fences.append(leadership.fence)
            if len(fences) < 3:
                self.force_release(leadership)
                self.assertTrue(leadership.lost.wait(TIMEOUT))
            if len(fences) == 2:
                leadership.check()
            return len(fences)

        self.assertEqual(self.election.run(lead, "a", ttl=3), 3)
        self.assertEqual(fences, sorted(set(fences)))
        self.assertIsNone(self.election.leader())

    def test_run_resigns_and_raises_the_error_of_the_function(self):
        other = self.c.lock(self.name + "/other")
        other.release()
        for error, lead in ((ZeroDivisionError, lambda _: 1 / 0), (TypeError, asyncio.sleep),
                            (coordd.LockLost, lambda _: other.check())):
            self.assertRaises(error, self.election.run, lead)
            self.assertIsNone(self.election.leader())

    def test_run_can_be_stopped(self):
        terms, stops = queue.Queue(), [threading.Event(), threading.Event()]

        def lead(leadership):
            terms.put(leadership)
            return leadership.lost.wait(TIMEOUT)

        leader = background(self.election.run, lead, stop=stops[0])
        terms.get(timeout=TIMEOUT)
        standby = background(self.election.run, lead, stop=stops[1])
        self.await_waiters(1)
        stops[1].set()
        self.assertIsNone(standby.result(TIMEOUT))
        self.await_waiters(0)
        stops[0].set()
        self.assertIs(leader.result(TIMEOUT), True)
        self.await_free()
        self.assertTrue(terms.empty())

    def test_stopped_run_resigns_before_it_returns(self):
        stop, returned = threading.Event(), threading.Event()

        def slow_release(request):
            if request.method == "DELETE":
                returned.wait(0.5)  # run must wait for the response
            return request.forward()

        election = self.connect(Proxy(self, slow_release).address).election(self.name)
        election.run(lambda leadership: stop.set() or leadership.lost.wait(TIMEOUT), stop=stop)
        self.assertIsNone(self.election.leader())
        returned.set()

    def test_run_outlasts_an_outage_at_its_start(self):
        proxy = Proxy(self, lambda _: None)
        election = self.connect(proxy.address, timeout=0.5).election(self.name)
        with self.assertLogs("coordd") as logs:
            result = background(election.run, lambda leadership: leadership.text, "a")
            until("the candidate reports the outage", lambda: logs.output)
            proxy.handle = Request.forward
            self.assertEqual(result.result(TIMEOUT), "a")


class AsyncElectionTest(ClusterTest, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().slow_callback_duration = TIMEOUT
        self.election = (await self.c).election(self.name)

    async def test_campaign_and_observe(self):
        leaders = self.election.observe()
        self.assertIsNone(await leaders.__anext__())
        async with self.election.campaign("a") as leadership:
            self.assertEqual((await leaders.__anext__()).text, "a")
            await leadership.proclaim("b")
            self.assertEqual(await leaders.__anext__(), await self.election.leader())
            await leadership.resign()
        self.assertIsNone(await leaders.__anext__())
        with self.assertRaises(asyncio.TimeoutError):
            await asyncio.wait_for(leaders.__anext__(), 0.05)
        until("the stream is closed", lambda: not self.c._core.state().calls)

    async def test_run_cancels_the_function_and_campaigns_again(self):
        events = []

        async def lead(leadership):
            events.append("start")
            if len(events) > 1:
                return "result"
            self.force_release(leadership)
            try:
                await asyncio.sleep(TIMEOUT)
            except asyncio.CancelledError:
                await asyncio.sleep(0.2)  # the next term must wait for this cleanup
                events.append("cancelled")
                raise

        self.assertEqual(await self.election.run(lead, ttl=3), "result")
        self.assertEqual((events, self.fences()), (["start", "cancelled", "start"], []))

    @unittest.skipIf(sys.version_info < (3, 11), "needs exception groups")
    async def test_run_recognizes_a_loss_that_a_task_group_reports(self):
        terms = []

        async def check(leadership):
            await leadership.lost.wait()
            leadership.check()

        async def lead(leadership):
            terms.append(leadership)
            self.force_release(leadership)
            async with asyncio.TaskGroup() as group:
                group.create_task(check(leadership))
                if len(terms) == 2:
                    await leadership.lost.wait()
                    raise KeyError

        with self.assertRaises(builtins.ExceptionGroup) as caught:
            await self.election.run(lead, ttl=3, cancel_on_loss=False)
        self.assertTrue(caught.exception.subgroup(KeyError))

    async def test_cancellation_stops_run_even_during_a_loss(self):
        async def lead(leadership):
            leadership.on_lost(lambda _: task.cancel())
            self.force_release(leadership)
            await asyncio.sleep(TIMEOUT)

        task = asyncio.ensure_future(self.election.run(lead, ttl=3))
        await asyncio.wait([task], timeout=TIMEOUT)
        self.assertTrue(task.cancelled())

    async def test_cancelled_run_resigns(self):
        async def lead(_):
            task.cancel()
            await asyncio.sleep(TIMEOUT)

        task = asyncio.ensure_future(self.election.run(lead))
        await asyncio.wait([task], timeout=TIMEOUT)
        self.assertEqual((task.cancelled(), self.fences()), (True, []))
