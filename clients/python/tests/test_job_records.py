"""What jobs report to the cluster, and how the cluster identifies their runs."""

import asyncio
import datetime
import sys
import time
import unittest
import urllib.parse
from unittest import mock

from cluster import TIMEOUT, ClusterTest, coordd, until
from faults import Proxy, Request, background, rejection

# One scheduled time under two schedules.
DAILY = "2026-01-05T02:00:00Z/cron/24h"
TWICE_DAILY = "2026-01-05T02:00:00Z/cron/12h"
SCHEDULED_AT = datetime.datetime(2026, 1, 5, 2, tzinfo=datetime.timezone.utc)


class ReportError(Exception):
    pass


def fail(_: object) -> None:
    raise ReportError("password=secret")


class RecordTest(ClusterTest):
    def record(self) -> dict:
        response = until("a node responds", lambda: self.cluster.api(f"/jobs/{self.name}/record"))
        return response["job"]["record"]

    def assert_attempts(self, *want: tuple[str, str]) -> None:
        got = [(a["outcome"], a["reason"]) for a in reversed(self.record()["attempts"])]
        self.assertEqual(got, list(want), "recorded attempts, oldest first")


class JobRecordTest(RecordTest):
    def test_record_has_the_schedule_and_the_error_type(self) -> None:
        options = {"cron": "@yearly", "timezone": "Asia/Tokyo", "wait": 0}
        self.assertRaises(ReportError, self.c.once, self.name, fail, **options)
        self.assertRaises(SystemExit, self.c.once, self.name, sys.exit, **options)
        self.c.once(self.name, id, **options)
        self.assert_attempts(
            ("FAILED", "test_job_records.ReportError"), ("FAILED", "SystemExit"), ("OK", ""))
        record = self.record()
        self.assertEqual((record["cron"], record["timezone"]), ("@yearly", "Asia/Tokyo"),
                         "recorded schedule")

    def test_every_failure_has_its_reason(self) -> None:
        def reject_mark(r: Request) -> object:
            return rejection(400, "BAD_REQUEST") if r.path.endswith("/done") else r.forward()

        def interrupt(_: object) -> None:
            raise KeyboardInterrupt

        def outlast(job: coordd.Job) -> None:
            job.lost.wait(TIMEOUT)

        def cancel_start(name: str) -> None:
            with mock.patch("coordd._hold.Hold.activate", side_effect=KeyboardInterrupt):
                self.c.once(name, id, "k")

        rejecting = self.connect(Proxy(self, reject_mark).address)
        base = self.name
        for i, (start, error, want) in enumerate((
            (lambda name: self.c.once(name, interrupt, "k"), KeyboardInterrupt,
             ["KeyboardInterrupt"]),
            (cancel_start, KeyboardInterrupt, ["start canceled"]),
            (lambda name: rejecting.once(name, id, "k"), coordd.CoorddError,
             ["mark rejected: BAD_REQUEST"]),
            # The client's timer races with the cluster's.
            (lambda name: self.c.once(name, outlast, "k", max_hold=2), coordd.LockLost,
             ["lock was about to expire", "max_hold"]),
        )):
            with self.subTest(want[0]):
                self.name = f"{base}-{i}"
                self.assertRaises(error, start, self.name)
                self.await_free()
                self.assertIn(self.record()["attempts"][0]["reason"], want, "recorded reason")

    def test_rejected_failure_report_falls_back_to_a_release(self) -> None:
        for response in (rejection(404, "NOT_FOUND"), rejection(403, "DENIED"), (403, "blocked")):
            proxy = Proxy(self, lambda r: response if r.path.endswith("/fail") else r.forward())
            self.assertRaises(ReportError, self.connect(proxy.address).once, self.name, fail, "k")
            self.assertEqual(self.fences(), [], f"holders after the response {response}")
        self.assert_attempts(*[("FAILED", "session closed")] * 3)

    def test_lost_failure_report_falls_back_to_a_release(self) -> None:
        proxy = Proxy(self, lambda r: None if r.path.endswith("/fail") else r.forward())
        c = self.connect(proxy.address, timeout=2, ttl=600)
        self.assertRaises(ReportError, c.once, self.name, fail, "k", wait=TIMEOUT)
        self.await_free()
        self.assert_attempts(("FAILED", "session closed"))

    def test_schedule_is_omitted_at_the_metadata_limit(self) -> None:
        def metadata(job: coordd.Job) -> dict:
            return self.c.lock_info(job.name).holders[0].metadata

        added = self.c.once(self.name, metadata, cron="@yearly", by_time=True).value
        room = 4096 - sum(len(name + value) for name, value in added.items())
        for excess in (0, 1):
            result = self.c.once(f"{self.name}-{excess}", metadata, cron="@yearly", by_time=True,
                                 metadata={"ä": "x" * (room - 2 + excess)})
            self.assertEqual("once.cron" in result.value, excess == 0,
                             f"presence of the schedule, {excess} bytes over the limit")

    def test_scheduled_time_comes_from_the_key(self) -> None:
        for key, want in ((DAILY, SCHEDULED_AT), ("2026-01-05T02:00:00Z/1h30m", SCHEDULED_AT),
                          ("2026-02-30T02:00:00Z/1h", None), ("2026-01-05", None)):
            result = self.c.once(self.name, lambda job: job.scheduled_at, key)
            self.assertEqual(result.value, want, f"scheduled_at of {key}")

    def test_by_time_keeps_the_key_of_the_first_attempt(self) -> None:
        self.assertRaises(ReportError, self.c.once, self.name, fail, DAILY, by_time=True)
        result = self.c.once(self.name, lambda job: job.key, TWICE_DAILY, by_time=True)
        self.assertEqual((result.value, result.key, result.mark.key), (DAILY, DAILY, TWICE_DAILY),
                         "keys of the job, the result and the mark")
        self.assertFalse(self.c.once(self.name, id, DAILY, by_time=True).ran, "the run repeated")

    def test_by_time_decides_whether_an_edit_repeats_a_run(self) -> None:
        for by_time, want in ((True, (False, False)), (False, (True, False)), (None, (True, True))):
            name = f"{self.name}-{by_time}"
            self.c.once(name, id, DAILY)
            result = self.c.once(name, id, TWICE_DAILY, by_time=by_time)
            self.assertEqual((result.ran, bool(result.warning)), want,
                             f"(ran, warned) with by_time={by_time}")

    def test_waiter_reports_the_warning_of_its_grant(self) -> None:
        def start_waiter(_: coordd.Job) -> object:
            waiter = background(self.c.once, self.name, id, TWICE_DAILY)
            self.await_waiters(1)
            return waiter

        with self.assertLogs("coordd") as logs:
            result = self.c.once(self.name, start_waiter, DAILY).value.result(TIMEOUT)
        self.assertIn(result.warning, logs.output[-1], "log of the waiter")

    def test_waiter_that_skips_by_time_is_no_failure(self) -> None:
        def start_waiter(_: coordd.Job) -> object:
            waiter = background(self.c.once, self.name, fail, TWICE_DAILY, by_time=True)
            self.await_waiters(1)
            return waiter

        result = self.c.once(self.name, start_waiter, DAILY, by_time=True).value.result(TIMEOUT)
        self.assertEqual((result.ran, result.key), (False, DAILY), "(ran, key) of the waiter")
        self.assert_attempts(("OK", ""))

    def test_by_time_is_dropped_for_an_old_node(self) -> None:
        def old_node(request: Request) -> tuple:
            params = request.path.partition("?")[2] + request.body.decode()
            if request.method == method and "by_time" in params:
                return rejection(400, "BAD_REQUEST")
            return request.forward()

        c = self.connect(Proxy(self, old_node).address)
        for method in ("GET", "POST"):
            for by_time in (True, False):
                result = c.once(f"{self.name}{method}{by_time}", id, cron="@daily", by_time=by_time)
                self.assertEqual((result.ran, "by_time" in (result.warning or "")), (True, by_time),
                                 f"(ran, warned) after a rejected {method} with by_time={by_time}")

    def test_invalid_by_time_is_rejected(self) -> None:
        for options in ({"cron": "@daily", "by_time": "false"}, {"per": 60, "by_time": True}):
            self.assertRaises(TypeError, self.c.once, self.name, self.fail, **options)

    def test_explicit_wait_covers_an_outage_at_the_start(self) -> None:
        proxy = Proxy(self, lambda _: None)
        c = self.connect(proxy.address, timeout=3)
        with self.assertLogs("coordd") as logs:
            call = background(c.once, self.name, lambda job: job.scheduled_at,
                              cron="* * * * * *", wait=TIMEOUT)
            until("the call reports the outage", lambda: logs.output or call.done())
            proxy.handle = Request.forward
            scheduled_at = call.result(TIMEOUT).value
        query = urllib.parse.parse_qs(proxy.requests[0].path.partition("?")[2])
        first_request = datetime.datetime.fromisoformat(query["time"][0])
        self.assertLess(scheduled_at, first_request + datetime.timedelta(seconds=1),
                        "the outage moved the call to a later run")

    def test_unreachable_cluster_fails_after_the_wait(self) -> None:
        c = self.connect(self.cluster.url(self.cluster.free_port()), timeout=0.2)
        for wait in (None, 0, 1.5):
            start = time.monotonic()
            self.assertRaises(coordd.NoLeader, c.once, self.name, self.fail, "k", wait=wait)
            self.assertGreaterEqual(time.monotonic() - start, wait or 0, "duration of the call")


