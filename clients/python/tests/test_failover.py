"""Where a retry goes, and how long a failing call takes."""

import socket
import threading
import time
from typing import Any, Optional
from unittest import mock

from cluster import TIMEOUT, coordd, until
from coordd._attempt import Attempt, Call
from faults import background
from scripted import NO_LEADER, Request, Response, ScriptedNode, ScriptedTest, serve

NEVER = 3000  # a call that waits for this timeout fails its test


class AddressTest(ScriptedTest):
    def name_of(self, *ports: int) -> list[str]:
        """Returns a URL whose name resolves to the ports."""
        real = socket.getaddrinfo

        def resolve(host: str, port: int, *args: Any) -> list[Any]:
            if host != "coordd.test":
                return real(host, port, *args)
            return [real("127.0.0.1", other, *args)[0] for other in ports]

        patch = mock.patch("socket.getaddrinfo", resolve)
        patch.start()
        self.addCleanup(patch.stop)
        return ["http://coordd.test"]

    def closed_port(self) -> int:
        closed = socket.socket()
        self.addCleanup(closed.close)
        closed.bind(("127.0.0.1", 0))
        return closed.getsockname()[1]

    def test_retry_uses_none_of_the_idle_connections(self) -> None:
        together = threading.Barrier(4, timeout=TIMEOUT)

        def respond_together(request: Request) -> Response:
            together.wait()
            return serve(request)

        c = self.connect()
        self.node.handle = respond_together
        for call in [background(c.lock_info, "x") for _ in range(together.parties)]:
            call.result(TIMEOUT)
        isolated = {request.connection for request in self.node.requests}
        self.node.requests.clear()
        self.node.handle = lambda r: NO_LEADER if r.connection in isolated else serve(r)
        c.try_lock("x").release()
        self.assertEqual([r.connection in isolated for r in self.node.requests],
                         [True, False, False], "requests on the connections to the isolated node")

    def test_retry_goes_to_the_next_address_of_a_name(self) -> None:
        nodes = [self.node, ScriptedNode(self), ScriptedNode(self)]
        c = self.connect(self.name_of(*(node.port for node in nodes)))
        for healthy in (2, 1):
            for node in nodes:
                node.requests.clear()
                node.reject(NO_LEADER)
            nodes[healthy].handle = serve
            c.lock_info("x")
            self.assertEqual([len(node.requests) for node in nodes], [1, 1, 1], "requests")

    def test_request_leaves_the_frozen_address_of_a_name(self) -> None:
        c = self.reached(addresses=self.name_of(self.node.port, ScriptedNode(self).port),
                         timeout=NEVER, probes=True)
        self.node.freeze()
        background(c.try_lock, "x").result(TIMEOUT).release()

    def test_waiter_stays_at_the_healthy_address_of_a_name(self) -> None:
        other = ScriptedNode(self)
        c = self.connect(self.name_of(self.node.port, other.port), ttl=1)
        self.node.script(self.node.silence, self.node.silence)
        # The check of the silent node must not time out on a busy machine.
        with mock.patch("coordd._transport._Request._new_check",
                        lambda *_: Attempt(Call(), TIMEOUT, TIMEOUT)):
            c.lock("x").release()
        self.assertGreaterEqual(len(self.node.sent("POST")), 3, "attempts at the first address")

    def test_error_names_the_cause_at_every_address(self) -> None:
        self.node.reject(NO_LEADER)
        closed = f"http://127.0.0.1:{self.closed_port()}"
        for addresses in ([self.node.url, closed], [closed, self.node.url]):
            err = self.assert_code("NOT_LEADER", self.connect(addresses, timeout=3).lock_info, "x")
            self.assertRegex(err.message, f"{closed}: [^;]*refused")
            self.assertIn(f"{self.node.url}: not_leader", err.message)

    def test_error_names_the_cause_at_every_address_of_a_name(self) -> None:
        self.node.reject(NO_LEADER)
        c = self.connect(self.name_of(self.closed_port(), self.node.port), timeout=3)
        err = self.assert_code("NOT_LEADER", c.lock_info, "x")
        self.assertRegex(err.message, rf"\(127.0.0.1:{self.node.port}\): not_leader")
        self.assertIn("refused", err.message)

    def test_idle_standby_sends_at_most_one_request_per_second(self) -> None:
        self.node.handle = self.node.silence
        background(self.connect(probes=True).election("x").run, id)
        until("the standby has retried once", lambda: self.node.requests[1:])
        since = self.node.requests[1].arrived

        def later() -> list[Request]:
            return [r for r in self.node.heads + self.node.requests if r.arrived > since]

        until("the standby has sent four more requests", lambda: later()[3:])
        self.assertGreaterEqual(time.monotonic() - since, 4, f"seconds for {later()}")


class LimitTest(ScriptedTest):
    def test_wait_at_a_frozen_node_withdraws_in_the_background(self) -> None:
        c = self.reached(timeout=NEVER, ttl=NEVER)
        self.node.freeze()
        self.assertRaises(coordd.NoLeader, background(c.lock, "x", wait=1).result, TIMEOUT)
        until("the client withdraws the wait", lambda: self.node.sent("DELETE"))
        keys = {r.headers["Idempotency-Key"] for r in self.node.requests if r.method != "GET"}
        self.assertEqual(len(keys), 1, "number of keys")

    def test_limit_of_a_job_covers_the_lookup_of_its_key(self) -> None:
        c = self.reached(timeout=NEVER)
        self.node.freeze()
        self.assertRaises(coordd.NoLeader, background(c.once, "x", id, "k", wait=1).result, TIMEOUT)

    def test_limit_of_a_wait_covers_the_first_renewal(self) -> None:
        def nearly_expired(request: Request) -> Optional[Response]:
            self.node.freeze()
            return 200, {**serve(request)[1], "expires_in": "0.000001s"}

        c = self.reached(timeout=NEVER)
        self.node.handle = nearly_expired
        self.assertRaises(coordd.NoLeader, background(c.lock, "x", wait=1).result, TIMEOUT)

    def test_retry_that_begins_another_wait_ends_with_a_timeout(self) -> None:
        c = self.reached(timeout=NEVER)
        self.node.handle = lambda r: self.node.silence(r) if r.method == "POST" else serve(r)
        self.assertRaises(coordd.WaitTimeout, background(c.lock, "x", wait=1).result, TIMEOUT)

    def test_id_calls_time_out_together(self) -> None:
        numbers = self.connect(timeout=2).sequence("x")
        self.node.reject(NO_LEADER)
        calls = [background(numbers.next) for _ in range(100)]
        until("all calls have ended", lambda: all(call.done() for call in calls))
        self.assertEqual({type(call.exception()) for call in calls}, {coordd.NoLeader})

    def test_steps_of_an_id_call_share_one_timeout(self) -> None:
        def slow(request: Request) -> Response:
            self.node.reject(NO_LEADER)
            clock[0] = NEVER  # the first step has used the whole timeout
            return serve(request)

        clock, real = [0], coordd._time.monotonic_ns
        numbers = self.connect(timeout=NEVER).sequence("x")
        self.node.handle = slow
        with mock.patch("coordd._time.monotonic_ns", lambda: real() + clock[0] * 10 ** 9):
            self.assertRaises(coordd.NoLeader, background(numbers.next).result, TIMEOUT)
