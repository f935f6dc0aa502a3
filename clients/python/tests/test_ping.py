"""The readiness check. test_security covers the kinds of users."""

import asyncio
import json
import os
import signal
import subprocess
import tempfile
import threading
import time
import urllib.request
from unittest import mock

from cluster import BINARY, TIMEOUT, ClusterTest, coordd, end, suspend, until
from faults import background
from scripted import (FORBIDDEN, FOREIGN, NO_LEADER, WRONG_LOGIN, ScriptedNode, ScriptedTest,
                      failure)

TOTALS = (200, {"locks": "0"})
UNKNOWN = failure(404, "SESSION_UNKNOWN")


class ClusterPingTest(ClusterTest):
    def test_ping_needs_a_quorum(self) -> None:
        self.c.ping()
        pids = self.cluster.pids()
        leader = until("there is a leader", lambda: self.cluster.nodes("leader"))[0]
        followers = set(pids) - {int(leader["pid"])}
        try:
            suspend(*followers)
            for address in self.cluster.addresses:
                c = self.connect(address)
                for c._pinger._renews in (False, True):
                    self.assertRaises(coordd.NoLeader, c.ping, 0.3)
        finally:
            for pid in followers:
                os.kill(pid, signal.SIGCONT)
        asyncio.run(coordd.AsyncClient(self.c).ping())

    def test_ping_is_exempt_from_rate_limits_and_creates_no_state(self) -> None:
        directory = tempfile.TemporaryDirectory(prefix="coordd-py-")
        self.addCleanup(directory.cleanup)
        http, nats, peer = (f"127.0.0.1:{self.cluster.free_port()}" for _ in range(3))
        node = subprocess.Popen(
            [BINARY, "serve", "--name=n1", f"--http-listen={http}", f"--nats-listen={nats}",
             f"--peer-listen={peer}", "--namespace-rate=1", "--log-level=error"],
            cwd=directory.name, stdout=subprocess.DEVNULL)
        self.addCleanup(end, node)
        throttled = mock.patch("coordd._transport.throttle_pause",
                               side_effect=AssertionError("the node throttled a ping"))
        with coordd.connect(f"http://{http}", timeout=TIMEOUT) as c, throttled:
            for c._pinger._renews in [False, True] * 20:
                c.ping()
        with urllib.request.urlopen(f"http://{http}/api/v1/totals", timeout=TIMEOUT) as response:
            totals = json.load(response)
        self.assertEqual((int(totals["locks"]), int(totals["sessions"])), (0, 0))
        with coordd.connect(f"http://{http}", timeout=TIMEOUT) as c, c.lock("first"):
            with mock.patch.object(c._pinger, "_read", side_effect=AssertionError(
                    "the renewal selected the cluster's first session, want none")):
                c._pinger._renews = True
                c.ping()


class ScriptedPingTest(ScriptedTest):
    def methods(self) -> str:
        methods = " ".join(request.method for request in self.node.requests)
        self.node.requests.clear()
        return methods

    def test_fallback_is_remembered_until_it_is_denied(self) -> None:
        for rejection in (FORBIDDEN, failure(404, "NOT_FOUND"), failure(400, "BAD_REQUEST")):
            c = self.connect()
            for responses, want in (([rejection, UNKNOWN], "GET PUT"),
                                    ([failure(410, "SESSION_EXPIRED")], "PUT"),
                                    ([FORBIDDEN, TOTALS], "PUT GET"), ([TOTALS], "GET")):
                self.node.script(*responses)
                c.ping()
                self.assertEqual(self.methods(), want)

    def test_rejection_is_raised(self) -> None:
        for response, code, want in ((WRONG_LOGIN, "DENIED", "GET"),
                                     (FORBIDDEN, "DENIED", "GET PUT"),
                                     (FOREIGN, "NOT_COORDD", "GET"),
                                     ((200, {}), "NOT_COORDD", "GET")):
            self.node.reject(response)
            self.assert_code(code, self.connect().ping)
            self.assertEqual(self.methods(), want)
        self.assertRaises(ValueError, self.connect().ping, 0)

    def test_ping_skips_a_frozen_node_and_a_node_without_a_leader(self) -> None:
        frozen, partitioned = ScriptedNode(self), ScriptedNode(self)
        frozen.freeze()
        partitioned.reject(NO_LEADER)
        self.node.reject(TOTALS)
        self.connect([frozen.url, partitioned.url, self.node.url], probes=True).ping()
        self.assertIn("GET", self.methods())

    @mock.patch("coordd._transport._MIN_ATTEMPT", 600)
    def test_last_attempt_ends_at_the_timeout(self) -> None:
        def late_denial(_: object) -> object:
            time.sleep(2.5)
            return FORBIDDEN

        self.node.script(late_denial, self.node.silence)
        start = time.monotonic()
        self.assertRaises(coordd.NoLeader, self.connect().ping, 3)
        self.assertLess(time.monotonic() - start, 5, "seconds of a ping with a timeout of 3")

    def test_timeout_covers_the_name_lookup(self) -> None:
        ended = threading.Event()
        self.addCleanup(ended.set)
        c = self.connect([f"http://localhost:{self.node.port}"], timeout=0.2)
        with mock.patch("socket.getaddrinfo", lambda *_: ended.wait() and []):
            self.assertIsInstance(background(c.ping).exception(TIMEOUT), coordd.NoLeader)
            self.assertRaises(coordd.NoLeader, asyncio.run, coordd.AsyncClient(c).ping())

    def test_close_ends_a_ping(self) -> None:
        self.node.freeze()
        c = self.connect(timeout=600)
        ping = background(c.ping)
        until("the node has the request", lambda: self.node.requests)
        c.close()
        self.assertEqual(ping.exception(TIMEOUT).code, "CLOSED")
        self.assert_code("CLOSED", c.ping)
        self.assert_code("CLOSED", asyncio.run, coordd.AsyncClient(c).ping())