class AsyncJobRecordTest(RecordTest, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().slow_callback_duration = TIMEOUT
        self.aio = await self.c

    async def test_retry_after_a_failure_keeps_the_key(self) -> None:
        with self.assertRaises(ReportError):
            await self.aio.once(self.name, fail, DAILY, by_time=True)
        result = await self.aio.once(self.name, lambda job: (job.key, job.scheduled_at),
                                     TWICE_DAILY, by_time=True)
        self.assertEqual(result.value, (DAILY, SCHEDULED_AT), "key and time of the retry")
        self.assert_attempts(("FAILED", "test_job_records.ReportError"), ("OK", ""))

    async def test_cancelled_waiter_with_by_time_leaves_the_queue(self) -> None:
        with self.c.lock(self.name):
            waiter = asyncio.ensure_future(
                self.aio.once(self.name, self.fail, cron="@daily", by_time=True, ttl=600))
            await asyncio.to_thread(self.await_waiters, 1)
            waiter.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await waiter
            self.await_waiters(0)

    @unittest.skipIf(sys.version_info < (3, 11), "tasks do not count cancellations")
    async def test_return_after_a_cancellation_is_marked_with_a_warning(self) -> None:
        async def suppress_cancellation(_: coordd.AsyncJob) -> None:
            asyncio.current_task().cancel()
            with self.assertRaises(asyncio.CancelledError):
                await asyncio.sleep(TIMEOUT)

        async def handle_timeout(_: coordd.AsyncJob) -> None:
            with self.assertRaises(TimeoutError):
                async with asyncio.timeout(0):
                    await asyncio.sleep(TIMEOUT)

        with self.assertLogs("coordd"):
            result = await asyncio.create_task(self.aio.once(self.name, suppress_cancellation, "a"))
        self.assertIn("may be incomplete", result.warning, "warning after a cancellation")
        result = await self.aio.once(self.name, handle_timeout, "b")
        self.assertIsNone(result.warning, "warning after the function's own timeout")
        self.assert_attempts(("OK", ""), ("OK", ""))
