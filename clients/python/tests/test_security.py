"""Passwords and TLS."""

import os
import pathlib
import socket
import ssl
import subprocess
import tempfile
import threading
import unittest
from unittest import mock

from cluster import (BINARY, HERE, HOST_PYTHON, TIMEOUT, ClusterTest, coordd, end, needs_hosts,
                     shared_cluster, until)
from faults import Proxy, background

USERS = """users:
  - {user: ann, password: päss:word, namespaces: [jobs]}
  - {user: dashboard, password: other, namespaces: [jobs], read_only: true}
  - {user: narrow, password: other, namespaces: [jobs], names: [x]}
"""

GREEN_TLS = """
import coordd, sys, threading, time
c = coordd.connect(sys.argv[1], "ann", "päss:word", sys.argv[2], timeout=30)
c.lock_info("green")
{patch}
def wait():
    with c.lock("green", wait=60):
        print("acquired")
with c.lock("green"):
    waiter = threading.Thread(target=wait)
    waiter.start()
    while not c.lock_info("green").waiting:
        time.sleep(0.01)
waiter.join()
"""


class ProfileTest(ClusterTest):
    def test_clients_use_tls_a_host_name_and_a_limited_user(self):
        if os.environ.get("COORDD_TEST_PROFILE") == "plain":
            self.skipTest("the plain profile has no TLS and no users")
        # A node also accepts plaintext from loopback, so a successful request proves nothing.
        self.c.lock_info(self.name)
        sockets = [conn.sock for node in self.c._core.transport.nodes for conn in node._pool()]
        self.assertEqual({(s.version(), s.server_hostname) for s in sockets},
                         {("TLSv1.3", "localhost")})
        self.assertRaises(coordd.Denied, self.connect(namespace="other").lock, self.name)
        by_ip = self.connect(self.cluster.addresses[0].replace("localhost", "127.0.0.1"))
        self.assertRaisesRegex(coordd.CoorddError, "IP address mismatch", by_ip.lock, self.name)

    def test_absolute_host_name_matches_the_certificate(self) -> None:
        if os.environ.get("COORDD_TEST_PROFILE") == "plain":
            self.skipTest("the plain profile has no host name and no certificate")
        resolve = socket.getaddrinfo

        def resolve_absolute(host, *rest):  # only some systems resolve "localhost."
            self.assertEqual(host, "localhost.")
            return resolve("localhost", *rest)

        c = self.connect(self.cluster.addresses[0].replace("localhost", "localhost."))
        with mock.patch("socket.getaddrinfo", resolve_absolute):
            c.lock_info(self.name)


