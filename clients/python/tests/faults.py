"""A proxy that loses or alters responses, and threads that report their result."""

import concurrent.futures
import functools
import http.client
import http.server
import json
import socket
import threading
import typing


class Request(typing.NamedTuple):
    method: str
    path: str
    headers: dict
    body: bytes
    connect: typing.Callable

    def forward(self):
        """Returns the status and the JSON of the node's response."""
        conn = self.connect()
        try:
            conn.request(self.method, self.path, self.body, self.headers)
            response = conn.getresponse()
            return response.status, json.load(response)
        finally:
            conn.close()


def rejection(status, code, retryable=False):
    return status, {"error": {"code": code, "message": code.lower(), "retryable": retryable,
                              "details": {}}}


def drop_response(request):
    request.forward()


class Server(http.server.ThreadingHTTPServer):
    """Serves HTTP on loopback, over TLS unless `tls` is None."""

    request_queue_size = 64

    def __init__(self, handler, tls):
        super().__init__(("127.0.0.1", 0), handler)
        self.tls = tls

    def finish_request(self, request, client_address):
        request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            with self.tls.wrap_socket(request, server_side=True) if self.tls else request as sock:
                super().finish_request(sock, client_address)
        except OSError:
            pass  # the client has disconnected


class Proxy:
    """Passes each request to `handle`, which returns a status and JSON, or None to disconnect.

    The proxy responds to probes itself, after calling `on_probe`. The default `probe_status` keeps
    the client from retrying a request that load has delayed.
    """

    def __init__(self, test, handle=Request.forward):
        self.handle, self.requests = handle, []
        self.probes, self.on_probe, self.probe_status = [], lambda: None, 501
        self._running = threading.Event()
        self._running.set()
        proxy, cluster = self, test.cluster
        connect = functools.partial(cluster.connection, cluster.addresses[0], timeout=60)

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                request = Request(self.command, self.path, dict(self.headers), body, connect)
                proxy.requests.append(request)
                try:
                    proxy._running.wait()
                    response = proxy.handle(request)
                    proxy._running.wait()
                    if response is not None:
                        self.wfile.write(b"HTTP/1.0 %d -\r\n\r\n%s" % (
                            response[0], json.dumps(response[1]).encode()))
                except (OSError, http.client.HTTPException):
                    pass  # the client or the node has disconnected

            def do_HEAD(self):
                proxy.probes.append(self.path)
                proxy.on_probe()
                proxy._running.wait()
                self.wfile.write(b"HTTP/1.0 %d -\r\n\r\n" % proxy.probe_status)

            do_POST = do_PUT = do_DELETE = do_GET

        server = self.server = Server(Handler, cluster.proxy_tls)
        self.address = cluster.url(server.server_port)
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        test.addCleanup(server.server_close)
        test.addCleanup(server.shutdown)
        test.addCleanup(self._running.set)

    def freeze(self):
        """Withholds all responses until the test ends."""
        self._running.clear()

    def sent(self, method):
        return [request for request in self.requests if request.method == method]


def background(function, *args, **kwargs):
    """Calls a function in a thread, and returns its future."""
    future = concurrent.futures.Future()

    def run():
        try:
            future.set_result(function(*args, **kwargs))
        except BaseException as err:
            future.set_exception(err)

    threading.Thread(target=run, daemon=True).start()
    return future
