"""Failures of nodes and of the network."""

import contextlib
import os
import signal
import socket
import threading
import urllib.parse

from cluster import TIMEOUT, ClusterTest, coordd, suspend, until
from faults import Proxy, Request, background, drop_response, rejection


def scripted(*steps):
    """Handles the first requests with `steps`, and forwards the others."""
    remaining = list(steps)
    return lambda request: (remaining.pop(0) if remaining else Request.forward)(request)


class NodeTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.addCleanup(self.cluster.pids)  # killed nodes restart

    def test_holder_waiter_and_observer_survive_a_leader_change(self):
        election = self.connect().election(self.name)
        with contextlib.closing(election.observe()) as leaders:
            with self.c.election(self.name).campaign("a") as first:
                waiter = background(election.campaign, "b")
                self.await_waiters(1)
                self.assertEqual(next(leaders).text, "a")
                self.cluster.kill_leader()
                self.assertEqual((self.fences(), waiter.done()), ([first.fence], False))
            with waiter.result(TIMEOUT) as second:
                self.assertEqual(next(filter(None, leaders)).fence, second.fence)

    def test_holder_is_notified_while_all_nodes_are_paused(self):
        lock, notified = self.c.lock(self.name, ttl=3), threading.Event()
        lock.on_lost(lambda _: notified.set())
        resume = self.cluster.stop()
        try:
            self.assertTrue(notified.wait(TIMEOUT))
            self.assertFalse(lock.valid())
        finally:
            resume()
        with self.connect().lock(self.name, wait=300) as successor:
            self.assertGreater(successor.fence, lock.fence)

    def test_waiter_survives_the_pause_or_death_of_its_node(self):
        for how in (signal.SIGSTOP, signal.SIGKILL):
            with self.subTest(how):
                self.cluster.pids()
                node = until("there is a follower", lambda: self.cluster.nodes("follower"))[0]
                c = self.connect([node["http_url"]] + self.cluster.addresses, ttl=6, timeout=2)
                held = self.c.lock(self.name)
                waiter = background(c.lock, self.name)
                self.await_waiters(1)
                self.assertFalse(held.lost.wait(2.5))  # longer than the waiter's timeout
                if how == signal.SIGSTOP:
                    suspend(int(node["pid"]))
                else:
                    os.kill(int(node["pid"]), how)
                try:
                    held.release()
                    waiter.result(TIMEOUT).release()
                finally:
                    if how == signal.SIGSTOP:
                        os.kill(int(node["pid"]), signal.SIGCONT)