class HandshakeTest(ClusterTest):
    @mock.patch("coordd._node.CONNECT_TIMEOUT", 600)
    def test_close_interrupts_a_handshake(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            silent.settimeout(TIMEOUT)
            c = coordd.connect(f"https://localhost:{silent.getsockname()[1]}", timeout=1800)
            call = background(c.try_lock, "x")
            with silent.accept()[0] as accepted:
                self.assertTrue(accepted.recv(1))  # the handshake has begun
                closing = background(c.close)
                self.assertEqual(call.exception(TIMEOUT).code, "CLOSED")
                closing.result(TIMEOUT)

    def test_wait_skips_a_node_that_completes_no_handshake(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            addresses = [f"https://localhost:{silent.getsockname()[1]}", *self.cluster.addresses]
            with mock.patch("coordd._node.CONNECT_TIMEOUT", 6):  # as long as the client's timeout
                with self.connect(addresses, timeout=6).lock(self.name) as lock:
                    self.assertEqual(self.fences(), [lock.fence])

    def test_wait_outlasts_a_node_that_freezes_after_it_accepted_the_request(self):
        if not self.cluster.secure:
            self.skipTest("the plain profile has no handshake")
        proxy, thawed = Proxy(self), threading.Event()
        self.addCleanup(thawed.set)
        with self.c.lock(self.name), self.assertLogs("coordd") as logs:
            waiter = background(self.connect(proxy.address, ttl=4, timeout=3).lock, self.name)
            self.await_waiters(1)
            with mock.patch.object(proxy.server, "finish_request", lambda *_: thawed.wait()):
                until("the waiter reports the outage", lambda: logs.output or waiter.done())
            self.assertFalse(waiter.done(), "the wait ended during the outage")
        waiter.result(TIMEOUT).release()


class SecurityTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.TemporaryDirectory(prefix="coordd-py-")
        cls.addClassCleanup(directory.cleanup)
        cls.dir = pathlib.Path(directory.name)
        for args in ("init --cluster test", "issue --name n1", "init --cluster other --dir other"):
            subprocess.run([BINARY, "pki", *args.split()], cwd=cls.dir, stdout=subprocess.DEVNULL,
                           check=True)
        (cls.dir / "users.yaml").write_text(USERS, encoding="utf-8")
        os.chmod(cls.dir / "users.yaml", 0o600)
        ports = {listener: shared_cluster().free_port()
                 for listener in ("http", "nats", "peer", "nats-cluster")}
        listen = [f"--{listener}-listen=127.0.0.1:{port}" for listener, port in ports.items()]
        flags = ("--name n1 --cluster test --nats-users users.yaml --node-tls-cert pki/n1.crt "
                 "--node-tls-key pki/n1.key --node-tls-ca pki/ca.crt").split()
        with open(cls.dir / "log", "w") as log:
            node = subprocess.Popen([BINARY, "serve", *flags, *listen], cwd=cls.dir, stdout=log,
                                    stderr=subprocess.STDOUT)
        cls.addClassCleanup(end, node)
        cls.address = f"https://127.0.0.1:{ports['http']}"
        cls.ca = cls.dir / "pki/ca.crt"

        def ready():
            if node.poll() is not None:
                raise AssertionError((cls.dir / "log").read_text())
            try:
                with cls.connect() as c:
                    return c.lock_info("x").state == "FREE"
            except coordd.NoLeader:
                return False

        until("the node is ready", ready)

    @classmethod
    def connect(cls, **options):
        defaults = {"user": "ann", "password": "päss:word", "ca": cls.ca, "timeout": 30}
        return coordd.connect(cls.address, **{**defaults, **options})

    def test_each_form_of_ca_is_accepted(self):
        context = ssl.create_default_context(cafile=self.ca)
        for ca in (self.ca, str(self.ca), self.ca.read_text(), context):
            with self.connect(ca=ca) as c, c.lock("x") as lock:
                lock.check()
        with self.connect(namespace="jobs") as c:
            self.assertEqual(c.sequence("x").next(), 1)
            self.assertIsNone(next(c.election("e").observe()))

    def test_denial_ends_every_wait(self):
        for options in ({"password": "wrong"}, {"user": "bob"}, {"user": None, "password": None},
                        {"user": "dashboard", "password": "other"}, {"namespace": "others"}):
            with self.subTest(options), self.connect(**options) as c:
                self.assertRaises(coordd.Denied, c.lock, "x")
        with self.connect(password="wrong") as c:
            self.assertRaises(coordd.Denied, c.election("e").run, print)
            self.assertRaises(coordd.Denied, next, c.election("e").observe())

    def test_ping_accepts_each_kind_of_user(self):
        for options in ({}, {"user": "dashboard", "password": "other"},
                        {"user": "narrow", "password": "other"}):
            with self.subTest(options):
                with self.connect(**options) as c:
                    self.assertEqual([c.ping(), c.ping()], [None, None])
                for wrong in ({"password": "wrong"}, {"namespace": "others"}):
                    with self.connect(**{**options, **wrong}) as c:
                        self.assertRaises(coordd.Denied, c.ping)

    def test_untrusted_certificate_fails_without_retries(self):
        for ca in (None, self.dir / "other/ca.crt"):
            with self.subTest(ca), self.connect(ca=ca, timeout=600) as c:
                self.assertRaisesRegex(coordd.CoorddError, "certificate.*NOT_COORDD", c.lock, "x")

    @needs_hosts
    def test_tls_does_not_block_other_greenlets_after_a_patch(self):
        for patch in ("from gevent import monkey; monkey.patch_all()",
                      "import eventlet; eventlet.monkey_patch()"):
            with self.subTest(patch):
                done = subprocess.run(
                    [HOST_PYTHON, "-B", "-c", GREEN_TLS.format(patch=patch), self.address, self.ca],
                    cwd=HERE.parent, capture_output=True, text=True, timeout=120)
                self.assertEqual(done.stdout, "acquired\n", done.stderr)
