"""The helpers for users' tests."""

import os
import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

from cluster import BINARY, HERE, HOST_PYTHON, ROOT, TIMEOUT, coordd, needs_hosts, until
from coordd.testing import Node
from faults import background


def listens(url):
    with socket.socket() as sock:
        return sock.connect_ex(("127.0.0.1", int(url.rpartition(":")[2]))) == 0


class NamespaceHelperTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        with mock.patch.dict(os.environ, COORDD_CONFIG="/missing/file"):  # the node ignores it
            cls.node = Node(BINARY)
        cls.addClassCleanup(cls.node.close)

    def setUp(self):
        self.namespace = self.node.namespace()
        self.addCleanup(self.namespace.close)
        self.c = self.namespace.connect(timeout=TIMEOUT, ttl=600)

    def test_forked_child_leaves_the_node_intact(self):
        program = """
import os, sys
from coordd.testing import Node
with Node(sys.argv[1]) as node:
    if os.fork() == 0:
        sys.exit()
    os.wait()
    node.namespace().connect().lock("a").release()
"""
        result = subprocess.run([sys.executable, "-c", program, os.path.abspath(BINARY)],
                                cwd=HERE.parent, capture_output=True, text=True, timeout=TIMEOUT)
        self.assertEqual(result.returncode, 0, f"exit code of the parent:\n{result.stderr}")

    def test_loss_spares_the_successor_and_other_namespaces(self):
        with self.node.namespace() as other:
            unrelated = other.connect(timeout=TIMEOUT, ttl=600).try_lock("a/b")
            holders = [self.c.shared("a/b") for _ in range(120)]
            waiter = background(lambda: self.c.lock("a/b"))
            until("the waiter is queued", lambda: self.c.lock_info("a/b").waiting)
            self.namespace.lose("a/b")
            self.assertEqual([lock for lock in holders if not lock.lost.is_set()], [])
            unrelated.check()
            with waiter.result(TIMEOUT) as successor:
                self.assertEqual(self.c.lock_info("a/b").holders[0].fence, successor.fence)
        self.assertRaises(coordd.LockLost, unrelated.check)

    def test_loss_without_notification(self):
        stale = self.c.lock("a")
        self.namespace.lose("a", notify=False)
        with self.c.try_lock("a"):
            stale.check()
        self.namespace.close()

    def test_free_lock_cannot_be_lost(self):
        self.assertRaisesRegex(LookupError, "no holder", self.namespace.lose, "a")

    def test_env_directs_the_command_line(self):
        with self.c.lock("visible"):
            out = subprocess.check_output([BINARY, "lock", "ls", "--timeout", "60s"],
                                          env={"PATH": os.environ["PATH"], **self.namespace.env})
        self.assertIn(b"visible", out)


class NodeHelperTest(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = pathlib.Path(directory.name)

    def python(self, *args):
        env = {**os.environ, "COORDD_BINARY": BINARY, "PYTHONPATH": str(HERE.parent),
               "TMPDIR": str(self.dir), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        result = subprocess.run([HOST_PYTHON, "-B", *args], env=env, text=True,
                                capture_output=True, timeout=3 * TIMEOUT)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        return result.stdout

    def test_new_node_has_served_a_request(self):
        with Node(BINARY) as node:
            self.assertTrue(node._core.transport.contact.accepted, "Node did not await a response")

    @needs_hosts
    @mock.patch.dict(os.environ, COORDD_TLS_CA="/missing", COORDD_USER="ann", COORDD_PASSWORD="x")
    def test_fixture_directs_connect_from_env_despite_the_login_of_the_shell(self):
        example = self.dir / "test_example.py"
        example.write_text("""
import coordd
pytest_plugins = ["coordd.pytest_plugin"]
def test_lock(coordd_client):
    with coordd.connect_from_env(timeout=60) as c, c.lock("a"):
        assert coordd_client.lock_info("a").holders
""")
        self.assertIn("1 passed", self.python("-m", "pytest", "-p", "no:cacheprovider", example))

    def test_failed_start_leaves_no_file(self):
        with mock.patch("tempfile.tempdir", str(self.dir)):
            self.assertRaisesRegex(FileNotFoundError, "COORDD_BINARY", Node, self.dir / "missing")
            self.assertRaisesRegex(RuntimeError, "status 1", Node, "false")
        self.assertEqual(list(self.dir.iterdir()), [])

    @needs_hosts
    def test_node_exits_with_a_crashed_test(self):
        url = self.python("-c", "import coordd.testing, os\n"
                                "print(coordd.testing.Node().url, flush=True)\n"
                                "os._exit(0)")
        until("the node has exited", lambda: not listens(url))

    @needs_hosts
    def test_manual_example_passes_under_pytest(self):
        manual = (ROOT / "docs" / "testing-your-code.md").read_text(encoding="utf-8")
        example = self.dir / "test_example.py"
        example.write_text(re.search(r"(?s)```python\n(.*?)```", manual)[1])
        self.assertIn("1 passed", self.python("-m", "pytest", "-p", "no:cacheprovider", example))
        self.assertEqual(list(self.dir.glob("coordd-*")), [])
