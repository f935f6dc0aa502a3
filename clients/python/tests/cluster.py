"""A real cluster for the tests, and programs that use it."""

import atexit
import functools
import http.client
import json
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
BINARY = os.environ.get("COORDD", str(ROOT / "bin" / "coordd"))
TIMEOUT = 60  # for anything that must happen, on a busy machine

# The interpreter that has gunicorn, gevent, eventlet, Celery and freezegun. Tests that need it
# fail without it, unless the variable is set to "none".
HOST_PYTHON = os.environ.get("COORDD_HOST_PYTHON", "/usr/bin/python3")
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


def free_ports(n):
    """Returns the first of n consecutive free ports."""
    while True:
        first, found = random.randrange(20_000, 30_000), []
        try:
            for port in range(first, first + n):
                found.append(socket.create_server(("127.0.0.1", port)))
            return first
        except OSError:
            pass
        finally:
            for s in found:
                s.close()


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
    """Three nodes of `coordd dev`."""

    def __init__(self):
        self.dir = tempfile.mkdtemp(prefix="coordd-py-")
        ready = pathlib.Path(self.dir, "dev.json")
        port = free_ports(6)
        self.log = open(pathlib.Path(self.dir, "dev.log"), "w+")
        atexit.register(self.close)
        self.dev = subprocess.Popen(
            [BINARY, "dev", "--data-dir", self.dir, "--http-port", str(port),
             "--nats-port", str(port + 3)], stdout=self.log, stderr=subprocess.STDOUT, text=True)
        try:
            until("three nodes run", lambda: ready.exists() or self.dev.poll() is not None)
            if self.dev.poll() is not None:
                self.log.seek(0)
                raise RuntimeError(self.log.read())
            nodes = json.loads(ready.read_text())["nodes"]
            self.addresses, self.nats = [n["http_url"] for n in nodes], nodes[0]["nats_url"]
        except BaseException:
            self.close()
            raise

    def close(self):
        atexit.unregister(self.close)
        end(self.dev)
        self.log.close()
        shutil.rmtree(self.dir)

    def connect(self, test, addresses=None, **options):
        """Returns a client that closes with the test."""
        client = coordd.connect(addresses or self.addresses, **{"timeout": 30, **options})
        test.addCleanup(client.close)
        return client

    def api(self, path, method="GET", headers=()):
        """Sends a request to the first node that responds with success."""
        for address in self.addresses:
            request = urllib.request.Request(address + "/api/v1" + path, None, dict(headers),
                                             method=method)
            try:
                with urllib.request.urlopen(request, timeout=10) as response:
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
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)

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

    def environment(self):
        return {**os.environ, "COORDD_HTTP_URL": ",".join(self.cluster.addresses),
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
        """Starts Python source that has a client `c` and the test's `name`."""
        head = ("import coordd, os, signal, sys, threading, time\n"
                # A shell's background job starts with SIGINT ignored.
                "signal.signal(signal.SIGINT, signal.default_int_handler)\n"
                "c, name = coordd.connect(timeout=30), os.environ['LOCK_NAME']\n")
        return self.start(python, "-c", head + source, *args)

    def output(self, process):
        """Returns the lines of a process, which must succeed."""
        text, _ = process.communicate(timeout=3 * TIMEOUT)
        self.assertEqual(process.returncode, 0, text)
        return text.splitlines()
