"""Jobs that run once."""

import asyncio
import contextlib
import gc
import threading
import time
import unittest
import warnings
from datetime import timedelta
from unittest import mock

from cluster import TIMEOUT, ClusterTest, coordd, until
from faults import Proxy, Request, background, rejection


class JobTest(ClusterTest):
    def assert_unmarked(self):
        self.assertTrue(self.c.once(self.name, id, "k").ran)

    def test_job_runs_once_among_concurrent_callers(self):
        c, runs = self.connect(owner="ann"), []

        def work(job):
            runs.append(job.fence)
            return job.key

        futures = [background(c.once, self.name, work, key="k", keep=timedelta(hours=1))
                   for _ in range(6)]
        results = [future.result(TIMEOUT) for future in futures]
        self.assertEqual(sorted((r.ran, r.value) for r in results),
                         [(False, None)] * 5 + [(True, "k")])
        self.assertEqual({(r.key, r.mark.owner, r.mark.fence) for r in results},
                         {("k", "ann", *runs)})
        self.assertAlmostEqual(results[0].mark.done_at.timestamp(), time.time(), delta=600)
        self.assertAlmostEqual(results[0].mark.expires_in, 3600, delta=600)

    def test_failure_releases_without_a_mark(self):
        self.assertRaises(ZeroDivisionError, self.c.once, self.name, lambda _: 1 / 0, "k")
        self.assertRaises(TypeError, self.c.once, self.name, lambda _: asyncio.sleep(0), "k")
        self.assertEqual(self.fences(), [])
        self.assert_unmarked()

    def test_wait_limits(self):
        with self.c.lock(self.name):
            self.assertRaises(coordd.Locked, self.c.once, self.name, self.fail, "k", wait=0)
            self.assertRaises(coordd.WaitTimeout, self.c.once, self.name, self.fail, "k", wait=0.1)

    def test_invalid_arguments_fail_before_the_work(self):
        for options in ({}, {"key": "k", "per": 60}, {"key": "k", "timezone": "UTC"}, {"key": 7}):
            self.assertRaises(TypeError, self.c.once, self.name, self.fail, **options)
        for options in ({"key": ""}, {"cron": "nonsense"}, {"per": 3600, "keep": 1},
                        {"cron": "@daily", "timezone": "Nowhere"}, {"key": "k", "keep": 1e9}):
            with self.subTest(options):
                self.assert_code("BAD_REQUEST", self.c.once, self.name, self.fail, **options)

    def test_period_and_cron_select_the_key(self):
        proxy = Proxy(self)
        c = self.connect(proxy.address)
        for options, pattern in (({"per": timedelta(weeks=1)}, "Z/168h$"),
                                 ({"cron": "@yearly", "timezone": "Asia/Tokyo"}, "T15:00:00Z/c")):
            proxy.requests.clear()
            result = c.once(self.name, lambda job: job.key, **options)
            self.assertRegex(result.key, pattern)
            self.assertEqual((result.value, result.mark.key), (result.key, result.key))
            self.assertIn("time=", proxy.requests[0].path)

    def test_start_that_outwaits_the_mark_repeats_nothing(self):
        reachable = threading.Event()
        proxy = Proxy(self, lambda r: r.forward() if reachable.is_set() or r.method != "POST"
                      else rejection(503, "NOT_LEADER"))
        late = background(self.connect(proxy.address).once, self.name, id, "k", keep=1)
        until("the start waits", lambda: any(r.method == "POST" for r in proxy.requests))
        self.assertTrue(self.c.once(self.name, id, "k", keep=1).ran)
        until("the mark expires",
              lambda: not self.cluster.api(f"/jobs/{self.name}?key=k").get("mark"))
        reachable.set()
        self.assertFalse(late.result(TIMEOUT).ran, "the late start repeated the job")

    def test_job_works_with_a_node_that_rejects_elapsed(self):
        proxy = Proxy(self, lambda r: rejection(400, "BAD_REQUEST") if b"elapsed" in r.body
                      else r.forward())
        self.assertTrue(self.connect(proxy.address).once(self.name, id, "k").ran)

    def test_period_works_with_a_node_that_rejects_time(self):
        proxy = Proxy(self, lambda r: rejection(400, "BAD_REQUEST") if "time=" in r.path
                      else r.forward())
        self.assertTrue(self.connect(proxy.address).once(self.name, id, per=3600).ran)

    def test_warning_is_logged_and_returned(self):
        def warn(request):
            status, response = request.forward()
            return status, {**response, "warning": "near the boundary"}

        with self.assertLogs("coordd") as logs:
            result = self.connect(Proxy(self, warn).address).once(self.name, id, per=3600)
        self.assertEqual(result.warning, "near the boundary")
        self.assertIn("near the boundary", logs.output[0])

    def test_job_does_not_start_on_an_expired_grant(self):
        def expire(request):
            status, response = request.forward()
            return status, {**response, "expires_in": "0.000s"} if "token" in response else response

        c = self.connect(Proxy(self, expire).address)
        self.assertRaises(coordd.LockLost, c.once, self.name, self.fail, "k", wait=0)
        self.assert_unmarked()

    def test_loss_before_the_mark_is_reported(self):
        error = self.assert_code("NOT_HELD", self.c.once, self.name, self.force_release, "k")
        self.assertIn("ran, but is not marked", error.message)
        self.assertEqual((error.details["ran"], error.details["key"]), (True, "k"))
        self.assert_unmarked()

    def test_mark_is_retried_after_a_lost_response(self):
        def drop_first(request):
            response = request.forward()
            first = len([r for r in proxy.requests if r.path.endswith("/done")]) == 1
            return None if first and request.path.endswith("/done") else response

        proxy = Proxy(self, drop_first)
        result = self.connect(proxy.address).once(self.name, lambda job: job.fence, "k")
        self.assertEqual(result.mark.fence, result.value)

    def test_unknown_mark_is_reported(self):
        proxy = Proxy(self, lambda r: None if r.path.endswith("/done") else r.forward())
        c = self.connect(proxy.address, timeout=2, ttl=2)
        error = self.assert_code("OUTCOME_UNKNOWN", c.once, self.name, id, "k")
        self.assertTrue(error.details["ran"])

    def test_wait_outlasts_an_outage(self):
        proxy = Proxy(self, lambda _: rejection(503, "NOT_LEADER", True))
        with self.assertLogs("coordd") as logs:
            result = background(self.connect(proxy.address, timeout=0.5).once, self.name, id, "k")
            until("the caller reports the outage", lambda: logs.output)
            proxy.handle = Request.forward
            self.assertTrue(result.result(TIMEOUT).ran)


