"""Frozen and slow nodes. Every timeout exceeds the tests' limit, so only a probe causes a retry."""

import asyncio
import contextlib
import os
import signal
import socket
import threading
import time
from unittest import mock

from cluster import TIMEOUT, ClusterTest, coordd, suspend, until
from faults import Proxy, background

NEVER = 3000


def keys(requests):
    return [request.headers["Idempotency-Key"] for request in requests]


class FrozenTest(ClusterTest):
    def setUp(self):
        super().setUp()
        for name in ("coordd._transport._MAX_SILENCE", "coordd._node.CONNECT_TIMEOUT"):
            patch = mock.patch(name, NEVER)
            patch.start()
            self.addCleanup(patch.stop)
        self.ended = threading.Event()

    def proxy(self, *args):
        proxy = Proxy(self, *args)
        proxy.probe_status = 200
        self.addCleanup(self.ended.set)  # before the proxy waits for its threads
        return proxy

    def patient(self, *addresses):
        c = self.connect(addresses, timeout=NEVER, ttl=NEVER)
        self.addCleanup(setattr, c._core, "timeout", TIMEOUT)  # bounds close after a failure
        return c

    def before_cluster(self):
        """Returns a proxy, and a client that prefers the proxy to the nodes."""
        proxy = self.proxy()
        return proxy, self.patient(proxy.address, *self.cluster.addresses)

    def await_probes(self, proxy, count):
        wanted = len(proxy.probes) + count
        until(f"the node has received {wanted} probes", lambda: len(proxy.probes) >= wanted)

    def test_first_request_leaves_a_frozen_node(self):
        async def lock_async(c):
            async with coordd.AsyncClient(c).lock(self.name):
                pass

        operations = {
            "lock": lambda c: c.lock(self.name).release(),
            "try_lock": lambda c: c.try_lock(self.name).release(),
            "asyncio": lambda c: asyncio.run(lock_async(c)),
            "sequence": lambda c: c.sequence(self.name).next(),
            "snowflake": lambda c: c.snowflake().next(),
            "once": lambda c: c.once(self.name, id, "key"),
            "observe": lambda c: next(c.election(self.name).observe()),
        }
        for name, operation in operations.items():
            with self.subTest(name):
                proxy, c = self.before_cluster()
                proxy.freeze()
                background(operation, c).result(TIMEOUT)

    def test_release_leaves_a_frozen_node(self):
        proxy, c = self.before_cluster()
        lock = c.lock(self.name)
        proxy.freeze()
        background(lock.release).result(TIMEOUT)
        self.assertEqual(self.fences(), [], "holders after the release")

    def test_handshake_leaves_a_frozen_node(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            c = self.patient(self.cluster.url(silent.getsockname()[1]), *self.cluster.addresses)
            background(c.lock, self.name).result(TIMEOUT).release()

    def test_waiter_keeps_its_position(self):
        proxy, c = self.before_cluster()
        held = self.c.lock(self.name)
        first = background(c.lock, self.name)
        self.await_waiters(1)
        second = background(self.c.lock, self.name)
        self.await_waiters(2)
        self.await_probes(proxy, 2)
        proxy.freeze()
        held.release()
        with first.result(TIMEOUT) as lock:
            self.assertEqual(lock.fence, held.fence + 1, "fence of the first waiter")
        second.result(TIMEOUT).release()

    @mock.patch("coordd._observe._QUIET", NEVER)
    def test_observer_leaves_a_frozen_node(self):
        self.addCleanup(self.cluster.pids)
        node = until("there is a follower", lambda: self.cluster.nodes("follower"))[0]
        others = [address for address in self.cluster.addresses if address != node["http_url"]]
        election = self.patient(node["http_url"], *others).election(self.name)
        with contextlib.closing(election.observe()) as leaders:
            self.assertIsNone(next(leaders))
            suspend(int(node["pid"]))
            self.addCleanup(os.kill, int(node["pid"]), signal.SIGCONT)
            with self.connect(others).election(self.name).campaign("a"):
                self.assertEqual(background(next, leaders).result(TIMEOUT).text, "a")

    def test_proclamation_is_not_sent_to_a_frozen_node(self):
        proxy, c = self.before_cluster()
        with c.election(self.name).campaign("a") as leadership:
            proxy.freeze()
            background(leadership.proclaim, "b").result(TIMEOUT)
            self.assertEqual(self.c.election(self.name).leader().text, "b")
        self.assertEqual(proxy.sent("PUT"), [], "proclamations at the frozen node")

    def test_proclamation_passes_a_proxy_that_drops_probes(self):
        def disconnect():
            raise ConnectionResetError

        proxy = self.proxy()
        proxy.on_probe = disconnect
        with self.patient(proxy.address).election(self.name).campaign("a") as leadership:
            background(leadership.proclaim, "b").result(TIMEOUT)
        self.assertEqual(len(proxy.sent("PUT")), 1, "number of proclamations")

    def test_slow_proclamation_is_not_repeated(self):
        proxy = self.proxy()
        with self.patient(proxy.address).election(self.name).campaign("a") as leadership:
            proxy.handle = lambda request: self.ended.wait() and request.forward()
            proclaimed = background(leadership.proclaim, "b")
            self.await_probes(proxy, 8)
            self.ended.set()
            proclaimed.result(TIMEOUT)
        self.assertEqual(len(proxy.sent("PUT")), 1, "number of proclamations")

    def test_waiters_at_a_healthy_node_share_probes_and_send_one_request(self):
        proxy, other = self.proxy(), self.proxy()
        other.freeze()  # a probe that load delays must not move the waiters
        c = self.patient(proxy.address, other.address)
        began = time.monotonic()
        with self.c.lock(self.name):
            waiters = [background(lambda: c.lock(self.name).release()) for _ in range(10)]
            self.await_waiters(10)
            self.await_probes(proxy, 4)
        for waiter in waiters:
            waiter.result(TIMEOUT)
        self.assertEqual(len(proxy.sent("POST")), 10, "acquires of ten waiters")
        self.assertLessEqual(len(proxy.probes), 1 + (time.monotonic() - began) / 0.2, "probes")

    def test_waiter_leaves_a_node_that_was_slow_before_it_froze(self):
        proxy = self.proxy(lambda _: self.ended.wait() and None)
        other = self.proxy()
        proxy.on_probe = lambda: time.sleep(0.8)
        other.probe_status = 503
        waiter = background(self.patient(proxy.address, other.address).lock, self.name)
        self.await_probes(proxy, 2)
        proxy.freeze()
        other.probe_status = 200
        waiter.result(TIMEOUT).release()

    def test_distant_cluster_responds(self):
        def delayed(request):
            time.sleep(1.2)
            return request.forward()

        for count in (1, 3):
            with self.subTest(addresses=count):
                proxies = [self.proxy(delayed) for _ in range(count)]
                for proxy in proxies:
                    proxy.on_probe = lambda: time.sleep(0.6)
                c = self.patient(*(proxy.address for proxy in proxies))
                background(c.lock, self.name).result(TIMEOUT).release()

    def test_balancer_sends_a_request_to_a_frozen_node(self):
        proxy = self.proxy(
            lambda request: request.forward() if proxy.requests[1:] else self.ended.wait() and None)
        background(self.patient(proxy.address).lock, self.name).result(TIMEOUT).release()
        self.assertEqual(len(set(keys(proxy.sent("POST")))), 1, "keys of the acquire's attempts")

    def test_node_behind_a_balancer_freezes_under_a_waiter(self):
        proxy = self.proxy(lambda _: self.ended.wait() and None)
        waiter = background(self.patient(proxy.address).lock, self.name)
        until("the waiter has retried once", lambda: proxy.requests[1:])
        proxy.handle = lambda request: request.forward()
        proxy.on_probe = lambda: len(proxy.probes) % 3 or self.ended.wait()
        waiter.result(TIMEOUT).release()
        self.assertEqual(len(set(keys(proxy.sent("POST")))), 1, "keys of the acquire's attempts")
