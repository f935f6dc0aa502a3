"""FastAPI under uvicorn, with the OpenTelemetry SDK."""

import contextlib
import http.client
import json
import subprocess
import sys
import time
from typing import Any

from cluster import TIMEOUT, needs_versions, until
from faults import background
from test_hosts import ServerTest


@needs_versions
class FastAPITest(ServerTest):
    def get(self, path: str, want: int = 200) -> Any:
        conn = http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT)
        with contextlib.closing(conn):
            conn.request("GET", path)
            response = conn.getresponse()
            body = response.read()
        self.assertEqual(response.status, want, f"status of GET {path}: {body!r}")
        return json.loads(body)

    def log(self) -> str:
        return (self.dir / "log").read_text()

    def uvicorn(self, workers: int) -> subprocess.Popen:
        server = self.serve(sys.executable, "-m", "uvicorn", "--host", "127.0.0.1",
                            "--port", str(self.port), "--workers", str(workers), "api:app")

        def ready() -> bool:
            self.assertIsNone(server.poll(), self.log())
            try:
                self.get("/ready")
            except ConnectionRefusedError:
                return False
            return len(self.fences(self.name + "/workers")) == workers

        until("all workers are ready", ready)
        return server

    def await_exit(self, server: subprocess.Popen) -> list[dict[str, Any]]:
        """Checks that the server leaves no lock, and returns its spans."""
        server.wait(TIMEOUT)
        self.assertNotIn("Traceback", self.log())
        self.assertEqual(self.fences() + self.fences(self.name + "/workers"), [])
        return [json.loads(line) for path in self.dir.glob("*.spans")
                for line in path.read_text().splitlines()]

    def test_workers_share_a_lock_and_report_readiness(self) -> None:
        server = self.uvicorn(workers=2)
        orders = []

        def all_workers_served() -> bool:
            calls = [background(self.get, path) for path in ("/async", "/sync") * 4]
            orders.extend(call.result(TIMEOUT) for call in calls)
            return len({order["pid"] for order in orders}) == 2

        until("every worker has served a request", all_workers_served)
        self.check_orders(orders)
        self.assertEqual(self.get("/decorated/7"), 7)
        resume = self.cluster.stop()
        self.addCleanup(resume)
        self.assertEqual(self.get("/ready?timeout=0.3", 503), {"detail": "TIMEOUT"})
        resume()
        self.get("/ready")
        server.terminate()
        names = [span["name"] for span in self.await_exit(server)]
        self.assertEqual([names.count("coordd.acquire"), names.count("coordd.hold")],
                         [len(orders) + 3] * 2)

    def test_contended_requests_outlast_sigterm_and_have_child_spans(self) -> None:
        server = self.uvicorn(workers=1)
        with self.c.lock(self.name):
            calls = {path: background(self.get, path) for path in ("/async", "/sync")}
            self.await_waiters(2)
            queued = time.monotonic()
            server.terminate()
            until("the shutdown has begun", lambda: "Waiting for connections" in self.log())
            waited = time.monotonic() - queued
        spans = self.await_exit(server)
        for path, call in calls.items():
            parent, = [span["context"] for span in spans if span["name"] == f"GET {path}"]
            children = {span["name"]: span["attributes"] for span in spans
                        if span["parent_id"] == parent["span_id"]}
            self.assertGreater(children["coordd.acquire"].pop("coordd.lock.wait"), waited)
            for name, outcome in (("coordd.acquire", "acquired"), ("coordd.hold", "released")):
                self.assertEqual(children[name], {
                    "coordd.lock.name": self.name, "coordd.lock.mode": "exclusive",
                    "coordd.lock.fence": call.result(TIMEOUT)["fence"], "coordd.outcome": outcome})
