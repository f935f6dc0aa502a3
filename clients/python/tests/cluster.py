"""A real cluster for the tests, and programs that use it."""

import atexit
import base64
import functools
import http.client
import json
import os
import pathlib
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
BINARY = os.environ.get("COORDD", str(ROOT / "bin" / "coordd"))
TESTCLUSTER = "./internal/test/testenv/testcluster"
TIMEOUT = 60  # for anything that must happen, on a busy machine
SPARE_PORTS = 30  # more than all tests together need

# clients/versions/run.sh sets this variable, and provides an interpreter with all libraries.
VERSIONS = os.environ.get("COORDD_TEST_VERSIONS", "")
needs_versions = unittest.skipUnless(VERSIONS, "runs under clients/versions/run.sh")

# The interpreter that has gunicorn, gevent, eventlet, Celery, APScheduler and freezegun. Tests that
# need it fail without it, unless the variable is set to "none".
HOST_PYTHON = os.environ.get("COORDD_HOST_PYTHON", "/usr/bin/python3")
if VERSIONS:
    HOST_PYTHON = sys.executable
needs_hosts = unittest.skipIf(HOST_PYTHON == "none", "COORDD_HOST_PYTHON is none")

sys.path.insert(0, str(HERE.parent))  # before an installed coordd
import coordd  # noqa: E402


def until(what, probe, limit=TIMEOUT):
    """Polls until probe returns a true value, and returns that value."""
    end = time.monotonic() + limit
    while True:
        result = probe()
        if result:
            return result
        if time.monotonic() > end:
            raise AssertionError(f"timed out after {limit} s waiting until {what}")
        time.sleep(0.02)


def suspend(*pids):
    """Sends SIGSTOP, and waits for its effect: until then, a node still responds."""
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)

    def stopped(thread):
        try:
            return ") T " in (thread / "stat").read_text()
        except (FileNotFoundError, ProcessLookupError):  # the thread has exited
            return True

    proc = pathlib.Path("/proc")  # only Linux shows the state of each thread
    until(f"the processes {pids} have stopped",
          lambda: all(stopped(thread) for pid in pids for thread in proc.glob(f"{pid}/task/*")))


def end(process):
    if process.poll() is None:
        process.send_signal(signal.SIGCONT)
        process.terminate()
    try:
        process.wait(TIMEOUT)
    finally:
        process.kill()
        for pipe in filter(None, (process.stdin, process.stdout)):
            pipe.close()


