"""How calls, waits and loops react to each class of error."""

import asyncio
import json
import threading
import time
import unittest
from typing import Callable
from unittest import mock

from cluster import HERE, TIMEOUT, coordd, until
from coordd import _node, _policy
from faults import background
from scripted import (BUSY, FORBIDDEN, FOREIGN, NO_LEADER, QUOTA, WRONG_LOGIN, Request, Response,
                      ScriptedTest, failure, serve, throttled)

TABLE = json.loads((HERE.parents[1] / "testdata" / "errors.json").read_text())

Operations = dict[str, Callable[[coordd.Client], object]]


async def lock_async(c: coordd.Client) -> None:
    async with coordd.AsyncClient(c).lock("x"):
        pass


async def try_lock_async(c: coordd.Client) -> None:
    await coordd.AsyncClient(c).try_lock("x")


async def run_async(c: coordd.Client) -> None:
    await coordd.AsyncClient(c).election("x").run(lambda _: asyncio.sleep(0))


CALLS: Operations = {
    "try_lock": lambda c: c.try_lock("x").release(),
    "once": lambda c: c.once("x", id, "k", wait=0),
    "sequence": lambda c: c.sequence("x").next(),
    "snowflake": lambda c: c.snowflake().next(),
}
WAITS: Operations = {
    "lock": lambda c: c.lock("x").release(),
    "asyncio lock": lambda c: asyncio.run(lock_async(c)),
    "once": lambda c: c.once("x", id, "k"),
}
LOOPS: Operations = {
    "run": lambda c: c.election("x").run(id),
    "asyncio run": lambda c: asyncio.run(run_async(c)),
    "observe": lambda c: next(c.election("x").observe()),
}


class TableTest(unittest.TestCase):
    def test_each_error_has_its_class(self) -> None:
        self.assertTrue(TABLE["classes"])
        for row in TABLE["classes"]:
            details = {"reason": row["reason"]} if "reason" in row else {}
            status, body = failure(row.get("status", 400), row["code"], row.get("retryable", False),
                                   **details)
            with self.subTest(row):
                self.assertEqual(_policy.classify(_node.error_of(body, status)).value, row["class"])

    def test_constants_match(self) -> None:
        self.assertEqual({"least_pauses": list(_policy.LEAST_PAUSES)}, TABLE["throttled"])
        self.assertEqual(_policy.LOGIN_RETRY, TABLE["login_retry_seconds"])

    def test_pause_is_the_longer_one_with_little_jitter(self) -> None:
        for rejections, turn, want in ((1, "0.001s", 0.05), (2, "", 0.25), (9, "1s", 1.25),
                                       (1, "3.5s", 3.5), (1, "an hour or less", 0.05)):
            err = _node.error_of(throttled(turn)[1], 429)
            pause = _policy.throttle_pause(rejections, err)
            self.assertTrue(want <= pause <= 1.1 * want,
                            f"rejection {rejections} with {turn!r} paused {pause} s, want {want}")


