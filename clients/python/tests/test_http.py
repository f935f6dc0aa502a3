"""The client's HTTP, against scripted responses."""

import http.server
import json
import threading
import unittest
from unittest import mock

from cluster import coordd
from faults import Server

IDS = b'{"ids":["7"]}'
OK = b"HTTP/1.1 200 OK\r\n"
SIZED = OK + b"Content-Length: 13\r\n\r\n" + IDS
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"


def sized(**fields):
    body = json.dumps(fields).encode()
    return OK + b"Content-Length: %d\r\n\r\n%s" % (len(body), body)


GRANT = {"name": "x", "mode": "EXCLUSIVE", "fence": "1", "token": "t", "expires_in": "600s"}
RELEASED = sized(name="x", state="RELEASED")


class HTTPTest(unittest.TestCase):
    def serve(self, *responses, close=False, path="", timeout=60):
        """Returns a client whose requests get these responses. The last one repeats."""
        requests = self.requests = []

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                response = responses[min(len(requests), len(responses) - 1)]
                requests.append((self.client_address, self.path, self.headers))
                self.wfile.write(response)
                self.close_connection = close or not response

            do_GET = do_PUT = do_DELETE = do_POST

        server = Server(Handler, None)
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        c = coordd.connect(f"http://127.0.0.1:{server.server_port}{path}", timeout=timeout)
        self.addCleanup(c.close)
        c._core.transport._watch = lambda *_: None  # load must not cause a retry
        return c

    def test_each_framing_is_read(self):
        for response, close, connections in (
                (SIZED, False, 1),
                (b"HTTP/1.1 100 Continue\r\n\r\n" + SIZED, False, 1),
                (CHUNKED + b'A;x=y\r\n{"ids":["7\r\n3\r\n"]}\r\n0\r\nA: b\r\n\r\n', False, 1),
                (OK + b"CONNECTION: Close\r\ncontent-length:13\r\n\r\n" + IDS, False, 2),
                (SIZED.replace(b"\r", b""), False, 1),
                (SIZED.replace(b"1.1", b"1.0"), False, 2),
                (OK + b"\r\n" + IDS, True, 2)):
            for size in (1, 4096):
                with self.subTest(response=response, size=size):
                    ids = self.serve(response, close=close).snowflake()
                    with mock.patch("coordd._http._READ_SIZE", size):
                        self.assertEqual([ids.next(), ids.next()], [7, 7])
                    self.assertEqual(len({r[0] for r in self.requests}), connections, "connections")

    def test_malformed_response_is_retried(self):
        for response in (SIZED[:-1], SIZED[:20], CHUNKED + b"D\r\n" + IDS + b"\r\n",
                         CHUNKED + b"-1\r\n", CHUNKED + b"2\r\n" + IDS,
                         CHUNKED + b"FFFFFFFF\r\n", OK + b"Content-Length: -1\r\n\r\n",
                         b"HTTP/1.1 102 -\r\n\r\n" * 200 + SIZED.replace(b"7", b"8"),
                         CHUNKED + b'D\r\n{"ids":["8"]}\r\n0\r\n' + b"A: b\r\n" * 200 + b"\r\n",
                         OK + b"A: " + b"a" * 100_000, OK + b"\r\n" + b" " * (5 << 20)):
            with self.subTest(response[:80]):
                c = self.serve(response, SIZED, close=True)
                self.assertEqual(c.snowflake().next(), 7)
                self.assertEqual(len(self.requests), 2, "number of requests")

    def test_other_protocol_is_rejected(self):
        c = self.serve(b'INFO {"server_id":"n1"}\r\n')
        self.assertRaisesRegex(coordd.CoorddError, "INFO.*NOT_COORDD", c.snowflake().next)

    def test_token_cannot_add_a_header(self):
        c = self.serve(sized(**{**GRANT, "token": "t\r\nA: b"}), timeout=1)
        self.assertRaisesRegex(coordd.CoorddError, "token.*NOT_COORDD", c.try_lock, "x", ttl=1)

    def test_request_names_the_host_and_the_path_prefix(self):
        self.serve(SIZED, path="/a b/%2F/").snowflake().next()
        _, path, headers = self.requests[0]
        self.assertEqual(path, "/a%20b/%2F/api/v1/ids")
        self.assertRegex(headers["Host"], r"^127\.0\.0\.1:\d+$")

    def assert_released_keys(self, *expected):
        keys = [headers["Idempotency-Release"] for _, _, headers in self.requests]
        self.assertEqual(keys, list(expected), "Idempotency-Release of each request")

    def test_requests_forbid_compression(self):
        self.serve(SIZED).snowflake().next()
        self.assertEqual(self.requests[0][2]["Accept-Encoding"], "identity", "Accept-Encoding")

    def key(self, index):
        return self.requests[index][2]["Idempotency-Key"]

    def test_release_names_a_key_that_was_sent_once(self):
        c = self.serve(sized(**GRANT), RELEASED)
        c.lock("x").release()
        self.assert_released_keys(None, self.key(0))

    def test_completion_names_a_key_that_was_sent_once(self):
        c = self.serve(sized(key="k"), sized(**GRANT, key="k", state="RUN"),
                       sized(name="x", key="k", state="DONE"))
        c.once("x", id, "k")
        self.assert_released_keys(None, None, self.key(1))

    def test_release_omits_a_key_that_was_retried(self):
        c = self.serve(b"", sized(**GRANT), RELEASED)
        c.lock("x").release()
        self.assert_released_keys(None, None, None)

    def test_release_omits_a_key_that_was_resent_on_a_stale_connection(self):
        c = self.serve(SIZED, b"", sized(**GRANT), RELEASED)
        c.snowflake().next()
        c.lock("x").release()
        self.assert_released_keys(None, None, None, None)
