"""A node whose responses a test scripts, and which keeps its connections open."""

import http.server
import json
import logging
import threading
import time
import typing
import unittest
from typing import Any, Callable, Optional

from cluster import TIMEOUT, coordd, until
from faults import Server, background

Response = tuple[int, Any]  # a string is the body of a proxy, and anything else a node's JSON


class Request(typing.NamedTuple):
    method: str
    path: str
    headers: dict[str, str]
    params: dict[str, Any]
    connection: object
    arrived: float


Handle = Callable[[Request], Optional[Response]]  # None closes the connection


def failure(status: int, code: str, retryable: bool = False, **details: str) -> Response:
    return status, {"error": {"code": code, "message": code.lower(), "retryable": retryable,
                              "details": details}}


def throttled(pause: str) -> Response:
    return failure(429, "BUSY", True, reason="rate_limit", expires_in=pause)


NO_LEADER = failure(503, "NOT_LEADER", True)
BUSY = failure(429, "BUSY", True)
QUOTA = failure(429, "QUOTA")
WRONG_LOGIN = failure(401, "DENIED")
FORBIDDEN = failure(403, "DENIED")
FOREIGN = (404, "404 page not found")


def serve(request: Request) -> Response:
    """Responds as a healthy node, to any request about the name `x`."""
    count = min(request.params.get("count", 1), 1000)
    state = {"DELETE": "RELEASED", "POST": "DONE" if request.path.endswith("/done") else "RUN"}
    return 200, {
        "name": "x", "key": "k", "mode": "EXCLUSIVE", "state": state.get(request.method),
        "fence": "1", "token": "t", "expires_in": "600s", "index": "1", "campaigning": "0",
        "session": "1",
        "lock": {"name": "x", "state": "HELD", "holders": [], "waiting": "0"},
        "sequence": {"name": "x", "sequence_id": "1", "order": "CACHED", "max_range": "1000000"},
        "sequence_id": "1", "lo": "1", "count": count, "step": "1", "domain": "1", "ids": ["1"]}


class ScriptedNode:
    """Passes each request to `handle`, except for HEAD requests, which `handle_head` gets."""

    def __init__(self, test: unittest.TestCase) -> None:
        self.handle: Handle = serve
        self.handle_head: Handle = serve
        self.requests: list[Request] = []
        self.heads: list[Request] = []
        self._ended = threading.Event()
        node = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                request = Request(self.command, self.path, dict(self.headers),
                                  json.loads(body or "{}"), self, time.monotonic())
                head = self.command == "HEAD"
                (node.heads if head else node.requests).append(request)
                response = (node.handle_head if head else node.handle)(request)
                if response is None:
                    self.close_connection = True
                else:
                    self.wfile.write(_encode(response, head))

            do_HEAD = do_POST = do_PUT = do_DELETE = do_GET

        server = Server(Handler, None)
        self.port = server.server_port
        self.url = f"http://127.0.0.1:{self.port}"
        background(server.serve_forever, 0.02)
        test.addCleanup(server.server_close)
        test.addCleanup(server.shutdown)
        test.addCleanup(self._ended.set)

    def silence(self, _: Request) -> None:
        self._ended.wait()

    def freeze(self) -> None:
        self.handle = self.handle_head = self.silence

    def reject(self, response: Response) -> None:
        self.handle = lambda _: response

    def script(self, *steps: typing.Union[Response, Handle]) -> None:
        """Sets the responses to the next requests, after which the node is healthy."""
        remaining = list(steps)

        def handle(request: Request) -> Optional[Response]:
            step = remaining.pop(0) if remaining else serve
            return step(request) if callable(step) else step

        self.handle = handle

    def sent(self, method: str) -> list[Request]:
        return [request for request in self.requests if request.method == method]


def _encode(response: Response, head: bool) -> bytes:
    status, document = response
    from_proxy = isinstance(document, str)
    body = document if from_proxy else json.dumps(document)
    fields = "" if from_proxy else "X-Content-Type-Options: nosniff\r\nCoordd-Cluster: a\r\n"
    text = f"HTTP/1.1 {status} -\r\n{fields}Content-Length: {len(body)}\r\n\r\n"
    return (text if head else text + body).encode()


class ScriptedTest(unittest.TestCase):
    """A test with a scripted `node`, which collects the client's `warnings`."""

    def setUp(self) -> None:
        self.node = ScriptedNode(self)
        self.warnings: list[str] = []
        handler = logging.Handler(logging.WARNING)
        handler.emit = lambda record: self.warnings.append(record.getMessage())
        logging.getLogger("coordd").addHandler(handler)
        self.addCleanup(logging.getLogger("coordd").removeHandler, handler)

    def connect(self, addresses: Optional[list[str]] = None, *, probes: bool = False,
                **options: Any) -> coordd.Client:
        """Without `probes`, load causes no early retry."""
        c = coordd.connect(addresses or self.node.url, **{"timeout": TIMEOUT, **options})
        if not probes:
            c._core.transport._watch = lambda *_: None
        self.addCleanup(c.close)
        self.addCleanup(setattr, c._core, "timeout", 0.1)  # close skips the pending withdrawals
        return c

    def reached(self, **options: Any) -> coordd.Client:
        """Returns a client whose login the healthy node has accepted."""
        c = self.connect(**options)
        self.node.handle = serve

        def responds() -> bool:
            try:
                return bool(c.lock_info("x"))
            except coordd.NoLeader:
                return False

        until("the node responds within the timeout", responds)
        self.node.requests.clear()
        return c

    def assert_code(self, code: str, call: Callable[..., object], *args: object,
                    **options: object) -> coordd.CoorddError:
        with self.assertRaises(coordd.CoorddError) as caught:
            call(*args, **options)
        self.assertEqual(caught.exception.code, code, caught.exception)
        return caught.exception