class PolicyTest(ScriptedTest):
    def retries(self) -> list[str]:
        return [line for line in self.warnings if "retrying" in line]

    def assert_outlasted(self, response: Response) -> None:
        for name, operation in {**WAITS, **LOOPS}.items():
            with self.subTest(name):
                c = self.reached(timeout=1)
                self.warnings.clear()
                self.node.reject(response)
                result = background(operation, c)
                until("the client logs a retry", lambda: self.retries() or result.done())
                count = len(self.node.requests)
                until("the client retries", lambda: self.node.requests[count + 1:] or result.done())
                self.assertEqual(len(self.retries()), 1, self.warnings)
                self.node.handle = serve
                result.result(TIMEOUT)
                c.close()

    def test_waits_and_loops_outlast_a_foreign_response(self) -> None:
        self.assert_outlasted(FOREIGN)

    def test_waits_and_loops_outlast_an_overload(self) -> None:
        self.assert_outlasted(failure(429, "WINDOW_FULL", True))

    def test_waits_and_loops_outlast_the_rate_limit(self) -> None:
        self.assert_outlasted(throttled("0.01s"))

    def test_waits_and_loops_outlast_a_rejected_login(self) -> None:
        self.assert_outlasted(WRONG_LOGIN)

    def test_foreign_response_is_an_outage_for_a_call(self) -> None:
        for name, call in CALLS.items():
            with self.subTest(name):
                c = self.reached(timeout=0.5, ttl=1)
                self.node.reject(FOREIGN)
                self.assertRaises(coordd.NoLeader, call, c)

    def test_first_wait_outlasts_errors_that_follow_its_queueing(self) -> None:
        for responses in ([lambda _: None, FOREIGN], [FORBIDDEN, WRONG_LOGIN]):
            with self.subTest(responses):
                self.node.script(*responses)
                self.connect().lock("x").release()

    def test_wrong_address_login_or_permission_fails_at_the_start(self) -> None:
        for code, response in (("NOT_COORDD", FOREIGN), ("DENIED", WRONG_LOGIN),
                               ("DENIED", FORBIDDEN), ("QUOTA", QUOTA)):
            self.node.reject(response)
            self.node.handle_head = self.node.handle
            for name, operation in [*CALLS.items(), *WAITS.items(), *LOOPS.items()]:
                with self.subTest(name, response=response):
                    self.assert_code(code, operation, self.connect())
        self.assertEqual(self.retries(), [])

    def test_call_reports_a_rejected_login_immediately(self) -> None:
        c = self.reached()
        self.node.reject(WRONG_LOGIN)
        self.assertRaises(coordd.Denied, c.try_lock, "x")
        self.assertEqual(len(self.node.requests), 1, "number of requests")

    @mock.patch("coordd._policy.LOGIN_RETRY", 0.3)
    @mock.patch("coordd._policy._LONG_BACKOFF", 0.05)
    def test_retries_of_a_rejected_login_end(self) -> None:
        for name, operation in {**WAITS, **LOOPS}.items():
            with self.subTest(name):
                c = self.reached()
                self.node.reject(WRONG_LOGIN)
                began = time.monotonic()
                self.assertRaises(coordd.Denied, operation, c)
                self.assertGreaterEqual(time.monotonic() - began, 0.3, "seconds of retries")

    @mock.patch("coordd._policy.LOGIN_RETRY", 0.5)
    def test_place_in_the_queue_starts_the_limit_of_a_login_again(self) -> None:
        def queue(_: Request) -> None:
            count = len(self.node.heads)
            until("the client has probed twice", lambda: self.node.heads[count + 1:])

        c = self.reached(ttl=600, probes=True)
        self.node.script(WRONG_LOGIN, queue, WRONG_LOGIN)
        with mock.patch("coordd._transport._QUEUED_AFTER", 0):
            c.lock("x").release()
        keys = {request.headers["Idempotency-Key"] for request in self.node.sent("POST")}
        self.assertEqual((len(self.retries()), len(keys)), (2, 1), "(warnings, keys)")

    def test_call_reports_busy_although_an_attempt_was_lost(self) -> None:
        c = self.connect(timeout=2, ttl=1)
        self.node.handle = lambda _: BUSY if self.node.requests[1:] else None
        self.assert_code("BUSY", c.try_lock, "x")

    def test_throttled_call_retries_at_one_node_while_its_turn_is_in_time(self) -> None:
        for name, call in {**CALLS, "asyncio": lambda c: asyncio.run(try_lock_async(c))}.items():
            with self.subTest(name), mock.patch.object(_policy, "LEAST_PAUSES", (0.01, 0.05)):
                self.node.requests.clear()
                self.node.script(*[throttled("0.03s")] * 6, throttled("9000s"))
                err = self.assert_code("BUSY", call, self.connect())
                self.assertEqual(err.details["reason"], "rate_limit")
                requests = self.node.requests
                self.assertEqual([r.headers["Coordd-Throttled"] for r in requests], list("0123456"))
                self.assertEqual(len({r.connection for r in requests}), 1, "connections")
                for before, after, least in zip(requests, requests[1:], [0.03] + [0.05] * 5):
                    self.assertGreaterEqual(after.arrived - before.arrived, least, "pause")

    def test_call_succeeds_after_rejections_of_each_step(self) -> None:
        self.node.script(*[throttled("0s"), serve] * 2, *[throttled("0s")] * 5)
        with mock.patch.object(_policy, "LEAST_PAUSES", (0.01,)):
            self.connect().sequence("x").next()

    def test_throttled_call_reports_busy_at_its_timeout(self) -> None:
        self.node.reject(throttled("0.1s"))
        self.assert_code("BUSY", background(self.connect(timeout=4).try_lock, "x").result, TIMEOUT)

    def test_throttled_call_reports_a_lost_attempt(self) -> None:
        self.node.script(failure(504, "TIMEOUT", True), throttled("9000s"))
        err = self.assert_code("BUSY", self.connect().try_lock, "x")
        self.assertIn("may have been executed", err.message)
        until("the client withdraws the request", lambda: self.node.sent("DELETE"))

    def test_call_does_not_pause_beyond_its_timeout(self) -> None:
        self.node.reject(throttled("9000s"))
        self.assert_code("BUSY", background(self.connect(timeout=8000).try_lock, "x").result, 60)
        self.assertEqual(len(self.node.requests), 1, "number of requests")

    def test_throttled_wait_reports_busy_at_its_limit(self) -> None:
        self.node.reject(throttled("9000s"))
        self.assert_code("BUSY", background(self.connect().lock, "x", wait=2).result, TIMEOUT)
        self.assertEqual(len(self.node.requests), 1, "number of requests")

    def test_release_renewal_and_result_pass_throttled_requests(self) -> None:
        def limit(request: Request) -> Response:
            return throttled("9000s") if "/other" in request.path else serve(request)

        c = self.connect()
        self.node.handle = limit
        for _ in range(20):
            background(c.lock, "other")
        until("all waits pause", lambda: len(self.node.requests) >= 20)
        with c.election("x").campaign() as leadership:
            leadership.proclaim("a")
        self.assertTrue(c.once("x", id, "k").ran)
        self.assertEqual({r.headers["Coordd-Throttled"] for r in self.node.requests}, {"0"})

    def test_quota_ends_a_wait_but_no_run_that_was_queued(self) -> None:
        expired = failure(409, "SESSION_EXPIRED")
        self.node.script(expired, QUOTA)
        self.assert_code("QUOTA", self.connect().lock, "x")
        for name in ("run", "asyncio run"):
            for queued in (expired, lambda _: None):
                with self.subTest(name, queued=queued):
                    self.node.script(queued, QUOTA)
                    LOOPS[name](self.connect())

    def test_run_logs_a_quota_once_for_each_term(self) -> None:
        terms = []

        def lead(leadership: coordd.Leadership) -> None:
            terms.append(leadership)
            if len(terms) < 3:
                self.node.script(failure(409, "NOT_HELD"), QUOTA, QUOTA)

        with mock.patch("coordd._policy._LONG_BACKOFF", 0.01):
            self.connect().election("x").run(lead)
        self.assertEqual(sum("QUOTA" in line for line in self.retries()), 2, self.warnings)

    def test_standby_logs_a_second_outage(self) -> None:
        c = self.reached(timeout=0.5, ttl=600, probes=True)
        self.node.reject(NO_LEADER)
        background(c.election("x").run, id)
        until("the standby logs the outage", self.retries)
        failed = threading.Event()
        self.addCleanup(failed.set)
        self.node.handle = lambda _: failed.wait() and None
        count = len(self.node.heads)
        until("the standby is queued", lambda: self.node.heads[count + 2:])
        self.node.reject(NO_LEADER)
        failed.set()
        until("the standby logs the second outage", lambda: len(self.retries()) == 2)

    def test_range_leaves_the_limit_to_the_node(self) -> None:
        def released_node(request: Request) -> Response:
            too_large = request.params.get("count", 0) > 5
            return failure(400, "COUNT_TOO_LARGE") if too_large else serve(request)

        self.node.handle = released_node
        c = self.connect()
        for _ in range(100):
            c.sequence("x").next()
        counts = [r.params["count"] for r in self.node.requests if r.params.get("min_count") == 1]
        self.assertEqual([n for n in counts if n > 5], [8], f"rejected counts among {counts}")