class Cluster:
    """Three nodes in the profile that $COORDD_TEST_PROFILE names, by default the production one.

    `login` holds the options with which a client connects as the application's user.
    """

    def __init__(self):
        self.dir = tempfile.mkdtemp(prefix="coordd-py-")
        binary = os.path.abspath(shutil.which(BINARY) or BINARY)
        self.process = subprocess.Popen(
            ["go", "run", TESTCLUSTER, "-coordd", binary, "-dir", self.dir,
             "-ports", str(SPARE_PORTS)],
            cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        atexit.register(self.close)
        line = self.process.stdout.readline()
        if not line:
            self.close()
            raise RuntimeError("testcluster printed no addresses")
        description = json.loads(line)
        profile, nodes = description["profile"], description["nodes"]
        self.addresses, self.nats = [n["http_url"] for n in nodes], nodes[0]["nats_url"]
        self._spare_ports: list[int] = description["ports"]
        self.secure, self._host = "ca" in profile, profile["host"]
        self.login, self._operator, self._tls, self.proxy_tls = {}, {}, None, None
        if self.secure:
            self.login = {**profile["app"], "ca": profile["ca"]}
            operator = "{user}:{password}".format(**profile["operator"]).encode()
            self._operator = {"Authorization": "Basic " + base64.b64encode(operator).decode()}
            self._tls = ssl.create_default_context(cafile=profile["ca"])
            self.proxy_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.proxy_tls.load_cert_chain(description["proxy"]["cert"],
                                           description["proxy"]["key"])

    def close(self):
        atexit.unregister(self.close)
        self.process.communicate(timeout=TIMEOUT)  # testcluster ends when its input is closed
        shutil.rmtree(self.dir)
        if self.process.returncode:
            raise RuntimeError(f"testcluster exited with {self.process.returncode}, want 0")

    def free_port(self) -> int:
        """Returns a port that no other test gets, in any process, until the cluster is closed."""
        return self._spare_ports.pop()

    def url(self, port):
        """Returns the address that a node with this port would have."""
        return f"{'https' if self.secure else 'http'}://{self._host}:{port}"

    def connect(self, test, addresses=None, **options):
        """Returns a client that closes with the test."""
        options = {"timeout": 30, **self.login, **options}
        client = coordd.connect(addresses or self.addresses, **options)
        test.addCleanup(client.close)
        return client

    def connection(self, address, timeout):
        """Returns an HTTP connection to a node."""
        node = address.split("//")[1]
        if self.secure:
            return http.client.HTTPSConnection(node, timeout=timeout, context=self._tls)
        return http.client.HTTPConnection(node, timeout=timeout)

    def api(self, path, method="GET", headers=()):
        """Sends a request as the operator to the first node that responds with success."""
        for address in self.addresses:
            request = urllib.request.Request(address + "/api/v1" + path, None,
                                             {**self._operator, **dict(headers)}, method=method)
            try:
                with urllib.request.urlopen(request, timeout=10, context=self._tls) as response:
                    return json.load(response)
            except (http.client.HTTPException, OSError):
                pass
        return None

    def nodes(self, role=None):
        nodes = (self.api("/status") or {}).get("nodes", [])
        return [n for n in nodes if role in (None, n["role"])]

    def kill_leader(self):
        """Kills the leader, and returns when it has a successor."""
        old = until("there is a leader", lambda: self.nodes("leader"))[0]["pid"]
        os.kill(int(old), signal.SIGKILL)
        until("another node leads", lambda: [n for n in self.nodes("leader") if n["pid"] != old])

    def pids(self):
        """Waits for all nodes, and returns their process IDs."""

        def reachable():
            pids = [int(n["pid"]) for n in self.nodes() if n["reachable"]]
            return pids if len(pids) == len(self.addresses) else []

        return until("all nodes are reachable", reachable)

    def stop(self):
        """Pauses all nodes, and returns a function that resumes them."""
        pids = self.pids()
        suspend(*pids)

        def resume():
            while pids:
                os.kill(pids.pop(), signal.SIGCONT)

        return resume


@functools.lru_cache(maxsize=None)
def shared_cluster():
    return Cluster()


class ClusterTest(unittest.TestCase):
    """A test with the shared cluster, a client `c` and a unique `name`."""

    def setUp(self):
        self.cluster, self.name = shared_cluster(), self.id()
        self.c = self.connect()

    def connect(self, addresses=None, **options):
        return self.cluster.connect(self, addresses, **options)

    def fences(self, name=None):
        return [holder.fence for holder in self.c.lock_info(name or self.name).holders]

    def await_free(self, name=None):
        until("the lock is free", lambda: not self.fences(name))

    def await_waiters(self, count):
        until(f"{count} wait", lambda: self.c.lock_info(self.name).waiting == count)

    def force_release(self, lock):
        path = f"/locks/{lock.name}/force-release?now&fence={lock.fence}"
        until("the hold ends",
              lambda: self.cluster.api(path, "POST") or lock.fence not in self.fences(lock.name))

    def assert_code(self, code, call, *args, **kwargs):
        with self.assertRaises(coordd.CoorddError) as caught:
            call(*args, **kwargs)
        self.assertEqual(caught.exception.code, code, caught.exception)
        return caught.exception

    def variables(self):
        """Returns the variables with which connect_from_env reaches the cluster."""
        login = self.cluster.login
        return {"COORDD_HTTP_URL": ",".join(self.cluster.addresses), "COORDD_TIMEOUT": "30s",
                "COORDD_USER": login.get("user", ""), "COORDD_PASSWORD": login.get("password", ""),
                "COORDD_TLS_CA": login.get("ca", "")}

    def environment(self):
        return {**os.environ, **self.variables(), "LOGIN": json.dumps(self.cluster.login),
                "LOCK_NAME": self.name, "PYTHONPATH": f"{HERE.parent}:{HERE / 'apps'}",
                "PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": "1",
                "PYTHONWARNINGS": "ignore::DeprecationWarning"}

    def start(self, *command, **options):
        """Starts a process that ends with the test."""
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, **options}
        process = subprocess.Popen(command, env=self.environment(), text=True,
                                   stdin=subprocess.PIPE, **options)
        self.addCleanup(end, process)
        return process

    def program(self, source, *args, python=sys.executable):
        """Starts Python source that has a client `c`, its `login` and the test's `name`."""
        head = ("import coordd, json, os, signal, sys, threading, time\n"
                # A shell's background job starts with SIGINT ignored.
                "signal.signal(signal.SIGINT, signal.default_int_handler)\n"
                "login = json.loads(os.environ['LOGIN'])\n"
                "c, name = coordd.connect(timeout=30, **login), os.environ['LOCK_NAME']\n")
        return self.start(python, "-c", head + source, *args)

    def output(self, process):
        """Returns the lines of a process, which must succeed."""
        text, _ = process.communicate(timeout=3 * TIMEOUT)
        self.assertEqual(process.returncode, 0, text)
        return text.splitlines()