class NetworkTest(ClusterTest):
    def address_of(self, sock):
        return self.cluster.url(sock.getsockname()[1])

    def test_unreachable_addresses(self):
        with socket.socket() as closed, socket.create_server(("127.0.0.1", 0)) as silent:
            closed.bind(("127.0.0.1", 0))
            dead = [self.address_of(closed), self.address_of(silent)]
            with self.connect(dead + self.cluster.addresses).lock(self.name, wait=0.1) as lock:
                self.assertEqual(self.fences(), [lock.fence])
            for address, wait in zip(dead, (None, 0.1)):
                with coordd.connect(address, timeout=0.5, ttl=1, **self.cluster.login) as c:
                    self.assertRaisesRegex(coordd.NoLeader, address, c.lock, self.name, wait=wait)

    def test_address_that_accepts_requests_and_never_responds(self):
        ended = threading.Event()
        silent = Proxy(self, lambda _: ended.wait() and None).address
        self.addCleanup(ended.set)
        with self.connect([silent] + self.cluster.addresses).lock(self.name, wait=0.1) as lock:
            self.assertEqual(self.fences(), [lock.fence])
        c = self.connect(silent, timeout=0.5, ttl=1)
        self.assertRaisesRegex(coordd.NoLeader, silent, c.lock, self.name, wait=0.1)

    def test_renewal_reaches_a_healthy_node_after_an_election_and_two_silent_nodes(self):
        ended = threading.Event()
        self.addCleanup(ended.set)

        def ignore_renewals(request):
            return ended.wait() and None if request.method == "PUT" else request.forward()

        # The first node stands for one that waits for a leader.
        nodes = [Proxy(self, ignore_renewals) for _ in range(3)] + [Proxy(self), Proxy(self)]
        with self.connect([node.address for node in nodes]).lock(self.name, ttl=15) as lock:
            until("a healthy node receives the renewal",
                  lambda: nodes[3].sent("PUT") or not lock.valid())
            self.assertTrue(lock.valid(), "the lease expired before the fourth node was tried")

    def test_address_with_a_full_backlog(self):
        with socket.socket() as full, contextlib.ExitStack() as stack:
            full.bind(("127.0.0.1", 0))
            full.listen(0)
            for _ in range(3):
                filler = stack.enter_context(socket.socket())
                filler.setblocking(False)
                filler.connect_ex(full.getsockname())
            waiter = background(self.connect(self.address_of(full), timeout=0.5).lock, self.name)
            self.assertRaises(coordd.NoLeader, waiter.result, TIMEOUT)

    def test_lost_response_causes_no_second_hold(self):
        proxy = Proxy(self, scripted(drop_response))
        with self.connect(proxy.address).semaphore(self.name, 9) as permit:
            self.assertEqual(self.fences(), [permit.fence])

    def test_lost_response_causes_no_gap(self):
        api, proxy = self.cluster.api, Proxy(self)
        api(f"/sequences/{self.name}?order=strict", "POST")
        c = self.connect(proxy.address, owner=self.name)
        numbers, cache = c.sequence(self.name), c._range(self.name, "NUMBER")
        self.assertEqual(numbers.next(), 1)
        proxy.handle = scripted(drop_response)
        self.assertEqual([numbers.next(), numbers.next()], [2, 3])
        self.assertEqual(len(api(f"/sessions?owner={self.name}")["sessions"]), 1)
        secret = urllib.parse.quote(cache.session["secret"])
        self.assertTrue(api(f"/sessions/{cache.session['session']}?secret={secret}", "DELETE"))
        self.assertEqual(numbers.next(), 4)
        cache.opened -= 60  # a session that could expire before a retry is replaced
        self.assertEqual(numbers.next(), 5)
        self.assertEqual(len(api(f"/sessions?owner={self.name}")["sessions"]), 2)

    def test_wait_ends_although_its_timeout_response_is_lost(self):
        proxy = Proxy(self, scripted(drop_response))
        with self.c.lock(self.name):
            self.assertRaises(coordd.WaitTimeout, self.connect(proxy.address).lock, self.name, 2)
            self.await_waiters(0)

    def test_proxy_error_in_place_of_a_grant(self):
        for status in (408, 429, 500):
            proxy = Proxy(self, scripted(lambda request: (request.forward() and status, "<html>")))
            with self.connect(proxy.address).try_lock(self.name) as lock:
                self.assertEqual(self.fences(), [lock.fence])
        proxy = Proxy(self, scripted(lambda request: (request.forward() and 404, "<html>")))
        self.assert_code("NOT_COORDD", self.connect(proxy.address).try_lock, self.name, ttl=600)
        self.await_free()

    def test_failed_acquire_releases_what_it_may_hold(self):
        proxy = Proxy(self, lambda r: drop_response(r) if r.method == "POST" else r.forward())
        c = self.connect(proxy.address, timeout=1)
        self.assertRaises(coordd.NoLeader, c.lock, self.name, ttl=600)
        self.await_free()

    def test_rejection_after_an_unanswered_attempt_withdraws_the_key(self):
        with self.c.lock(self.name):
            for first, deletes in ((lambda _: None, 1),
                                   (lambda _: rejection(504, "TIMEOUT", True), 1),
                                   (lambda _: rejection(503, "NOT_LEADER", True), 0)):
                proxy = Proxy(self, scripted(first))
                with self.connect(proxy.address) as c:
                    self.assertRaises(coordd.Locked, c.try_lock, self.name)
                self.assertEqual(min(1, len(proxy.sent("DELETE"))), deletes)
                self.assertEqual(len({r.headers["Idempotency-Key"] for r in proxy.requests}), 1)

    def test_definite_rejection_is_reported_only_if_no_attempt_is_unresolved(self):
        proxy = Proxy(self, lambda _: rejection(503, "NOT_LEADER", True))
        c = self.connect(proxy.address, timeout=1, ttl=1)

        def failure():
            with self.assertRaises(coordd.NoLeader) as caught:
                c.try_lock(self.name)
            return caught.exception.code

        until("every attempt is rejected in time", lambda: failure() == "NOT_LEADER")
        proxy = Proxy(self, lambda _: proxy.requests[1:] and rejection(503, "NOT_LEADER", True)
                      or None)
        c = self.connect(proxy.address, timeout=1, ttl=1)
        self.assert_code("TIMEOUT", c.try_lock, self.name)

    def test_wait_outlasts_an_outage_until_its_limit(self):
        proxy = Proxy(self, lambda _: rejection(503, "NOT_LEADER", True))
        c = self.connect(proxy.address, timeout=0.5)
        with self.assertLogs("coordd") as logs:
            waiter = background(c.lock, self.name)
            until("the waiter reports the outage", lambda: logs.output)
            self.assertRaises(coordd.NoLeader, c.lock, self.name, wait=1)
            proxy.handle = Request.forward
            waiter.result(TIMEOUT).release()

    def test_wrong_cluster_loses_the_lock_at_once(self):
        proxy = Proxy(self, lambda r: rejection(409, "WRONG_CLUSTER") if r.method == "PUT"
                      else r.forward())
        lock = self.connect(proxy.address).lock(self.name, ttl=6)
        self.assertTrue(lock.lost.wait(TIMEOUT))
        self.assertRaisesRegex(coordd.LockLost, "wrong_cluster", lock.check)

    def test_response_to_another_request_is_rejected(self):
        def swapped(request):
            return request._replace(path=request.path.replace(self.name, self.name + "2")).forward()

        with self.c.lock(self.name):
            c = self.connect(Proxy(self, swapped).address)
            for call in (c.try_lock, c.lock_info, lambda name: c.sequence(name).next(),
                         lambda name: c.once(name, self.fail, "k")):
                self.assert_code("NOT_COORDD", call, self.name)
            c = self.connect(Proxy(self, scripted(swapped)).address)
            self.assertEqual(c.lock_info(self.name).name, self.name)

    def test_numbers_of_another_sequence_are_rejected(self):
        self.c.sequence(self.name + "2").next()
        other = self.cluster.api(f"/sequences/{self.name}2/alloc?count=1", "POST")
        proxy = Proxy(self, lambda r: (200, other) if r.path.endswith("/alloc") else r.forward())
        c = self.connect(proxy.address)
        for call in (c.sequence(self.name).next, c.new_uuid, c.new_uuid7):
            self.assert_code("NOT_COORDD", call)

    def test_sequence_that_was_deleted_and_created_again_is_accepted(self):
        numbers, path = self.c.sequence(self.name), f"/sequences/{self.name}"
        self.assertEqual(numbers.next(), 1)
        self.assertTrue(self.cluster.api(path, "DELETE"))
        self.assertTrue(self.cluster.api(path + "?start=500", "POST"))
        self.assertEqual(numbers.next(), 500)

    def test_renewal_of_another_hold_does_not_extend_the_lease(self):
        proxy = Proxy(self)
        lock = self.connect(proxy.address).lock(self.name, ttl=3)  # a slow grant needs a renewal
        proxy.handle = lambda r: ((200, {"fence": "0", "expires_in": "600s"})
                                  if r.method == "PUT" else r.forward())
        self.assertTrue(lock.lost.wait(TIMEOUT))