class AsyncJobTest(ClusterTest, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().slow_callback_duration = TIMEOUT
        self.aio = await self.c

    async def test_job_runs_once_among_tasks(self):
        async def work(job):
            await asyncio.sleep(0)
            return job.key

        results = await asyncio.gather(*(self.aio.once(self.name, work, "k") for _ in range(6)))
        self.assertEqual([r.value for r in results if r.ran], ["k"])

    async def test_loss_or_cancellation_leaves_no_mark(self):
        async def lose(job):
            self.force_release(job)
            await asyncio.sleep(TIMEOUT)
            self.fail("the job was not cancelled")

        async def cancel(_):
            asyncio.current_task().cancel()
            await asyncio.sleep(TIMEOUT)

        for work, error in ((lose, coordd.LockLost), (cancel, asyncio.CancelledError)):
            with self.assertRaises(error):
                await asyncio.ensure_future(self.aio.once(self.name, work, "k", ttl=3))
            self.assertEqual(self.fences(), [])
        self.assertTrue(self.c.once(self.name, id, "k").ran)

    async def test_lock_that_awaits_its_mark_is_not_reported_as_dropped(self):
        def late_finish(once, *args):
            yield coordd._steps.Wait(collected)
            return (yield from finish(once, *args))

        async def run():
            with contextlib.suppress(asyncio.CancelledError):
                await self.aio.once(self.name, lambda _: asyncio.current_task().cancel(), "k")

        finish, collected = coordd._jobs.Once._finish, coordd._runtime.Flag()
        with mock.patch("coordd._jobs.Once._finish", late_finish):
            with warnings.catch_warnings(record=True) as caught:
                warnings.simplefilter("always")
                await asyncio.ensure_future(run())
                gc.collect()
        collected.set()
        self.assertEqual([w.message for w in caught if self.name in str(w.message)], [])

    async def test_cancellation_after_the_work_keeps_the_mark(self):
        async def work(_):
            asyncio.current_task().cancel()

        with self.assertRaises(asyncio.CancelledError):
            await asyncio.ensure_future(self.aio.once(self.name, work, "k"))
        self.assertFalse(self.c.once(self.name, id, "k").ran)
