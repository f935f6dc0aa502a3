"""The table of scenarios in which an address leads to another cluster."""

import asyncio
import contextlib
import itertools
import json
import logging
import os
import pathlib
import queue
import re
import shlex
import socket
import subprocess
import tempfile
import threading
import unittest
import urllib.request
from typing import Optional

from cluster import BINARY, HERE, TIMEOUT, coordd, shared_cluster, until
from coordd.testing import Node
from faults import background

TABLE = json.loads((HERE.parents[1] / "testdata" / "clusters.json").read_text())
NAMES = (f"name{n}" for n in itertools.count())


def shut_down(sock):
    with contextlib.suppress(OSError):
        sock.shutdown(socket.SHUT_RDWR)


def uninitialized(request):
    status, document = TABLE["uninitialized"]["read" if request.startswith(b"GET ") else "other"]
    body = "" if request.startswith(b"HEAD ") else json.dumps(document)
    return (f"HTTP/1.1 {status} -\r\nX-Content-Type-Options: nosniff\r\n"
            f"Content-Length: {len(body)}\r\n\r\n{body}").encode()


class Address:
    """Forwards the connections of a port, and records the start of each request."""

    def __init__(self, port, nodes, requests):
        self.port, self.nodes, self.requests = port, nodes, requests
        self.target, self.listener, self.acceptor, self.sockets = "refuse", None, None, []

    def route(self, target):
        if target == self.target:
            return
        self.target = target
        if self.listener is not None:
            shut_down(self.listener)
            self.acceptor.result(TIMEOUT)
            self.listener.close()
            self.listener = None
        while self.sockets:
            shut_down(self.sockets.pop())
        if target != "refuse":
            self.listener = socket.create_server(("127.0.0.1", self.port))
            self.acceptor = background(self.accept, self.listener, target.split("|"))

    def accept(self, listener, targets):
        for target in itertools.cycle(targets):
            try:
                client = listener.accept()[0]
            except OSError:
                return
            self.sockets.append(client)
            background(self.serve, client, target)

    def serve(self, client, target):
        with client:
            if target in ("silent", "reset", "uninitialized"):
                while data := client.recv(65536):
                    self.record(data)
                    if target == "reset":
                        break
                    if target == "uninitialized":
                        client.sendall(uninitialized(data))
                return
            port = int(self.nodes[target[-1]].url.rpartition(":")[2])
            with socket.create_connection(("127.0.0.1", port)) as node:
                responses = background(self.copy, node, client, target)
                self.copy(client, node, target)
                responses.result()

    def record(self, data):
        if data.startswith((b"POST ", b"GET ", b"HEAD /livez")):
            self.requests.append((data[:4].decode().strip(), self.port))

    def copy(self, source, sink, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                self.record(data)
                if target.startswith("old"):
                    data = data.replace(b"\nCoordd-Cluster:", b"\nIgnored-Header:")
                sink.sendall(data)
        shut_down(sink)


class Scenario:
    """Each step of the table is a method. Coroutines run in `loop`, if there is one."""

    def __init__(self, test, cleanup, steps, timeout, loop):
        self.test, self.cleanup, self.loop, self.name = test, cleanup, loop, next(NAMES)
        self.requests, self.warnings, self.holds = [], [], []
        size = len(next(step for step in steps if step[0] == "route")) - 1
        self.addresses = [Address(port, test.nodes, self.requests) for port in test.ports[:size]]
        cleanup.callback(self.route, *["refuse"] * size)
        handler = logging.Handler(logging.WARNING)
        handler.emit = lambda record: self.warnings.append(record.getMessage())
        logging.getLogger("coordd").addHandler(handler)
        cleanup.callback(logging.getLogger("coordd").removeHandler, handler)
        self.direct = {name: cleanup.enter_context(coordd.connect(node.url, owner="rival",
                                                                  timeout=TIMEOUT))
                       for name, node in test.nodes.items()}
        self.sync = cleanup.enter_context(coordd.connect(
            [f"http://127.0.0.1:{address.port}" for address in self.addresses],
            owner="client", ttl=600, timeout=timeout))
        self.c = self.sync if loop is None else coordd.AsyncClient(self.sync)
        self.sequence, self.leaders = self.c.sequence(self.name), None

    def done(self, result):
        if self.loop is None:
            return result

        async def resolve():
            return await result

        return asyncio.run_coroutine_threadsafe(resolve(), self.loop).result(TIMEOUT)

    def block(self, function):
        """Returns a function that `run` and `once` accept."""

        async def in_thread(lock):
            return await asyncio.to_thread(function, lock)

        return function if self.loop is None else in_thread

    def holders(self, name):
        return [cluster for cluster, client in self.direct.items()
                if any(holder.owner == "client" for holder in client.lock_info(name).holders)]

    def acquire(self, lock):
        self.holds.append(self.done(lock))
        return self.holders(self.holds[-1].name)

    def expect(self, want, operation):
        try:
            got = operation()
        except coordd.CoorddError as err:
            got = [err.code]
        self.test.assertEqual(got, [want])

    def route(self, *targets):
        for address, target in zip(self.addresses, targets):
            address.route(target)

    def lock(self, want):
        self.expect(want, lambda: self.acquire(self.c.lock(next(NAMES))))

    def try_(self, want):
        self.expect(want, lambda: self.acquire(self.c.try_lock(self.name)))

    def release(self, want):
        self.done(self.holds[0].release())
        self.test.assertEqual("lost" if self.holds[0]._hold.lost() else "held", want)

    def lost(self):
        self.test.assertRaises(coordd.LockLost, self.holds[0].check)

    def free(self, cluster):
        until("the lock is free", lambda: cluster not in self.holders(self.name))

    def rival(self, cluster):
        self.rivals_lock = self.direct[cluster].election(self.name).campaign("value")

    def rival_releases(self):
        self.rivals_lock.release()

    def wait(self, ttl=None):
        self.requests.clear()
        self.call = background(lambda: self.acquire(self.c.lock(self.name, ttl=ttl)))

    def run(self):
        lead = self.block(lambda _: self.holders(self.name))
        self.call = background(lambda: self.done(self.c.election(self.name).run(lead)))

    def queued(self, cluster):
        until("the client waits", lambda: self.direct[cluster].lock_info(self.name).waiting)

    def probed(self):
        until("a probe has ended", lambda: sum(kind == "HEAD" for kind, _ in self.requests) > 1)

    def sent(self, count):
        until(f"the client has sent {count} requests", lambda: len(self.requests) >= count)

    def came_back(self):
        def returned():
            ports = [port for kind, port in self.requests if kind != "HEAD"]
            return (self.addresses[1].port, self.addresses[0].port) in zip(ports, ports[1:])

        until("the request returns from the second address to the first", returned)

    def retried_in_place(self):
        def repeated():
            ports = [port for kind, port in self.requests if kind == "POST"]
            return any(a == b for a, b in zip(ports, ports[1:]))

        until("an address receives two attempts in a row", repeated)

    def granted(self, want):
        self.expect(want, lambda: self.call.result(TIMEOUT))

    fails = granted

    def observe(self, want):
        if self.leaders is None:
            leaders = self.leaders = self.c.election(self.name).observe()
            self.cleanup.callback(
                lambda: self.done(leaders.aclose() if self.loop else leaders.close()))
        leader = self.done(self.leaders.__anext__() if self.loop else next(self.leaders))
        self.test.assertEqual(leader and leader.owner, want)

    def observer_fails(self, want: str) -> None:
        with self.test.assertRaises(coordd.CoorddError) as caught:
            self.observe(None)
        self.test.assertEqual(caught.exception.code, want)
        self.leaders = None

    def job(self):
        started, self.finish = queue.SimpleQueue(), threading.Event()
        self.cleanup.callback(self.finish.set)
        work = self.block(lambda _: started.put(True) or self.finish.wait(TIMEOUT))
        self.call = background(lambda: self.done(self.c.once(self.name, work, key="key")))
        started.get(timeout=TIMEOUT)

    def finish_job(self, want):
        self.finish.set()
        self.granted(want)

    def numbers(self, first, count):
        got = [self.done(self.sequence.next()) for _ in range(count)]
        self.test.assertEqual(got, list(range(first, first + count)))

    def number_fails(self, want: str, commands: Optional[list[str]] = None) -> None:
        try:
            number = self.done(self.sequence.next())
        except coordd.CoorddError as err:
            self.test.assertEqual(err.code, want, f"next failed with {err}")
            if commands is not None:
                named = re.findall(r"`coordd seq (\w+)", str(err))
                self.test.assertEqual(named, commands, f"next failed with {err}")
        else:
            self.test.fail(f"next returned {number}, want {want}")

    def unused(self, cluster):
        self.test.assertEqual(self.api(cluster, "GET", "/sequences/NAME")["sequence"]["next"], "1")

    def uuid(self, cluster):
        for _ in range(3):  # fills the cache
            got = self.done(self.c.new_uuid())
        want = self.direct[cluster].new_uuid()
        self.test.assertEqual(got.int >> 42 & 0xFFFF, want.int >> 42 & 0xFFFF, "the UUID's domain")

    def snowflake(self):
        self.done(self.c.snowflake(self.name).next())
        pools = [pool["name"] for pool in self.api("B", "GET", "/workers")["pools"]]
        self.test.assertNotIn(self.name, pools)

    def api(self, cluster, method, path):
        url = self.test.nodes[cluster].url + "/api/v1" + path.replace("NAME", self.name)
        with urllib.request.urlopen(urllib.request.Request(url, method=method)) as response:
            return json.load(response)

    def warned(self, text):
        until(f"a warning has {text!r}", lambda: any(text in line for line in self.warnings))

    def moved(self, want=1):
        moves = [line for line in self.warnings if "the client continues there" in line]
        self.test.assertEqual(len(moves), want, self.warnings)

    def stayed(self):
        self.moved(0)


def aged(step):
    """Returns the step with every node old."""
    if step[0] != "route":
        return step
    return ["route", *["|".join(f"old {part}" if len(part) == 1 else part
                                for part in target.split("|")) for target in step[1:]]]


def restored_node(snapshot: str, domain: int) -> Node:
    """Node starts with an empty directory, so a script restores the snapshot into it first."""
    script = pathlib.Path(f"{snapshot}-{domain}.sh")
    script.write_text(TABLE["restore_script"].format(binary=shlex.quote(BINARY), domain=domain,
                                                     snapshot=shlex.quote(snapshot)))
    script.chmod(0o700)
    return Node(script)


class ClustersTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.ports = [shared_cluster().free_port() for _ in range(3)]
        cls.nodes = {}
        for name in "ABC":
            cls.nodes[name] = Node(BINARY)
            cls.addClassCleanup(cls.nodes[name].close)
        directory = tempfile.TemporaryDirectory(prefix="coordd-py-")
        cls.addClassCleanup(directory.cleanup)
        snapshot = os.path.join(directory.name, "snapshot")
        subprocess.run([BINARY, "snapshot", "save", snapshot], check=True, capture_output=True,
                       env={**os.environ, "COORDD_NATS_URL": cls.nodes["C"].nats_url})
        for name, domain in TABLE["restored"].items():
            cls.nodes[name] = restored_node(snapshot, domain)
            cls.addClassCleanup(cls.nodes[name].close)

    def run_table(self, loop):
        self.assertTrue(TABLE["scenarios"])
        for row in TABLE["scenarios"]:
            for old in (False, True)[:1 + row.get("also_old", False)]:
                steps = [aged(step) if old else step for step in row["steps"]]
                with self.subTest(row["what"], old=old), contextlib.ExitStack() as cleanup:
                    scenario = Scenario(self, cleanup, steps, row.get("timeout", 30), loop)
                    for action, *args in steps:
                        method = action.replace(" ", "_").replace("try", "try_")
                        getattr(scenario, method)(*args)

    def test_threads(self):
        self.run_table(None)

    def test_asyncio(self):
        loop = asyncio.new_event_loop()
        runner = background(loop.run_forever)
        self.addCleanup(loop.close)
        self.addCleanup(runner.result, TIMEOUT)
        self.addCleanup(loop.call_soon_threadsafe, loop.stop)
        self.run_table(loop)

    def test_child_process_keeps_the_cluster_and_the_numbers(self):
        with contextlib.ExitStack() as cleanup:
            scenario = Scenario(self, cleanup, [["route", "A"]], 30, None)
            scenario.route("A")
            scenario.numbers(1, 1)
            scenario.route("B")
            pid = os.fork()
            if pid == 0:
                status = 1
                try:
                    scenario.number_fails("WRONG_CLUSTER")
                    scenario.moved()
                    status = 0
                finally:
                    os._exit(status)
            self.assertEqual(os.waitpid(pid, 0)[1], 0, "the child's sequence did not fail")
