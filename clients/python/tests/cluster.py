"""Real nodes for the tests, and programs that use them."""

import atexit
import contextlib
import http.client
import http.server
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
import threading
import time
import unittest
import urllib.error
import urllib.request
from typing import Any, Callable, Dict, Iterator, List, Optional, TypeVar

T = TypeVar("T")

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
BINARY = os.environ.get("COORDD", str(ROOT / "bin" / "coordd"))

sys.path.insert(0, str(HERE.parent))  # before a coordd that may be installed
import coordd  # noqa: E402


def until(what: str, ask: Callable[[], T], limit: float = 60) -> T:
    """Waits for something to be so, and says what did not become so."""
    end = time.monotonic() + limit
    while True:
        answer = ask()
        if answer:
            return answer
        if time.monotonic() > end:
            raise AssertionError(f"in {limit} s it did not come to this: {what}")
        time.sleep(0.02)


def free_ports(n: int) -> int:
    """Finds n ports in a row that nobody has, and returns the first one."""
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


def end(process: "subprocess.Popen[str]") -> None:
    if process.poll() is None:
        process.send_signal(signal.SIGCONT)
        process.terminate()
    process.communicate()


class Cluster:
    """Three nodes of `coordd dev`."""

    def __init__(self) -> None:
        self.dir = tempfile.mkdtemp(prefix="coordd-py-")
        ready = pathlib.Path(self.dir, "dev.json")
        port = free_ports(6)
        command = [BINARY, "dev", "--data-dir", self.dir, "--http-port", str(port), "--nats-port", str(port + 3)]
        self.log = open(pathlib.Path(self.dir, "dev.log"), "w+")
        atexit.register(self.close)  # Ctrl-C leaves out what comes after tests
        self.dev = subprocess.Popen(command, stdout=self.log, stderr=subprocess.STDOUT, text=True)
        try:
            until("three nodes run", lambda: ready.exists() or self.dev.poll() is not None)
            if self.dev.poll() is not None:
                self.log.seek(0)
                raise RuntimeError(self.log.read())
            nodes = json.loads(ready.read_text())["nodes"]
            self.addresses, self.nats = [node["http_url"] for node in nodes], nodes[0]["nats_url"]
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        atexit.unregister(self.close)
        end(self.dev)
        self.log.close()
        shutil.rmtree(self.dir)

    def connect(self, test: unittest.TestCase, **options: Any) -> coordd.Client:
        """Makes a client that ends with the test, and is patient with a busy machine."""
        client = coordd.connect(self.addresses, **{"timeout": 30, **options})
        test.addCleanup(client.close)
        return client

    def api(self, path: str, method: str = "GET", headers: Optional[Dict[str, str]] = None) -> Any:
        """Asks one of the nodes, whichever answers."""
        for address in self.addresses:
            try:
                with urllib.request.urlopen(urllib.request.Request(address + "/api/v1" + path, None, headers or {}, method=method), timeout=10) as answer:
                    return json.load(answer)
            except (urllib.error.URLError, http.client.HTTPException, OSError):
                pass
        return None

    def nodes(self) -> List[Dict[str, Any]]:
        return (self.api("/status") or {}).get("nodes", [])

    def kill_leader(self) -> None:
        """Kills the leader, and returns when there is another one."""
        led = until("there is a leader", lambda: [n for n in self.nodes() if n["role"] == "leader"])[0]
        os.kill(int(led["pid"]), signal.SIGKILL)
        until("another one leads", lambda: [n for n in self.nodes() if n["role"] == "leader" and n["pid"] != led["pid"]])

    def pids(self) -> List[int]:
        """The processes of all nodes, once all are there."""

        def reachable() -> List[int]:
            pids = [int(n["pid"]) for n in self.nodes() if n["reachable"]]
            return pids if len(pids) == len(self.addresses) else []

        return until("all nodes are there", reachable)

    def stop(self) -> Callable[[], None]:
        """Stops all nodes, and returns what lets them go on."""
        pids = self.pids()
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)

        def go_on() -> None:
            while pids:
                os.kill(pids.pop(), signal.SIGCONT)

        return go_on


def program(test: unittest.TestCase, cluster: Cluster, text: str, *args: str) -> "subprocess.Popen[str]":
    """Runs Python in a process of its own, which has a client c. It ends with the test."""
    head = ("import coordd, os, signal, sys, time\n"
            "signal.signal(signal.SIGINT, signal.default_int_handler)\n"  # a job in a shell's background begins without it
            "c = coordd.connect(sys.argv[1], timeout=30)\n")
    env = {**os.environ, "PYTHONPATH": str(HERE.parent), "PYTHONUNBUFFERED": "1", "PYTHONWARNINGS": "ignore::DeprecationWarning"}
    process = subprocess.Popen([sys.executable, "-c", head + text, ",".join(cluster.addresses), *args], env=env, text=True,
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    test.addCleanup(end, process)
    return process


class Proxy:
    """Passes requests on to a node. While it is `deaf` requests arrive and their answers are dropped, with the connection."""

    def __init__(self, test: unittest.TestCase, address: str) -> None:
        host, port = address.split("//")[1].split(":")
        self.there, self.deaf, self.dropped = (host, int(port)), False, 0
        self.server = socket.create_server(("127.0.0.1", 0))
        self.address = "http://127.0.0.1:%d" % self.server.getsockname()[1]
        self.ends: List[socket.socket] = []
        self.thread = threading.Thread(target=self.accept)
        self.thread.start()
        test.addCleanup(self.close)

    def accept(self) -> None:
        while True:
            try:
                here, _ = self.server.accept()
            except OSError:
                return
            try:
                there = socket.create_connection(self.there, 10)
            except OSError:
                here.close()
                continue
            self.ends += [here, there]
            threading.Thread(target=self.copy, args=(here, there, False), daemon=True).start()
            threading.Thread(target=self.copy, args=(there, here, True), daemon=True).start()

    def copy(self, source: socket.socket, target: socket.socket, answers: bool) -> None:
        try:
            while True:
                data = source.recv(1 << 16)
                if not data or answers and self.deaf:
                    self.dropped += bool(data)
                    break
                target.sendall(data)
        except OSError:
            pass
        for s in (source, target):
            shut(s)

    def close(self) -> None:
        shut(self.server)
        self.server.close()
        self.thread.join()
        for s in self.ends:
            shut(s)
            s.close()


@contextlib.contextmanager
def gateway(address: str, answer: Callable[[str], Optional[int]]) -> Iterator[str]:
    """A proxy that speaks HTTP: it passes requests on, and where `answer` gives a status for the method, that stands for the node's answer."""

    class Passes(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            node = http.client.HTTPConnection(address.split("//")[1], timeout=60)
            node.request(self.command, self.path, self.rfile.read(int(self.headers["Content-Length"])), dict(self.headers))
            told = node.getresponse()
            status, body = answer(self.command), told.read()
            node.close()
            self.wfile.write(b"HTTP/1.0 %d -\r\n\r\n%s" % (status or told.status, b"<html>" if status else body))

        do_PUT = do_DELETE = do_POST

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Passes) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield "http://127.0.0.1:%d" % server.server_port
        finally:
            server.shutdown()


def shut(s: socket.socket) -> None:
    try:
        s.shutdown(socket.SHUT_RDWR)
    except OSError:
        pass  # it was shut
